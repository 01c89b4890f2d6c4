"""Subscribers that move between nodes, as those of the proxy and of `balsadb.redis` do (rule M6).

Each runs the production `FailoverConnection`. It must get every message once and in order, or lose its
connection.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping
from dataclasses import replace
from math import inf
from typing import Final, cast

from balsadb.client.core.call import Call
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.router import Router
from balsadb.client.failover.connection import FailoverConnection
from balsadb.client.failover.policy import Policy
from balsadb.client.failover.state import ConnectionState
from balsadb.protocol.reply import Publication
from balsadb.raft.types import NodeId
from balsadb.resp.frames import decode_frame
from balsadb.server.clients.services.subscriptions import WORDS, Kind
from balsadb.sim.env.client_port import ClientPort
from balsadb.sim.env.client_sockets import (
    OPTIONS,
    Accepting,
    Reachable,
    SimulatedSockets,
    client_loop,
    draw_addresses,
)
from balsadb.sim.env.connections import Host
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.views import WorldView
from balsadb.sim.workloads.feeds.book import Book
from balsadb.sim.workloads.feeds.fixtures import number_of
from balsadb.sim.workloads.feeds.listeners import WANTED, Listeners, concerns
from balsadb.sim.workloads.visitor import Visitor

CUTS: Final = (0.0, 0.1, 0.3)
"""Choices for the probability that a connection is cut after a send."""
THINK_SECONDS_MAX: Final = 0.4
_KINDS: Final = {word: kind for kind, words in WORDS.items() for word in words}


class Subscription:
    """What a confirmed subscription may get next.

    Messages can be equal, and it is open where a subscription begins. So this follows every place in
    `Book.messages` that fits what was received.
    """

    def __init__(self, book: Book, kind: Kind, name: bytes) -> None:
        self._book = book
        self._kind = kind
        self._name = name
        self._written = book.elements
        """An element with a higher number was sent after the confirmation, so its message is due."""
        self._places: list[int] | None = None
        """Where the latest message may be; None before the first."""

    def _next(self, place: int) -> int | None:
        messages = self._book.messages
        later = range(place + 1, len(messages))
        return next((at for at in later if concerns(self._kind, self._name, messages[at][1])), None)

    def _expected(self) -> list[int]:
        """Return the places at which the next message may be."""
        if self._places is not None:
            return [at for at in map(self._next, self._places) if at is not None]
        places = [-1]
        while (at := self._next(places[-1])) is not None:
            places.append(at)
            if self._is_due(at):
                break
        return places[1:]

    def _is_due(self, place: int) -> bool:
        return number_of(self._book.messages[place][1].content) > self._written

    @property
    def is_behind(self) -> bool:
        """Tell whether a message is certainly still to come."""
        expected = self._expected()
        if self._places is not None:
            return len(expected) == len(self._places)
        return bool(expected) and self._is_due(expected[-1])

    def lacks(self, count: int) -> bool:
        """Tell whether one of the first `count` of `Book.messages` is certainly still to come."""
        return self.is_behind and max(self._expected()) < count

    def hear(self, channel: bytes, content: bytes, earliest: int) -> int | None:
        """Take a message, and return its first possible place from `earliest` on; None if it has none."""
        messages = self._book.messages
        self._places = [
            at for at in self._expected() if at >= earliest and _is(messages[at][1], channel, content)
        ]
        return min(self._places, default=None)


def _is(message: Publication, channel: bytes, content: bytes) -> bool:
    return (message.channel, message.content) == (channel, content)


class _Door:
    """Accepts connections at one server, and lets `Listeners` give them its messages."""

    def __init__(self, node: NodeId, server: Accepting, listeners: Listeners) -> None:
        self._node = node
        self._server = server
        self._listeners = listeners

    def accept_client(self) -> tuple[Host, asyncio.Protocol] | None:
        accepted = self._server.accept_client()
        if accepted is not None:
            self._listeners.add_port(self._node, cast(ClientPort, accepted[1]))
        return accepted


class _Site:
    """A `Dialable` whose connections can subscribe."""

    def __init__(self, world: Reachable, listeners: Listeners) -> None:
        self.scheduler = world.scheduler
        self.connections = world.connections
        self.healthy = False
        self.aliases: dict[NodeId, NodeId] = {}
        """Removed servers whose addresses now lead to a member."""
        self._world = world
        self._listeners = listeners

    @property
    def servers(self) -> Mapping[NodeId, Accepting]:
        doors = {node: _Door(node, server, self._listeners) for node, server in self._world.servers.items()}
        return doors | {node: doors[member] for node, member in self.aliases.items()}


class Mover(Visitor):
    """A program that changes its subscriptions now and then, and connects again when it is disconnected."""

    def __init__(
        self, world: WorldView, number: int, rng: random.Random, book: Book, listeners: Listeners
    ) -> None:
        super().__init__(world, number, rng)
        self.resumed = 0
        """How often it got a message at another connection than the message before."""
        self.ended = 0
        """How often it was disconnected."""
        self._book = book
        reachable = cast(Reachable, world)
        self._site = _Site(reachable, listeners)
        self._loop = client_loop(self._site, rng)
        self._addresses = draw_addresses(reachable, rng)
        self._cluster = ClusterMap()
        self._cuts = rng.choice(CUTS)
        self._connect()

    def _connect(self) -> None:
        rng = self._rng
        options = replace(OPTIONS, fail_fast=False)
        core = Router(
            self._addresses, options, rng, cluster=self._cluster, single=rng.random() < 0.5, raw=True
        )
        self._sockets = SimulatedSockets(self._site, self._loop, rng, core, self._advance, self._cuts)
        self._connection = FailoverConnection(ConnectionState(), Policy(core, inf), {})
        self._subscriptions: dict[Kind, Subscription] = {}
        self._earliest = 0
        """No later message, of any subscription, is before this place in `Book.messages`."""
        self._published = 0
        """How many messages were committed when the latest command was sent."""
        self._moves: int | None = None

    def begin(self) -> None:
        """Schedule the next command."""
        self._loop.call_later(self._rng.random() * THINK_SECONDS_MAX, self._send)

    def _send(self) -> None:
        if self.stopped:
            self._site.healthy = True
            return
        if self._connection.is_idle:
            kind, name = self._rng.choice(WANTED)
            adds = self._rng.random() < 0.8
            self._published = len(self._book.messages)
            self._connection.enqueue([[WORDS[kind][not adds].upper(), name]])
            self._advance([])
            self._sockets.wake()
        self.begin()

    def _redirect_if_stranded(self) -> None:
        """Point its addresses at a member, as an operator would, if it knows only removed servers.

        A simulated server that was removed accepts no connection, so it can't name its successors.
        """
        views = [server.replica.configuration for server in self._world.servers.values() if server.replica]
        newest = max(views, key=lambda view: len(view.removed), default=None)
        known = {node for _, node in [*self._addresses, *self._cluster.root.members]}
        if newest is not None and known <= set(newest.removed):
            self._site.aliases = dict.fromkeys(known, newest.voters[0])

    @property
    def waiting(self) -> bool:
        """Whether a message is still to come, so that a missed last one keeps the run from settling."""
        return any(subscription.is_behind for subscription in self._subscriptions.values())

    def _advance(self, finished: list[Call]) -> None:
        if self.stopped:
            self._redirect_if_stranded()
        connection = self._connection
        connection.advance(self._loop.time())
        for frame in connection.take_ready():
            if not frame.startswith(b"-"):
                self._take(cast("list[bytes]", decode_frame(frame)))
        if connection.has_ended and connection.is_idle:
            self.ended += 1
            sockets = self._sockets
            connection.close()
            self._connect()
            sockets.stop()

    def _take(self, words: list[bytes]) -> None:
        kind = _KINDS[words[0]]
        if words[0] == WORDS[kind][0]:
            self._subscriptions.setdefault(kind, Subscription(self._book, kind, words[1]))
        elif words[0] == WORDS[kind][1]:
            subscription = self._subscriptions.pop(kind, None)
            if subscription is not None and subscription.lacks(self._published):
                what = f"misses a message that was published before its {words[0].upper().decode()}"
                raise SafetyViolation("feeds", f"subscriber {self.number}, which moves, {what}")
        else:
            self._hear(kind, *words[-2:])

    def _hear(self, kind: Kind, channel: bytes, content: bytes) -> None:
        subscription = self._subscriptions.get(kind)
        place = None if subscription is None else subscription.hear(channel, content, self._earliest)
        if place is None:
            what = f"hears {content!r} on {channel!r} ({kind.name.lower()}), which is not its next message"
            raise SafetyViolation("feeds", f"subscriber {self.number}, which moves, {what}")
        self._earliest = place
        moves = self._connection.core.status.moves
        self.resumed += self._moves not in (None, moves)
        self._moves = moves
