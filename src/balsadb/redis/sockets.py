"""Drives a `ClerkCore` with the socket and the login of a redis-py connection.

Synchronous and asyncio connections share this module. With asyncio the event loop drives the `async` methods;
with a blocking socket they run to completion without suspending (`connection.py`).

A redis-py connection has one socket. In a spread database, each further lane of the core gets a *carrier*: a
connection of the same class and settings, of which only the socket and the login are used.
"""

from __future__ import annotations

import contextlib
import os
import random
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from dataclasses import replace
from functools import partial
from math import inf
from threading import RLock
from time import monotonic
from typing import TYPE_CHECKING, Any, Final, Self

import redis

from balsadb.client.config.servers import describe_failure, is_lasting
from balsadb.client.core.call import Action, Address, ClerkOptions, Close, Connect, Send
from balsadb.client.core.lane import LANE_SHIFT
from balsadb.client.core.router import Router
from balsadb.redis.breaker import read_flag
from balsadb.redis.parsers import adapted
from balsadb.redis.settings import locate
from balsadb.redis.shared_topology import SharedTopology

Base: Any = object  # typed as Any, because `Driver` uses attributes of redis-py's connection classes

CONNECT_TIMEOUT: Final = 1.0
"""Seconds to wait for a connection before trying the next server."""
LOGIN_SECONDS_MIN: Final = 0.6
"""A login gets at least this long, however soon its call times out."""
LONG_TIMEOUT: Final = 60.0
SESSION_SECONDS_MAX: Final = 1800.0
WAKE_SECONDS: Final = 60.0
"""Longest single sleep or socket read, in seconds, before the calls' deadlines are checked again."""
READ_BYTES: Final = 64 * 1024
WRITE_SECONDS: Final = 0.05
"""How long a write may block before heartbeats are read. They tell a busy server from a vanished one."""
TURN_SECONDS: Final = 0.005
"""While several sockets are awaited, they are read in turn, each for at most this long."""

topologies: dict[tuple[Address, ...], SharedTopology] = {}
"""What this process knows of each cluster, keyed by the configured addresses."""
_unmanaged: ContextVar[object] = ContextVar("unmanaged", default=None)
"""The connection whose socket this thread or task is opening or closing."""


class Driver(Base):
    """Mixin for a redis-py connection class that does the I/O of a `ClerkCore`."""

    host: str
    port: int
    """The address of the latest connection attempt."""

    if TYPE_CHECKING:
        # Socket I/O, which the synchronous and asyncio subclasses implement.
        socket_timeout: Any

        @property
        def _is_open(self) -> bool: ...
        async def _dial(self, seconds: float) -> None: ...
        async def _hang_up(self) -> None: ...
        def _write(self, data: memoryview, seconds: float) -> int: ...
        def _shut_down(self) -> None: ...
        async def _read(self, seconds: float) -> bytes: ...
        async def _pause(self, seconds: float) -> None: ...

        # What the replies mean, which `FailOver` implements.
        def _advance(self, now: float) -> float: ...

    def __init__(self, host: str = "", port: int | None = None, **settings: Any) -> None:
        self._servers, settings = locate(type(self), {"host": host, "port": port, **settings})
        self._has_breaker = read_flag(settings.pop("circuit_breaker", False))
        self._make_carrier: Callable[[], Self] = partial(type(self), **settings)
        self._carriers: dict[int, Driver] = {}
        self._turns = 0
        settings["socket_connect_timeout"] = settings.get("socket_connect_timeout") or CONNECT_TIMEOUT
        settings["health_check_interval"] = 0  # heartbeats replace health checks
        self._options = ClerkOptions(
            connect_timeout=settings["socket_connect_timeout"],
            calls_max=2**62,  # pipelines may be of any length
            bytes_max=2**62,
        )
        timeout = settings.get("socket_timeout") or 0
        if timeout > LONG_TIMEOUT:  # a session expires while its nodes are frozen, and must outlast the call
            self._options = replace(self._options, session_ttl=min(3.0 * timeout, SESSION_SECONDS_MAX))
        if "path" in settings:  # a Unix socket may be all that this client is allowed to use
            self._options = replace(self._options, discover=False)
        self._begin()
        super().__init__(**settings)

    def _begin(self) -> None:
        """Reset this object to have no session and no socket. Called on creation and after a fork."""
        self.pid = os.getpid()
        topology = self._topology = topologies.setdefault(self._servers, SharedTopology())
        # If this cluster was reachable before, retry until the deadline even when no server is reachable.
        options = replace(self._options, fail_fast=False if topology.members else None)
        # `secure=True` keeps `ClerkCore` from probing whether a server needs TLS: redis-py handles TLS.
        self._core = Router(
            self._servers,
            options,
            random.SystemRandom(),
            secure=True,
            topology=topology,
            single=True,
            raw=True,
        )
        self._core.has_breaker = self._has_breaker
        self._number = 0  # `ClerkCore`'s id for the current socket; 0 if there is no socket
        self._unsent = memoryview(b"")
        self._actions: deque[Action] = deque()  # what the core has asked for, and is not done yet
        self._lock = RLock()  # guards all of the above; never held while waiting for a reply
        self._turned_away: Exception | None = None  # why a server rejected the login

    @property
    def _is_busy(self) -> bool:
        """Tell whether the caller is redis-py itself, as it connects, logs in or disconnects."""
        return _unmanaged.get() is self

    def set_parser(self, parser_class: Any) -> None:
        """Set the parser of redis-py's own login, adapted to keep the text of errors."""
        super().set_parser(adapted(parser_class))

    async def _run(self, is_so: Callable[[], bool], seconds: float = inf) -> None:
        """Do the core's I/O until `is_so()` is true, or until nothing more arrives within `seconds`."""
        core, end = self._core, monotonic() + seconds
        while not is_so():
            with self._lock:
                now = monotonic()
                core.topology.refresh()
                core.tick(now)
                wake_at, due = min(self._step(now), now + WAKE_SECONDS, end), core.wake_at()
            if self._actions and not (isinstance(self._actions[0], Connect) and is_so()):
                await self._perform()
            elif is_so():  # `core.tick` may have timed out a call
                break
            elif self._has_unsent:
                await self._receive(0)
            else:
                left = max(0, (wake_at if due is None else min(wake_at, due)) - now)
                if not (self._number or self._carriers):
                    await self._pause(left)
                elif await self._receive(left):
                    continue
                if monotonic() >= end:
                    break

    @property
    def _has_unsent(self) -> bool:
        return bool(self._unsent or (self._carriers and any(one._unsent for one in self._carriers.values())))

    def _carrier(self, number: int) -> Driver:
        """Return the connection object for one of the core's connections."""
        lane = number >> LANE_SHIFT
        if lane and lane not in self._carriers:
            self._carriers[lane] = self._make_carrier()
        return self._carriers[lane] if lane else self

    def _step(self, now: float) -> float:
        """Go on with what needs no waiting, and return when to call this again at the latest."""
        wake_at, actions = self._advance(now), self._actions
        self._core.finished()
        actions += self._core.actions(now)
        while actions and isinstance(first := actions[0], Send):
            actions.popleft()
            one = self if first.number == self._number else self._carrier(first.number)
            if first.number == one._number:
                one._unsent = memoryview(bytes(one._unsent) + first.data if one._unsent else first.data)
        if self._unsent:
            self._send()
        for one in self._carriers.values() if self._carriers else ():
            if one._unsent:
                one._send()
        return wake_at

    async def _perform(self) -> None:
        """Perform the next action, which opens or closes a socket."""
        with self._lock:
            action = self._actions.popleft() if self._actions else None
        match action:
            case Connect(number, address):
                since = monotonic()
                await self._connect_to(self._carrier(number), number, address)
                with self._lock:
                    self._core.was_connecting(number, since, monotonic())
            case Close(number) if number == self._carrier(number)._number:
                await self._carrier(number)._cut()

    async def _connect_to(self, carrier: Driver, number: int, address: Address) -> None:
        core = self._core.lane_of(number)
        await self._leave(carrier, "another server was chosen")
        carrier.host, carrier.port = address
        left = max([call.deadline for call in core.pending() if call.then is None], default=inf) - monotonic()
        seconds = min(core.handshake_timeout, max(left, LOGIN_SECONDS_MIN))
        try:
            # Limit the login with a timeout, because a hung server still accepts TCP connections.
            await carrier._run_unmanaged(carrier._dial(seconds))
        except (redis.RedisError, OSError) as error:
            await carrier._cut()
            if said := getattr(error, "said", ""):
                self._turned_away = error
                core.turned_away(number, said.encode(), monotonic())
                return
            if isinstance(error, TimeoutError | redis.TimeoutError):
                core.server_selector.fell_silent(address, monotonic())
            cause = error.__context__ if isinstance(error.__context__, OSError) else OSError(str(error))
            core.connect_failed(number, describe_failure(cause), monotonic(), is_lasting(cause))
        except BaseException:
            await carrier._cut()
            core.left(number, "a call was interrupted", monotonic())
            raise
        else:
            with self._lock:
                carrier._number, self._turned_away = number, None
                core.connected(number, monotonic())

    async def _leave(self, carrier: Driver, reason: str) -> None:
        if carrier._number:
            self._core.left(carrier._number, reason, monotonic())
        await carrier._cut()

    async def _cut_carriers(self) -> None:
        carriers, self._carriers = self._carriers, {}
        for carrier in carriers.values():
            await carrier._cut()

    async def _cut(self) -> None:
        self._number, self._unsent = 0, memoryview(b"")
        if self._is_open:
            await self._run_unmanaged(self._hang_up())

    async def _run_unmanaged(self, work: Coroutine[Any, Any, None]) -> None:
        token = _unmanaged.set(self)
        try:
            await work
        finally:
            _unmanaged.reset(token)

    def _send(self) -> None:
        """Write as much of the unsent bytes as the socket takes."""
        try:
            self._unsent = self._unsent[self._write(self._unsent, WRITE_SECONDS) :]
        except TimeoutError:
            pass
        except (OSError, redis.ConnectionError):
            self._unsent = memoryview(b"")
            with contextlib.suppress(OSError, redis.ConnectionError):
                self._shut_down()  # the next read reports the loss

    def _choose_socket(self, seconds: float) -> tuple[Driver, float]:
        """Return the connection object to read from next, and for how long."""
        core, self._turns = self._core, self._turns + 1
        awaited = [
            one for one in (self, *self._carriers.values()) if core.lane_of(one._number).awaits(one._number)
        ]
        if len(awaited) < 2:
            return (awaited[0] if awaited else self), seconds
        return awaited[self._turns % len(awaited)], min(seconds, TURN_SECONDS)

    async def _receive(self, seconds: float) -> bool:
        """Take what arrives within `seconds`, and tell whether anything did."""
        carrier = self
        if self._carriers:
            carrier, seconds = self._choose_socket(seconds)
        number, reason = carrier._number, "the server closed the connection"
        if not number:
            if seconds and self._carriers:
                await self._pause(seconds)
            return False
        try:
            data = await carrier._read(seconds)
        except TimeoutError:
            return False  # `ClerkCore` handles timeouts
        except OSError as error:
            data, reason = b"", describe_failure(error)
        if number != carrier._number:  # another thread has closed the connection
            return False
        if not data:
            await carrier._cut()
        with self._lock:
            now = monotonic()
            if data:
                self._core.received(number, data, now)
                self._step(now)
            else:
                self._core.lost(number, reason, now)
        return True
