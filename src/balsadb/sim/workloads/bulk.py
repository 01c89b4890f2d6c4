"""A workload that writes, deletes and flushes keys in bulk, and uses WATCH on some of them.

It flushes all databases, so its runs have no clients that record a history for the linearizability check.
Each client sticks to one server, to cover servers that only apply writes and never propose any. States are
compared with the reference model as in every run. WATCH is checked directly: a transaction that executes must
find the value that its key had when it was watched.
"""

from __future__ import annotations

import random
from collections import deque
from typing import Final

from balsadb.kv.protocol.batch import EXEC
from balsadb.protocol.limits import EXPIRED_PER_ENTRY_MAX
from balsadb.protocol.reply import Reply
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.visitor import Visitor

SIZES: Final = (3, 3, 30, 30, 100, 300)
"""Choices for the number of keys in a command or transaction."""
BURST: Final = EXPIRED_PER_ENTRY_MAX + 50
"""The number of keys that expire together in a burst: more than a single log entry removes."""
BURSTS: Final = 0.12
"""Probability that a write sets `BURST` keys that expire at the same time."""
TTLS_MS: Final = (b"80", b"200", b"5000")
WATCHED: Final = (1, 8)
"""Choices for the number of transactions that reuse one WATCH, unless the key changes first."""


class BulkClient(Visitor):
    """A client that writes many keys at a time."""

    def __init__(self, world: WorldView, number: int, rng: random.Random) -> None:
        super().__init__(world, number, rng)
        self._serial = 0
        self._key = b""
        """The key that is being watched, or is about to be."""
        self._seen: Reply = None
        """The key's value at the time of the WATCH."""
        self._next: deque[Request] = deque()
        """Follow-up requests, queued by the previous request or its reply."""

    def choose(self, servers: list[ServerView]) -> ServerView:
        """Return the server that this client used last if it is still running, else pick another."""
        return next((server for server in servers if server.id == self.server), None) or super().choose(
            servers
        )

    def draw(self) -> Request:
        """Return the next queued WATCH request or watched transaction, or else a write of many keys."""
        if self._next:
            return self._next.popleft()
        rng = self._rng
        first, dice = rng.choice((0, 0, 200)), rng.random()
        size = BURST if dice > 1 - BURSTS else rng.choice(SIZES)
        keys = [b"bulk:%04d" % number for number in range(first, first + size)]
        self._serial += 1
        value = b"%d.%d" % (self.number, self._serial)
        self._key = keys[-1]
        watch = [[b"RAFT.VERSIONS", self._key], [b"GET", self._key]]
        self._next.append(Request(ConnectionOrder(self), RequestKind.READ, watch, (), len(watch), 0))
        if dice < 0.25:
            return self._write([[b"DEL", *keys]])
        if dice < 0.5:
            return self._write([[b"MSET", *[word for key in keys for word in (key, value)]]])
        options = [b"PX", rng.choice(TTLS_MS)] if rng.random() < 0.7 else []
        if size == BURST:
            options = [b"PX", TTLS_MS[0]]
        commands = [[b"SET", key, value, *options] for key in keys]
        if dice < 0.65:
            commands.insert(rng.randrange(len(commands) + 1), [b"FLUSHALL"])
        return self._write([[EXEC, b"%d" % len(commands)], *commands])

    def _write(self, commands: list[Command]) -> Request:
        return Request(ConnectionOrder(self), RequestKind.WRITE, commands, (), 1, 0)

    def judge(self, request: Request) -> None:
        """Record a watched key's version and value, or check that a transaction read that same value."""
        replies = request.replies or []
        if request.kind is RequestKind.READ:
            if request.progress is not None:
                return  # the key may have changed between the reads of its version and its value
            if isinstance(versions := replies[0], list) and isinstance(version := versions[0], bytes):
                self._seen = replies[1]
                commands = [[EXEC, b"1", self._key, version], [b"GET", self._key]]
                self._next += [self._write(commands) for _ in range(self._rng.choice(WATCHED))]
        elif request.commands[-1][0] == b"GET":
            if not isinstance(found := replies[0], list):
                self._next.clear()
            elif found != [self._seen]:
                what = f"{self._key!r} held {self._seen!r} when it was watched, and EXEC found {found[0]!r}"
                raise SafetyViolation("answers", what, servers=(self.server,))
