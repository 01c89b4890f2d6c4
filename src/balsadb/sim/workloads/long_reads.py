"""A workload of reads that span many keys or pages, and of writes that change all of those at once (rule R6).

A reply must be what the reference model (`watched.Reference`) would have answered at some moment between the
request and the reply. That fails for a read view that is stale, and for one that shows a part of a later
write. The check does not depend on the log index that the server claims to have read at.
"""

from __future__ import annotations

import random
from typing import Final

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.protocol.batch import EXEC
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.protocol.wrappers import RUN_AS
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.scaling import collected
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.clients import DEFINITE
from balsadb.sim.workloads.visitor import Visitor

READERS: Final = 2
DATABASE: Final = 7
SIGN: Final = (RUN_AS, DEFAULT, b"0", b"%d" % DATABASE)
KEYS: Final = (b"a", b"b", b"c", b"d")
READS: Final = ([b"MGET", *KEYS], [b"LRANGE", b"list", b"0", b"-1"], [b"HGETALL", b"hash"])
ITEM_BYTES: Final = 300
ITEMS_MAX: Final = 30
"""With items of `ITEM_BYTES`, the list has several pages."""
PAUSE_US_MAX: Final = 120_000
"""Maximum think time between requests, and maximum time that a client takes to read a streamed reply."""


class LongReadClient(Visitor):
    """A client that checks its reads for staleness and isolation."""

    def __init__(self, world: WorldView, number: int, rng: random.Random) -> None:
        super().__init__(world, number, rng)
        self._serial = 0
        self._allowed: list[Reply] = []
        """The reference model's replies to the read in flight, at each log index since it was sent."""

    def begin(self) -> None:
        """Schedule the next request after a random pause."""
        self._world.scheduler.after(self._rng.randrange(1, PAUSE_US_MAX), self._go)

    def draw(self) -> Request:
        """Return a read, or a transaction that changes everything that the reads return, with a read."""
        if self._rng.random() < 0.5:
            read = [*SIGN, *self._rng.choice(READS)]
            return Request(ConnectionOrder(self), RequestKind.READ, [read], (), 1, 0)
        self._serial += 1
        value = b"%d.%d" % (self.number, self._serial)
        pairs = [word for key in KEYS for word in (key, value)]
        commands: list[Command] = [
            [b"MSET", *pairs],
            [b"HSET", b"hash", *pairs],
            [b"RPUSH", b"list", *[value.ljust(ITEM_BYTES)] * 3],
            [b"LTRIM", b"list", b"-%d" % ITEMS_MAX, b"-1"],
        ]
        commands.insert(0, [EXEC, b"%d" % len(commands)])
        reads = [(len(commands), [*SIGN, *READS[0]])]
        request = Request(ConnectionOrder(self), RequestKind.WRITE, commands, reads, 2, 0)
        request.asker = DEFAULT, 0, DATABASE
        return request

    def submit(self, server: ServerView, request: Request) -> None:
        """Send a request."""
        self._allowed = []
        if request.kind is RequestKind.READ:
            self._allow(request)
        super().submit(server, request)

    def note_state(self) -> None:
        """Allow the reference model's present reply. Call this before the model applies an entry."""
        request = self.request
        if request is not None and request.kind is RequestKind.READ and request.replies is None:
            self._allow(request)

    def _allow(self, request: Request) -> None:
        reply = self._world.reference.read(request.commands[0])
        if reply not in self._allowed[-1:]:
            self._allowed.append(reply)

    def answered(self, request: Request) -> None:
        """Take the reply. That of a long read is read late, while its server goes on writing."""
        if request.kind is RequestKind.READ:
            self._allow(request)
        late = request.kind is RequestKind.READ and request.progress is not None
        self._world.scheduler.after(self._rng.randrange(PAUSE_US_MAX) if late else 0, self._receive, request)

    def _receive(self, request: Request) -> None:
        if self.request is request:  # otherwise its server has died
            super().answered(request)

    def judge(self, request: Request) -> None:
        """Check that a read returns a state that existed while it was in flight."""
        if request.kind is not RequestKind.READ:
            self._judge_interleaved(request)
            return
        [reply] = map(collected, request.replies or [None])
        if reply in self._allowed or (isinstance(reply, ErrorReply) and reply.text.startswith(DEFINITE)):
            return
        command = b" ".join(request.commands[0][4:]).decode()
        what = f"server {self.server} answers {command} with {reply!r}, and the log says {self._allowed!r}"
        unpadded = " ".join(what.split())
        raise SafetyViolation("read views", unpadded, servers=(self.server,))

    def _judge_interleaved(self, request: Request) -> None:
        """Check that the read behind a transaction sees no later write."""
        wrote, read = request.replies or [None, None]
        has_run = isinstance(wrote, list) and wrote[0] == OK and isinstance(read, list)
        if has_run and read != request.commands[1][2::2]:
            what = f"server {self.server} answers the MGET behind {request.commands[1]!r} with {read!r}"
            raise SafetyViolation("read views", what, servers=(self.server,))


def make_long_readers(world: WorldView, seed: int, first: int) -> list[LongReadClient]:
    """Return the clients that a run's plan asks for, numbered from `first`."""
    numbers = range(first, first + READERS * bool(world.plan.long_reads and not world.plan.searches))
    return [LongReadClient(world, one, random.Random(f"long reads of {seed} {one}")) for one in numbers]
