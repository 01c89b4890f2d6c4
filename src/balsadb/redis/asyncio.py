"""A drop-in replacement for `redis.asyncio`, with automatic failover and exactly-once writes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any

import redis.asyncio as plain
from redis.asyncio.client import PubSub
from redis.asyncio.connection import SSLConnection as PlainSSLConnection
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

from balsadb.redis.failover import FailOver, Packed
from balsadb.redis.kinds import Kinds
from balsadb.redis.making import Client, Pool
from balsadb.redis.sockets import READ_BYTES
from balsadb.util.text_file import stamps

__all__ = [
    "BlockingConnectionPool",
    "Connection",
    "ConnectionPool",
    "PubSub",
    "Redis",
    "SSLConnection",
    "from_url",
]


class Never(Retry):
    """Disables redis-py's own retries, which could repeat a write. `ClerkCore` retries instead."""

    def update_supported_errors(self, specified_errors: Any) -> None:
        """Ignore redis-py's request to retry on these errors."""


NEVER = Never(NoBackoff(), 0)


class AsyncFailOver(FailOver):
    """Implements redis-py's asyncio connection interface on top of `FailOver`."""

    retry = property(lambda self: NEVER, lambda self, retry: None)

    _run_in_thread = staticmethod(asyncio.run)

    async def connect(self) -> None:
        """Connect to any reachable server of the cluster."""
        if not self._is_busy:
            await self._ensure()

    async def disconnect(self, *args: Any, **named: Any) -> None:
        """Close the connection, abandoning any commands in flight."""
        # If no socket is open, redis-py only cleans up after a call that has failed.
        was_open = self._is_open or bool(self._carriers)
        if not self._is_busy:
            self._forget("the connection was closed by this program", keeps_state=not was_open)
            await self._cut_carriers()
        await super().disconnect(*args, **named)

    async def check_health(self) -> None:
        """Do nothing: heartbeats replace health checks."""

    async def send_command(self, *args: Any, **options: Any) -> None:
        """Send a command; `read_response` returns its reply."""
        if self._is_handshake(args):
            await super().send_command(*args, **options)
        else:
            await self._submit([self._split(args)])

    async def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """Send commands packed by `pack_commands`."""
        if isinstance(command, Packed):
            await self._submit(command)
        else:
            await super().send_packed_command(command, check_health=False)

    def pack_command(self, *args: Any) -> Any:
        """Pack one command for `send_packed_command`."""
        return super().pack_command(*args) if self._is_busy else self.pack_commands([args])

    def pack_commands(self, commands: Iterable[Any]) -> Any:
        """Pack commands for `send_packed_command`."""
        return super().pack_commands(commands) if self._is_busy else Packed(map(self._split, commands))

    async def can_read(self, timeout: float = 0) -> bool:  # noqa: ASYNC109
        """Tell whether a reply or message is there. A pool asks that before it lends a connection."""
        if self.is_awaited or self.is_listening:
            return await self._await_reply(timeout)
        if self._is_open and (self._reader.at_eof() or self._reader.exception()):
            await self._leave(self, "the server has closed an idle connection")
        return False

    can_read_destructive = can_read

    async def read_response(self, disable_decoding: bool = False, *args: Any, **options: Any) -> Any:
        """Return the next reply, or raise it if it is an error; None if there is none within `timeout`."""
        if self._is_busy:
            return await super().read_response(disable_decoding, *args, **options)
        timeout = args[0] if args else options.get("timeout")
        subscriber = options.get("disconnect_on_error") is False
        if not await self._await_reply(timeout, subscriber):
            return None
        reply = await self._next_reply(disable_decoding, subscriber)
        return await handler(reply) if (handler := self._push_handler(reply)) else reply

    # ------------------------------------------------------------------ for the core

    @property
    def _is_open(self) -> bool:
        return self._writer is not None

    async def _dial(self, seconds: float) -> None:
        with self._dialing(seconds):
            await super().connect()

    async def _hang_up(self) -> None:
        self._shut_down()  # closing would first wait for the unsent bytes
        await self.disconnect(nowait=True)

    def _shut_down(self) -> None:
        self._writer.transport.abort()

    def _write(self, data: memoryview, seconds: float) -> int:
        if not self._writer.is_closing():  # otherwise the next read fails
            self._writer.write(data)
        return len(data)

    async def _read(self, seconds: float) -> bytes:
        async with asyncio.timeout(seconds):
            data: bytes = await self._reader.read(READ_BYTES)
            return data

    async def _pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class Connection(AsyncFailOver, plain.Connection):
    """A connection that fails over between the servers of a cluster."""


class SSLConnection(AsyncFailOver, PlainSSLConnection):
    """A TLS connection that fails over between the servers of a cluster."""

    _stamps: object = None

    async def _dial(self, seconds: float) -> None:
        # redis-py keeps the context of a connection's first use, even after its files were renewed.
        now = stamps(filter(None, (self.ca_certs, self.certfile, self.keyfile)))
        if self._stamps not in (None, now):
            self.ssl_context.context = None
        self._stamps = now
        await super()._dial(seconds)


class UnixConnection(AsyncFailOver, plain.UnixDomainSocketConnection):
    """A connection to one Unix socket, which reconnects there and runs each write once."""


class ConnectionPool(Pool, plain.ConnectionPool):
    """A redis-py connection pool whose connections fail over between servers."""

    kinds = Kinds(Connection, SSLConnection, UnixConnection)


class BlockingConnectionPool(Pool, plain.BlockingConnectionPool):
    """A pool of failover connections that waits for a free one at `max_connections`."""

    kinds = Kinds(Connection, SSLConnection, UnixConnection)


class Redis(Client, plain.Redis):  # type: ignore[misc]  # redis-py's own bases don't agree either
    """A drop-in `redis.asyncio.Redis` with failover. See `balsadb.redis.Redis` for the arguments."""

    plain = plain.Redis
    pool = ConnectionPool
    blocking_pool = BlockingConnectionPool
    messages = PubSub


from_url = Redis.from_url
