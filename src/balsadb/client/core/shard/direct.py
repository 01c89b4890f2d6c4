"""A shortcut that bypasses the queue while a client is idle and its connection healthy."""

from __future__ import annotations

from math import inf
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.context import Context
from balsadb.client.core.session import Session
from balsadb.client.core.shard.client import ShardClient
from balsadb.client.protocol.encoding import Command, Kind

BYTES_MAX: Final = 16 * 1024
"""An idle socket takes this much at once. So many writes also fit into a session's window."""
_ONCE_BYTES: Final = 80
"""About what a session adds to a write."""

_READ: Final = Kind.READ


class DirectPath:
    """Lets a frontend send a command or a short pipeline, and parse the replies itself.

    It handles only success. The router knows nothing of the commands in flight, so the frontend must call
    `end` before it uses the router in any other way. It passes no reply on before `succeed`.
    """

    def __init__(self, context: Context, client: ShardClient, connection: Connection) -> None:
        """See `Router.direct_path`."""
        self.number = connection.number
        """The connection to send on."""
        self.commands: list[Command] = []
        """The commands in flight."""
        self.received: list[bytes] = []
        """What has arrived for them. The frontend adds to it."""
        self.used_at = context.now
        """When the latest commands were sent."""
        self.header = b""
        """Set if they are one read for `followers` to confirm. The frontend asks them, and passes on what
        they send."""
        self.followers = client.followers
        self._context = context
        self._client = client
        self._connection = connection
        self._cursor = client.cursor
        self._version = client.connections.version
        self._silent = client.cursor.cluster.silent
        self._until = min(client.keeper.renew_at(), client.cursor.refresh_at())
        self._session: Session | None = None  # that of the writes in flight
        self._numbers: list[int] = []  # their sequence numbers

    def send(self, commands: list[Command], now: float) -> bytes:
        """Return the bytes to write, which count as sent; none if the commands must be submitted instead."""
        cursor = self._cursor
        cluster = cursor.cluster
        fits = commands[0].size <= BYTES_MAX if len(commands) == 1 else _may_go_together(commands)
        if self.commands or now >= self._until or not fits:
            return b""
        if cluster.version != self._version or cluster.silent is not self._silent:
            return b""
        if self._context.has_breaker and now < cursor.shard.down_until:
            return b""
        session = None
        if commands[0].kind is not _READ:
            session = self._client.keeper.session
            if session is None or session.must_be_replaced(now, inf):
                return b""
        quorums = self._connection.hello.quorums
        self.header = b""
        if (
            quorums
            and session is None
            and len(commands) == 1
            and self.followers.suits(commands[0], self._connection, now)
        ):
            self.header = self.followers.ask(quorums, now)
            if not self.header:
                return b""
        numbers: list[int] = []
        data = b""
        for command in commands:
            if session is None or command.kind is _READ:
                data += command.wrapped(self.header) if self.header else command.encoded()
            else:
                numbers.append(session.next_number())
                data += session.encode(command, numbers[-1])
        self._session = session
        self._numbers = numbers
        self.used_at = now
        self.commands = commands
        return data

    def succeed(self, now: float) -> bytes:
        """Note that `received` is exactly the commands' replies, and that none is an error. Return it.

        Return nothing if it is a read that the followers have not confirmed. Then `end` is due.
        """
        if self.header and not self.followers.has_confirmed:
            return b""
        data = b"".join(self.received)
        self.commands = []
        self.received = []
        session = self._session
        if session is not None:
            session.note_reply(self._numbers[-1], data, self.used_at, now)
            for number in self._numbers:
                session.answered(number)
        self._connection.heard(now)
        self._cursor.succeeded(self._connection.address)
        return data

    def end(self, now: float, timeout: float, owner: object = None) -> list[Call]:
        """Return to the router. Commands in flight become calls, as if they had been submitted and sent."""
        calls = [Call(command, command.kind, self.used_at + timeout, owner) for command in self.commands]
        self.commands = []
        self._until = now
        if not calls:
            return calls
        context = self._context
        queue = self._client.queue
        for place, call in enumerate(calls):
            call.ordered = True
            call.header = self.header
            if self._session is not None and place < len(self._numbers):
                call.session = self._session
                call.sequence = self._numbers[place]
            queue.add(call)
        context.now = self.used_at
        self._connection.send(queue.take_ready(), False, False)
        context.actions.pop()  # the frontend has written those bytes
        context.now = now
        if self.received:
            self._client.received(self._connection, b"".join(self.received))
        return calls


def _may_go_together(commands: list[Command]) -> bool:
    """Tell whether commands are small, and no write follows a read, whose retry would see it."""
    size = 0
    has_read = False
    for command in commands:
        if command.kind is _READ:
            has_read = True
        elif has_read:
            return False
        else:
            size += _ONCE_BYTES
        size += command.size
    return 0 < size <= BYTES_MAX
