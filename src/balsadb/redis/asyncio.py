"""A drop-in replacement for `redis.asyncio`, with automatic failover and exactly-once writes."""

from __future__ import annotations

from typing import Any

import redis.asyncio as plain
from redis.asyncio.client import PubSub
from redis.asyncio.connection import SSLConnection as PlainSSLConnection
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

from balsadb.client.core.call import Address
from balsadb.redis.adapter import FailOver, Packed
from balsadb.redis.carrier import AsyncCarrier
from balsadb.redis.failover import DIRECT_SECONDS
from balsadb.redis.followers import ask_followers, await_followers
from balsadb.redis.kinds import Kinds
from balsadb.redis.making import Client, Pool
from balsadb.redis.parsers import INCOMPLETE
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
    """Disables redis-py's own retries, which could repeat a write. The core retries instead."""

    def update_supported_errors(self, specified_errors: Any) -> None:
        """Ignore redis-py's request to retry on these errors."""


NEVER = Never(NoBackoff(), 0)


class AsyncFailOver(FailOver):
    """Implements redis-py's asyncio connection interface on top of `FailOver`."""

    retry = property(lambda self: NEVER, lambda self, retry: None)

    _carrier = AsyncCarrier

    async def connect(self) -> None:
        """Connect to any reachable server of the cluster."""
        if self._conversation.needs_server() and not self._is_busy:
            await self._conversation.connect()

    async def disconnect(self, *args: Any, **named: Any) -> None:
        """Close the connection, abandoning any commands in flight."""
        if not self._is_busy:
            await self._conversation.disconnect()
        await super().disconnect(*args, **named)

    async def check_health(self) -> None:
        """Do nothing: heartbeats replace health checks."""

    async def send_command(self, *args: Any, **options: Any) -> None:
        """Send a command; `read_response` returns its reply."""
        if self._is_handshake(args):
            await super().send_command(*args, **options)
        elif not self._send_directly(commands := [self._split(args)]):
            await self._conversation.send(commands)

    async def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """Send commands packed by `pack_commands`."""
        if not isinstance(command, Packed):
            await super().send_packed_command(command, check_health=False)
        elif not self._send_directly(command):
            await self._conversation.send(command)

    def _send_directly(self, commands: list[list[bytes]]) -> bool:
        conversation = self._own_conversation
        if not (data := conversation.begin_directly(commands)):
            return False
        self._write(memoryview(data), 0)
        if (direct := conversation.direct) is not None and direct.header:
            ask_followers(direct.followers, conversation.driver)
        return True

    async def can_read(self, timeout: float = 0) -> bool:  # noqa: ASYNC109
        """Tell whether a reply or message is there. A pool asks that before it lends a connection."""
        conversation = self._conversation
        if conversation.is_awaited or conversation.is_listening:
            return await conversation.await_reply(timeout)
        if self._is_open and (self._reader.at_eof() or self._reader.exception()):
            conversation.leave_direct_path()
            await conversation.driver.leave(
                conversation.driver.main, "the server has closed an idle connection"
            )
        return False

    can_read_destructive = can_read

    async def read_response(self, disable_decoding: bool = False, *args: Any, **options: Any) -> Any:
        """Return the next reply, or raise it if it is an error; None if there is none within `timeout`."""
        if self._is_busy:
            return await super().read_response(disable_decoding, *args, **options)
        timeout = args[0] if args else options.get("timeout")
        conversation = self._conversation
        if timeout is None and (direct := conversation.direct) is not None:
            read = conversation.driver.main.read
            try:
                while direct.commands and conversation.receive_directly(
                    await read(DIRECT_SECONDS), not disable_decoding
                ):
                    pass
                if direct.header and direct.commands:
                    await await_followers(direct.followers, conversation.driver)
            except OSError:
                pass  # the stream raises it again
            except BaseException:
                await conversation.end("a call was interrupted")
                raise
            if (reply := conversation.next_directly(not disable_decoding)) is not INCOMPLETE:
                return reply
        subscriber = options.get("disconnect_on_error") is False
        reply = await self._conversation.read(timeout, subscriber, disable_decoding)
        return await handler(reply) if (handler := self._push_handler(reply)) else reply

    # ------------------------------------------------------------------ for the carrier

    @property
    def _is_open(self) -> bool:
        return self._writer is not None

    async def _dial(self, address: Address, seconds: float) -> None:
        with self._dialing(address, seconds):
            await super().connect()

    async def _hang_up(self) -> None:
        self._shut_down()  # closing would first wait for the unsent bytes
        with self._bypassing():
            await self.disconnect(nowait=True)

    def _shut_down(self) -> None:
        self._writer.transport.abort()

    def _write(self, data: memoryview, seconds: float) -> int:
        if not self._writer.is_closing():  # otherwise the next read fails
            self._writer.write(data)
        return len(data)


class Connection(AsyncFailOver, plain.Connection):
    """A connection that fails over between the servers of a cluster."""


class SSLConnection(AsyncFailOver, PlainSSLConnection):
    """A TLS connection that fails over between the servers of a cluster."""

    _stamps: object = None

    async def _dial(self, address: Address, seconds: float) -> None:
        # redis-py keeps the context of a connection's first use, even after its files were renewed.
        now = stamps(filter(None, (self.ca_certs, self.certfile, self.keyfile)))
        if self._stamps not in (None, now):
            self.ssl_context.context = None
        self._stamps = now
        await super()._dial(address, seconds)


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
