"""The socket I/O of a `Router` on an asyncio event loop, for `Clerk` and the proxy.

Calls made in one iteration of the event loop go out in one write, replies that arrive together are delivered
together, and one timer serves all deadlines. There is no task per call.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Protocol, cast

from balsadb.client.config.servers import Turns, describe_failure, is_lasting
from balsadb.client.core.call import Address, Call, Close, Connect, Probe, Send
from balsadb.client.core.router import Router
from balsadb.util.address import is_ip_address

if TYPE_CHECKING:
    from ssl import SSLContext

LARGE_READ_BYTES: Final = 64 * 1024
"""After a read of this size other connections get a turn. uvloop would read up to 32 times in a row."""


class AsyncSockets:
    """Drives one `Router` on an event loop, and passes its finished calls to `deliver`."""

    def __init__(
        self,
        core: Router,
        tls: Callable[[], SSLContext] | None,
        loop: asyncio.AbstractEventLoop,
        deliver: Callable[[list[Call]], None],
    ) -> None:
        """`tls` returns the context for a new connection; None means plaintext."""
        self.core = core
        self.loop = loop
        self.receiver: Receiver = self
        self._tls = tls
        self._deliver = deliver
        self._opening: dict[int, asyncio.Task[None]] = {}
        self._open: dict[int, Connection] = {}
        self._turns = Turns()
        self._timer: asyncio.Handle | None = None
        self._wakes_at = 0.0
        """When `_timer` fires. Stored because uvloop's timer handle lacks `when()` for a time in the past."""
        self._turn_is_due = False
        self._is_paused = False

    def pause(self, pauses: bool) -> None:
        """Stop reading from the connections, or go on."""
        if pauses == self._is_paused:
            return
        self._is_paused = pauses
        (self.core.pause if pauses else self.core.resume)(self.loop.time())
        for connection in self._open.values():
            (connection.transport.pause_reading if pauses else connection.transport.resume_reading)()
        self.wake()

    def wake(self) -> None:
        """Schedule a turn, after calls were submitted."""
        if not self._turn_is_due:
            self._turn_is_due = True
            # Defer sending by one more event loop iteration, so that closed connections are noticed first. A
            # write sent on a dead connection would needlessly have an unknown outcome.
            self.loop.call_soon(self.loop.call_soon, self.turn)

    def turn(self) -> None:
        """Perform the core's actions, deliver the finished calls, and set the timer."""
        self._turn_is_due = False
        core = self.core
        for action in core.actions(self.loop.time()):
            match action:
                case Send(number, data):
                    transport = self._open[number].transport
                    if not transport.is_closing():  # uvloop would raise; `connection_lost` follows
                        transport.write(data)
                case Connect(number, address):
                    self._opening[number] = self.loop.create_task(self._connect(number, address))
                case Close(number):
                    self._disconnect(number)
                case Probe(number, address):
                    self._opening[number] = self.loop.create_task(self._probe(number, address))
        self._deliver(core.finished())
        wake = core.wake_at()
        if wake is not None and (self._timer is None or wake < self._wakes_at):
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._wakes_at = self.loop.call_at(wake, self._tick), wake

    def stop(self) -> list[asyncio.Future[None]]:
        """Fail all calls, and return the futures to await until the connections have closed."""
        self.core.stop_waiting(self.loop.time())
        self.core.close()
        tasks: list[asyncio.Task[None]] = list(self._opening.values())
        connections: list[Connection] = list(self._open.values())
        self.turn()
        if self._timer is not None:
            self._timer.cancel()
        for task in tasks:
            task.cancel()
        return [*tasks, *(connection.ended for connection in connections)]

    def cut(self) -> None:
        """Shut the sockets down directly, because their event loop is not running."""
        self.core.close()
        connections, self._open = self._open, {}
        for connection in connections.values():
            with suppress(OSError):
                number = connection.transport.get_extra_info("socket").fileno()
                with socket.socket(fileno=os.dup(number)) as duplicate:
                    duplicate.shutdown(socket.SHUT_RDWR)

    def connection_made(self, connection: Connection) -> None:
        """Tell the core that a connection is open."""
        self._opening.pop(connection.number, None)
        self._open[connection.number] = connection
        if self._is_paused:
            connection.transport.pause_reading()
        self.core.connected(connection.number, self.loop.time())
        self.turn()

    def data_received(self, number: int, data: bytes) -> None:
        """Pass received bytes to the core."""
        self.core.received(number, data, self.loop.time())
        self.turn()
        if len(data) >= LARGE_READ_BYTES and (connection := self._open.get(number)) is not None:
            connection.transport.pause_reading()
            self.loop.call_soon(self._read_on, number)

    def _read_on(self, number: int) -> None:
        if not self._is_paused and (connection := self._open.get(number)) is not None:
            connection.transport.resume_reading()

    def connection_lost(self, number: int, error: Exception | None) -> None:
        """Tell the core that a connection has closed."""
        self._open.pop(number, None)
        reason = describe_failure(error) if isinstance(error, OSError) else "the server closed the connection"
        self.core.lost(number, reason, self.loop.time())
        self.turn()

    def _tick(self) -> None:
        self._timer = None
        self.core.tick(self.loop.time())
        self.turn()

    async def _connect(self, number: int, address: Address) -> None:
        try:
            await self._reach(number, address)
        except OSError as error:
            self.core.connect_failed(number, describe_failure(error), self.loop.time(), is_lasting(error))
            self._opening.pop(number, None)
            self.turn()
        self._opening.pop(number, None)

    async def _reach(self, number: int, address: Address) -> None:
        """Resolve a server's name and connect to any of its addresses. Raises OSError."""
        host, port = address
        hosts = [host]
        if not is_ip_address(host):
            found = await self.loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            hosts = self._turns.order(address, list(dict.fromkeys(str(entry[4][0]) for entry in found)))
        # The certificate is verified against the host name, not the resolved address.
        options: dict[str, Any] = {} if self._tls is None else {"ssl": self._tls(), "server_hostname": host}
        failure = OSError("the name has no address")
        for one in hosts:
            try:
                await self.loop.create_connection(lambda: Connection(self, number), one, port, **options)
                return
            except OSError as error:
                failure = error
        raise failure

    async def _probe(self, number: int, address: Address) -> None:
        """Find out whether a server speaks TLS."""
        from balsadb.util.tls import is_spoken_at  # ssl takes a while to import

        seconds = self.core.options.connect_timeout
        found = await self.loop.run_in_executor(None, is_spoken_at, *address, seconds)
        self._opening.pop(number, None)
        self.core.probed(number, found, self.loop.time())
        self.turn()

    def _disconnect(self, number: int) -> None:
        if (task := self._opening.pop(number, None)) is not None:
            task.cancel()
        if (connection := self._open.pop(number, None)) is not None:
            connection.transport.abort()


class Receiver(Protocol):
    """Takes the events of all connections: `AsyncSockets`, or a `Clerk` that passes them on to it."""

    def connection_made(self, connection: Connection) -> None:
        """Report that a connection is open."""
        ...

    def data_received(self, number: int, data: bytes) -> None:
        """Report received bytes."""
        ...

    def connection_lost(self, number: int, error: Exception | None) -> None:
        """Report that a connection has closed."""
        ...


class Connection(asyncio.Protocol):
    """Reports the events of one connection to a `Receiver`."""

    transport: asyncio.Transport

    def __init__(self, sockets: AsyncSockets, number: int) -> None:
        self._receiver = sockets.receiver
        self.number = number
        self.ended: asyncio.Future[None] = sockets.loop.create_future()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Report that the connection is open."""
        self.transport = cast(asyncio.Transport, transport)
        self._receiver.connection_made(self)

    def data_received(self, data: bytes) -> None:
        """Report received bytes."""
        self._receiver.data_received(self.number, data)

    def connection_lost(self, error: Exception | None) -> None:
        """Report that the connection has closed."""
        self.ended.set_result(None)
        self._receiver.connection_lost(self.number, error)
