"""The base class of the Clerks of database 1 that check their own replies."""

from __future__ import annotations

import random

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.protocol.encoding import Command
from balsadb.sim.env.client_sockets import OPTIONS, Reachable, SimulatedSockets, client_loop, draw_addresses
from balsadb.sim.history import Operation

PATIENCE_SECONDS = 3.0


class Mover:
    """Calls `go` after a pause whenever no call is in flight, and `take` for each call that has finished."""

    think_us_max = 120_000

    def __init__(self, world: Reachable, rng: random.Random) -> None:
        self.history: list[Operation] = []
        self.stopped = False
        self.waiting = 0
        """The number of calls in flight."""
        self._world = world
        self._rng = rng
        self._core = Router(draw_addresses(world, rng), OPTIONS, rng, database=1)
        self._sockets = SimulatedSockets(world, client_loop(world, rng), rng, self._core, self._deliver)

    def begin(self) -> None:
        """Plan the next commands."""
        self._world.scheduler.after(self._rng.randrange(self.think_us_max), self._go)

    def _go(self) -> None:
        if not self.stopped:
            self.go()
            self._sockets.wake()

    def submit(self, command: Command, owner: object) -> None:
        """Start a call."""
        self.waiting += 1
        self._core.submit(command, self._world.scheduler.now_us / 1e6 + PATIENCE_SECONDS, owner)

    def _deliver(self, finished: list[Call]) -> None:
        for call in finished:
            self.take(call)
        self.waiting -= len(finished)
        if finished and not self.waiting:
            self.begin()

    def go(self) -> None:
        """Submit at least one call."""
        raise NotImplementedError

    def take(self, call: Call) -> None:
        """Check a call that has finished."""
        raise NotImplementedError

    def finish(self) -> None:
        """Do nothing: each reply was checked when it came."""
