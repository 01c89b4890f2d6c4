"""In-process clients: the dashboard's commands, which arrive over HTTP instead of the client port.

They go through a `ClientConnection` of their own as if they had come over a socket. So permissions, all
limits, CLIENT LIST, MONITOR and the metrics apply to them as to any client.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias, cast

from balsadb.resp.decode import encode_command
from balsadb.resp.encode import encode_reply
from balsadb.server.auth.accounts import Identity
from balsadb.server.clients.commands.connection import TOO_MANY_CLIENTS
from balsadb.server.clients.net.connection import ClientConnection
from balsadb.server.clients.net.departures import IS_ABANDONED
from balsadb.server.clients.net.registry import ClientRegistry

REPLIES_BYTES_MAX: Final = 4 * 1024 * 1024
"""Limit on all replies to one HTTP request. A client that needs more has to paginate."""
PIECE_BYTES: Final = 64 * 1024
"""Bytes of input that are fed to the connection at a time."""
SECONDS_MAX: Final = 30.0
"""Timeout for all commands of one HTTP request. Only very long commands take this long."""

Endpoint: TypeAlias = tuple[str, int]


class TooLong(Exception):
    """The replies are longer than `REPLIES_BYTES_MAX`; the commands may have run."""


class InProcessTransport(asyncio.Transport):
    """A fake socket whose peer has sent its commands, half-closed the connection, and reads the replies."""

    def __init__(
        self,
        remote: Endpoint,
        local: Endpoint,
        data: bytes,
        listen_seconds: float = 0,
        is_abandoned: Callable[[], bool] = lambda: False,
    ) -> None:
        """With `listen_seconds`, stay open that long or until the output reaches `REPLIES_BYTES_MAX`."""
        super().__init__({"peername": remote, "sockname": local})
        self._loop = asyncio.get_running_loop()
        self._input = data
        self._is_abandoned = is_abandoned
        self._at = 0
        self._listen_seconds = listen_seconds
        self._paused = self._eof = self._closing = self._too_long = False
        self._protocol: ClientConnection | None = None
        self._output: list[bytes] = []
        self._size = 0
        self._ended: asyncio.Future[None] = self._loop.create_future()

    async def replies(self, protocol: ClientConnection) -> bytes:
        """Feed the commands to a connection, and return its output once it closes. Raises TooLong."""
        self._protocol = protocol
        self._loop.call_soon(self._feed)
        await self._ended
        if self._too_long:
            raise TooLong
        return b"".join(self._output)

    def _feed(self) -> None:
        # EOF is delivered even while reading is paused, so that a blocking command returns.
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
            self.close()  # like a real transport, close on an error, so that the caller does not wait forever
            raise

    # ------------------------------------------------------- for the connection

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return an address, or whether the HTTP client has gone."""
        return self._is_abandoned() if name == IS_ABANDONED else super().get_extra_info(name, default)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Switch to another protocol object, as after a RESET."""
        self._protocol = cast(ClientConnection, protocol)

    def pause_reading(self) -> None:
        """Stop feeding input."""
        self._paused = True

    def resume_reading(self) -> None:
        """Resume feeding input."""
        self._paused = False
        self._loop.call_soon(self._feed)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing: all output is taken at once."""

    def get_write_buffer_size(self) -> int:
        """Return 0: output is never buffered."""
        return 0

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Collect output."""
        if self._closing:
            return
        self._size += len(data)
        if self._size > REPLIES_BYTES_MAX:
            self._too_long = not self._listen_seconds
            self.close()
        else:
            self._output.append(bytes(data))

    def is_closing(self) -> bool:
        """Return whether the transport is closed."""
        return self._closing

    def close(self) -> None:
        """Close the transport. As with a socket, `connection_lost` is called later."""
        if not self._closing:
            self._closing = True
            self._loop.call_soon(self._lose)

    def abort(self) -> None:
        """Close the transport; there is no unsent output to discard."""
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
    is_abandoned: Callable[[], bool] = lambda: False,
) -> bytes:
    """Run commands as a user who has logged in; return their replies as the client port would write them.

    `ends` are the addresses of the client and of this node, as CLIENT LIST shows them. Long reads stop once
    `is_abandoned` returns True.

    Blocking commands return immediately. With `listen_seconds` the connection instead stays open that long
    and collects all output, as MONITOR needs. Raises TooLong, or TimeoutError after `SECONDS_MAX`; in both
    cases the commands may have run.
    """
    if not registry.admits(who[0]):
        return encode_reply(TOO_MANY_CLIENTS, False)
    transport = InProcessTransport(
        *ends, b"".join(map(encode_command, commands)), listen_seconds, is_abandoned
    )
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
        transport.close()  # closing also unblocks any command that is still blocked
