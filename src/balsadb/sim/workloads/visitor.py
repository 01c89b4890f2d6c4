"""The base class of workloads that send one request at a time, to any server, and record no history.

Their replies are checked on arrival, against the reference model.
"""

from __future__ import annotations

import random

from balsadb.raft.types import NodeId
from balsadb.replica.requests.request import Request
from balsadb.sim.history import Operation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.clients import THINK_US_MAX


class Visitor:
    """A client that sends one request at a time. Subclasses implement `draw` and `judge`."""

    def __init__(self, world: WorldView, number: int, rng: random.Random) -> None:
        self.number = number
        self.history: list[Operation] = []
        """Always empty, because replies are checked on arrival."""
        self.refused = 0
        self.stopped = False
        self.request: Request | None = None
        """The request in flight, if any."""
        self.server: NodeId = 0
        """The server to which the latest request was sent."""
        self._world = world
        self._rng = rng

    def begin(self) -> None:
        """Schedule the next request after a random think time."""
        self._world.scheduler.after(self._rng.randrange(1, THINK_US_MAX), self._go)

    @property
    def waiting(self) -> bool:
        """Whether a request is in flight."""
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
        """Return the servers that are running and are members of the cluster."""
        return [s for s in self._world.servers.values() if s.replica and not s.replica.outside]

    def submit(self, server: ServerView, request: Request) -> None:
        """Send a request."""
        assert server.replica is not None
        self.request, self.server = request, server.id
        server.replica.submit(request)
        server.wake()

    def answered(self, request: Request) -> None:
        """Check the reply, and schedule the next request."""
        self.request = None
        self.judge(request)
        self.begin()

    def disconnected(self, server: NodeId) -> None:
        """Give up the request in flight if its server has died, and schedule the next one."""
        if self.request is not None and self.server == server:
            request, self.request = self.request, None
            self.lost(request)
            self.begin()

    # ------------------------------------------------------ hooks for subclasses

    def choose(self, servers: list[ServerView]) -> ServerView:
        """Pick the server for the next request."""
        return self._rng.choice(servers)

    def draw(self) -> Request:
        """Return the next request."""
        raise NotImplementedError

    def judge(self, request: Request) -> None:
        """Check the reply to a request."""

    def lost(self, request: Request) -> None:
        """Note that a request will never be answered."""

    def rest(self) -> None:
        """Do nothing by default. This hook runs instead of the next request once the workload is stopped."""

    def finish(self) -> None:
        """Run the final checks at the end of a run."""
