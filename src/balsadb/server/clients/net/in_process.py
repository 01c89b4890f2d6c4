"""In-process clients: the dashboard's commands, which arrive over HTTP instead of the client port.

They go through a `ClientConnection` of their own as if they had come over a socket. So permissions, all
limits, CLIENT LIST, MONITOR and the metrics apply to them as to any client.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, Final, cast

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

type Endpoint = tuple[str, int]


class TooLong(Exception):
    """The replies are longer than `REPLIES_BYTES_MAX`; the commands may have run."""

    def __init__(self, beginning: bytes) -> None:
        super().__init__()
        self.beginning = beginning
        """As much of the replies as fits."""


class InProcessTransport(asyncio.Transport):
    """A fake socket whose peer sends its commands, half-closes the connection, and reads the replies."""

    def __init__(self, remote: Endpoint, local: Endpoint) -> None:
        super().__init__({"peername": remote, "sockname": local})
        self._loop = asyncio.get_running_loop()
        self._input = b""
        self._at = 0
        self._listen_seconds = 0.0
        self._is_abandoned: Callable[[], bool] = lambda: False
        self._stays: Callable[[], bool] | None = None
        self._paused = self._eof = self._closing = self._too_long = False
        self._protocol: ClientConnection | None = None
        self._output = bytearray()
        self._answered = asyncio.Event()

    async def exchange(
        self,
        data: bytes,
        listen_seconds: float,
        is_abandoned: Callable[[], bool],
        stays: Callable[[], bool] | None,
    ) -> bytes:
        """Feed commands to the connection, and return its output once it closes. Raises TooLong.

        With `listen_seconds`, stay open that long or until the output reaches `REPLIES_BYTES_MAX`. `stays` is
        asked at the first output. If it returns True, that output is all, and the connection stays open.
        """
        self._input, self._at = data, 0
        self._listen_seconds, self._is_abandoned, self._stays = listen_seconds, is_abandoned, stays
        self._loop.call_soon(self._feed)
        await self._answered.wait()
        self._answered.clear()
        output = bytes(self._output)
        self._input, self._output = b"", bytearray()
        if self._too_long:
            raise TooLong(output)
        return output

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
            elif self._stays is not None:
                pass  # `write` decides whether the input ends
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
        room = REPLIES_BYTES_MAX - len(self._output)
        if len(data) > room:
            if not self._listen_seconds:
                self._output += data[:room]
                self._too_long = True
            self.close()
            return
        self._output += data
        if self._stays is None:
            return
        if self._stays():
            self._answered.set()
        else:
            self._stays = None
            self._loop.call_soon(self._feed)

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
        self._answered.set()


class InProcessClient:
    """A connection of a user who has logged in."""

    def __init__(
        self, registry: ClientRegistry, who: Identity, ends: tuple[Endpoint, Endpoint], database: int = 0
    ) -> None:
        """`ends` are the addresses of the client and of this node, as CLIENT LIST shows them."""
        self.who = who
        self._transport = transport = InProcessTransport(*ends)
        connection = ClientConnection(registry)
        if registry.admits(who[0]):
            transport.set_protocol(cast(asyncio.BaseProtocol, connection))
            connection.connection_made(transport)
        else:
            transport.write(encode_reply(TOO_MANY_CLIENTS, False))
            transport.close()
        self.state = connection.state
        self.state.database = database
        if not transport.is_closing():
            self.state.name = b"dashboard"
            self.state.user = who[0]
            connection.user_changed()

    def is_in_transaction(self) -> bool:
        """Tell whether the connection is open, and between MULTI and EXEC."""
        return self.state.queued >= 0 and not self._transport.is_closing()

    async def run(
        self,
        commands: Sequence[Sequence[bytes]],
        is_abandoned: Callable[[], bool],
        *,
        listen_seconds: float = 0,
        keeps_transaction: bool = False,
    ) -> bytes:
        """Run commands and close the connection; return their replies as the client port would write them.

        Blocking commands return immediately, and long reads stop once `is_abandoned` returns True. With
        `listen_seconds` the connection instead stays open that long and collects all output, as MONITOR
        needs. `keeps_transaction` is for MULTI or one command after it: the connection stays open if the
        transaction does.

        Raises TooLong, or TimeoutError after `SECONDS_MAX`; in both cases the commands may have run.
        """
        data = b"".join(map(encode_command, commands))
        stays = self.is_in_transaction if keeps_transaction else None
        try:
            async with asyncio.timeout(SECONDS_MAX):
                return await self._transport.exchange(data, listen_seconds, is_abandoned, stays)
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the connection, which discards an open transaction and ends a blocked command."""
        self._transport.close()
