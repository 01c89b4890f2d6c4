"""The producer of the feeds workload: it pushes elements, publishes messages and changes tracked keys.

Some of its transactions and scripts fail on purpose. Their partial effects must never become visible.

When the faults stop, an element is added for each client that would block forever in a command such as
`BLPOP`. None is added if one is already available, so a missed wakeup stalls the run and is detected.
"""

from __future__ import annotations

import random
from typing import Final

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.protocol.batch import EXEC
from balsadb.protocol.reply import ErrorReply, NullArray, PublishCount
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.feeds.book import Book
from balsadb.sim.workloads.feeds.fixtures import (
    CHANNEL,
    DATABASE,
    FAMILY,
    GROUP,
    LISTS,
    OTHER_DATABASE,
    SCRIPT,
    SORTED_SET,
    STREAM,
    name_element,
)
from balsadb.sim.workloads.feeds.listeners import Listeners
from balsadb.sim.workloads.feeds.sleeper import Sleeper
from balsadb.sim.workloads.visitor import Visitor

EVENTS: Final = b"Kgxd"
"""The notify-keyspace-events flags: generic and expiry events, plus `d`, which enables CHANGES."""
QUICK_US: Final = 40_000
"""The writer stays with a server that replies within this time, so it keeps writing while others lag."""
LEAVING: Final = 0.05
"""Probability of switching servers despite a fast reply."""
WAKING: Final = 0.2
"""Probability of a CLIENT UNBLOCK right after a write, so that it races with the delivery of an element."""
SWEEPS: Final = 0.01
"""Probability of a FLUSHDB or SWAPDB."""


class Writer(Visitor):
    """A client that writes the elements, messages and key changes that the other clients wait for."""

    def __init__(
        self,
        world: WorldView,
        number: int,
        rng: random.Random,
        book: Book,
        listeners: Listeners,
        others: list[Sleeper],
    ) -> None:
        super().__init__(world, number, rng)
        self._book = book
        self._listeners = listeners
        self._others = others
        self._events = rng.random() < 0.5
        """True while this client has yet to enable keyspace notifications; half of the runs never do."""
        self._sent_us = 0
        self._quick = False
        """Whether the last reply came within QUICK_US."""
        self._elements: list[bytes] = []
        """The elements in the request in flight."""
        self._undone: list[bytes] = []
        """The elements of all requests that definitely failed."""
        self._served: Sleeper | None = None
        """The client that the request in flight is meant to unblock at the end of the run."""

    def _element(self) -> bytes:
        self._book.elements += 1
        self._elements.append(name_element(self._book.elements))
        return self._elements[-1]

    def choose(self, servers: list[ServerView]) -> ServerView:
        """Pick the server for the next write: usually the previous one if it replied fast, else at random."""
        own = next((server for server in servers if server.id == self.server), None)
        self._sent_us = self._world.scheduler.now_us
        if own is not None and self._quick and self._rng.random() > LEAVING:
            return own
        return self._rng.choice(servers)

    def draw(self) -> Request:
        """Return a random write."""
        rng, self._elements = self._rng, []
        if self._events:
            self._events = False
            return self._request([[b"CONFIG.EVENTS", EVENTS]])
        if rng.random() < SWEEPS:
            swap = [b"SWAPDB", b"%d" % DATABASE, b"%d" % OTHER_DATABASE]
            return self._request([rng.choice([[b"FLUSHDB"], swap])])
        choices = (self._push, self._push, self._push, self._publish, self._transact, self._run, self._change)
        return rng.choice(choices)()

    def _request(self, commands: list[Command], answers: int = 0) -> Request:
        request = Request(ConnectionOrder(self), RequestKind.WRITE, commands, (), answers or len(commands), 0)
        request.asker = DEFAULT, 0, DATABASE
        return request

    def _push(self) -> Request:
        match self._rng.randrange(4):
            case 0:
                return self._request([[b"ZADD", SORTED_SET, b"%d" % self._rng.randrange(9), self._element()]])
            case 1:
                # XGROUP CREATE fails harmlessly if the group exists.
                group = [b"XGROUP", b"CREATE", STREAM, GROUP, b"$", b"MKSTREAM"]
                return self._request([group, [b"XADD", STREAM, b"*", b"e", self._element()]])
            case _:
                some = [self._element() for _ in range(self._rng.choice((1, 1, 3)))]
                name = self._rng.choice((b"LPUSH", b"RPUSH"))
                return self._request([[name, self._rng.choice(LISTS), *some]])

    def _publish(self) -> Request:
        return self._request([[self._rng.choice((b"PUBLISH", b"SPUBLISH")), CHANNEL, self._element()]])

    def _transact(self) -> Request:
        """Return a transaction of three writes. Half the time it has a stale WATCH and must do nothing."""
        watched = [b"f:a", b"7:7"] if self._rng.random() < 0.5 else []
        commands = [[EXEC, b"3", *watched], [b"PUBLISH", CHANNEL, self._element()]]
        commands += [[b"SET", b"f:a", self._element()], [b"RPUSH", LISTS[0], self._element()]]
        return self._request(commands, answers=1)

    def _run(self) -> Request:
        """Return an EVAL request whose script sets three keys, and may fail on purpose before one of them."""
        last = self._rng.choice((b"1", b"2", b"3", b"9", b"9"))
        failing = self._rng.choice((b"LPUSH", b"NONSENSE", b"SUBSCRIBE"))
        return self._request([[b"EVAL", SCRIPT, b"3", *FAMILY, self._element(), last, failing]])

    def _change(self) -> Request:
        key = self._rng.choice((b"f:a", b"f:b"))
        match self._rng.randrange(6):
            case 0 | 1:
                milliseconds = b"%d" % self._rng.choice((1, 30, 200))
                return self._request([[b"SET", key, self._element(), b"PX", milliseconds]])
            case 2:
                return self._request([[b"SET", key, self._element()], [b"PEXPIRE", key, b"50"]])
            case 3:
                return self._request([[b"DEL", key], [b"SADD", key, self._element()]])
            case 4:
                return self._request([[b"RENAME", b"f:a", b"f:b"]])
            case _:
                return self._request([[b"DEL", b"f:a", b"f:b"]])

    # ------------------------------------------------------------------- answers

    def judge(self, request: Request) -> None:
        """Check that a failed write left no trace, and that PUBLISH counted its receivers correctly."""
        assert request.replies is not None
        self._quick = self._world.scheduler.now_us < self._sent_us + QUICK_US
        if not self.stopped and self._rng.random() < WAKING:
            self._rng.choice(self._others).wake()
        reply = request.replies[-1]
        if isinstance(reply, ErrorReply | NullArray):
            self._write_in_doubt()
            if not (isinstance(reply, ErrorReply) and reply.text.startswith(b"UNKNOWN")):
                self._undone += self._elements
                self.finish()
        elif isinstance(reply, PublishCount):
            message = reply.message
            heard = sum(listener.concerns(message) for listener in self._listeners.at(self.server))
            if message.receivers != heard:
                what = f"server {self.server} says {message.receivers} clients got a message, and {heard} did"
                raise SafetyViolation("feeds", what, servers=(self.server,))

    def lost(self, request: Request) -> None:
        """Record that a request whose reply was lost may not have been executed."""
        self._write_in_doubt()

    def _write_in_doubt(self) -> None:
        if self._served is not None:
            self._served.write_in_doubt()

    def finish(self) -> None:
        """Check that no client has seen a value or message from a write that failed."""
        for element in self._undone:
            if element in self._book.seen:
                raise SafetyViolation("feeds", f"{element!r} was refused, and clients could see it")

    def rest(self) -> None:
        """At the end of a run, write something for each client that would otherwise block forever."""
        waiting = [client for client in self._others if client.request is not None]
        servers = self.reachable()
        for client in waiting if servers else ():
            self._elements = []
            if (command := client.unblocking_write(self._element())) is not None:
                self._served = client
                self.submit(self._rng.choice(servers), self._request([command]))
                return
        if waiting:
            self.begin()
