"""The synchronous failover connections and their pools."""

from __future__ import annotations

import os
import socket
import ssl
import time
from collections.abc import Coroutine, Iterable
from typing import Any, Final, TypeVar

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb.redis.failover import FailOver, Packed
from balsadb.redis.kinds import Kinds
from balsadb.redis.making import Pool
from balsadb.redis.sockets import READ_BYTES

T = TypeVar("T")

WRITE_BYTES_MAX: Final = 256 * 1024
"""A TLS socket reports no progress until a whole write has been sent."""


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine without an event loop. It must never suspend, which holds with a blocking socket."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    raise RuntimeError("a blocking connection was asked to wait for an event loop")


class Never(Retry):
    """Disables redis-py's own retries, which could repeat a write. `ClerkCore` retries instead."""

    def update_supported_errors(self, specified_errors: Any) -> None:
        """Ignore redis-py's request to retry on these errors."""


NEVER: Final = Never(NoBackoff(), 0)


class Blocking(FailOver):
    """Implements redis-py's synchronous connection interface on top of `FailOver`."""

    retry = property(lambda self: NEVER, lambda self, retry: None)

    _run_in_thread = staticmethod(run)

    def _do(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a step of a call. A signal handler may raise an exception at any line of it."""
        try:
            return run(work)
        except (redis.RedisError, UnicodeDecodeError):
            raise
        except BaseException:
            if not self.is_listening:
                run(self._restart(self._commands.state))
            raise

    def give_up_replies(self) -> None:
        """Make sure that no later call gets a reply which the program has not read."""
        if self.is_awaited and self.pid == os.getpid():
            run(self._end("a reply was not read"))

    def connect(self) -> None:
        """Connect to any reachable server of the cluster."""
        if not self._is_busy:
            self._do(self._ensure())

    def disconnect(self, *args: Any, **named: Any) -> None:
        """Close the connection, abandoning any commands in flight."""
        # If no socket is open, redis-py only cleans up after a call that has failed.
        was_open = self._is_open or bool(self._carriers)
        if not self._is_busy:
            self._forget("the connection was closed by this program", keeps_state=not was_open)
            run(self._cut_carriers())
        super().disconnect(*args, **named)

    def check_health(self) -> None:
        """Do nothing: heartbeats replace health checks."""

    def send_command(self, *args: Any, **options: Any) -> None:
        """Send a command; `read_response` returns its reply."""
        if self._is_handshake(args):
            super().send_command(*args, **options)
        else:
            self._do(self._submit([self._split(args)]))

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """Send commands packed by `pack_commands`."""
        if isinstance(command, Packed):
            self._do(self._submit(command))
        else:
            super().send_packed_command(command, check_health=False)

    def pack_command(self, *args: Any) -> Any:
        """Pack one command for `send_packed_command`."""
        return super().pack_command(*args) if self._is_busy else self.pack_commands([args])

    def pack_commands(self, commands: Iterable[Any]) -> Any:
        """Pack commands for `send_packed_command`."""
        return super().pack_commands(commands) if self._is_busy else Packed(map(self._split, commands))

    def can_read(self, timeout: float | None = 0) -> bool:
        """Tell whether a reply or message is there, or arrives within `timeout` seconds."""
        if self._is_busy:
            return bool(super().can_read(timeout))
        if not (self.is_awaited or self.is_listening) and (timeout == 0 or not self._is_open):
            # A pool checks a connection before it lends it. A subscriber connects, and so subscribes again.
            while self._do(self._receive(0)):
                pass  # the reply to a session's renewal, or the end of the connection
            if timeout != 0 or self._connect_callbacks:  # a pool would repeat a failed attempt
                self.connect()
            if timeout == 0 and not self.is_listening:
                return False
        return self._do(self._await_reply(timeout, subscriber=True))

    def read_response(self, disable_decoding: bool = False, **options: Any) -> Any:
        """Return the next reply, or raise it if it is an error."""
        if self._is_busy:
            return super().read_response(disable_decoding, **options)
        subscriber = options.get("disconnect_on_error") is False
        self._do(self._await_reply(None, subscriber))
        reply = self._do(self._next_reply(disable_decoding, subscriber))
        return handler(reply) if (handler := self._push_handler(reply)) else reply

    # ------------------------------------------------------------------ for the core

    @property
    def _is_open(self) -> bool:
        return self._sock is not None

    @property
    def _socket(self) -> socket.socket:
        if self._sock is None:
            raise redis.ConnectionError("another thread has closed the connection")
        found: socket.socket = self._sock
        return found

    async def _dial(self, seconds: float) -> None:
        with self._dialing(seconds):
            super().connect()

    async def _hang_up(self) -> None:
        self.disconnect()

    def _shut_down(self) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)

    def _write(self, data: memoryview, seconds: float) -> int:
        self._socket.settimeout(seconds)
        return self._socket.send(data[:WRITE_BYTES_MAX])

    async def _read(self, seconds: float) -> bytes:
        try:
            self._socket.settimeout(seconds)
            return self._socket.recv(READ_BYTES)
        except (BlockingIOError, ssl.SSLWantReadError):
            raise TimeoutError from None

    async def _pause(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251


class Connection(Blocking, redis.Connection):
    """A connection that fails over between the servers of a cluster."""


class SSLConnection(Blocking, redis.SSLConnection):
    """A TLS connection that fails over between the servers of a cluster."""


class UnixConnection(Blocking, redis.UnixDomainSocketConnection):
    """A connection to one Unix socket, which reconnects there and runs each write once."""


class _Lending(Pool):
    def release(self, connection: Any) -> Any:
        """Take a connection back, whose call may have been interrupted between its command and its reply."""
        if isinstance(connection, Blocking):
            connection.give_up_replies()
        return super().release(connection)


class ConnectionPool(_Lending, redis.ConnectionPool):
    """A redis-py connection pool whose connections fail over between servers."""

    kinds = Kinds(Connection, SSLConnection, UnixConnection)


class BlockingConnectionPool(_Lending, redis.BlockingConnectionPool):
    """A pool of failover connections that waits for a free one at `max_connections`."""

    kinds = Kinds(Connection, SSLConnection, UnixConnection)
