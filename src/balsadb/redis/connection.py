"""The synchronous failover connections and their pools."""

from __future__ import annotations

import contextlib
import os
import socket
from collections.abc import Coroutine
from typing import Any, Final, Self
from urllib.parse import parse_qs

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb.client.config.servers import read_url
from balsadb.client.core.call import Address
from balsadb.client.core.session import LONG_TIMEOUT
from balsadb.errors import UsageError
from balsadb.redis import rq_worker
from balsadb.redis.adapter import FailOver, Packed
from balsadb.redis.carrier import NOT_READY, READ_BYTES, BlockingCarrier, poll
from balsadb.redis.failover import DIRECT_SECONDS
from balsadb.redis.followers import ask_followers, await_followers
from balsadb.redis.interruptions import pass_on_interruption
from balsadb.redis.kinds import Kinds
from balsadb.redis.making import Pool
from balsadb.redis.parsers import INCOMPLETE
from balsadb.redis.settings import split_query

WRITE_BYTES_MAX: Final = 256 * 1024
"""A TLS socket reports no progress until a whole write has been sent."""


run: Final = BlockingCarrier.run


def _receive(sock: socket.socket | None) -> bytes:
    """Return what arrives within the socket's timeout."""
    try:
        return b"" if sock is None else sock.recv(READ_BYTES)
    except OSError as error:
        pass_on_interruption(error)
        return b""  # the core waits on, or finds the connection closed


class Never(Retry):
    """Disables redis-py's own retries, which could repeat a write. The core retries instead."""

    def update_supported_errors(self, specified_errors: Any) -> None:
        """Ignore redis-py's request to retry on these errors."""


NEVER: Final = Never(NoBackoff(), 0)


class Blocking(FailOver):
    """Implements redis-py's synchronous connection interface on top of `FailOver`."""

    retry = property(lambda self: NEVER, lambda self, retry: None)

    _carrier = BlockingCarrier

    def _do[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a step of a call. A signal handler may raise an exception at any line of it."""
        try:
            return run(work)
        except BaseException as error:
            run(self._conversation.recover(error))
            raise

    def give_up_replies(self) -> None:
        """Make sure that no later call gets a reply which the program has not read."""
        if self._own_conversation.is_awaited and self._conversation.driver.pid == os.getpid():
            run(self._conversation.end("a reply was not read"))

    def _follow_timeout(self, settings: dict[str, Any]) -> None:
        """Take on a longer timeout of the pool. An RQ worker sets one when the pool may be in use already."""
        seconds = settings.get("socket_timeout")
        if seconds and seconds > self._patience:
            self._patience = seconds
            run(self._conversation.prolong(seconds))

    def connect(self) -> None:
        """Connect to any reachable server of the cluster."""
        if self._own_conversation.direct is None and self._conversation.needs_server() and not self._is_busy:
            self._do(self._conversation.connect())

    def disconnect(self, *args: Any, **named: Any) -> None:
        """Close the connection, abandoning any commands in flight."""
        if not self._is_busy:
            run(self._conversation.disconnect())
            self._conversation.leave_interrupted_read()
        super().disconnect(*args, **named)

    def check_health(self) -> None:
        """Do nothing: heartbeats replace health checks."""

    def send_command(self, *args: Any, **options: Any) -> None:
        """Send a command; `read_response` returns its reply."""
        if self._is_handshake(args):
            super().send_command(*args, **options)
        elif not self._send_directly(commands := [self._split(args)]):
            self._do(self._conversation.send(commands))

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """Send commands packed by `pack_commands`."""
        if not isinstance(command, Packed):
            super().send_packed_command(command, check_health=False)
        elif not self._send_directly(command):
            self._do(self._conversation.send(command))

    def can_read(self, timeout: float | None = 0) -> bool:
        """Tell whether a reply or message is there, or arrives within `timeout` seconds."""
        conversation = self._own_conversation
        if conversation.direct is not None and timeout == 0 and not conversation.is_awaited:
            descriptor = -1 if self._sock is None else self._sock.fileno()
            if descriptor >= 0 and not poll([descriptor], 0):
                return False
        if self._is_busy:
            return bool(super().can_read(timeout))
        conversation = self._conversation
        if not (conversation.is_awaited or conversation.is_listening) and (timeout == 0 or not self._is_open):
            # A pool checks a connection before it lends it. A subscriber connects, and so subscribes again.
            conversation.leave_direct_path()
            while self._do(conversation.driver.receive(0)):
                pass  # the reply to a session's renewal, or the end of the connection
            if timeout != 0 or self._connect_callbacks:  # a pool would repeat a failed attempt
                self.connect()
            if timeout == 0 and not conversation.is_listening:
                return False
        return self._do(conversation.await_reply(timeout, subscriber=True))

    def read_response(self, disable_decoding: bool = False, **options: Any) -> Any:
        """Return the next reply, or raise it if it is an error."""
        conversation = self._own_conversation
        if (direct := conversation.direct) is not None:
            try:
                while direct.commands and conversation.receive_directly(
                    _receive(self._sock), not disable_decoding
                ):
                    pass
                if direct.header and direct.commands:
                    run(await_followers(direct.followers, conversation.driver))
                if (reply := conversation.next_directly(not disable_decoding)) is not INCOMPLETE:
                    return reply
            except BaseException as error:
                run(self._conversation.recover(error))
                raise
        if self._is_busy:
            return super().read_response(disable_decoding, **options)
        subscriber = options.get("disconnect_on_error") is False
        reply = self._do(self._conversation.read(None, subscriber, disable_decoding))
        return handler(reply) if (handler := self._push_handler(reply)) else reply

    def _send_directly(self, commands: list[list[bytes]]) -> bool:
        """Write data commands straight to the socket, and tell whether that was allowed."""
        sock = self._sock
        conversation = self._own_conversation
        try:
            if sock is None or not (data := conversation.begin_directly(commands)):
                return False
            try:
                if sock.gettimeout() != DIRECT_SECONDS:
                    sock.settimeout(DIRECT_SECONDS)
                sock.sendall(data)
            except OSError as error:
                pass_on_interruption(error)
                with contextlib.suppress(OSError):
                    sock.shutdown(socket.SHUT_RDWR)  # the core's read reports the loss
            if (direct := conversation.direct) is not None and direct.header:
                ask_followers(direct.followers, conversation.driver)
        except BaseException as error:
            run(self._conversation.recover(error))
            raise
        return True

    # ------------------------------------------------------------------ for the carrier

    @property
    def _is_open(self) -> bool:
        return self._sock is not None

    @property
    def _socket(self) -> socket.socket:
        if self._sock is None:
            raise redis.ConnectionError("another thread has closed the connection")
        found: socket.socket = self._sock
        return found

    async def _dial(self, address: Address, seconds: float) -> None:
        with self._dialing(address, seconds):
            super().connect()

    async def _hang_up(self) -> None:
        with self._bypassing():
            self.disconnect()

    def _shut_down(self) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)

    def _write(self, data: memoryview, seconds: float) -> int:
        sock = self._socket
        data = data[:WRITE_BYTES_MAX]
        if sock.gettimeout() == 0:  # as after a pool's check; a timeout would cost two more system calls
            try:
                return sock.send(data)
            except NOT_READY as error:
                pass_on_interruption(error)
        if sock.gettimeout() != seconds:
            sock.settimeout(seconds)
        return sock.send(data)


class Connection(Blocking, redis.Connection):
    """A connection that fails over between the servers of a cluster."""


class SSLConnection(Blocking, redis.SSLConnection):
    """A TLS connection that fails over between the servers of a cluster."""


class UnixConnection(Blocking, redis.UnixDomainSocketConnection):
    """A connection to one Unix socket, which reconnects there and runs each write once."""


class _Lending(Pool):
    @classmethod
    def from_url(cls, url: str, **settings: Any) -> Self:
        """Return a pool for `balsadb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE`; with TLS `balsadbs://`.

        With one host, the URL or `db` must name the database. Django's cache backends split
        `balsadb://db1,db2/1` at the comma, and the first piece would otherwise mean database 0.
        """
        start, query = split_query(url)
        said = read_url(start, "the URL")
        has_database = said.database is not None or "db" in parse_qs(query) or settings.get("db") is not None
        if said.hosts and "," not in said.hosts and not has_database:
            raise UsageError(
                "a pool's URL with one host must name its database, such as /0. If this is Django's "
                "LOCATION, which is split at its commas, put the whole URL in a list"
            )
        return super().from_url(url, **settings)

    def release(self, connection: Any) -> Any:
        """Take a connection back, whose call may have been interrupted between its command and its reply."""
        if isinstance(connection, Blocking):
            connection.give_up_replies()
            connection._follow_timeout(self.connection_kwargs)
            if connection._patience > LONG_TIMEOUT and rq_worker.is_about_to_exit():
                connection._conversation.leave_direct_path()
                connection._conversation.driver.close_long_sessions()
        return super().release(connection)


class ConnectionPool(_Lending, redis.ConnectionPool):
    """A redis-py connection pool whose connections fail over between servers."""

    kinds = Kinds(Connection, SSLConnection, UnixConnection)


class BlockingConnectionPool(_Lending, redis.BlockingConnectionPool):
    """A pool of failover connections that waits for a free one at `max_connections`."""

    kinds = Kinds(Connection, SSLConnection, UnixConnection)
