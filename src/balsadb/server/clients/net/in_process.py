"""Clients that are no connection of the client port: the dashboard's commands, which come by HTTP.

What they send goes through a `ClientConnection` of its own as if it had come over a socket. So the users'
rights, all limits, CLIENT LIST, MONITOR and the metrics hold for them as for any client.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, TypeAlias, cast

from balsadb.resp.decode import encode_command
from balsadb.resp.encode import encode_reply
from balsadb.server.auth.accounts import Identity
from balsadb.server.clients.commands.connection import TOO_MANY_CLIENTS
from balsadb.server.clients.net.connection import ClientConnection
from balsadb.server.clients.net.registry import ClientRegistry

REPLIES_BYTES_MAX: Final = 4 * 1024 * 1024
"""Of all replies to one request. A client that wants more has to ask for parts."""
PIECE_BYTES: Final = 64 * 1024
"""Input that a connection is given at a time."""
SECONDS_MAX: Final = 30.0
"""For all commands of a request. The node answers each of them sooner, but for very long ones."""

Endpoint: TypeAlias = tuple[str, int]


class TooLong(Exception):
    """The replies are longer than `REPLIES_BYTES_MAX`; the commands may have run."""


class InProcessTransport(asyncio.Transport):
    """Stands for a socket whose other end has sent its commands, closed that direction, and reads."""

    def __init__(self, remote: Endpoint, local: Endpoint, data: bytes, listen_seconds: float = 0) -> None:
        """With `listen_seconds` it stays open for so long, or until there is as much as it takes."""
        super().__init__({"peername": remote, "sockname": local})
        self._loop = asyncio.get_running_loop()
        self._input = data
        self._at = 0
        self._listen_seconds = listen_seconds
        self._paused = self._eof = self._closing = self._too_long = False
        self._protocol: ClientConnection | None = None
        self._output: list[bytes] = []
        self._size = 0
        self._ended: asyncio.Future[None] = self._loop.create_future()

    async def replies(self, protocol: ClientConnection) -> bytes:
        """Let a connection read; return all that it has written when it closes. Raises TooLong."""
        self._protocol = protocol
        self._loop.call_soon(self._feed)
        await self._ended
        if self._too_long:
            raise TooLong
        return b"".join(self._output)

    def _feed(self) -> None:
        # The end is told even to one that does not read: a command that waits must not wait for more.
        if self._eof or self._closing or self._protocol is None:
            return
        if self._paused and self._at < len(self._input):
            return
        piece = self._input[self._at : self._at + PIECE_BYTES]
        self._at += len(piece)
        try:
            if piece:
                self._protocol.data_received(piece)
                self._loop.call_soon(self._feed)
            elif self._listen_seconds:
                self._eof = True
                self._loop.call_later(self._listen_seconds, self.close)
            else:
                self._eof = True
                if not self._protocol.eof_received():
                    self.close()
        except Exception:
            self.close()  # as a socket's transport does, so that the client does not wait
            raise

    # ------------------------------------------------------- for the connection

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Go on with another protocol object, as after a RESET."""
        self._protocol = cast(ClientConnection, protocol)

    def pause_reading(self) -> None:
        """Give no more input."""
        self._paused = True

    def resume_reading(self) -> None:
        """Go on with it."""
        self._paused = False
        self._loop.call_soon(self._feed)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing: all output is taken at once."""

    def get_write_buffer_size(self) -> int:
        """Return 0, for the same reason."""
        return 0

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Take output."""
        if self._closing:
            return
        self._size += len(data)
        if self._size > REPLIES_BYTES_MAX:
            self._too_long = not self._listen_seconds
            self.close()
        else:
            self._output.append(bytes(data))

    def is_closing(self) -> bool:
        """Tell whether it is closed."""
        return self._closing

    def close(self) -> None:
        """End it. The protocol object hears of it later, as with a socket."""
        if not self._closing:
            self._closing = True
            self._loop.call_soon(self._lose)

    def abort(self) -> None:
        """Do the same: nothing waits to be sent."""
        self.close()

    def _lose(self) -> None:
        if self._protocol is not None:
            self._protocol.connection_lost(None)
        if not self._ended.done():
            self._ended.set_result(None)


async def run(
    registry: ClientRegistry,
    who: Identity,
    ends: tuple[Endpoint, Endpoint],
    commands: Sequence[Sequence[bytes]],
    database: int = 0,
    listen_seconds: float = 0,
) -> bytes:
    """Run commands as a user who has logged in; return their replies as the client port would write them.

    `ends` are the addresses of the client and of this node, as CLIENT LIST shows them.

    Commands that wait for something answer at once. With `listen_seconds` they don't, and what they tell in
    that time is returned, as for MONITOR. Raises TooLong, and TimeoutError when the outcome is open.
    """
    if not registry.admits(who[0]):
        return encode_reply(TOO_MANY_CLIENTS, False)
    transport = InProcessTransport(*ends, b"".join(map(encode_command, commands)), listen_seconds)
    connection = ClientConnection(registry)
    connection.connection_made(transport)
    if not transport.is_closing():
        connection.state.name = b"dashboard"
        connection.state.database = database
        connection.state.user = who[0]
        connection.user_changed()
    try:
        async with asyncio.timeout(SECONDS_MAX):
            return await transport.replies(connection)
    finally:
        transport.close()  # what has its protocol by now hears of it, and gives up what waits
