"""A stand-in for the server's client port, without ACLs, transactions or limits.

It parses requests, sends the replies in order, and sends heartbeats. What HEARTBEAT changes about requests
(rules P9 and M5) is done by the production replica.
"""

from __future__ import annotations

import asyncio
from collections import deque

from balsadb.kv.protocol.errors import unknown_command
from balsadb.kv.protocol.reply import Reply
from balsadb.replica.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.encode import encode_reply
from balsadb.resp.parser import CommandParser
from balsadb.server.clients.net.heartbeats import HEARTBEAT_MS
from balsadb.sim.env.loop import ProcessLoop
from balsadb.sim.views import ServerView


class ClientPort(asyncio.Protocol):
    """The server's side of a Clerk's connection."""

    def __init__(self, server: ServerView, loop: ProcessLoop, is_old: bool) -> None:
        """With `is_old`, HEARTBEAT is an unknown command, as in the previous release."""
        self._server = server
        self._loop = loop
        self._is_old = is_old
        self._heartbeat = b""
        """The text of the heartbeats; empty until the client asks for them."""
        self._parser = CommandParser()
        self._order = ConnectionOrder(self)
        self._due: deque[Request | bytes] = deque()
        """Pending requests and ready replies, in the order of the connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Keep the transport for sending replies."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        """Parse commands and submit them to the replica."""
        replica = self._server.replica
        assert replica is not None
        for argv in self._parser.feed(data):
            if argv[0] == b"CLUSTER":
                self._due.append(self._members())
                continue
            if argv[0] == b"CLERK":
                self._due.append(encode_reply(unknown_command(argv), False))
                continue
            if argv[0] == b"HEARTBEAT":
                self._due.append(
                    encode_reply(unknown_command(argv) if self._is_old else self._begin(), False)
                )
                continue
            kind = RequestKind.READ if argv[0] == b"GET" else RequestKind.WRITE
            request = Request(self._order, kind, [argv], [], 1, sum(map(len, argv)))
            self._due.append(request)
            replica.submit(request)
        self._server.wake()
        self._answer()

    def _begin(self) -> bytes:
        """Answer HEARTBEAT."""
        if not self._heartbeat:
            self._heartbeat = b"HEARTBEAT %08x%08x" % (self._server.id, self._server.starts)
            self._order.gapless = True
            self._loop.call_later(HEARTBEAT_MS / 1000, self._beat)
        return self._heartbeat

    def _beat(self) -> None:
        if self._transport.is_closing():
            return
        self._loop.call_later(HEARTBEAT_MS / 1000, self._beat)
        is_announced = encode_reply(self._heartbeat, False) not in self._due
        if is_announced and (self._due or not self._parser.at_boundary):
            self._transport.write(b"-%b\r\n" % self._heartbeat)

    def _members(self) -> bytes:
        """Answer CLUSTER SLOTS."""
        replica = self._server.replica
        assert replica is not None
        leader, voters = replica.node.leader, replica.configuration.voters
        nodes = sorted(voters, key=lambda node: (node != leader, node))
        members: list[Reply] = [[b"server", node] for node in nodes]
        return encode_reply([[0, 16_383, *members]], False)

    def answered(self, request: Request) -> None:
        """Handle a completed request: send all replies that are now ready, in order."""
        self._answer()

    def _answer(self) -> None:
        """Send ready replies in order, up to the first request that is still pending."""
        while self._due:
            first = self._due[0]
            if isinstance(first, Request):
                if first.replies is None:
                    return
                first = encode_reply(first.replies[0], False)
            self._transport.write(first)
            self._due.popleft()
