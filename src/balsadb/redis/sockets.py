"""Drives a `ClerkCore` with the socket, the login and the parser of a redis-py connection.

Synchronous and asyncio connections share this module. With asyncio the event loop drives the `async` methods;
with a blocking socket they run to completion without suspending (`connection.py`).
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from dataclasses import replace
from math import inf
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

import redis

from balsadb.client.call import Address, ClerkOptions, Close, Connect, Send
from balsadb.client.core import ClerkCore
from balsadb.client.servers import describe_failure, is_lasting
from balsadb.redis.parsers import adapted
from balsadb.redis.settings import read_servers
from balsadb.redis.shared_topology import SharedTopology

Base: Any = object  # typed as Any, because `Driver` uses attributes of redis-py's connection classes

CONNECT_TIMEOUT: Final = 1.0
"""Seconds to wait for a connection before trying the next server."""
WAKE_SECONDS: Final = 60.0
"""Longest single sleep or socket read, in seconds, before the calls' deadlines are checked again."""
WRITE_SECONDS: Final = 0.05
"""How long a write may block before heartbeats are read. They tell a busy server from a vanished one."""

topologies: dict[tuple[Address, ...], SharedTopology] = {}
"""What this process knows of each cluster, keyed by the configured addresses."""
_unmanaged: ContextVar[object] = ContextVar("unmanaged", default=None)
"""The connection whose socket this thread or task is opening or closing."""


class Driver(Base):
    """Mixin for a redis-py connection class that does the I/O of a `ClerkCore`."""

    if TYPE_CHECKING:
        # Socket I/O, which the synchronous and asyncio subclasses implement.
        socket_timeout: Any

        @property
        def _is_open(self) -> bool: ...
        async def _dial(self, seconds: float) -> None: ...
        async def _hang_up(self) -> None: ...
        def _write(self, data: memoryview, seconds: float) -> int: ...
        async def _read(self, seconds: float, pushes: bool = False) -> Any: ...
        async def _poll(self, seconds: float, pushes: bool) -> Any: ...
        async def _pause(self, seconds: float) -> None: ...

        # What the replies mean, which `FailOver` implements.
        async def _restore(self) -> None: ...
        def _take(self, reply: Any) -> None: ...
        def _proceed(self, now: float) -> float: ...
        def _disconnected(self) -> None: ...

    def __init__(self, host: str = "", port: int | None = None, **settings: Any) -> None:
        self._servers = read_servers(host, port)
        settings["socket_connect_timeout"] = settings.get("socket_connect_timeout") or CONNECT_TIMEOUT
        settings["health_check_interval"] = 0  # heartbeats replace health checks
        self._options = ClerkOptions(
            connect_timeout=settings["socket_connect_timeout"],
            calls_max=2**62,  # pipelines may be of any length
            bytes_max=2**62,
        )
        self._begin()
        first, port = self._servers[0]
        super().__init__(host=first, port=port, **settings)

    def _begin(self) -> None:
        """Reset this object to have no session and no socket. Called on creation and after a fork."""
        self.pid = os.getpid()
        topology = self._topology = topologies.setdefault(self._servers, SharedTopology())
        # If this cluster was reachable before, retry until the deadline even when no server is reachable.
        options = replace(self._options, fail_fast=False if topology.members else None)
        # `secure=True` keeps `ClerkCore` from probing whether a server needs TLS: redis-py handles TLS.
        self._core = ClerkCore(
            self._servers, options, random.SystemRandom(), secure=True, topology=topology, single=True
        )
        self._number = 0  # `ClerkCore`'s id for the current socket; 0 if there is no socket
        self._unsent = memoryview(b"")
        self._takes_pushes = False
        self._turned_away: Exception | None = None  # why a server rejected the login

    @property
    def _is_busy(self) -> bool:
        """Tell whether the caller is redis-py itself, as it connects, logs in or disconnects."""
        return _unmanaged.get() is self

    def set_parser(self, parser_class: Any) -> None:
        """Set the reply parser, adapted to keep raw error replies."""
        super().set_parser(adapted(parser_class))

    async def _run(self, is_so: Callable[[], bool], seconds: float = inf) -> None:
        """Do the core's I/O until `is_so()` is true, or until nothing more arrives within `seconds`."""
        core, end = self._core, monotonic() + seconds
        while not is_so():
            now = monotonic()
            self._topology.refresh()
            wake_at = self._proceed(now)
            core.tick(now)
            if await self._perform(now) or is_so():  # `core.tick` may have timed out a call
                continue
            wake_at = min(wake_at, core.wake_at() or inf, now + WAKE_SECONDS)
            if self._unsent:
                await self._send(b"")
                await self._receive(0, polls=True)
            elif not (core.awaits(self._number) or (self._takes_pushes and self._number)):
                await self._pause(max(0, min(wake_at, end) - now))
            elif end == inf:
                await self._receive(max(0.001, wake_at - now))
            elif await self._receive(max(0, min(wake_at, end) - now), polls=True):
                continue
            if monotonic() >= end and not self._unsent:
                break
        core.finished()

    async def _perform(self, now: float) -> bool:
        """Perform the core's actions, and tell whether there were any."""
        actions = self._core.actions(now)
        for action in actions:
            match action:
                case Connect(number, address):
                    await self._connect_to(number, address)
                case Send(number, data) if number == self._number:
                    await self._send(data)
                case Close(number) if number == self._number:
                    await self._cut()
        return bool(actions)

    async def _connect_to(self, number: int, address: Address) -> None:
        core = self._core
        await self._leave("another server was chosen")
        self.host, self.port = address
        try:
            # Limit the login with a timeout, because a hung server still accepts TCP connections.
            await self._run_unmanaged(self._dial(core.handshake_timeout))
            await self._restore()
        except (redis.RedisError, OSError) as error:
            await self._cut()
            if said := getattr(error, "said", ""):
                self._turned_away = error
                core.turned_away(number, said.encode(), monotonic())
                return
            if isinstance(error, TimeoutError | redis.TimeoutError):
                core.server_selector.fell_silent(address, monotonic())
            cause = error.__context__ if isinstance(error.__context__, OSError) else OSError(str(error))
            core.connect_failed(number, describe_failure(cause), monotonic(), is_lasting(cause))
        except BaseException:
            await self._cut()
            core.left(number, "a call was interrupted", monotonic())
            raise
        else:
            self._number, self._turned_away = number, None
            core.connected(number, monotonic())

    async def _ask(self, commands: list[bytes]) -> list[Any]:
        """Run encoded commands on a socket that the core does not use yet, and return their replies."""
        seconds = self._core.handshake_timeout
        self._write_all(b"".join(commands), seconds)
        return [await self._read(seconds) for _ in commands]

    def _write_all(self, data: bytes, seconds: float) -> None:
        left = memoryview(data)
        while left:
            left = left[self._write(left, seconds) :]

    async def _leave(self, reason: str) -> None:
        if self._number:
            self._core.left(self._number, reason, monotonic())
        await self._cut()

    async def _lose(self, reason: str) -> None:
        number = self._number
        await self._cut()
        self._core.lost(number, reason, monotonic())

    async def _cut(self) -> None:
        self._number, self._unsent = 0, memoryview(b"")
        self._disconnected()
        if self._is_open:
            await self._run_unmanaged(self._hang_up())

    async def _run_unmanaged(self, work: Coroutine[Any, Any, None]) -> None:
        token = _unmanaged.set(self)
        try:
            await work
        finally:
            _unmanaged.reset(token)

    async def _send(self, data: bytes) -> None:
        """Write as much of the unsent bytes and of `data` as the socket takes."""
        if data:
            self._unsent = memoryview(bytes(self._unsent) + data if self._unsent else data)
        try:
            self._unsent = self._unsent[self._write(self._unsent, WRITE_SECONDS) :]
        except TimeoutError:
            pass
        except OSError as error:
            await self._lose(describe_failure(error))

    async def _receive(self, seconds: float, polls: bool = False) -> bool:
        """Take the next reply if it arrives within `seconds`, and tell whether it did.

        With `polls`, a reply that has begun to arrive gets more time.
        """
        if not self._number:
            return False
        try:
            reply = await (self._poll if polls else self._read)(seconds, self._takes_pushes)
        except (TimeoutError, redis.TimeoutError):
            return False  # `ClerkCore` handles timeouts
        except OSError as error:
            await self._lose(describe_failure(error))
            return False
        except redis.RedisError as error:
            if not hasattr(error, "said"):
                await self._lose(str(error))
                return False
            reply = error
        if self._number:  # another thread may have closed the connection
            self._take(reply)
        return True
