"""Makes random commands of a simulated server take long, so that they are suspended (rule B4)."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final

from balsadb.replica.replica import Replica
from balsadb.server.runtime.driver import SLICE_SECONDS
from balsadb.sim.env.loop import ProcessLoop

SLICES: Final = (1, 1, 1, 1, 1, 1, 3, 3, 20, 150)
"""Choices for a command's injected delay, in time slices. The longest exceeds any election timeout."""


class SlowCommands:
    """Injects delays: each time a command counts units of work, it is delayed with probability `chance()`."""

    def __init__(
        self,
        replica: Replica,
        loop: ProcessLoop,
        rng: random.Random,
        chance: Callable[[], float],
        slice_ends: float,
    ) -> None:
        self._loop = loop
        self._rng = rng
        self._chance = chance
        self._slice_ends = slice_ends
        meter = replica.machine.meter
        assert meter.on_interval is not None
        self._offer_yield = meter.on_interval
        meter.interval, meter.on_interval = 0, self._step
        replica.slices.is_over = self._use_up_slice

    def _step(self) -> None:
        if self._rng.random() < self._chance():
            for _ in range(self._rng.choice(SLICES)):
                self._offer_yield()

    def _use_up_slice(self) -> bool:
        if self._slice_ends < 1 and self._rng.random() >= self._slice_ends:
            return False
        self._loop.compute(int(SLICE_SECONDS * 1e6))
        return True
