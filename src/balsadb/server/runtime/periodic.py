"""Periodic tasks on the event loop.

A failed call is logged and the task continues: the cause may be transient, and a task that died silently
would go unnoticed until it is needed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from balsadb.server.telemetry.event_log import event_log


class Periodic:
    """Calls a function at once, and then again after each pause."""

    def __init__(self, what: str, seconds: float, call: Callable[[], None]) -> None:
        """`what` names the task in the event log, in a few words."""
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

    def _run(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(self._seconds, self._run)
        try:
            self._call()
        except Exception as error:
            event_log.unexpected(f"{self._what} failed and will be tried again", error)
