"""The synchronous failover connections and their pools."""

from __future__ import annotations

import socket
import time
from collections.abc import Coroutine, Iterable
from typing import Any, Final, TypeVar

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb.redis.failover import FailOver, Packed
from balsadb.redis.making import Pool

T = TypeVar("T")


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

    def connect(self) -> None:
        """Connect to any reachable server of the cluster."""
        if self._is_busy:
            super().connect()
        else:
            run(self._ensure())

    def disconnect(self, *args: Any, **named: Any) -> None:
        """Close the connection, abandoning any commands in flight."""
        super().disconnect(*args, **named)
        if not self._is_busy:
            self._forget("the connection was closed by this program")

    def check_health(self) -> None:
        """Do nothing: failover detects dead servers without health checks."""

    def send_command(self, *args: Any, **options: Any) -> None:
        """Send a command; `read_response` returns its reply."""
        if run(self._passes_by(args)):
            self._socket.settimeout(None if self.is_listening else self.socket_timeout)
            # Encode the arguments here: with hiredis, redis-py 5.0 ignores its `encoding` option, so
            # SUBSCRIBE would encode a channel name differently from PUBLISH.
            super().send_command(args[0], *map(self.encoder.encode, args[1:]), **options)
        else:
            run(self._submit([self._split(args)]))

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """Send commands packed by `pack_commands`."""
        if isinstance(command, Packed):
            run(self._submit(command))
        else:
            super().send_packed_command(command, check_health=False)

    def pack_command(self, *args: Any) -> Any:
        """Pack one command for `send_packed_command`."""
        return super().pack_command(*args) if self._is_past else self.pack_commands([args])

    def pack_commands(self, commands: Iterable[Any]) -> Any:
        """Pack commands for `send_packed_command`."""
        return super().pack_commands(commands) if self._is_past else Packed(map(self._split, commands))

    def read_response(self, disable_decoding: bool = False, **options: Any) -> Any:
        """Return the next reply, or raise it if it is an error."""
        if self._is_past:
            try:
                return super().read_response(disable_decoding, **options)
            finally:
                self._note_end()
        reply = run(self._next_answer())
        return reply if disable_decoding else self._decode(reply)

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
        lasting, self.socket_timeout = self.socket_timeout, seconds
        try:
            super().connect()
        finally:
            self.socket_timeout = lasting
        self._parser.on_connect(self)  # refresh the parser's own copy of `socket_timeout`

    async def _hang_up(self) -> None:
        self.disconnect()

    async def _write(self, data: bytes) -> None:
        self._socket.settimeout(self._patience)
        self._socket.sendall(data)

    async def _read(self, seconds: float) -> Any:
        self._socket.settimeout(seconds)
        return self._parser.read_response(disable_decoding=True)

    async def _pause(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251


class Connection(Blocking, redis.Connection):
    """A connection that fails over between the servers of a cluster."""


class SSLConnection(Blocking, redis.SSLConnection):
    """A TLS connection that fails over between the servers of a cluster."""


class ConnectionPool(Pool, redis.ConnectionPool):
    """A redis-py connection pool whose connections fail over between servers."""

    kinds = Connection, SSLConnection


class BlockingConnectionPool(Pool, redis.BlockingConnectionPool):
    """A pool of failover connections that waits for a free one at `max_connections`."""

    kinds = Connection, SSLConnection
