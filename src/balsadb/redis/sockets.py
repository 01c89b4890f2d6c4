"""Does the I/O of a `Router` with the sockets and logins of redis-py connections.

A redis-py connection has one socket. In a spread database, each further shard gets another connection of the
same class and settings, of which only the socket and the login are used.
"""

from __future__ import annotations

import contextlib
import os
import random
import sys
from collections import deque
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import replace
from threading import RLock
from time import monotonic
from typing import Any, Final, NamedTuple

import redis

from balsadb.client.config.servers import describe_failure, is_lasting
from balsadb.client.core.call import Action, Address, ClerkOptions, Close, Connect, Send
from balsadb.client.core.router import Router
from balsadb.client.core.session import DEFAULT_TTL, LONG_TIMEOUT, outlasting_ttl
from balsadb.client.core.shard.followers import CONNECT_SECONDS
from balsadb.client.protocol.error_classes import TEMPORARY, judge
from balsadb.redis.carrier import Carrier, Endpoint
from balsadb.redis.interruptions import pass_on_interruption
from balsadb.redis.shared_topology import SharedTopology

LOGIN_SECONDS_MIN: Final = 0.6
"""A login gets at least this long, however soon its call times out."""
BLOCKED_SECONDS: Final = 0.5
UNREAD_SECONDS: Final = 0.01
"""A read that ends `BLOCKED_SECONDS` late is repeated for this long, before any call times out."""
WAKE_SECONDS: Final = 60.0
"""Longest single sleep or socket read, in seconds, before the calls' deadlines are checked again."""

topologies: dict[tuple[Address, ...], SharedTopology] = {}
"""What this process knows of each cluster, keyed by the configured addresses."""


class Setup(NamedTuple):
    """How a redis-py connection reaches its cluster."""

    servers: tuple[Address, ...]
    options: ClerkOptions
    has_breaker: bool
    carrier: type[Carrier]
    make_endpoint: Callable[..., Endpoint]
    """Returns another connection with the same settings, but for those that are given."""


def choose_options(settings: Mapping[str, Any]) -> ClerkOptions:
    """Return the core's options for the settings of a redis-py connection."""
    options = ClerkOptions(connect_timeout=settings["socket_connect_timeout"])
    if "path" in settings:  # a Unix socket may be all that this client is allowed to use
        options = replace(options, discover=False)
    if settings.get("credential_provider") or settings.get("redis_connect_func"):
        # A login at a follower would run the program's code, which may be slow or fail, in a healthy call.
        options = replace(options, lone_reads_min=sys.maxsize)
    return outlasting(options, settings.get("socket_timeout") or 0)


def outlasting(options: ClerkOptions, timeout: float) -> ClerkOptions:
    """Return options whose sessions outlast a call."""
    if timeout <= LONG_TIMEOUT:
        return options
    return replace(options, session_ttl=outlasting_ttl(timeout))


class Driver:
    """A core and its sockets, one for each shard and follower. It is valid only in the creating process."""

    def __init__(self, setup: Setup, endpoint: Endpoint, advance: Callable[[float], float]) -> None:
        """`advance` is called with the time after each event, and returns when to call it at the latest."""
        self.pid = os.getpid()
        self.cluster = topologies.setdefault(setup.servers, SharedTopology())
        # If this cluster was reachable before, retry until the deadline even when no server is reachable.
        options = replace(setup.options, fail_fast=False if self.cluster.root.members else None)
        # `secure=True` keeps the core from probing whether a server needs TLS: redis-py handles TLS.
        self.core = Router(
            setup.servers,
            options,
            random.SystemRandom(),
            secure=True,
            cluster=self.cluster,
            single=True,
            raw=True,
            breaker=setup.has_breaker,
        )
        if options.session_ttl > DEFAULT_TTL:
            self.core.lengthen_sessions(options.session_ttl)
        self.lock = RLock()
        """Guards the core and this object. It is never held while waiting for a reply."""
        self.turned_away: Exception | None = None
        """Why a server has rejected the login."""
        self.main = setup.carrier(endpoint)
        self._setup = setup
        self._advance = advance
        self._carriers = {0: self.main}  # by shard; those to followers are below 0
        self._actions: deque[Action] = deque()  # what the core has asked for, and is not done yet
        self._has_unsent = False

    @property
    def has_work(self) -> bool:
        """Tell whether a socket is still to be opened, written to or closed."""
        return self._has_unsent or bool(self._actions)

    @property
    def has_other_shards(self) -> bool:
        """Tell whether there are carriers for other shards."""
        return max(self._carriers) > 0

    async def run(self, is_so: Callable[[], bool], seconds: float) -> None:
        """Do the core's I/O until `is_so()` is true, or until nothing more arrives within `seconds`."""
        core = self.core
        end = monotonic() + seconds
        while not is_so():
            with self.lock:
                now = monotonic()
                self.cluster.refresh()
                core.tick(now)
                wake_at = self.step(now)
                due = core.wake_at()
            if self._actions and not (isinstance(self._actions[0], Connect) and is_so()):
                await self._perform()
            elif is_so():  # `core.tick` may have timed out a call
                break
            elif self._has_unsent:
                await self.receive(0)
            else:
                left = min(wake_at, end, now + WAKE_SECONDS, end if due is None else due) - now
                if await self.receive(left if left > 0 else 0):
                    continue
                # If the program has blocked its event loop, a reply may have come in time, and be unread.
                was_blocked = monotonic() > now + max(left, 0) + BLOCKED_SECONDS
                if not (was_blocked and await self.receive(UNREAD_SECONDS)) and monotonic() >= end:
                    break

    def step(self, now: float) -> float:
        """Go on with what needs no waiting, and return when to call this again. The caller holds the lock."""
        wake_at = self._advance(now)
        self.core.finished()
        self._send(now)
        return wake_at

    def _send(self, now: float) -> None:
        actions = self._actions
        actions += self.core.actions(now)
        while actions and isinstance(first := actions[0], Send):
            actions.popleft()
            if carrier := self._find(first.number):
                self._has_unsent = True
                carrier.queue(first.data)
        if self._has_unsent:
            has_more = False
            for carrier in self._carriers.values():
                if carrier.unsent:
                    carrier.flush()
                    has_more = has_more or bool(carrier.unsent)
            self._has_unsent = has_more

    def write(self, number: int, data: bytes, seconds: float) -> None:
        """Write a few bytes to an idle connection, past the core. If that fails, so does its next read."""
        if carrier := self._find(number):
            carrier.queue(data)
            carrier.flush(seconds)

    async def read(self, number: int, seconds: float) -> bytes | None:
        """Return what arrives on a connection within `seconds`, past the core."""
        carrier = self._find(number)
        try:
            return None if carrier is None else await carrier.read(seconds)
        except OSError as error:
            pass_on_interruption(error)
            return None

    def _find(self, number: int) -> Carrier | None:
        for carrier in self._carriers.values():
            if carrier.number == number:
                return carrier
        return None

    # ------------------------------------------------------------------ opening and closing

    async def _perform(self) -> None:
        """Perform the next action, which opens or closes a socket."""
        with self.lock:
            action = self._actions.popleft() if self._actions else None
        match action:
            case Connect(number, address, shard):
                since = monotonic()
                await self._connect_to(shard, number, address)
                with self.lock:
                    self.core.was_connecting(shard, since, monotonic())
            case Close(number) if carrier := self._find(number):
                await carrier.close()

    def _carrier_of(self, shard: int) -> Carrier:
        hurry = {"socket_connect_timeout": CONNECT_SECONDS} if shard < 0 else {}
        with self.lock:
            if shard not in self._carriers:
                self._carriers[shard] = self._setup.carrier(self._setup.make_endpoint(**hurry))
            return self._carriers[shard]

    async def _connect_to(self, shard: int, number: int, address: Address) -> None:
        core = self.core
        carrier = self._carrier_of(shard)
        await self.leave(carrier, "another server was chosen")
        try:
            await carrier.open(
                number, address, core.status.login_seconds(shard, monotonic(), LOGIN_SECONDS_MIN)
            )
        except (redis.RedisError, OSError) as error:
            if said := getattr(error, "said", ""):
                if shard >= 0:
                    self.turned_away = None if judge(said.encode()) in TEMPORARY else error
                core.turned_away(number, said.encode(), monotonic())
                return
            if isinstance(error, TimeoutError | redis.TimeoutError):
                core.login_timed_out(number, monotonic())
            cause = error.__context__ if isinstance(error.__context__, OSError) else OSError(str(error))
            core.connect_failed(number, describe_failure(cause), monotonic(), is_lasting(cause))
        except BaseException:
            core.stop_waiting(monotonic())
            core.left(number, "a call was interrupted", monotonic())
            raise
        else:
            with self.lock:
                self.turned_away = None
                core.connected(number, monotonic())

    async def leave(self, carrier: Carrier, reason: str) -> None:
        """Close one socket, without blaming its server."""
        if carrier.number is not None:
            self.core.left(carrier.number, reason, monotonic())
        await carrier.close()

    def take_over_lock(self) -> RLock:
        """Return the lock, or in a forked child a new one, since a thread of the parent may hold it."""
        if self.pid != os.getpid():
            self.lock = RLock()
        return self.lock

    def close_long_sessions(self) -> None:
        """Send SESSION CLOSE without awaiting the reply.

        Leftover sessions make the servers evict those of live clients. A session with the default TTL stays,
        which saves two writes if the connection is opened again.
        """
        core = self.core
        if core.options.session_ttl <= DEFAULT_TTL or self.pid != os.getpid():
            return
        with self.lock:
            now = monotonic()
            if (call := core.end_session(now)) is not None:
                with contextlib.suppress(RuntimeError):  # the socket's event loop has ended
                    self._send(now)
                core.abandon(call)  # if it is unsent, its timeout would open the circuit breaker

    def forget(self, reason: str) -> None:
        """Tell the core that all sockets are being closed. The caller holds the lock."""
        self.core.stop_waiting(monotonic())
        self.core.disconnect(reason)
        self.main.forget()
        self._actions.clear()
        self._has_unsent = False

    async def close_other_shards(self) -> None:
        """Close all sockets but the main one."""
        _, *others = self._carriers.values()
        self._carriers = {0: self.main}
        for carrier in others:
            await carrier.close()

    async def close(self) -> None:
        """Close all sockets."""
        await self.main.close()
        await self.close_other_shards()

    # ------------------------------------------------------------------ reading

    def receive(self, seconds: float) -> Coroutine[Any, Any, bool]:
        """Take what arrives within `seconds` on any socket, and tell whether anything did."""
        if len(self._carriers) == 1:
            return self._receive_from(self.main, seconds)
        awaits = self.core.status.awaits
        awaited = [one for one in self._carriers.values() if one.number is not None and awaits(one.number)]
        if len(awaited) > 1:
            return self._receive_from_any(awaited, seconds)
        return self._receive_from(awaited[0] if awaited else self.main, seconds)

    async def _receive_from_any(self, carriers: list[Carrier], seconds: float) -> bool:
        has_received = False
        for carrier in await self._setup.carrier.find_readable(carriers, seconds):
            has_received |= await self._receive_from(carrier, 0)
        return has_received

    async def _receive_from(self, carrier: Carrier, seconds: float) -> bool:
        number = carrier.number
        if number is None:
            await carrier.sleep(seconds)
            return False
        reason = "the server closed the connection"
        try:
            data = await carrier.read(seconds)
        except OSError as error:
            pass_on_interruption(error)
            data = b""
            reason = describe_failure(error)
        if data is None or number != carrier.number:  # another thread may have closed the connection
            return False
        if not data:
            await carrier.close()
        with self.lock:
            now = monotonic()
            if data:
                self.core.received(number, data, now)
                self.step(now)
            else:
                self.core.lost(number, reason, now)
        return True
