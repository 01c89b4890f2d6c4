"""Exits a hung node, so that its supervisor restarts it.

A thread checks that the event loop still makes progress. It measures a stall by counting its own wake-ups, so
a process that was suspended as a whole does not count as hung. While the loop is computing, only its CPU time
counts, so a long command on a busy machine does not count as hung either.

Compiled code can spin without releasing the GIL, which stops the watchdog thread too. To catch that, the
thread keeps resetting a CPU-time timer. If that timer expires, a signal handler written in C exits the
process.
"""

from __future__ import annotations

import contextlib
import ctypes
import faulthandler
import signal
import sys
import threading
import time
import traceback
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.replica.replica import Replica
from balsadb.server.runtime import failure
from balsadb.server.runtime.periodic import Periodic

EXIT_HUNG: Final = 4
"""Exit status of a node that the watchdog has stopped. A restart may help."""
LOOK_SECONDS: Final = 0.25
STOPPING_HANG_SECONDS: Final = 3.0
"""After SIGTERM, the watchdog exits the process if the event loop stalls for this long."""
STOP_SECONDS_MAX: Final = 25.0
"""Time limit for the whole shutdown after SIGTERM. Kubernetes kills the process after 30 s."""
COMMAND_FACTOR: Final = 10
"""The watchdog exits the process if one command runs for this many times `--watchdog-ms`, even if the command
keeps yielding to the event loop."""
_COMPUTING_SHARE: Final = 0.05
_TIMER_LATER_SECONDS: Final = 2.0
_STANDARD_ERROR: Final = 2


class Watchdog:
    """Watches the event loop in the process's main thread."""

    def __init__(self, seconds: float) -> None:
        """`seconds` is the longest allowed stall of the event loop. With 0, only the shutdown is watched."""
        self._seconds = seconds
        self._replica: Replica | None = None
        self._beats = 0
        self._stopping = False
        threading.Thread(target=self._run, name="watchdog", daemon=True).start()

    def watch(self, replica: Replica) -> None:
        """Start watching. Call after startup, which blocks the loop for as long as reading the log takes."""
        # On SIGVTALRM, `faulthandler` prints the stacks and then calls the previous handler. Make that
        # handler `_exit`, because the signal's default action does not end a container's PID 1.
        libc = ctypes.CDLL(None)
        libc.signal(signal.SIGVTALRM, libc._exit)
        faulthandler.register(signal.SIGVTALRM, _STANDARD_ERROR, all_threads=True, chain=True)
        self._replica = replica
        Periodic("telling the watchdog", LOOK_SECONDS, self._beat).start()

    def stopping(self) -> None:
        """Note that the node was told to stop. May be called by a signal handler."""
        self._stopping = True

    def finish(self) -> None:
        """Stop watching the event loop, which is about to end normally."""
        self._replica = None
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)

    def _beat(self) -> None:
        self._beats += 1

    def _run(self) -> None:
        beats, progress = 0, (0, 0, 0)
        still = busy = stopping = 0.0
        while True:
            began, computed = time.monotonic(), _loop_cpu_seconds()
            time.sleep(LOOK_SECONDS)
            passed = min(time.monotonic() - began, 2 * LOOK_SECONDS)
            replica = self._replica
            stopping += passed if self._stopping else 0
            if stopping >= STOP_SECONDS_MAX:
                _end(f"the node has not stopped {STOP_SECONDS_MAX:.0f} s after it was told to", replica)
            if replica is None:
                continue
            computed = _loop_cpu_seconds() - computed
            if computed >= passed * _COMPUTING_SHARE and not self._stopping:
                passed = min(passed, computed)
            limit = STOPPING_HANG_SECONDS if self._stopping else self._seconds
            signal.setitimer(signal.ITIMER_VIRTUAL, self._seconds and self._seconds + _TIMER_LATER_SECONDS)
            before, progress = progress, replica.view.progress
            still = still + passed if progress == before and self._beats == beats else 0.0
            busy = busy + passed if progress == before and replica.is_busy else 0.0
            beats = self._beats
            if self._seconds and busy >= COMMAND_FACTOR * self._seconds:
                _end(f"one command has run for {busy:.0f} s", replica)
            if limit and still >= limit:
                _end(f"the event loop has made no progress for {still:.0f} s", replica)


def _loop_cpu_seconds() -> float:
    if sys.platform != "linux":
        return time.process_time()
    return time.clock_gettime(time.pthread_getcpuclockid(threading.main_thread().ident or 0))


def _end(sentence: str, replica: Replica | None) -> None:
    with contextlib.suppress(Exception):
        frame = sys._current_frames()[threading.main_thread().ident or 0]
        event_log.say(
            "stopped",
            "error",
            status=EXIT_HUNG,
            message=f"watchdog: {sentence}",
            index=None if replica is None else replica.running or None,
            trace="".join(traceback.format_stack(frame)),
        )
    failure.leave(EXIT_HUNG)
