"""Periodic tasks on the event loop.

A failed call is logged and the task continues: the cause may be transient, and a task that died silently
would go unnoticed until it is needed.

Waking an idle process costs more than most tasks do, so their timers are aligned to fire together.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from math import ceil
from typing import Final

from balsadb.daemon.event_log import event_log

GRID_SECONDS: Final = 0.2
"""Tasks run at multiples of this, or of their own period if that is shorter."""


def aligned(now: float, seconds: float) -> float:
    """Return the time on the grid that is closest to `seconds` after `now`."""
    step = min(seconds, GRID_SECONDS)
    return round((now + seconds) / step) * step if step else now


class Periodic:
    """Calls a function at once, and then again after each pause."""

    def __init__(
        self, what: str, seconds: float, call: Callable[[], None], may_wait: Callable[[], bool] | None = None
    ) -> None:
        """`what` names the task in the event log, in a few words.

        While `may_wait` returns True, the calls of each `GRID_SECONDS` are made together at its end.
        """
        self._may_wait = may_wait
        self._what = what
        self._seconds = seconds
        self._call = call
        self._timer: asyncio.TimerHandle | None = None

    @property
    def running(self) -> bool:
        """Whether the task has been started and not stopped."""
        return self._timer is not None

    def start(self) -> None:
        """Start the task, unless it is already running."""
        if self._timer is None:
            self._run()

    def stop(self) -> None:
        """Stop calling the periodic function."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _run(self, calls: int = 1) -> None:
        loop = asyncio.get_running_loop()
        now = loop.time()
        at = aligned(now, self._seconds)
        next_calls = 1
        if self._may_wait is not None and self._may_wait():
            first = at
            at = ceil((first - self._seconds / 2) / GRID_SECONDS) * GRID_SECONDS
            next_calls += round((at - first) / self._seconds)
        self._timer = loop.call_at(at, self._run, next_calls)
        try:
            for _ in range(calls):
                self._call()
        except Exception as error:
            event_log.unexpected(f"{self._what} failed and will be tried again", error)
