"""A workload that checks that the writes of a HEARTBEAT connection apply in order without gaps (rule P9).

Unlike a Clerk, it keeps sending on a connection after a refusal, so that the node alone must keep the order.
"""

from __future__ import annotations

import random

from balsadb.kv.apply.acl import DEFAULT
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.types import NodeId
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.checkers.witness import AppliedOrder
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.history import Operation
from balsadb.sim.views import WorldView

KEY = b"gapless"
THINK_US_MAX = 80_000
BURST_WRITES = 10
RECONNECTS = 0.04
"""Probability of a new connection before a write."""


class GaplessClient:
    """Pipelines unique writes on one connection after another."""

    def __init__(self, world: WorldView, rng: random.Random, applied: AppliedOrder) -> None:
        self.history: list[Operation] = []
        self.stopped = False
        self._world = world
        self._rng = rng
        self._applied = applied
        self._connections: list[list[Request]] = []
        """The writes of each connection, in the order sent."""
        self._server: NodeId | None = None
        self._order = ConnectionOrder(self)
        self._open: dict[Request, NodeId] = {}
        self._asker = (DEFAULT, 0, 1) if world.plan.shards else None

    def begin(self) -> None:
        """Schedule the next write."""
        self._world.scheduler.after(self._rng.randrange(THINK_US_MAX), self._go)

    def burst(self) -> None:
        """Send many writes on a new connection, within a few round trips."""
        self._server = None
        for _ in range(BURST_WRITES):
            self._world.scheduler.after(self._rng.randrange(4 * self._world.plan.delay_us_max), self._write)

    def _go(self) -> None:
        if not self.stopped:
            self._write()
            self.begin()

    def _write(self) -> None:
        if self._server is None or self._rng.random() < RECONNECTS:
            self._server = self._rng.choice(list(self._world.servers))
            self._order = ConnectionOrder(self)
            self._order.gapless = True
            self._connections.append([])
        server, sent = self._world.servers[self._server], self._connections[-1]
        if server.replica is None:
            self._server = None
        elif not server.paused:
            value = b"%d;%d" % (len(self._connections), len(sent))
            sent.append(Request(self._order, RequestKind.WRITE, [[b"SET", KEY, value]], [], 1, len(value)))
            self._open[sent[-1]], sent[-1].asker = server.id, self._asker
            server.replica.submit(sent[-1], server.monotonic_ms())
            server.wake()

    def answered(self, request: Request) -> None:
        """Note that a write has its reply."""
        self._open.pop(request, None)

    def disconnected(self, server: NodeId) -> None:
        """Forget the connections to a server whose process has ended."""
        self._open = {request: node for request, node in self._open.items() if node != server}
        if server == self._server:
            self._server = None

    @property
    def waiting(self) -> bool:
        """Whether a write is in flight."""
        return bool(self._open)

    def finish(self) -> None:
        """Check that each connection's applied writes are its first ones, and that the replies were true."""
        applied = [value for key, value in self._applied.effects() if key == KEY]
        for requests in self._connections:
            sent = [request.commands[0][2] for request in requests]
            done = [value for value in applied if value in sent]
            if done != sent[: len(done)]:
                raise SafetyViolation("order", f"of the writes {sent} of one connection, {done} were applied")
            for request in requests[: len(done)]:
                reply = request.replies[0] if request.replies else None
                if isinstance(reply, ErrorReply) and not reply.text.startswith(b"UNKNOWN"):
                    what = f"{request.commands[0][2]!r} was applied, and answered {reply.text!r}"
                    raise SafetyViolation("answers", what)
