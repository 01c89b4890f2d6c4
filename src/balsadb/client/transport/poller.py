"""The non-blocking sockets of one `Router`. `sockets.py` shares them between threads."""

from __future__ import annotations

import contextlib
import errno
import os
import selectors
import socket
import time
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, cast

from balsadb.client.config.servers import Turns, describe_failure, is_lasting
from balsadb.client.config.tls import TlsClient
from balsadb.client.core.call import Action, Address, Close, Connect, Probe, Send
from balsadb.client.core.router import Router

if TYPE_CHECKING:
    from collections.abc import Callable
    from ssl import SSLContext

RECEIVE_BYTES = 256 * 1024


class _Connection:
    """One connection, or the attempt to make it."""

    def __init__(self, number: int, targets: list[Any], tls: TlsClient | None) -> None:
        self.number = number
        self.tls = tls
        """The TLS layer, or None for plaintext."""
        self.targets = targets
        """The `getaddrinfo` results for the server's host name that have not been tried yet."""
        self.socket = socket.socket()
        self.is_open = False
        self.out = bytearray()
        """Bytes that wait for the socket to become writable."""


class Poller:
    """Performs the core's actions, and passes the events of its sockets to it."""

    def __init__(self, core: Router, tls: Callable[[], SSLContext] | None) -> None:
        self._core = core
        self._tls = tls
        self.selector = selectors.DefaultSelector()
        self._connections: dict[int, _Connection] = {}
        self._turns = Turns()
        self._waker: tuple[socket.socket, socket.socket] | None = None
        """A socket pair that wakes the worker thread when another thread submits a call."""

    def handle(self, ready: Iterable[tuple[selectors.SelectorKey, int]]) -> None:
        """Handle what `selector` has reported. `wake` works from the first call on."""
        if self._waker is None:
            self._waker = socket.socketpair()
            for end in self._waker:
                end.setblocking(False)
            self.selector.register(self._waker[0], selectors.EVENT_READ)
        for key, events in ready:
            self._take(key, events)

    def wake(self) -> None:
        """End another thread's wait for `selector`."""
        if self._waker is not None:
            # If the wake-up socket's buffer is full, the bytes already in it will wake that thread.
            with contextlib.suppress(BlockingIOError):
                self._waker[1].send(b"!")

    def close(self) -> None:
        """Close all file descriptors, without sending anything."""
        for connection in list(self._connections.values()):
            connection.socket.close()
        self._connections.clear()
        self.selector.close()
        for end in self._waker or ():
            end.close()
        self._waker = None

    def perform(self, actions: Iterable[Action]) -> None:
        """Perform actions of the core."""
        for action in actions:
            match action:
                case Send(number, data):
                    self._send(number, data)
                case Connect(number, address):
                    self._connect(number, address)
                case Close(number):
                    self._disconnect(number)
                case Probe(number, address):
                    self._probe(number, address)

    def _probe(self, number: int, address: Address) -> None:
        """Find out whether a server requires TLS. This blocks all threads, but only once per server."""
        from balsadb.util.tls import is_spoken_at  # ssl takes a while to import

        found = is_spoken_at(*address, self._core.options.connect_timeout)
        self._core.probed(number, found, time.monotonic())

    def _connect(self, number: int, address: Address) -> None:
        try:
            found = socket.getaddrinfo(*address, type=socket.SOCK_STREAM)
        except OSError as error:
            self._connect_failed(number, error)
            return
        targets = self._turns.order(address, found)
        tls = None if self._tls is None else TlsClient(self._tls(), address[0])
        connection = self._connections[number] = _Connection(number, targets, tls)
        self._try_next(connection, OSError("no address"))

    def _try_next(self, connection: _Connection, error: OSError) -> None:
        """Connect to the host name's next address; `error` is why the previous address failed."""
        while connection.targets:
            connection.socket.close()
            if connection.tls is not None:
                connection.tls, connection.out = connection.tls.fresh(), bytearray()
            family, kind, protocol, _, where = connection.targets.pop(0)
            try:
                connection.socket = socket.socket(family, kind, protocol)
                connection.socket.setblocking(False)
                result = connection.socket.connect_ex(where)
            except OSError as failure:
                error = failure
                continue
            if result in (0, errno.EINPROGRESS):
                self.selector.register(connection.socket, selectors.EVENT_WRITE, connection)
                return
            error = OSError(result, os.strerror(result))
        del self._connections[connection.number]
        connection.socket.close()
        self._connect_failed(connection.number, error)

    def _connect_failed(self, number: int, error: OSError) -> None:
        self._core.connect_failed(number, describe_failure(error), time.monotonic(), is_lasting(error))

    def _connected(self, connection: _Connection) -> None:
        self.selector.unregister(connection.socket)
        result = connection.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if result:
            self._try_next(connection, OSError(result, os.strerror(result)))
            return
        connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.selector.register(connection.socket, selectors.EVENT_READ, connection)
        if connection.tls is not None:
            connection.out += connection.tls.begin()
            self._flush(connection)
        else:
            self._opened(connection)

    def _opened(self, connection: _Connection) -> None:
        connection.is_open = True
        self._core.connected(connection.number, time.monotonic())

    def _send(self, number: int, data: bytes) -> None:
        connection = self._connections.get(number)
        if connection is not None:
            waits = bool(connection.out)
            connection.out += data if connection.tls is None else connection.tls.send(data)
            if not waits:
                self._flush(connection)

    def _flush(self, connection: _Connection) -> None:
        """Send as much as the socket accepts, and watch for writability if some is left."""
        out = connection.out
        try:
            while out:
                del out[: connection.socket.send(out)]
        except BlockingIOError:
            pass
        except OSError as error:
            self._fail(connection.number, error)
            return
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if out else 0)
        if self.selector.get_key(connection.socket).events != events:
            self.selector.modify(connection.socket, events, connection)

    def _take(self, key: selectors.SelectorKey, events: int) -> None:
        """Handle the selector events of one socket."""
        connection: _Connection | None = key.data
        if connection is None:
            with contextlib.suppress(BlockingIOError):
                cast(socket.socket, key.fileobj).recv(RECEIVE_BYTES)
        elif self._connections.get(connection.number) is not connection:
            pass  # the connection was closed after the selector reported this event
        elif not connection.is_open and (connection.tls is None or not connection.tls.begun):
            self._connected(connection)
        else:
            if events & selectors.EVENT_READ:
                self._read(connection)
            if events & selectors.EVENT_WRITE and connection.number in self._connections:
                self._flush(connection)

    def _read(self, connection: _Connection) -> None:
        number = connection.number
        try:
            data = connection.socket.recv(RECEIVE_BYTES)
        except BlockingIOError:
            return
        except OSError as error:
            self._fail(number, error)
            return
        received: bytes | None = data
        if data and connection.tls is not None:
            received = self._decrypt(connection, data)
        if received is None or self._connections.get(number) is not connection:
            return
        if received:
            self._core.received(number, received, time.monotonic())
        else:
            self._lose(number, "the server closed the connection")

    def _decrypt(self, connection: _Connection, data: bytes) -> bytes | None:
        """Decrypt received bytes. Return b"" at the end of the stream, and None if they hold no data."""
        tls = connection.tls
        assert tls is not None
        try:
            plain, answer = tls.receive(data)
        except OSError as error:
            if connection.is_open:
                self._lose(connection.number, describe_failure(error))
            else:
                self.selector.unregister(connection.socket)
                self._try_next(connection, error)
            return None
        if answer:
            connection.out += answer
            self._flush(connection)
        if tls.done and not connection.is_open and connection.number in self._connections:
            self._opened(connection)
        return b"" if tls.ended and not plain else plain or None

    def _fail(self, number: int, error: OSError) -> None:
        if error.errno is None:  # not from the socket, but a signal handler's TimeoutError
            raise error
        self._lose(number, describe_failure(error))

    def _lose(self, number: int, reason: str) -> None:
        connection = self._connections.get(number)
        shaking_hands = connection is not None and connection.tls is not None and not connection.is_open
        self._disconnect(number)
        report = self._core.connect_failed if shaking_hands else self._core.lost
        report(number, reason, time.monotonic())

    def _disconnect(self, number: int) -> None:
        connection = self._connections.pop(number, None)
        if connection is not None:
            with contextlib.suppress(KeyError):
                self.selector.unregister(connection.socket)
            connection.socket.close()
