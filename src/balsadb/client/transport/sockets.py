"""The socket I/O of `BlockingClerk`, shared by all threads of a process.

This module only performs the actions of `Router` and waits for events. One of the threads that await a
reply acts as the worker and does the I/O for all; the others sleep until their reply is in or they become the
worker. So many threads share one connection, and no background thread is needed.

A signal handler or `__del__` can interrupt a thread anywhere, even while it holds the lock, and then use the
Clerk itself. To detect this re-entry, `Sockets` tracks which threads are inside it.
"""

from __future__ import annotations

import contextlib
import errno
import os
import selectors
import socket
import threading
import time
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, cast

from balsadb.client.config.servers import Turns, describe_failure, is_lasting
from balsadb.client.config.tls import TlsClient
from balsadb.client.core.call import Action, Address, Call, Close, Connect, Probe, Send
from balsadb.client.core.router import Router
from balsadb.client.protocol.encoding import Command
from balsadb.client.transport.fork import tell_when_forked
from balsadb.client.transport.sleepers import Sleepers
from balsadb.errors import OutcomeUnknown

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


class Sockets:
    """Drives one `Router` with non-blocking sockets, on behalf of any number of threads."""

    def __init__(self, core: Router, tls: Callable[[], SSLContext] | None) -> None:
        self.core = core
        self.process = os.getpid()
        """The pid of the owning process; 0 once this object is unusable."""
        self.successor: dict[None, Sockets] = {}
        """Holds the `Sockets` that replaces this one after a fork or an interruption.

        It is a dict, so that racing threads agree on one replacement through `setdefault`.
        """
        self._tls = tls
        self._lock = threading.Lock()
        """Guards the core and the connections. It is not held while a thread waits."""
        self._sleepers = Sleepers()
        """Woken when calls finish or the worker thread leaves."""
        self._inside: set[int] = set()
        """Threads that are in `call` or `close`."""
        self._worker = 0
        """Id of the thread that currently does the I/O for all threads; 0 for none."""
        self._selector = selectors.DefaultSelector()
        self._connections: dict[int, _Connection] = {}
        self._turns = Turns()
        self._waker: tuple[socket.socket, socket.socket] | None = None
        """A socket pair that wakes the worker thread when another thread submits a call."""
        self._asked_to_close = False
        """True if `close` was called re-entrantly; the close happens when the interrupted call ends."""
        tell_when_forked(self)

    # ------------------------------------------------------------------ calls

    @property
    def is_entered(self) -> bool:
        """Tell whether this thread is inside `call` or `close`, which a signal handler may re-enter."""
        return threading.get_ident() in self._inside

    def call(self, commands: Sequence[Command], deadline: float) -> list[Call]:
        """Send commands and wait until all are done; return a `Call` with the outcome of each."""
        me = threading.get_ident()
        calls: list[Call] = []
        try:
            self._inside.add(me)
            with self._lock:
                ordered = len(commands) > 1
                calls.extend(self.core.submit(command, deadline, None, ordered) for command in commands)
                self._wake()
            self._finish(calls, me)
        except BaseException:
            if self.process:
                with self._lock:
                    for call in calls:
                        self.core.abandon(call)
                    if not (self._worker or self.core.status.has_calls):
                        self.core.stop_abandoned_reads()
                        self._act(self.core.actions(time.monotonic()))
            raise
        finally:
            self._inside.discard(me)
            if self._asked_to_close:
                self.close()
        return calls

    @property
    def has_long_read(self) -> bool:
        """See `Status.has_long_read`."""
        with self._lock:
            return self.core.status.has_long_read

    def close(self) -> None:
        """Fail the pending calls, and close the session and the connections. Safe to call twice."""
        if self.is_entered:
            self._asked_to_close = True
            self._wake()
            return
        me = threading.get_ident()
        try:
            self._inside.add(me)
            with self._lock:
                closing = None if self._worker else self.core.end_session(time.monotonic())
            if closing is not None:
                self._finish([closing], me)
            while True:
                with self._lock:
                    self.core.close()
                    self._wake()
                    if not self._worker:
                        self._free()
                        return
                    sleep = self._sleepers.add()
                sleep()
        finally:
            self._inside.discard(me)

    def _let_go(self) -> None:
        """Abandon this object permanently, and close its file descriptors.

        Nothing is sent to the servers: after a fork the connections belong to the parent.
        """
        self.process = 0
        self._free()

    def _free(self) -> None:
        for connection in list(self._connections.values()):
            connection.socket.close()
        self._connections.clear()
        self._selector.close()
        for end in self._waker or ():
            end.close()
        self._waker = None

    # ------------------------------------------------------------------ the worker thread

    def _finish(self, calls: list[Call], me: int) -> None:
        """Wait until `calls` are done. If no other thread is doing the I/O, do it in this one."""
        try:
            while True:
                with self._lock:
                    if not self.process:
                        raise OutcomeUnknown("the thread that did the work of all was interrupted")
                    if _are_done(calls):
                        return
                    if not self._worker:
                        self._worker = me
                        break
                    sleep = self._sleepers.add()
                sleep()
            self._work(calls)
        finally:
            if self._worker == me:  # `_work` was interrupted
                with self._lock:
                    self._resign()

    def _resign(self) -> None:
        """Let another thread become the worker. If this is interrupted, `_finish` repeats it."""
        self._sleepers.wake()
        self._worker = 0

    def _work(self, calls: list[Call]) -> None:
        """Do the I/O of all threads until `calls` are done."""
        if self._waker is None:
            self._waker = socket.socketpair()
            for end in self._waker:
                end.setblocking(False)
            self._selector.register(self._waker[0], selectors.EVENT_READ)
        # Poll once before sending, to notice connections that closed while idle. A write sent on a dead
        # connection would needlessly have an unknown outcome.
        seconds: float | None = 0.0
        while True:
            ready = self._selector.select(seconds)
            with self._lock:
                try:
                    self._step(ready)
                except BaseException:
                    # A KeyboardInterrupt may have left the core or the connections inconsistent, so abandon
                    # them.
                    self._let_go()
                    raise
                if _are_done(calls):
                    self._resign()
                    return
                wake = self.core.wake_at()
            seconds = None if wake is None else max(0.0, wake - time.monotonic())

    def _step(self, ready: Iterable[tuple[selectors.SelectorKey, int]]) -> None:
        """Handle the ready sockets, and perform the core's actions."""
        core = self.core
        for key, events in ready:
            self._take(key, events)
        if self._asked_to_close:
            core.close()
        now = time.monotonic()
        core.tick(now)
        self._act(core.actions(now))
        if core.finished():
            self._sleepers.wake()

    def _wake(self) -> None:
        if self._worker and self._waker is not None:
            # If the wake-up socket's buffer is full, the bytes already in it will wake the worker thread.
            with contextlib.suppress(BlockingIOError):
                self._waker[1].send(b"!")

    # ------------------------------------------------------------------ events and actions

    def _act(self, actions: Iterable[Action]) -> None:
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

        found = is_spoken_at(*address, self.core.options.connect_timeout)
        self.core.probed(number, found, time.monotonic())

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
                self._selector.register(connection.socket, selectors.EVENT_WRITE, connection)
                return
            error = OSError(result, _describe(result))
        del self._connections[connection.number]
        connection.socket.close()
        self._connect_failed(connection.number, error)

    def _connect_failed(self, number: int, error: OSError) -> None:
        self.core.connect_failed(number, describe_failure(error), time.monotonic(), is_lasting(error))

    def _connected(self, connection: _Connection) -> None:
        self._selector.unregister(connection.socket)
        result = connection.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if result:
            self._try_next(connection, OSError(result, _describe(result)))
            return
        connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._selector.register(connection.socket, selectors.EVENT_READ, connection)
        if connection.tls is not None:
            connection.out += connection.tls.begin()
            self._flush(connection)
        else:
            self._opened(connection)

    def _opened(self, connection: _Connection) -> None:
        connection.is_open = True
        self.core.connected(connection.number, time.monotonic())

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
            self._lose(connection.number, describe_failure(error))
            return
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if out else 0)
        if self._selector.get_key(connection.socket).events != events:
            self._selector.modify(connection.socket, events, connection)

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
            self._lose(number, describe_failure(error))
            return
        received: bytes | None = data
        if data and connection.tls is not None:
            received = self._decrypt(connection, data)
        if received is None or self._connections.get(number) is not connection:
            return
        if received:
            self.core.received(number, received, time.monotonic())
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
                self._selector.unregister(connection.socket)
                self._try_next(connection, error)
            return None
        if answer:
            connection.out += answer
            self._flush(connection)
        if tls.done and not connection.is_open and connection.number in self._connections:
            self._opened(connection)
        return b"" if tls.ended and not plain else plain or None

    def _lose(self, number: int, reason: str) -> None:
        connection = self._connections.get(number)
        shaking_hands = connection is not None and connection.tls is not None and not connection.is_open
        self._disconnect(number)
        report = self.core.connect_failed if shaking_hands else self.core.lost
        report(number, reason, time.monotonic())

    def _disconnect(self, number: int) -> None:
        connection = self._connections.pop(number, None)
        if connection is not None:
            with contextlib.suppress(KeyError):
                self._selector.unregister(connection.socket)
            connection.socket.close()


def _are_done(calls: list[Call]) -> bool:
    return not calls or (calls[-1].done and all(call.done for call in calls))


def _describe(number: int) -> str:
    return os.strerror(number)
