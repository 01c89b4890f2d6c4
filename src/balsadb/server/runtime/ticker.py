"""The timer that makes a replica tick."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from balsadb.replica.replica import Replica

TICK_SECONDS: Final = 0.010
"""Length of one tick of Raft's timers."""
LONG_TICKS: Final = 5
"""`Ticker.on_long_work` is called once this many consecutive ticks have found a command suspended."""
END_TICKS: Final = 20
"""Interval, in ticks, at which the end of the WAL is recorded durably, so that a lost tail is detected."""


class Ticker:
    """Asks the driver for a turn when a tick is due, and runs the tick at the start of that turn."""

    def __init__(
        self,
        replica: Replica,
        loop: asyncio.AbstractEventLoop,
        wake: Callable[[], None],
        note_end: Callable[[], None],
    ) -> None:
        self.is_due = False
        """True if the next turn must begin with `run`."""
        self.on_long_work: Callable[[], None] | None = None
        """Called at every tick while a command takes long."""
        self._replica = replica
        self._loop = loop
        self._wake = wake
        self._note_end = note_end
        self._timer: asyncio.TimerHandle | None = None
        self._ticks = 0
        self._long_ticks = 0

    def start(self) -> None:
        """Begin to tick."""
        self._timer = self._loop.call_later(TICK_SECONDS, self._on_timer)

    def stop(self) -> None:
        """Stop ticking."""
        if self._timer is not None:
            self._timer.cancel()

    def run(self, now_ms: int, wall_ms: int) -> None:
        """Run the tick that is due."""
        self.is_due = False
        self._replica.tick(now_ms, wall_ms)
        self._ticks += 1
        if self._ticks % END_TICKS == 0:
            self._note_end()
        self._long_ticks = self._long_ticks + 1 if self._replica.has_suspended else 0
        if self._long_ticks >= LONG_TICKS and self.on_long_work is not None:
            self.on_long_work()

    def _on_timer(self) -> None:
        self._timer = self._loop.call_later(TICK_SECONDS, self._on_timer)
        # If the process was paused, this timer fires before the sockets are read. Delay the tick by one more
        # iteration of the event loop, so that buffered heartbeats are delivered first. A pause of any length
        # counts as a single tick (rule B3).
        self._loop.call_soon(self._loop.call_soon, self._make_tick_due)

    def _make_tick_due(self) -> None:
        self.is_due = True
        self._wake()
