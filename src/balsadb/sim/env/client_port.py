"""The server's client port, without logins, limits and the fair sharing of turns.

The production `Dispatcher` turns commands into requests, and the production `ReplyQueue` orders and tags the
replies. This module replaces `ClientConnection`, and the handlers that need a whole node or `urandom`.
"""

from __future__ import annotations

import asyncio
from itertools import takewhile
from types import SimpleNamespace
from typing import cast

from balsadb.kv.commands.table import lookup
from balsadb.protocol.reply import Reply
from balsadb.replica.reads.confirmation import unwrap
from balsadb.replica.reads.quick_reads import DECLINED
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.encode import encode_reply
from balsadb.resp.parser import CommandParser
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import unknown_command
from balsadb.server.clients.dispatch.command_group import CommandGroup
from balsadb.server.clients.dispatch.dispatcher import Dispatcher
from balsadb.server.clients.net.heartbeats import HEARTBEAT_MS
from balsadb.server.clients.net.reply_queue import ReplyQueue
from balsadb.server.clients.net.unsubscribe_barrier import UnsubscribeBarrier
from balsadb.server.clients.services.fan_out import Unencoded
from balsadb.server.telemetry.counters import CommandCounts
from balsadb.shards.broadcasts import Broadcasts
from balsadb.shards.reports import directory_of
from balsadb.shards.surroundings import lineage_of
from balsadb.sim.env.loop import ProcessLoop
from balsadb.sim.env.port_registry import PortRegistry
from balsadb.sim.views import ServerView

_LOCAL = b"CLERK", b"HEARTBEAT", b"SELECT"
"""The commands of Clerks and proxies that a node answers without its replica."""


class _View:
    """The part of `NodeView` that the dispatcher needs."""

    def __init__(self, replica: Replica, registry: PortRegistry) -> None:
        self._replica = replica
        self.registry = registry

    @property
    def shards(self) -> SimpleNamespace:
        return SimpleNamespace(ownership=self._replica.view.shards, broadcasts=Broadcasts(self._replica))

    @property
    def is_crowded(self) -> bool:
        return self._replica.long_reads.is_crowded

    def may_batch(self, argv: list[bytes]) -> bool:
        return self._replica.view.may_batch(argv)


class ClientPort(asyncio.Protocol):
    """The server's side of a connection from a Clerk or a proxy."""

    def __init__(self, server: ServerView, loop: ProcessLoop) -> None:
        assert server.replica is not None
        self.state = ClientState(1)
        self.state.opened_ms = server.monotonic_ms()
        self.registry = PortRegistry(server.replica, self._push)
        self._server = server
        self._replica = server.replica
        self._loop = loop
        self._token = b"%08x%08x" % (server.id, server.starts)
        self._parser = CommandParser()
        self._order = ConnectionOrder(self)
        counts = CommandCounts()
        view = cast(NodeView, _View(server.replica, self.registry))
        self._dispatcher = Dispatcher(self.state, view, counts)
        self._replies = ReplyQueue(counts)
        self._backlog: list[list[bytes]] = []
        self._barrier = UnsubscribeBarrier(self, self._hand_in, self.drop_subscriber)
        self._is_held = False
        """True while the backlog waits for the replies to all earlier commands."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Keep the transport for sending replies."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def connection_lost(self, error: Exception | None) -> None:
        """Forget the client. Its writes in flight may still commit."""
        self._backlog.clear()
        self._end_wait()
        self.registry.subscriptions.forget(self.state)

    def drop_subscriber(self) -> None:
        """Close the connection if it has subscriptions, because the node has missed messages."""
        if self.state.listens:
            self.registry.subscriptions.forget(self.state)
            self._transport.abort()

    def _push(self, client: ClientState, data: bytes | Unencoded) -> None:
        self._replies.push(data)
        self._loop.call_soon(self._advance)

    def data_received(self, data: bytes) -> None:
        """Parse commands and submit them to the replica. On a tagged connection a blank line ends a wait."""
        if self.state.tag and self._replies.blocking and not data.strip(b"\n"):
            self._end_wait()
        self._backlog += self._parser.feed(data)
        header = unwrap(self._backlog) if self._backlog else None
        if (header or self.state.allows_leases) and len(self._backlog) == 1 and not self._replies.items:
            self._answer_at_once(header)
        if (
            header
            and self._backlog
            and (request := self._dispatcher.make_request(self._backlog, self._order))
        ):
            self._backlog = []
            request.confirmed_by = header
            self._ask(request)
        self._advance()

    def _answer_at_once(self, header: list[bytes] | None) -> None:
        command = self._dispatcher.as_quick_read(self._backlog[0])
        if command is not None:
            now_ms = self._server.monotonic_ms()
            reply = self._replica.quick_reads.answer(
                self._order, command, self.state.database, now_ms, header
            )
            if reply is not DECLINED:
                self._backlog.clear()
                self._transport.write(encode_reply(reply, False))

    def answered(self, request: Request) -> None:
        """Send the replies that are ready once this turn has ended."""
        self._loop.call_soon(self._advance)

    def _end_wait(self) -> None:
        if self._replies.awaited is not None and self._replies.blocking:
            request = self._replies.awaited[0]
            request.leaving = True
            self._replica.queues.unblock(request)
            self._server.wake()

    def _advance(self) -> None:
        """Send replies and dispatch commands, until both have to wait for the replica."""
        self.registry.subscriptions.release()
        while True:
            parts: list[bytes] = []
            while self._replies.take(parts):
                pass
            if parts:
                self._transport.write(b"".join(parts))
            self._is_held = self._is_held and bool(self._replies.items)
            if self._is_held or not self._backlog or self._replies.holds_back(self._backlog[0]):
                return
            if self._barrier.holds_back(self.state, self._backlog):
                return
            before = len(self._backlog)
            self._dispatch()
            self._barrier.cleared -= before - len(self._backlog)

    def _dispatch(self) -> None:
        """Take the next group of commands from the backlog."""
        backlog = self._backlog
        if commands := list(takewhile(lambda argv: not self._is_local(argv), backlog)):
            group = self._dispatcher.dispatch(commands)
            del backlog[: group.taken]
            self._is_held = group.ended and bool(backlog)
            self._submit(group)
            return
        argv = backlog.pop(0)
        if lookup(argv[0]) is None:
            self._submit(self._dispatcher.refuse(argv, unknown_command(argv)))
        elif self._dispatcher.transactions.current is None and (reply := self._answer(argv)) is not None:
            self._replies.items.append(encode_reply(reply, False))
        else:
            self._submit(self._dispatcher.dispatch([argv]))

    def _submit(self, group: CommandGroup) -> None:
        if group.local is not None and group.local.subscribes:
            self.state.subscribed_since = Request(ConnectionOrder(self), RequestKind.CLOCK, [], (), 1, 0)
            self._ask(self.state.subscribed_since)
        literals = self._replies.add_leading(group.literals)
        self._order.allows_leases = self.state.allows_leases
        if group.answers:
            request = group.request(self._order, False)
            request.literals, request.context = literals, False
            if group.then is not None:
                self._replies.awaited = request, group.then
            self._ask(request)

    def _ask(self, request: Request) -> None:
        self._replies.items.append(request)
        self._replies.unanswered += request.answers
        self._hand_in(request)

    def _hand_in(self, request: Request) -> None:
        self._replica.submit(request)
        self._server.wake()

    # ------------------------------------------------------------------ local commands

    def _is_local(self, argv: list[bytes]) -> bool:
        """Tell whether a command is kept out of groups, where `LOCAL_NS_MAX` would measure real time."""
        return argv[0] in _LOCAL or lookup(argv[0]) is None

    def _answer(self, argv: list[bytes]) -> Reply:
        """Answer a command whose handler needs a whole node or `urandom`. Return None for any other."""
        state = self.state
        confirmation = self._replica.queues.reads.confirmation
        match argv:
            case [b"CLERK", b"HELLO"] if self._replica.queues.shards.refusal is not None:
                return self._replica.queues.shards.refusal
            case [b"CLERK", b"HELLO"]:
                state.tag = self._token + b" "
                configuration = self._replica.configuration
                return [
                    self._token,
                    self._members(),
                    0,
                    directory_of(self._replica.view.shards.map, configuration.cluster_id.hex()),
                    lineage_of(self._replica),
                    confirmation.offer({node: b"server:%d" % node for node in configuration.everyone()}),
                ]
            case [b"CLERK", b"TERM"]:
                return confirmation.tell_term(id(self), self._server.monotonic_ms())
            case [b"HEARTBEAT"]:
                if not state.heartbeat:
                    state.heartbeat, self._order.gapless = b"HEARTBEAT " + self._token, True
                    self._loop.call_later(HEARTBEAT_MS / 1000, self._beat)
                return state.heartbeat
        return None

    def _members(self) -> Reply:
        leader, voters = self._replica.node.leader, self._replica.configuration.voters
        nodes = sorted(voters, key=lambda node: (node != leader, node))
        members: list[Reply] = [[b"server", node] for node in nodes]
        return [[0, 16_383, *members]]

    def _beat(self) -> None:
        if self._transport.is_closing():
            return
        self._loop.call_later(HEARTBEAT_MS / 1000, self._beat)
        if self.state.listens and self._replica.contact.cut_off:
            self.drop_subscriber()
            return
        self.registry.positions.renew(self.state)
        waits = self._replies.items or not self._parser.at_boundary or self.state.listens
        if waits and self._replies.may_interject(self.state.heartbeat):
            self._transport.write(b"-%b\r\n" % self.state.heartbeat)
