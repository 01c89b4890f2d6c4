"""The timer that makes a replica tick, and that sleeps while the replica is at rest (rules B3, B6).

A tick that is slept through is not lost. It is counted when the node wakes up, before any input is handled,
so Raft sees inputs and ticks in the same order as on a node that never sleeps.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from balsadb.replica.replica import Replica

TICK_MS: Final = 10
TICK_SECONDS: Final = TICK_MS / 1000
"""Length of one tick of Raft's timers."""
LONG_TICKS: Final = 5
"""`Ticker.on_long_work` is called once this many consecutive ticks have found a command suspended."""
END_TICKS: Final = 20
"""Interval, in ticks, at which the end of the WAL is recorded durably, so that a lost tail is detected."""
PLANS_MAX: Final = 24
AWAKE_TICKS: Final = 100
"""A node that has to plan its sleep more than `PLANS_MAX` times within one tick stays awake for this long. It
is busy with something that changes no state, such as PINGs or the reads of other nodes."""


class Ticker:
    """Asks the driver for a turn when a tick is due.

    While `is_resting`, the driver calls `catch_up` before each message and turn, and `plan` after it.
    """

    def __init__(
        self,
        replica: Replica,
        loop: asyncio.AbstractEventLoop,
        wake: Callable[[], None],
        note_end: Callable[[], None],
    ) -> None:
        self.is_due = False
        """True if the next turn must begin with `run`."""
        self.is_resting = False
        self.needs_turns: Callable[[], bool] | None = None
        """Tells whether something outside the replica relies on a turn at every tick."""
        self.on_long_work: Callable[[], None] | None = None
        """Called at every tick while a command takes long."""
        self.on_tick: Callable[[], None] | None = None
        """Called at every tick that is not slept through."""
        self.counted_at = 0.0
        """The event loop's time of the last tick that was counted."""
        self.quiet_ticks = 0
        """How many ticks after that one are slept through."""
        self._replica = replica
        self._loop = loop
        self._wake = wake
        self._note_end = note_end
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._has_fired = False
        """True from the timer's call until its tick has run."""
        self._ticks = 0
        self._long_ticks = 0
        self._end_tick = END_TICKS
        self._may_have_written = True
        """False if the replica has been at rest since the end of the WAL was last recorded."""
        self._plans = 0
        self._awake_until_tick = 0

    def start(self) -> None:
        """Begin to tick."""
        self._set_timer(self._loop.time() + TICK_SECONDS)

    def stop(self) -> None:
        """Stop ticking."""
        self.is_resting = False
        if self._timer is not None:
            self._timer.cancel()

    def run(self, now_ms: int, wall_ms: int) -> None:
        """Run the tick that is due."""
        rest = self._replica.rest
        self.is_due = self._has_fired = False
        self._ticks += 1
        self._plans = 0
        if rest.lasts():
            rest.tick(now_ms, wall_ms)
        else:
            self._may_have_written |= rest.has_new_entries
            self.is_resting = rest.mark() and self._ticks >= self._awake_until_tick
            self._replica.tick(now_ms, wall_ms)
            self._long_ticks = self._long_ticks + 1 if self._replica.has_suspended else 0
            if self._long_ticks >= LONG_TICKS and self.on_long_work is not None:
                self.on_long_work()
            if not self.is_resting:
                self._set_timer(self.counted_at + TICK_SECONDS)
        if self.on_tick is not None:
            self.on_tick()
        if self._ticks >= self._end_tick:
            self._end_tick = self._ticks + END_TICKS
            self._may_have_written = not self.is_resting
            self._note_end()

    def catch_up(self, now_ms: int, wall_ms: int) -> None:
        """Count the ticks that have been slept through so far."""
        self._replica.tell_time(now_ms, wall_ms)
        ticks = self.quiet_ticks
        if not self._has_fired:
            ticks = min(ticks, int((self._loop.time() - self.counted_at) / TICK_SECONDS))
            self.counted_at += ticks * TICK_SECONDS
        if ticks > 0:
            self.quiet_ticks -= ticks
            self._ticks += ticks
            self._plans = 0
            self._replica.rest.count(ticks, now_ms, wall_ms)

    def plan(self) -> None:
        """Set the timer to the first tick that has work."""
        rest = self._replica.rest
        now = self._loop.time()
        if self._has_fired or now >= self._timer_at:
            return  # a stream of inputs must not keep postponing a tick that is due
        if not rest.is_on:
            rest.begin()
        self._plans += 1
        if self._plans > PLANS_MAX:
            self._awake_until_tick = self._ticks + AWAKE_TICKS
        if self._plans > PLANS_MAX or (self.needs_turns is not None and self.needs_turns()):
            rest.is_on = False
        self.is_resting = rest.lasts()
        ticks = rest.quiet_ticks(int((now - self.counted_at) * 1000), TICK_MS) if self.is_resting else 0
        if self._may_have_written:
            ticks = min(ticks, self._end_tick - self._ticks - 1)
        self.quiet_ticks = max(0, ticks)
        self._set_timer(self.counted_at + (self.quiet_ticks + 1) * TICK_SECONDS)

    def _set_timer(self, at: float) -> None:
        if self._timer is not None:
            if abs(at - self._timer_at) < TICK_SECONDS / 2:
                return
            self._timer.cancel()
        self._timer_at = at
        self._timer = self._loop.call_at(at, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._has_fired = True
        self.counted_at = self._loop.time()
        # At rest the next sleep is likely as long as this one, which saves `plan` from setting the timer.
        self._set_timer(self.counted_at + (self.quiet_ticks + 1) * TICK_SECONDS)
        # If the process was paused, this timer fires before the sockets are read. Delay the tick by one more
        # iteration of the event loop, so that buffered heartbeats are delivered first. A pause of any length
        # counts as the planned sleep and a single tick (rule B3).
        self._loop.call_soon(self._loop.call_soon, self._make_tick_due)

    def _make_tick_due(self) -> None:
        self.is_due = True
        self._wake()
