"""The monotonic clock of a simulated machine."""

from __future__ import annotations

from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.faults import FaultPlan


class MachineClock:
    """May drift, and may stand still during a pause."""

    def __init__(self, scheduler: Scheduler, plan: FaultPlan, seed: int, machine: int) -> None:
        """The seed decides which machines run fast or slow."""
        self._scheduler = scheduler
        self._drift = plan.clock_drift if seed >> (machine - 1) % 5 & 1 else -plan.clock_drift
        self._may_stop = plan.stops_clocks
        self._behind_us = 0
        self._stopped_at_us: int | None = None

    def pause(self, pauses: bool) -> None:
        """Follow the machine into a pause, or out of it."""
        now_us = self._scheduler.now_us
        self._behind_us += now_us - (self._stopped_at_us or now_us)
        self._stopped_at_us = now_us if pauses and self._may_stop else None

    def now_ms(self) -> int:
        """Return what the clock shows."""
        now_us = (self._stopped_at_us or self._scheduler.now_us) - self._behind_us
        return self.at(now_us)

    def at(self, now_us: int) -> int:
        """Return what it shows after running for so long."""
        return (now_us + int(now_us * self._drift)) // 1_000
