"""The process of the service. It holds no data, so that no node's failure ends the other nodes."""

from __future__ import annotations

import asyncio
import os
import signal
from contextlib import closing
from typing import Final

from msgspec.structs import replace

from balsadb.daemon import systemd
from balsadb.daemon.event_log import event_log, forward_logging
from balsadb.errors import UsageError
from balsadb.server.auth import protection
from balsadb.server.auth.credentials import Credentials
from balsadb.server.config import SETTINGS, ServeConfig
from balsadb.server.runtime.failure import EXIT_FAULT
from balsadb.server.runtime.watchdog import STOP_SECONDS_MAX
from balsadb.service import configs
from balsadb.service.child import STARTING, Child
from balsadb.service.placement import Placement
from balsadb.storage.directory.service import lock_service, shards_with_data
from balsadb.storage.io.files import OsFiles
from balsadb.util.exit_status import FAILED, WRONG_USAGE

KILL_SECONDS: Final = STOP_SECONDS_MAX + 2
"""When a stopping node is killed, if its own watchdog has not ended it."""


def supervise(service: ServeConfig) -> int:
    """Run all nodes until SIGTERM or SIGINT, and return the exit status. Raises UsageError."""
    protection.check(service, warn=False)
    _refuse_pipes(service)
    _refuse_new_home(service)
    # No node has the id 0, so only a certificate for any id passes.
    credentials = Credentials(replace(service, id=0))
    forward_logging()
    with closing(lock_service(service.data_dir, OsFiles())):
        status = asyncio.run(Supervisor(service, Placement(service, credentials.client_ports)).run())
    event_log.say("stopped", "error" if status else "info", status=status)
    return status


def _refuse_new_home(service: ServeConfig) -> None:
    """Keep a single node from founding a cluster that would own the databases of its old shards too."""
    names = shards_with_data(service.data_dir)
    if names and len(service.cluster) == 1 and not os.path.exists(f"{service.data_dir}/META"):
        raise UsageError(
            f"{service.data_dir} has the data of the shard {names[0]}, but not that of home. Put home's data "
            "back. Or move the shards' data away, and restore a backup or start empty"
        )


def _refuse_pipes(service: ServeConfig) -> None:
    for key, setting in SETTINGS.items():
        path = getattr(service, setting.field)
        if setting.metavar != "FILE" or path is None or not os.path.exists(path):
            continue
        if not os.path.isfile(path) or path.startswith(("/dev/fd/", "/dev/stdin", "/proc/self/")):
            raise UsageError(f"--{key} {path}: with --shards each node reads it, so name a regular file")


class Supervisor:
    """Starts the nodes, passes signals on to them, and reports their state to systemd."""

    def __init__(self, service: ServeConfig, placement: Placement) -> None:
        self._service = service
        self._placement = placement
        self._stop = asyncio.Event()
        self._tasks = asyncio.TaskGroup()
        self._children: list[Child] = []
        self._running = 0
        self._statuses: set[int] = set()
        """Those of the nodes that have ended the service, or have ended with it."""

    async def run(self) -> int:
        """Run until a signal, or until no node is left. Return the exit status."""
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGHUP, self._send, signal.SIGHUP)
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._stop.set)
        async with self._tasks:
            self._start(configs.of_home(self._service))
            placing = self._tasks.create_task(self._placement.run(self._start))
            reporting = self._tasks.create_task(self._report())
            await self._stop.wait()
            placing.cancel()
            reporting.cancel()
            systemd.notify("STOPPING=1\nSTATUS=stopping")
            self._send(signal.SIGTERM)
            self._send(signal.SIGCONT)
            loop.call_later(KILL_SECONDS, self._send, signal.SIGKILL)
        return EXIT_FAULT if EXIT_FAULT in self._statuses else max(self._statuses, default=0)

    def _start(self, config: ServeConfig) -> None:
        child = Child(config, self._stop)
        self._children.append(child)
        self._running += 1
        self._tasks.create_task(self._follow(child))

    async def _follow(self, child: Child) -> None:
        status = await child.run()
        self._running -= 1
        if status == WRONG_USAGE or not self._running:
            self._stop.set()
        if self._stop.is_set():
            self._statuses.add(FAILED if status < 0 else status)

    def _send(self, number: signal.Signals) -> None:
        for child in self._children:
            child.send(number)

    async def _report(self) -> None:
        """Tell systemd of the start only when each node has read its log, however long that takes."""
        while any(child.state == STARTING for child in self._children):  # noqa: ASYNC110
            await asyncio.sleep(systemd.START_LOOK_SECONDS)
        await systemd.report(self._unready)

    def _unready(self) -> str | None:
        states = {child.name: child.state for child in self._children} | self._placement.waiting
        problems = [
            f"{name}: {state or STARTING}" for name, state in states.items() if state != systemd.READY
        ]
        return ". ".join(problems) or None
