"""Clients that block until an element is available. Each element must reach at most one of them."""

from __future__ import annotations

import random
from collections import Counter
from math import ceil
from typing import Final

from balsadb.kv.apply.acl import DEFAULT
from balsadb.protocol.reply import ErrorReply, NullArray
from balsadb.raft.types import NodeId
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind
from balsadb.sim.failures import LivenessViolation, SafetyViolation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.clients import DEFINITE
from balsadb.sim.workloads.feeds.book import Book
from balsadb.sim.workloads.feeds.fixtures import DATABASE, GROUP, LISTS, SORTED_SET, STREAM, elements_in
from balsadb.sim.workloads.feeds.sleeper import Sleeper

TIMES_MS: Final = (0, 0, 20, 100, 700)
"""Choices for the timeout of a blocking command; 0 blocks forever."""
REFUSED: Final = (*DEFINITE, b"NOGROUP", b"UNBLOCKED")
"""The error codes that guarantee that no element was taken."""
SERVED_MS_MAX: Final = 5_000
"""After the faults have ended, an available element must reach a blocked client within this time."""


class Deliveries:
    """Tracks which elements were delivered, and how many may have been lost with their replies."""

    def __init__(self, book: Book) -> None:
        self.book = book
        self._delivered: set[bytes] = set()
        self._lost: Counter[tuple[NodeId, int]] = Counter()
        """Commands with a lost reply, counted by origin node and boot. Each may have popped an element."""

    def arrived(self, element: bytes, server: NodeId) -> None:
        """Check and record an element that a client has received."""
        if element not in self.book.taken or element in self._delivered:
            why = "a second time" if element in self._delivered else "and no command has taken it"
            raise SafetyViolation("feeds", f"server {server} gives {element!r} {why}", servers=(server,))
        self._delivered.add(element)

    def lost(self, origin: tuple[NodeId, int]) -> None:
        """Record that a blocking command's reply was lost, so that one popped element may be missing."""
        self._lost[origin] += 1

    def check(self) -> None:
        """Check that every popped element reached a client, except for at most one per lost reply."""
        missing = Counter(
            origin for element, origin in self.book.taken.items() if element not in self._delivered
        )
        for origin, count in missing.items():
            if count > self._lost[origin]:
                who = f"start {origin[1]} of server {origin[0]}"
                what = f"has taken {count} elements in vain, and lost {self._lost[origin]} clients"
                raise SafetyViolation("feeds", f"{who} {what}", servers=(origin[0],))


class Waiter(Sleeper):
    """A client that sends blocking pops and stream reads."""

    def __init__(self, world: WorldView, number: int, rng: random.Random, deliveries: Deliveries) -> None:
        super().__init__(world, number, rng)
        self._deliveries = deliveries
        self._origin: tuple[NodeId, int] = 0, 0
        self._timeout_ms = 0
        self._called_ms = 0
        self._offer: Command = []
        """The command that adds an element to the awaited key, without the element itself."""
        self._offered = b""
        """The last element that was written to unblock this client at the end of the run."""
        self._since_ms = 0
        """When an element became available to this blocked client; 0 while there is none."""

    def draw(self) -> Request:
        """Return a random blocking command."""
        rng = self._rng
        self._timeout_ms = timeout_ms = rng.choice(TIMES_MS)
        seconds = b"%.3f" % (timeout_ms / 1000)
        name = rng.choice((b"BLPOP", b"BRPOP", b"BLMOVE", b"BZPOPMIN", b"XREADGROUP"))
        self._offer = [b"RPUSH", LISTS[0]]
        match name:
            case b"BLMOVE":
                words = [name, LISTS[0], b"moved", b"LEFT", b"RIGHT", seconds]
            case b"BZPOPMIN":
                words = [name, SORTED_SET, seconds]
                self._offer = [b"ZADD", SORTED_SET, b"1"]
            case b"XREADGROUP":
                block = [b"BLOCK", b"%d" % timeout_ms]
                words = [name, b"GROUP", GROUP, b"c", b"COUNT", b"1", *block, b"STREAMS", STREAM, b">"]
                self._offer = [b"XADD", STREAM, b"*", b"e"]
            case _:
                words = [name, *rng.sample(LISTS, 2), seconds]
        request = Request(ConnectionOrder(self), RequestKind.WRITE, [words], (), 1, sum(map(len, words)))
        request.asker, request.waits = (DEFAULT, 0, DATABASE), True
        return request

    def submit(self, server: ServerView, request: Request) -> None:
        """Send a blocking command, and record its origin and start time."""
        assert server.replica is not None
        self._origin, self._called_ms = (server.id, server.replica.boot), self._world.scheduler.now_ms
        self.woken, self._offered, self._since_ms = False, b"", 0
        super().submit(server, request)

    def judge(self, request: Request) -> None:
        """Check the reply: one element, an expected error, or nil after a timeout or CLIENT UNBLOCK."""
        assert request.replies is not None
        [reply] = request.replies
        if isinstance(reply, ErrorReply):
            if reply.text.startswith(b"UNKNOWN"):
                self.lost(request)
            elif not reply.text.startswith(REFUSED):
                raise self._violation(f"is answered {reply.text!r}")
        elif reply is None or isinstance(reply, NullArray):
            waited_ms = self._world.scheduler.now_ms - self._called_ms
            drift = self._world.plan.clock_drift  # the server's clock may be fast
            if not self.woken and not 0 < self._timeout_ms <= waited_ms + ceil((waited_ms + 1) * drift):
                raise self._violation(f"ends after {waited_ms} ms")
        else:
            elements = list(elements_in(reply))
            if len(elements) != 1:
                raise self._violation(f"is answered {reply!r}")
            self._deliveries.arrived(elements[0], self.server)

    def _violation(self, what: str) -> SafetyViolation:
        return SafetyViolation("feeds", f"{self._describe()} {what}", servers=(self.server,))

    def _describe(self) -> str:
        return f"a wait of {self._timeout_ms} ms at server {self.server} with {self._offer[0].decode()}"

    def lost(self, request: Request) -> None:
        """Record that a command whose reply was lost may have popped an element."""
        self._deliveries.lost(self._origin)

    def unblocking_write(self, element: bytes) -> Command | None:
        """Return a write that unblocks this client; None if it will time out or an element is available."""
        if self._timeout_ms:
            return None
        if not self._is_served():
            self._offered, self._since_ms = element, 0
            return [*self._offer, element]
        now_ms = self._world.scheduler.now_ms
        self._since_ms = self._since_ms or now_ms
        if now_ms > self._since_ms + SERVED_MS_MAX:
            raise LivenessViolation(f"{self._describe()} goes on though an element is there")
        return None

    def _is_served(self) -> bool:
        """Return whether the key that this client blocks on has an undelivered element."""
        key = self._offer[1]
        # A stream keeps entries after they are read, so check whether the last added one was read.
        if key == STREAM:
            return self._offered != b"" and self._offered not in self._deliveries.book.taken
        return self._world.reference.records(DATABASE, [key]) != [None]

    def write_in_doubt(self) -> None:
        """Record that the write meant to unblock this client may not have been executed."""
        self._offered = b""

    def finish(self) -> None:
        """Check at the end of a run that no elements were lost."""
        self._deliveries.check()
