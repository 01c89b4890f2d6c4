"""Runs the process of one node, and restarts it."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from typing import Final

import msgspec

from balsadb.daemon.event_log import event_log
from balsadb.daemon.systemd import READY
from balsadb.kv.protocol.shard_map import HOME
from balsadb.server.config import ServeConfig
from balsadb.server.runtime.failure import EXIT_FAULT
from balsadb.util.exit_status import FAILED, WRONG_USAGE

COMMAND: Final = (sys.executable, "-P", "-m", "balsadb.cli.service")
HELD_SIGNALS: Final = (signal.SIGHUP, signal.SIGINT)
"""A process starts with these blocked, because they would end it while Python loads."""
PAUSE_SECONDS_MIN: Final = 0.5
PAUSE_SECONDS_MAX: Final = 30.0
"""The pause before a restart doubles up to this. A process that has run for this long resets it."""
STARTING: Final = "starting"


class Child:
    """One node of a service."""

    def __init__(self, config: ServeConfig, stop: asyncio.Event) -> None:
        """Once `stop` is set, the node is not started again."""
        self.name = config.shard or HOME
        self.state = STARTING
        """`READY`, or why the node does not serve."""
        self._config = config
        self._stop = stop
        self._process: asyncio.subprocess.Process | None = None
        self._has_served = False

    async def run(self) -> int:
        """Keep the node running until the service stops or a restart can't help. Return its exit status."""
        pause = PAUSE_SECONDS_MIN
        while not self._stop.is_set():
            began = time.monotonic()
            status = await self._run_once()
            if self._stop.is_set():
                # A node that is loading or exiting has no handler for the signal.
                return 0 if status in (-signal.SIGTERM, -signal.SIGINT, -signal.SIGHUP) else status
            if status == EXIT_FAULT or (status == WRONG_USAGE and self.name == HOME and not self._has_served):
                self._tell_end(status, "remove the cause that the log names, and restart the service")
                return status
            if time.monotonic() - began >= PAUSE_SECONDS_MAX:
                pause = PAUSE_SECONDS_MIN
            self._tell_end(status, f"it starts again in {pause:g} s")
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._stop.wait(), pause)
            pause = min(2 * pause, PAUSE_SECONDS_MAX)
        return 0

    def send(self, number: signal.Signals) -> None:
        """Send a signal to the node, if it runs."""
        if self._process is not None and self._process.returncode is None:
            # `send_signal` may reap the process, and asyncio would then lose its status.
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process.pid, number)

    async def _run_once(self) -> int:
        pipe = asyncio.subprocess.PIPE
        signal.pthread_sigmask(signal.SIG_BLOCK, HELD_SIGNALS)
        try:
            process = await asyncio.create_subprocess_exec(*COMMAND, self.name, stdin=pipe, stdout=pipe)
        except OSError as error:
            event_log.unexpected(f"the node of {self.name} could not be started", error)
            return FAILED
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, HELD_SIGNALS)
        self._process = process
        event_log.say_always("node-started", shard=self.name, pid=process.pid, listen=self._config.listen)
        assert process.stdin is not None
        assert process.stdout is not None
        with contextlib.closing(process.stdin):
            process.stdin.write(json.dumps(msgspec.to_builtins(self._config)).encode() + b"\n")
            if self._stop.is_set():
                self.send(signal.SIGTERM)
            async for line in process.stdout:
                key, _, value = line.decode(errors="replace").strip().partition("=")
                if key == "STATUS":
                    self.state = value
                    self._has_served |= value == READY
            return await process.wait()

    def _tell_end(self, status: int, then: str) -> None:
        how = f"by signal {-status}" if status < 0 else f"with status {status}"
        self.state = f"the node has ended {how}; {then}"
        event_log.say_always("node-ended", "error", shard=self.name, message=self.state)
