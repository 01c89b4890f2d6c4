"""The client that does what the others wait for: it pushes, publishes, and changes followed keys.

A part of its transactions and scripts must fail. Of what they have done until then nothing may ever be seen.
"""

from __future__ import annotations

import random
from typing import Final

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.protocol.reply import ErrorReply, NullArray, PublishCount
from balsadb.replica.request import Command, ConnectionOrder, Request, RequestKind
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
"""Keyspace events of general commands and expired keys; with `d`, or nodes would keep no changes any more."""
QUICK_US: Final = 40_000
"""A server that answers within this is asked again, so that much is written also while others lag behind."""
LEAVING: Final = 0.05
"""Probability that another one is asked all the same."""
WAKING: Final = 0.2
"""Probability that something written ends the wait of a client, to whom it may be on its way."""
SWEEPS: Final = 0.01
"""Probability of a command after which all keys are others."""


class Writer(Visitor):
    """One client that writes."""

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
        """Whether clients want to hear of all that happens to keys."""
        self._sent_us = 0
        self._quick = False
        """Whether the last answer came soon."""
        self._elements: list[bytes] = []
        """In the request under way."""
        self._undone: list[bytes] = []
        """All that was certainly not done."""
        self._served: Sleeper | None = None
        """For whom the request under way is, once all are to stop."""

    def _element(self) -> bytes:
        self._book.elements += 1
        self._elements.append(name_element(self._book.elements))
        return self._elements[-1]

    def choose(self, servers: list[ServerView]) -> ServerView:
        """Stay where answers come soon."""
        own = next((server for server in servers if server.id == self.server), None)
        self._sent_us = self._world.scheduler.now_us
        if own is not None and self._quick and self._rng.random() > LEAVING:
            return own
        return self._rng.choice(servers)

    def draw(self) -> Request:
        """Return some write."""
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
                group = [b"XGROUP", b"CREATE", STREAM, GROUP, b"$", b"MKSTREAM"]  # refused when it is there
                return self._request([group, [b"XADD", STREAM, b"*", b"e", self._element()]])
            case _:
                some = [self._element() for _ in range(self._rng.choice((1, 1, 3)))]
                name = self._rng.choice((b"LPUSH", b"RPUSH"))
                return self._request([[name, self._rng.choice(LISTS), *some]])

    def _publish(self) -> Request:
        return self._request([[self._rng.choice((b"PUBLISH", b"SPUBLISH")), CHANNEL, self._element()]])

    def _transact(self) -> Request:
        """Do three things at once; one time in two a key is not what it was, and nothing is done."""
        watched = [b"f:a", b"7:7"] if self._rng.random() < 0.5 else []
        commands = [[EXEC, b"3", *watched], [b"PUBLISH", CHANNEL, self._element()]]
        commands += [[b"SET", b"f:a", self._element()], [b"RPUSH", LISTS[0], self._element()]]
        return self._request(commands, answers=1)

    def _run(self) -> Request:
        """Run a script that fails at its first, second or third key, or not at all."""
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
        """See whether what was refused has left something, and whether a message has got where it had to."""
        assert request.replies is not None
        self._quick = self._world.scheduler.now_us < self._sent_us + QUICK_US
        if not self.stopped and self._rng.random() < WAKING:
            self._rng.choice(self._others).wake()
        reply = request.replies[-1]
        if isinstance(reply, ErrorReply | NullArray):
            self._withhold()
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
        """Note that it need not have been done."""
        self._withhold()

    def _withhold(self) -> None:
        if self._served is not None:
            self._served.withhold()

    def finish(self) -> None:
        """Check that nothing was seen of what was not done."""
        for element in self._undone:
            if element in self._book.seen:
                raise SafetyViolation("feeds", f"{element!r} was refused, and clients could see it")

    def rest(self) -> None:
        """Give something to each client that would wait for ever."""
        waiting = [client for client in self._others if client.request is not None]
        servers = self.reachable()
        for client in waiting if servers else ():
            self._elements = []
            if (command := client.wish(self._element())) is not None:
                self._served = client
                self.submit(self._rng.choice(servers), self._request([command]))
                return
        if waiting:
            self.begin()
