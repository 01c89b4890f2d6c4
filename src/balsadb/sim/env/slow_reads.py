"""Makes random reads of a simulated server count as long, so that they move to read views (rule R6)."""

from __future__ import annotations

import random
from collections.abc import Callable

from balsadb.kv.apply.read_view import ReadView
from balsadb.replica.replica import Replica
from balsadb.sim.watched import WatchedMachine


class SlowReads:
    """Charges a read the work of a long one with probability `chance()`. By itself, a GET is never long.

    Create it before `SlowCommands`, so that it calls the replica's hook and not that one's.
    """

    def __init__(self, replica: Replica, rng: random.Random, chance: Callable[[], float]) -> None:
        machine = replica.machine
        assert isinstance(machine, WatchedMachine)
        assert machine.meter.on_interval is not None
        self._rng = rng
        self._chance = chance
        self._meter = machine.meter
        self._offer_yield = machine.meter.on_interval
        self._units = replica.options.long_read_units + 1
        machine.on_read, machine.on_view = self._charge, self._slow_down

    def _charge(self) -> None:
        if self._rng.random() < self._chance():
            self._meter.units += self._units
            self._offer_yield()

    def _slow_down(self, view: ReadView) -> None:
        if self._chance():
            view.space.meter.interval = 0  # suspend the read at every step, so that checkpoints overtake it
