"""The client ports: accepts connections, with or without TLS, and chooses their protocol object."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import Final, cast

from balsadb.daemon import sockets
from balsadb.daemon.event_log import event_log
from balsadb.server.clients.net.connection import ClientConnection
from balsadb.server.clients.net.preauth_connection import LoginConnection
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.clients.net.unix_socket import UnixSocket
from balsadb.server.tls.certificates import Certificates
from balsadb.server.tls.listener import TlsListener
from balsadb.util.validity import Certificate

BACKLOG: Final = 1024
"""The listen backlog. asyncio's default overflows when many clients connect at once, and each dropped attempt
is retried only after a second."""
HANDSHAKES_MAX: Final = 128
"""Limit on concurrent TLS handshakes; each takes up to 300 microseconds of the node's CPU time."""
KERNEL_UNSENT_BYTES: Final = 128 * 1024
"""Limit on the unsent bytes that the kernel buffers per client. Sent but unacknowledged bytes don't count."""


class Listener:
    """Accepts the clients of a node."""

    def __init__(
        self,
        registry: ClientRegistry,
        certificates: Certificates | None,
        presented: Callable[[Certificate], None] = lambda _: None,
    ) -> None:
        """With `certificates` the port speaks TLS, and `presented` is called with those of the clients."""
        self._presented = presented
        self._registry = registry
        registry.begin_again = self._begin_again
        self.certificates = certificates
        self.tls_failures = 0
        """Connections whose TLS handshake failed."""
        self._servers: list[asyncio.Server | TlsListener] = []
        self._unix: UnixSocket | None = None
        self._held: list[int] = []
        """High-numbered duplicates of the listening sockets' descriptors. Linux closes a killed process's
        descriptors from the highest down, so the port closes before the client connections do, and a
        reconnecting client is refused at once (`sockets.hold_high`)."""

    async def start(self, host: str, port: int) -> None:
        """Listen on one more TCP port. Raises OSError when the address is taken."""
        loop = asyncio.get_running_loop()
        protocol = cast("Callable[[], asyncio.BaseProtocol]", self.protocol)
        server: asyncio.Server | TlsListener
        if self.certificates is None:
            server = await loop.create_server(protocol, host, port, backlog=BACKLOG, reuse_address=True)
        else:
            is_optional = self.certificates.is_optional
            server = TlsListener(
                self.certificates,
                protocol,
                # Connections in a TLS handshake use file descriptors, so they count against `maxclients`.
                # `HANDSHAKES_MAX` also limits them, because all handshakes may need the CPU at the same
                # moment. A client without TLS counts until its first byte, and a whole pool may connect at
                # once.
                lambda: min(
                    self._registry.clients_max if is_optional else HANDSHAKES_MAX, self._registry.room
                ),
                self._handshake_failed,
                presented=self._presented,
            )
            await server.start(host, port, BACKLOG)
        self._servers.append(server)
        for listening in server.sockets:
            sockets.keep_alive(listening)
            sockets.keep_unsent(listening, KERNEL_UNSENT_BYTES)
            if (held := sockets.hold_high(listening.fileno())) is not None:
                self._held.append(held)
        self._registry.sweeper.start()
        for task in self._registry.periodic:
            task.start()

    async def start_unix(self, path: str, mode: int) -> None:
        """Listen on a Unix socket too, always without TLS. Raises OSError."""
        protocol = cast("Callable[[], asyncio.BaseProtocol]", self.protocol)
        self._unix = UnixSocket(path, mode)
        loop = asyncio.get_running_loop()
        self._servers.append(await loop.create_unix_server(protocol, sock=self._unix.socket, backlog=BACKLOG))

    def _handshake_failed(self, why: str) -> None:
        self.tls_failures += 1
        event_log.say("tls-refused", "warning", port="client", message=why)

    def stop_accepting(self) -> None:
        """Take no new clients."""
        while self._held:
            os.close(self._held.pop())
        while self._servers:
            self._servers.pop().close()
        if self._unix is not None:
            self._unix.remove()
            self._unix = None
        self._registry.sweeper.stop()
        for task in self._registry.periodic:
            task.stop()

    def close(self) -> None:
        """Stop accepting clients, send the replies that are ready, and close all connections."""
        self.stop_accepting()
        self._registry.close()

    def protocol(self) -> ClientConnection | LoginConnection:
        """Return the protocol object for a new connection."""
        logins = self._registry.logins
        if logins is None or logins.accounts.open:
            return ClientConnection(self._registry)
        return LoginConnection(self._registry, logins)

    def _begin_again(self, transport: asyncio.Transport, data: bytes, eof: bool) -> None:
        """Treat a connection that RESET has logged out as a new one, whose first input is `data`."""
        protocol = self.protocol()
        transport.set_protocol(cast(asyncio.BaseProtocol, protocol))
        protocol.connection_made(transport)
        if eof:
            protocol.eof_received()
        else:
            transport.resume_reading()
        protocol.data_received(data)
