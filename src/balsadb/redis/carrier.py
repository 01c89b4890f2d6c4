"""The socket of a redis-py connection, as it carries one connection of the core.

Blocking and asyncio connections share the code above this module. With asyncio the event loop drives the
`async` methods; with a blocking socket they run to completion without suspending.
"""

from __future__ import annotations

import asyncio
import contextlib
import select
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import Coroutine, Sequence
from typing import Any, Final, Protocol, Self

import redis

from balsadb.client.core.call import Address
from balsadb.client.failover.state import ConnectionState
from balsadb.redis.interruptions import pass_on_interruption

READ_BYTES: Final = 64 * 1024
WRITE_SECONDS: Final = 0.05
"""How long a write may block before heartbeats are read. They tell a busy server from a vanished one."""
SHARED_SECONDS_MAX: Final = 0.1
NOT_READY: Final = BlockingIOError, TimeoutError, ssl.SSLWantReadError, ssl.SSLWantWriteError

_EMPTY: Final = memoryview(b"")


class Endpoint(Protocol):
    """The socket and the login of a redis-py connection. The underscores hide these names from programs."""

    _sock: Any
    _reader: Any

    @property
    def _is_open(self) -> bool: ...
    def _initial_state(self) -> ConnectionState: ...
    async def _dial(self, address: Address, seconds: float) -> None: ...
    async def _hang_up(self) -> None: ...
    def _write(self, data: memoryview, seconds: float) -> int: ...
    def _shut_down(self) -> None: ...


class Carrier(ABC):
    """A socket, and the bytes that it has yet to take. redis-py opens it and logs in."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self.number: int | None = None
        """The core's id of the open connection."""
        self.unsent = _EMPTY

    def attach(self, endpoint: Endpoint) -> None:
        """Replace the reference to the redis-py connection."""
        self._endpoint = endpoint

    async def open(self, number: int, address: Address, seconds: float) -> None:
        """Connect and log in. A hung server still accepts TCP connections, so the login has a timeout."""
        try:
            await self._endpoint._dial(address, seconds)
        except BaseException:
            await self.close()
            raise
        self.number = number

    def forget(self) -> None:
        """Note that the socket is being closed."""
        self.number = None
        self.unsent = _EMPTY

    async def close(self) -> None:
        """Close the socket, if there is one."""
        self.forget()
        if self._endpoint._is_open:
            await self._endpoint._hang_up()

    def queue(self, data: bytes) -> None:
        """Add bytes for `flush`."""
        self.unsent = memoryview(bytes(self.unsent) + data if self.unsent else data)

    def flush(self, seconds: float = WRITE_SECONDS) -> None:
        """Write as much as the socket takes."""
        try:
            self.unsent = self.unsent[self._endpoint._write(self.unsent, seconds) :]
        except NOT_READY as error:
            pass_on_interruption(error)
        except OSError, redis.ConnectionError:
            self.unsent = _EMPTY
            with contextlib.suppress(OSError, redis.ConnectionError):
                self._endpoint._shut_down()  # the next read reports the loss

    @abstractmethod
    async def read(self, seconds: float) -> bytes | None:
        """Return what arrives within `seconds`: None if nothing does, and no bytes at the end."""

    @classmethod
    @abstractmethod
    async def find_readable(cls, carriers: Sequence[Self], seconds: float) -> Sequence[Self]:
        """Wait up to `seconds` on all sockets at once, and return those that may have something to read."""

    @staticmethod
    @abstractmethod
    async def sleep(seconds: float) -> None:
        """Wait without a socket."""

    @staticmethod
    @abstractmethod
    def run[T](work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine that uses such carriers, in a thread that has no event loop."""


class BlockingCarrier(Carrier):
    """A blocking socket, which may be one of gevent or eventlet."""

    async def read(self, seconds: float) -> bytes | None:
        """Wait with the socket's own timeout."""
        sock = self._endpoint._sock
        if sock is None:
            raise redis.ConnectionError("another thread has closed the connection")
        try:
            if sock.gettimeout() != seconds:
                sock.settimeout(seconds)
            data: bytes = sock.recv(READ_BYTES)
        except NOT_READY as error:
            pass_on_interruption(error)
            return None
        return data

    @classmethod
    async def find_readable(cls, carriers: Sequence[Self], seconds: float) -> Sequence[Self]:
        """Ask the kernel, unless a socket is closed or TLS has buffered some of its bytes."""
        by_descriptor = {}
        for carrier in carriers:
            sock = carrier._endpoint._sock
            descriptor = -1 if sock is None else sock.fileno()
            if descriptor < 0 or (hasattr(sock, "pending") and sock.pending()):
                return [carrier]
            by_descriptor[descriptor] = carrier
        try:
            return [by_descriptor[one] for one in poll(list(by_descriptor), seconds)]
        except OSError as error:  # another thread has closed one
            pass_on_interruption(error)
            return carriers

    @staticmethod
    async def sleep(seconds: float) -> None:
        """Block the thread."""
        time.sleep(seconds)  # noqa: ASYNC251

    @staticmethod
    def run[T](work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine that never suspends."""
        try:
            work.send(None)
        except StopIteration as done:
            result: T = done.value
            return result
        raise RuntimeError("a blocking connection was asked to wait for an event loop")


def poll(descriptors: list[int], seconds: float) -> list[int]:
    """Return the readable descriptors. Unlike epoll, this keeps nothing that a fork would share."""
    if not hasattr(select, "poll"):  # Windows and eventlet, whose `select` takes descriptors above 1023
        return select.select(descriptors, [], [], seconds)[0]
    poller = select.poll()
    for descriptor in descriptors:
        poller.register(descriptor, select.POLLIN)
    return [descriptor for descriptor, _ in poller.poll(1000 * seconds)]


class AsyncCarrier(Carrier):
    """A stream of asyncio."""

    _ahead: bytes | None = None
    """What `find_readable` has read. It is kept here, since the caller may be cancelled."""
    _reading: tuple[asyncio.Timeout, float] | None = None
    """A read whose deadline `_check` is to set."""
    _checking: asyncio.AbstractEventLoop | None = None
    _checks_at = 0.0

    def forget(self) -> None:
        """Also drop what was read ahead."""
        super().forget()
        self._ahead = None

    async def read(self, seconds: float) -> bytes | None:
        """Wait in the calling task."""
        data = self._ahead
        self._ahead = None
        if data is None:
            try:
                async with asyncio.timeout(None) as timeout:
                    self._limit(timeout, seconds)
                    data = await self._endpoint._reader.read(READ_BYTES)
            except TimeoutError:
                return None
            finally:
                self._reading = None
        return data

    def _limit(self, timeout: asyncio.Timeout, seconds: float) -> None:
        """Set the limit of a read. Short reads in a row share a timer, since most end long before it."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        if not 0 < seconds <= SHARED_SECONDS_MAX or deadline < self._checks_at:
            timeout.reschedule(deadline)
            return
        self._reading = timeout, deadline
        if self._checking is not loop:
            self._checking, self._checks_at = loop, deadline
            loop.call_at(deadline, self._check)

    def _check(self) -> None:
        self._checking = None
        if self._reading is not None:
            timeout, deadline = self._reading
            self._reading = None
            timeout.reschedule(deadline)

    @classmethod
    async def find_readable(cls, carriers: Sequence[Self], seconds: float) -> Sequence[Self]:
        """Read ahead in one task for each stream."""
        tasks = [asyncio.create_task(carrier._read_ahead()) for carrier in carriers]
        try:
            await asyncio.wait(tasks, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        finally:
            if cancelled := [task for task in tasks if task.cancel()]:
                await asyncio.wait(cancelled)  # a stream allows one reader at a time
        return [carrier for carrier, task in zip(carriers, tasks, strict=True) if not task.cancelled()]

    async def _read_ahead(self) -> None:
        number = self.number
        if number is not None and self._ahead is None:
            with contextlib.suppress(OSError):  # the stream raises it again in `read`
                data = await self._endpoint._reader.read(READ_BYTES)
                if number == self.number:
                    self._ahead = data

    @staticmethod
    async def sleep(seconds: float) -> None:
        """Let other tasks run."""
        await asyncio.sleep(seconds)

    @staticmethod
    def run[T](work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in a new event loop."""
        return asyncio.run(work)
