"""Subscribers at all nodes, which must receive the same messages in the same order, each exactly once.

They use the server's production `Subscriptions`, whose output is parsed and checked here.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final, cast

from balsadb.protocol.reply import Publication
from balsadb.raft.types import Index, NodeId
from balsadb.resp.decode import ReplyParser
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.fan_out import Unencoded
from balsadb.server.clients.services.subscriptions import Kind, Subscriptions
from balsadb.sim.env.client_port import ClientPort
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.workloads.feeds.book import Book
from balsadb.sim.workloads.feeds.fixtures import CHANNEL
from balsadb.sim.workloads.visitor import Visitor

WANTED: Final = ((Kind.CHANNEL, CHANNEL), (Kind.PATTERN, b"*"), (Kind.SHARD, CHANNEL))
COMING_US_MAX: Final = (1, 100_000, 1_000_000)
"""Upper bounds, one picked at random, for the delay before a subscriber connects or reconnects.

With the shortest, it connects before a restarted node has replayed its log.
"""


class Listener:
    """One subscriber's connection."""

    __slots__ = ("client", "kind", "known", "name", "place", "server")

    def __init__(
        self, client: ClientState, server: NodeId, kind: Kind, name: bytes, known: Index, place: int
    ) -> None:
        self.client = client
        self.server = server
        self.kind = kind
        self.name = name
        self.known = known
        """Entries up to this index were applied before the subscription, so their messages are not
        expected.
        """
        self.place = place
        """The position in `Book.messages` of the next message that this subscriber may have to receive."""

    def expects(self, index: Index, message: Publication) -> bool:
        """Return whether the subscriber must receive a message that entry `index` published."""
        return index > self.known and self.concerns(message)

    def concerns(self, message: Publication) -> bool:
        """Return whether a message matches the subscription."""
        return concerns(self.kind, self.name, message)


def concerns(kind: Kind, name: bytes, message: Publication) -> bool:
    """Return whether a message matches one of the `WANTED` subscriptions."""
    if message.shard or kind is Kind.SHARD:
        return message.shard and kind is Kind.SHARD and message.channel == name
    return kind is Kind.PATTERN or message.channel == name


class Listeners(Visitor):
    """All subscribers. Those of a node disappear when its process ends."""

    def __init__(self, world: WorldView, number: int, rng: random.Random, book: Book) -> None:
        super().__init__(world, number, rng)
        self._book = book
        self._subscriptions: dict[NodeId, Subscriptions] = {}
        self._loaded: dict[NodeId, Index] = {}
        """Each node's commit index at its latest start. Replaying entries up to it publishes no messages."""
        self._listeners: dict[int, Listener] = {}
        """The subscribers, by client id."""
        self._count = 0
        self._ports: dict[NodeId, list[ClientPort]] = {}
        """The connections of `movers.py`."""

    def begin(self) -> None:
        """Do nothing: subscribers connect when a process starts."""

    def started(self, server: ServerView) -> None:
        """Schedule subscribers for a process that has just started."""
        assert server.replica is not None
        self._subscriptions[server.id] = Subscriptions(self._hear)
        self._loaded[server.id] = server.replica.node.commit_index
        for kind, name in WANTED:
            self._come(server, kind, name)

    def _come(self, server: ServerView, kind: Kind, name: bytes) -> None:
        delay = self._rng.randrange(self._rng.choice(COMING_US_MAX))
        self._world.scheduler.after(delay, self._subscribe, server, server.starts, kind, name)

    def _subscribe(self, server: ServerView, start: int, kind: Kind, name: bytes) -> None:
        if server.replica is None or server.starts != start or server.replica.removed:
            return
        self._count += 1
        client = ClientState(self._count)
        known = max(server.replica.gate.reached, self._loaded[server.id])
        place = self._book.next_message(known)
        self._listeners[client.id] = Listener(client, server.id, kind, name, known, place)
        self._subscriptions[server.id].subscribe(client, kind, [name])

    def add_port(self, server: NodeId, port: ClientPort) -> None:
        """Deliver a node's messages to a connection too."""
        self._ports.setdefault(server, []).append(port)

    def at(self, server: NodeId) -> list[Listener]:
        """Return the subscribers of a node."""
        return [listener for listener in self._listeners.values() if listener.server == server]

    def published(self, server: ServerView, messages: Sequence[Publication]) -> None:
        """Deliver messages to a node's subscribers, and check that none is missing."""
        self._subscriptions[server.id].publish(messages)
        for port in self._ports.get(server.id, ()):
            port.registry.publish(messages)
        for listener in self.at(server.id):
            self._check_heard(server, listener)

    def _hear(self, client: ClientState, data: bytes | Unencoded) -> None:
        for words in ReplyParser().feed(bytes(data)):
            self._check_next(self._listeners[client.id], *cast("list[bytes]", words)[-2:])

    def _check_next(self, listener: Listener, channel: bytes, content: bytes) -> None:
        expected = self._next(listener)
        if expected is None or (expected[1].channel, expected[1].content) != (channel, content):
            what = f"hears {content!r} on {channel!r}, and the next message of the log is {_show(expected)}"
            raise self._violation(listener, what)
        listener.place += 1

    def _next(self, listener: Listener) -> tuple[Index, Publication] | None:
        messages = self._book.messages
        while listener.place < len(messages) and not listener.expects(*messages[listener.place]):
            listener.place += 1
        return messages[listener.place] if listener.place < len(messages) else None

    def _check_heard(self, server: ServerView, listener: Listener) -> None:
        assert server.replica is not None
        expected = self._next(listener)
        if expected is not None and expected[0] <= server.replica.gate.reached:
            raise self._violation(listener, f"has not heard {_show(expected)}")

    def _violation(self, listener: Listener, what: str) -> SafetyViolation:
        who = f"a subscriber of {listener.name!r} ({listener.kind.name.lower()}) at server {listener.server}"
        return SafetyViolation("feeds", f"{who} {what}", servers=(listener.server,))

    def missed(self, server: ServerView) -> None:
        """Disconnect the subscribers of a node that missed messages, and let them subscribe again."""
        for port in self._ports.get(server.id, ()):
            port.drop_subscriber()
        for listener in self.at(server.id):
            self._subscriptions[server.id].forget(listener.client)
            del self._listeners[listener.client.id]
            self._come(server, listener.kind, listener.name)

    def disconnected(self, server: NodeId) -> None:
        """Forget the subscribers of a process that has ended."""
        self._ports.pop(server, None)
        self._listeners = {number: one for number, one in self._listeners.items() if one.server != server}

    def finish(self) -> None:
        """Check that every subscriber has received all its messages."""
        for listener in self._listeners.values():
            self._check_heard(self._world.servers[listener.server], listener)


def _show(expected: tuple[Index, Publication] | None) -> str:
    if expected is None:
        return "none"
    index, message = expected
    return f"{message.content!r} on {message.channel!r}, of entry {index}"
