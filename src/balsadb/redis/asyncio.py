"""A drop-in replacement for `redis.asyncio`, with automatic failover and exactly-once writes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any

import redis
import redis.asyncio as plain
from redis.asyncio.client import PubSub as PlainPubSub
from redis.asyncio.connection import SSLConnection as PlainSSLConnection
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

from balsadb.redis.failover import FailOver, Packed
from balsadb.redis.making import Client, Pool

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

    async def connect(self) -> None:
        """Connect to any reachable server of the cluster."""
        await (super().connect() if self._is_busy else self._ensure())

    async def disconnect(self, *args: Any, **named: Any) -> None:
        """Close the connection, abandoning any commands in flight."""
        try:
            await super().disconnect(*args, **named)
        finally:
            if not self._is_busy:
                self._forget("the connection was closed by this program")

    async def check_health(self) -> None:
        """Do nothing: failover detects dead servers without health checks."""

    async def send_command(self, *args: Any, **options: Any) -> None:
        """Send a command; `read_response` returns its reply."""
        if await self._passes_by(args):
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
        return super().pack_command(*args) if self._is_past else self.pack_commands([args])

    def pack_commands(self, commands: Iterable[Any]) -> Any:
        """Pack commands for `send_packed_command`."""
        return super().pack_commands(commands) if self._is_past else Packed(map(self._split, commands))

    async def read_response(self, disable_decoding: bool = False, *args: Any, **options: Any) -> Any:
        """Return the next reply, or raise it if it is an error."""
        if self._is_past:
            try:
                return await super().read_response(disable_decoding, *args, **options)
            finally:
                self._note_end()
        reply = await self._next_answer()
        return reply if disable_decoding else self._decode(reply)

    # ------------------------------------------------------------------ for the core

    @property
    def _is_open(self) -> bool:
        return self._writer is not None

    async def _dial(self, seconds: float) -> None:
        lasting, self.socket_timeout = self.socket_timeout, seconds
        try:
            await super().connect()
        finally:
            self.socket_timeout = lasting
        feed = self._reader.feed_data

        def heard(data: bytes) -> None:
            self._heard = True
            feed(data)

        self._reader.feed_data = heard

    async def _hang_up(self) -> None:
        await self.disconnect(nowait=True)

    async def _write(self, data: bytes) -> None:
        self._writer.write(data)
        async with asyncio.timeout(self._patience):
            await self._writer.drain()

    async def _read(self, seconds: float) -> Any:
        while True:
            self._heard = False
            try:
                async with asyncio.timeout(seconds):
                    return await self._parser.read_response(disable_decoding=True)
            except TimeoutError:
                # Like a socket timeout, the timeout only expires if no bytes arrived at all.
                if not self._heard:
                    raise

    async def _pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class Connection(AsyncFailOver, plain.Connection):
    """A connection that fails over between the servers of a cluster."""


class SSLConnection(AsyncFailOver, PlainSSLConnection):
    """A TLS connection that fails over between the servers of a cluster."""


class ConnectionPool(Pool, plain.ConnectionPool):
    """A redis-py connection pool whose connections fail over between servers."""

    kinds = Connection, SSLConnection


class BlockingConnectionPool(Pool, plain.BlockingConnectionPool):
    """A pool of failover connections that waits for a free one at `max_connections`."""

    kinds = Connection, SSLConnection


class PubSub(PlainPubSub):
    """A redis-py `PubSub` that resubscribes on another server when its server fails."""

    async def _execute(self, conn: Any, command: Any, *args: Any, **named: Any) -> Any:
        while True:
            try:
                return await super()._execute(conn, command, *args, **named)
            except (redis.ConnectionError, redis.TimeoutError):
                await conn.disconnect()
                await conn.connect()  # `connect` resubscribes, or raises if no server is reachable in time
                if not conn.is_listening:
                    raise


class Redis(Client, plain.Redis):  # type: ignore[misc]  # redis-py's own bases don't agree either
    """A drop-in `redis.asyncio.Redis` with failover. See `balsadb.redis.Redis` for the arguments."""

    plain, pool, messages = plain.Redis, ConnectionPool, PubSub


from_url = Redis.from_url
