"""A TLS listener that limits the number and duration of handshakes.

A connection in its handshake is unauthenticated but holds a file descriptor, and an attacker could open any
number. So at the limit the oldest is closed: a legitimate handshake takes milliseconds.

The TLS servers of asyncio and uvloop neither report failed handshakes nor limit their number. So this module
accepts the connections itself, and hands each to the event loop for its handshake.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable

from balsadb.daemon.event_log import event_log
from balsadb.server.tls.certificates import Certificates
from balsadb.util.address import format_address
from balsadb.util.tls import HANDSHAKE_SECONDS_MAX, SHUTDOWN_SECONDS_MAX, describe
from balsadb.util.validity import Certificate

ACCEPT_PAUSE_SECONDS = 0.5
"""Pause after `accept` has failed, as when the process is out of file descriptors."""
ACCEPT_BATCH_MAX = 32
"""Limit on the connections that are accepted in one turn of the event loop."""
PLAIN_BYTES_MAX = 8_192
"""How much is read from a caller that does not speak TLS."""
_HANDSHAKE_RECORD = b"\x16\x03"


async def _is_plain(connection: socket.socket) -> bool:
    """Wait for a connection's first bytes, and tell whether they are not those of a TLS handshake."""
    loop, readable, number = asyncio.get_running_loop(), asyncio.Event(), connection.fileno()
    loop.add_reader(number, readable.set)
    try:
        async with asyncio.timeout(HANDSHAKE_SECONDS_MAX):
            await readable.wait()
    except TimeoutError:
        return True  # with TLS, a caller speaks at once
    finally:
        loop.remove_reader(number)
    first = connection.recv(4, socket.MSG_PEEK)
    # A peer's hello begins with its length, whose first two bytes may be the same. The next two are zero.
    return not _HANDSHAKE_RECORD.startswith(first[:2]) or first[2:] == b"\0\0"


class TlsListener:
    """A listening port with TLS."""

    def __init__(
        self,
        certificates: Certificates,
        make: Callable[[], asyncio.BaseProtocol],
        room: Callable[[], int],
        refused: Callable[[str], None],
        answer_plain: Callable[[bytes], bytes] | None = None,
        *,
        takes_plaintext: Callable[[], bool] | None = None,
        presented: Callable[[Certificate], None] = lambda _: None,
    ) -> None:
        """`make` creates the protocol of an established connection.

        `room` returns the limit on concurrent handshakes; `refused` is called with the reason for each failed
        one, and `presented` with each caller's certificate.

        A caller that does not speak TLS is served if `takes_plaintext` says so, by default with
        `--tls-optional`. Otherwise `answer_plain` may give it one response to its first bytes.
        """
        self._takes_plaintext = takes_plaintext or (lambda: certificates.is_optional)
        self._presented = presented
        self._answer_plain = answer_plain
        self.sockets: list[socket.socket] = []
        """The listening sockets."""
        self._certificates = certificates
        self._make = make
        self._room = room
        self._refused = refused
        self._accepting: list[asyncio.Task[None]] = []
        self._arriving: dict[asyncio.Task[None], socket.socket] = {}
        """Handshakes in progress, oldest first."""
        self._leaving: dict[asyncio.Task[None], socket.socket] = {}
        """Evicted handshakes whose tasks have not finished yet."""
        self._ours: set[socket.socket] = set()
        """Accepted sockets that were not passed to the event loop yet, so that this listener must close
        them."""

    async def start(self, host: str, port: int, backlog: int) -> None:
        """Listen. Raises OSError when the address is taken."""
        loop = asyncio.get_running_loop()
        found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        try:
            for family, kind, protocol, _, where in dict.fromkeys(found):
                listening = socket.socket(family, kind, protocol)
                self.sockets.append(listening)
                listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                if family == socket.AF_INET6:
                    listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                listening.setblocking(False)
                listening.bind(where)
                listening.listen(backlog)
        except OSError:
            self.close()
            raise
        self._accepting = [loop.create_task(self._accept(one), name="accept") for one in self.sockets]

    def close(self) -> None:
        """Accept no more connections."""
        for task in (*self._accepting, *self._arriving, *self._leaving):
            task.cancel()
        for listening in self.sockets:
            listening.close()

    async def _accept(self, listening: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                connection, _ = await loop.sock_accept(listening)
                self._begin(connection)
                self._accept_waiting(listening)
            except OSError:
                await asyncio.sleep(ACCEPT_PAUSE_SECONDS)
            except Exception as error:  # keep accepting, or the node would look dead to its callers
                event_log.unexpected("a connection could not be accepted", error)
                await asyncio.sleep(ACCEPT_PAUSE_SECONDS)

    def _accept_waiting(self, listening: socket.socket) -> None:
        """Accept further connections, but so few that none is evicted because of that.

        uvloop accepts one per turn. If turns are slow, callers time out and return faster than that.
        """
        while len(self._arriving) < min(ACCEPT_BATCH_MAX, self._room() // 4):
            try:
                connection, _ = listening.accept()
            except BlockingIOError:
                return
            connection.setblocking(False)
            self._begin(connection)

    def _begin(self, connection: socket.socket) -> None:
        """Start a connection's TLS handshake, and cancel the oldest handshakes if too many are running."""
        task = asyncio.get_running_loop().create_task(self._let_in(connection), name="tls")
        self._arriving[task] = connection
        self._ours.add(connection)
        task.add_done_callback(self._ended)
        while len(self._arriving) > max(1, self._room()):
            # Remove the task from `_arriving` now: cancellation takes a while, and it must not be evicted
            # twice.
            oldest = next(iter(self._arriving))
            self._leaving[oldest] = self._arriving.pop(oldest)
            oldest.cancel()

    async def _let_in(self, connection: socket.socket) -> None:
        where = "a client that has left"
        try:
            where = format_address(*connection.getpeername()[:2])
            if (self._answer_plain is not None or self._takes_plaintext()) and await _is_plain(connection):
                await self._let_in_plain(connection)
                return
            context = self._certificates.accepting
            self._ours.discard(connection)
            transport, _ = await asyncio.get_running_loop().connect_accepted_socket(
                self._make,
                connection,
                ssl=context,
                ssl_handshake_timeout=HANDSHAKE_SECONDS_MAX,
                ssl_shutdown_timeout=SHUTDOWN_SECONDS_MAX,
            )
            if certificate := transport.get_extra_info("peercert"):
                self._presented(certificate)
        except OSError as error:
            self._refused(f"{where}: {describe(error)}")

    async def _let_in_plain(self, connection: socket.socket) -> None:
        if self._takes_plaintext():
            self._ours.discard(connection)
            await asyncio.get_running_loop().connect_accepted_socket(self._make, connection)
        elif self._answer_plain is not None:
            await self._serve_plain(connection, self._answer_plain)

    async def _serve_plain(self, connection: socket.socket, answer: Callable[[bytes], bytes]) -> None:
        loop, request = asyncio.get_running_loop(), b""
        async with asyncio.timeout(HANDSHAKE_SECONDS_MAX):
            # Closing a socket with unread data would reset the connection, so the whole request is read.
            while b"\r\n\r\n" not in request and (
                data := await loop.sock_recv(connection, PLAIN_BYTES_MAX - len(request))
            ):
                request += data
            await loop.sock_sendall(connection, answer(request))

    def _ended(self, task: asyncio.Task[None]) -> None:
        connection = self._arriving.pop(task, None) or self._leaving.pop(task)
        if connection in self._ours:  # the event loop has not taken over the socket
            self._ours.remove(connection)
            connection.close()
