"""A shortcut for lone commands, which bypass the queue while a client is idle and its connection healthy."""

from __future__ import annotations

from math import inf
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.context import Context
from balsadb.client.core.session import Session
from balsadb.client.core.shard.client import ShardClient
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.resp.frames import is_one_reply

BYTES_MAX: Final = 16 * 1024
"""An idle socket takes a command of this size at once."""

_READ: Final = Kind.READ


class DirectPath:
    """Lets a frontend send one read or write at a time, and take its raw reply.

    It handles only success. The router knows nothing of the command in flight, so the frontend must call
    `end` before it uses the router in any other way.
    """

    def __init__(self, context: Context, client: ShardClient, connection: Connection) -> None:
        """See `Router.direct_path`."""
        self.number = connection.number
        """The connection to send on."""
        self.command: Command | None = None
        """The command in flight."""
        self.used_at = context.now
        """When the latest command was sent."""
        self._context = context
        self._client = client
        self._connection = connection
        self._cursor = client.cursor
        self._version = client.connections.version
        self._silent = client.cursor.cluster.silent
        self._until = min(client.keeper.renew_at(), client.cursor.refresh_at())
        self._session: Session | None = None  # that of the command in flight
        self._sequence = 0
        self._unread = b""

    def send(self, command: Command, now: float) -> bytes:
        """Return the bytes to write, which count as sent; none if the command must be submitted instead."""
        cursor = self._cursor
        cluster = cursor.cluster
        if self.command is not None or now >= self._until or command.size > BYTES_MAX:
            return b""
        if cluster.version != self._version or cluster.silent is not self._silent:
            return b""
        if self._context.has_breaker and now < cursor.shard.down_until:
            return b""
        if command.kind is _READ:
            session = None
            data = command.encoded()
        else:
            session = self._client.keeper.session
            if session is None or session.must_be_replaced(now, inf):
                return b""
            self._sequence = session.next_number()
            data = session.encode(command, self._sequence)
        self._session = session
        self.used_at = now
        self.command = command
        return data

    def received(self, data: bytes, now: float) -> bool:
        """Tell whether `data` is exactly the command's successful reply. If not, `end` is due."""
        if self.command is None or not is_one_reply(data):
            self._unread = data
            return False
        self.command = None
        session = self._session
        if session is not None:
            session.note_reply(self._sequence, data, self.used_at, now)
            session.answered(self._sequence)
        self._connection.heard(now)
        self._cursor.succeeded(self._connection.address)
        return True

    def end(self, now: float, timeout: float, owner: object = None) -> Call | None:
        """Return to the router. A command in flight becomes a call, as if it had been submitted and sent."""
        command = self.command
        self.command = None
        self._until = now
        if command is None:
            return None
        call = Call(command, command.kind, self.used_at + timeout, owner)
        call.ordered = True
        if self._session is not None:
            call.session = self._session
            call.sequence = self._sequence
        context = self._context
        queue = self._client.queue
        queue.add(call)
        context.now = self.used_at
        self._connection.send(queue.take_ready(), False, False)
        context.actions.pop()  # the frontend has written those bytes
        context.now = now
        if self._unread:
            self._client.received(self._connection, self._unread)
        return call
