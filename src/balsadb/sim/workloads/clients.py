"""The basic workload: clients that read and write strings at one server at a time, and record a history.

A client sends one operation or a short pipeline, and moves to another server when its own dies. All values
are unique. A successful operation is recorded in the history with its reply. One that was definitely not
executed is left out. After `-UNKNOWN` or no reply, a write is recorded with an unknown outcome.
"""

from __future__ import annotations

import random

from balsadb.protocol.reply import ErrorReply, Reply, Status
from balsadb.raft.types import NodeId
from balsadb.replica.reads.quick_reads import DECLINED
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.checkers.leases import RoundWatch
from balsadb.sim.checkers.order import OrderChecker
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.history import Action, Operation
from balsadb.sim.views import WorldView

THINK_US_MAX = 30_000
"""Longest pause between an answer and the next operation."""
DEFINITE = (b"CLUSTERDOWN", b"TRYAGAIN", b"LOADING")
"""The error codes that guarantee that a command was not executed."""


class _Call:
    """The operations of a request in flight, and when it was sent."""

    __slots__ = ("called", "operations", "round")

    def __init__(self, operations: list[tuple[Action, bytes, bytes]], called: float) -> None:
        self.operations = operations
        """(action, key, argument) in the order of the replies."""
        self.called = called
        self.round: RoundWatch | None = None
        """Set for a read that no lease may confirm."""


class Client:
    """One client of the simulated cluster."""

    def __init__(
        self, world: WorldView, number: int, rng: random.Random, keys: tuple[bytes, ...], rewrites: bool
    ) -> None:
        self.number = number
        self.history: list[Operation] = []
        self.refused = 0
        self.stopped = False
        self._world = world
        self._rng = rng
        self._keys = keys
        self._rewrites = rewrites
        """True if the clients also SET and DEL the keys, instead of only appending to them."""
        self._server: NodeId = 0
        self._boot = 0
        self._order = ConnectionOrder(self)
        self._in_flight: list[tuple[Request, _Call]] = []
        self._serial = 0
        self._checker = OrderChecker(only_appends=not rewrites)

    def begin(self) -> None:
        """Schedule the next operation after a random think time."""
        self._world.scheduler.after(self._rng.randrange(THINK_US_MAX), self._next)

    # ---------------------------------------------------------------- operations

    def _next(self) -> None:
        if self._in_flight or self.stopped:
            return
        if not self._connect():
            self.begin()
            return
        for _ in range(self._rng.choice((1, 1, 1, 2, 3))):
            self._submit(self._draw())

    def _connect(self) -> bool:
        """Stay with the current server, or switch if it is gone or by chance. Return False if none is up."""
        server = self._world.servers.get(self._server)
        if (
            server is None
            or server.replica is None
            or server.replica.outside
            or server.starts != self._boot
            or self._rng.random() < 0.05
        ):
            alive = [s for s in self._world.servers.values() if s.replica and not s.replica.outside]
            if not alive:
                return False
            server = self._rng.choice(alive)
            self._server, self._boot = server.id, server.starts
            self._order = ConnectionOrder(self)
            self._order.allows_leases = self._world.plan.lease_clients and self.number % 2 == 1
            self._checker.reconnected()
        return True

    def _draw(self) -> list[tuple[Action, bytes, bytes]]:
        """Return one random operation, or an append followed by a read of the same key."""
        rng = self._rng
        key = rng.choice(self._keys)
        dice = rng.random()
        if dice < 0.35:
            return [(Action.GET, key, b"")]
        if self._rewrites and dice < 0.45:
            return [(Action.PUT, key, self._value())]
        if self._rewrites and dice < 0.48:
            return [(Action.DELETE, key, self._value())]
        append = (Action.APPEND, key, self._value())
        return [append, (Action.GET, key, b"")] if dice < 0.6 else [append]

    def _value(self) -> bytes:
        self._serial += 1
        return b"%d.%d," % (self.number, self._serial)

    def _submit(self, operations: list[tuple[Action, bytes, bytes]]) -> None:
        replica = self._world.servers[self._server].replica
        assert replica is not None
        commands = [_COMMANDS[action](key, argument) for action, key, argument in operations]
        size = sum(len(argument) for command in commands for argument in command)
        writes = [command for command in commands if command[0] != b"GET"]
        if writes:
            reads: list[tuple[int, list[bytes]]] = []
            position = 0
            for command in commands:
                if command[0] == b"GET":
                    reads.append((position, command))
                else:
                    position += 1
            request = Request(self._order, RequestKind.WRITE, writes, reads, len(commands), size)
        else:
            request = Request(self._order, RequestKind.READ, commands, [], len(commands), size)
        for action, key, argument in operations:
            self._checker.sent(action, key, argument)
        plan = self._world.plan
        call = _Call(operations, self._now())
        if plan.lease_clients and not (writes or self._order.allows_leases or plan.leases or plan.changes):
            call.round = RoundWatch(replica.node.core)
        is_lone_read = not (writes or self._in_flight)
        self._in_flight.append((request, call))
        if not (is_lone_read and plan.lease_clients and self._read_at_once(request)):
            replica.submit(request)
            self._world.servers[self._server].wake()

    def _read_at_once(self, request: Request) -> bool:
        """Try the leader's short way, as a connection does. Return False if it declines."""
        server = self._world.servers[self._server]
        if server.replica is None or server.paused:
            return False
        reply = server.replica.quick_reads.answer(self._order, request.commands[0], 0, server.monotonic_ms())
        if reply is not DECLINED:
            request.replies = [reply]
            self._world.scheduler.after(1, self.answered, request)
        return reply is not DECLINED

    def _now(self) -> float:
        return self._world.scheduler.now_us / 1e6

    @property
    def waiting(self) -> bool:
        """Whether an operation is in flight."""
        return bool(self._in_flight)

    # ------------------------------------------------------------------ answers

    def answered(self, request: Request) -> None:
        """Process completed requests in the order sent, as a connection delivers their replies."""
        while self._in_flight and self._in_flight[0][0].replies is not None:
            first, call = self._in_flight.pop(0)
            assert first.replies is not None
            if call.round is not None and not isinstance(first.replies[0], ErrorReply):
                call.round.check()
            for (action, key, argument), reply in zip(call.operations, first.replies, strict=True):
                self._note(action, key, argument, reply, call.called)
                self._checker.answered(action, key, argument, reply)
            if not self._in_flight:
                self.begin()

    def disconnected(self, server: NodeId) -> None:
        """Record the operations in flight at a dead server as having an unknown outcome."""
        if self._server != server:
            return
        for _, call in self._in_flight:
            for action, key, argument in call.operations:
                self._open(action, key, argument, call.called)
        if self._in_flight:
            self._in_flight.clear()
            self.begin()
        self._server = 0

    def _note(self, action: Action, key: bytes, argument: bytes, reply: Reply, called: float) -> None:
        if isinstance(reply, ErrorReply):
            if reply.text.startswith(DEFINITE):
                # Omit a refused command from the history. `check_ledger` detects a refused APPEND that ran.
                self.refused += 1
            elif reply.text.startswith(b"UNKNOWN"):
                self._open(action, key, argument, called)
            else:
                raise SafetyViolation("answers", f"{action.value} {key!r} was answered {reply.text!r}")
            return
        result: bytes | int | bool | None
        match action, reply:
            case Action.GET, bytes() | None as value:
                result = value
            case Action.APPEND, int() as length:
                result = length
            case Action.PUT, Status():
                result = None
            case Action.DELETE, 0 | 1:
                result = reply == 1
            case _:
                raise SafetyViolation("answers", f"{action.value} {key!r} was answered {reply!r}")
        self.history.append(Operation(self.number, action, key, argument, result, called, self._now()))

    def _open(self, action: Action, key: bytes, argument: bytes, called: float) -> None:
        if action is not Action.GET:
            self.history.append(Operation(self.number, action, key, argument, None, called, None))

    def finish(self) -> None:
        """At the end of a run, record the writes still in flight as having an unknown outcome."""
        for _, call in self._in_flight:
            for action, key, argument in call.operations:
                self._open(action, key, argument, call.called)
        self._in_flight.clear()


_COMMANDS = {
    Action.GET: lambda key, argument: [b"GET", key],
    Action.PUT: lambda key, argument: [b"SET", key, argument],
    Action.APPEND: lambda key, argument: [b"APPEND", key, argument],
    # DEL's second key never exists. It is a unique tag by which the operation is found in the log.
    Action.DELETE: lambda key, argument: [b"DEL", key, argument],
}
