"""A simulated client that goes to any server each time, with one command at a time, and keeps no history.

What it is told is judged at once, by what the log says.
"""

from __future__ import annotations

import random

from balsadb.raft.types import NodeId
from balsadb.replica.request import Request
from balsadb.sim.history import Operation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.clients import THINK_US_MAX


class Visitor:
    """What all of them do; `draw` and `judge` are each one's own."""

    def __init__(self, world: WorldView, number: int, rng: random.Random) -> None:
        self.number = number
        self.history: list[Operation] = []
        """Empty, see above."""
        self.refused = 0
        self.stopped = False
        self.request: Request | None = None
        """What is under way."""
        self.server: NodeId = 0
        """Where it was sent."""
        self._world = world
        self._rng = rng

    def begin(self) -> None:
        """Think for a moment, then go."""
        self._world.scheduler.after(self._rng.randrange(1, THINK_US_MAX), self._go)

    @property
    def waiting(self) -> bool:
        """Tell whether something is under way."""
        return self.request is not None

    def _go(self) -> None:
        if self.request is not None:
            return
        if self.stopped:
            self.rest()
            return
        if servers := self.reachable():
            server = self.choose(servers)
            self.submit(server, self.draw())
        else:
            self.begin()

    def reachable(self) -> list[ServerView]:
        """Return the servers that may answer."""
        return [s for s in self._world.servers.values() if s.replica and not s.replica.outside]

    def submit(self, server: ServerView, request: Request) -> None:
        """Send a request."""
        assert server.replica is not None
        self.request, self.server = request, server.id
        server.replica.submit(request)
        server.wake()

    def answered(self, request: Request) -> None:
        """Take the answer, and go on."""
        self.request = None
        self.judge(request)
        self.begin()

    def disconnected(self, server: NodeId) -> None:
        """Go on elsewhere when the process that was asked has ended."""
        if self.request is not None and self.server == server:
            request, self.request = self.request, None
            self.lost(request)
            self.begin()

    # ------------------------------------------------------------ each one's own

    def choose(self, servers: list[ServerView]) -> ServerView:
        """Return where to go."""
        return self._rng.choice(servers)

    def draw(self) -> Request:
        """Return what to ask next."""
        raise NotImplementedError

    def judge(self, request: Request) -> None:
        """Look at an answer."""

    def lost(self, request: Request) -> None:
        """Note that a request will never be answered."""

    def rest(self) -> None:
        """Do what is left to do once all clients are to stop."""

    def finish(self) -> None:
        """Take stock at the end of a run."""
