"""`BlockingClerk`: the frontend of the client for programs without asyncio.

Its I/O goes through `Sockets` objects, which belong to one process and which threads share.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self, Unpack, overload

from balsadb.client.batch import Batch, as_transaction, checked, in_rounds, read_all
from balsadb.client.commands import Commands
from balsadb.client.commands.changes import Changes
from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.front import Front, Servers, Settings, Text
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import CONNECT, Word
from balsadb.client.protocol.operations import Operation, as_it_is
from balsadb.client.protocol.stream_ends import ask_for_ends, from_ends
from balsadb.client.recipes import Recipes
from balsadb.client.recipes.threads import BlockingSteps
from balsadb.client.transport.primaries import Primaries
from balsadb.client.transport.sockets import Sockets
from balsadb.errors import ClientError, CommandError, NotApplied, ReplyLost


class BlockingClerk(Recipes[Text], BlockingSteps, Changes[Text], Commands[Text], Front[Text]):
    """A synchronous client for a BalsaDB cluster, with automatic failover and exactly-once writes.

        with BlockingClerk(["db1:7001", "db2:7001", "db3:7001"]) as clerk:
            clerk.put("k", "v")
            assert clerk.get("k") == b"v"

    `servers` is a list of addresses, or a URL such as `redis://user:password@db1:7001,db2:7001`. It defaults
    to BALSADB_SERVERS, or else 127.0.0.1:7001-7003. The Clerk connects on first use and discovers the other
    members. It is thread-safe and fork-safe: a child process opens its own connections and session.

    Writes run in a session, so they take effect exactly once however often they are retried. `timeout` limits
    each call in seconds, retries included; None waits forever. Keys and values may be `str` (sent as UTF-8),
    `bytes` or `int`. Replies are `bytes`, or `str` with `decode_responses=True`. `db` selects the database
    (default 0). `read_leases=True` makes reads faster, but lets them trust the clocks of the nodes.

    `tls` (see `Tls`) or the BALSADB_TLS_* variables turn on TLS, with verification of the servers.

    Any call may raise:

    * `NotApplied`: the command certainly did not run, for example because no server was reached in time.
    * `OutcomeUnknown`: the command may have run.
    * `CommandError`: the server replied with an error. Its subclass `AuthenticationError` means that
      `username` or `password` is wrong or missing.

    docs/errors.md lists all errors.
    """

    if TYPE_CHECKING:  # these overloads type replies as `str` with `decode_responses`, else as `bytes`

        @overload
        def __init__(
            self: BlockingClerk[bytes],
            servers: Servers = None,
            *,
            decode_responses: Literal[False] = False,
            **settings: Unpack[Settings],
        ) -> None: ...

        @overload
        def __init__(
            self: BlockingClerk[str],
            servers: Servers = None,
            *,
            decode_responses: bool,
            **settings: Unpack[Settings],
        ) -> None: ...

        def __init__(self, *_: Any, **__: Any) -> None: ...

    def _begin(self) -> None:
        self._is_closed = False
        self._primaries = Primaries(self._make_sockets())
        self._others: list[Sockets] = []
        """Secondary clients for blocking commands and renewals, each with its own connection and session."""
        self._idle: list[Sockets] = []
        """The secondary clients that are not in use."""
        self._renewer: Sockets | None = None
        """The secondary client for the renewals of all leases."""

    @property
    def retries(self) -> int:
        """The number of retries so far."""
        return sum(sockets.core.status.retries for sockets in self._primaries.all() + self._others)

    @property
    def moves(self) -> int:
        """The number of times that the Clerk has switched to another connection."""
        return sum(sockets.core.status.moves for sockets in self._primaries.all() + self._others)

    @property
    def _core(self) -> Router:
        return self._sockets.core

    def _make_sockets(self) -> Sockets:
        return Sockets(self._make_core(), self._tls)

    @property
    def _sockets(self) -> Sockets:
        return self._primaries.own(self._make_sockets)

    # ------------------------------------------------------------------ operations

    def put(
        self,
        key: Word,
        value: Word,
        *,
        ttl: float | timedelta | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
    ) -> bool | None:
        """Set `key` to `value`.

        `ttl` sets a time to live in seconds; `keepttl` keeps the existing one. With `nx` the key is set only
        if it does not exist, with `xx` only if it does. Returns whether it was set if `nx` or `xx` is given,
        otherwise None.
        """
        return self._run(operations.put(key, value, ttl, keepttl, nx, xx))

    def append(self, key: Word, value: Word) -> int:
        """Append `value` to the string at `key`, creating it if needed. Return the new length."""
        return self._run(operations.append(key, value))

    def get(self, key: Word) -> Text | None:
        """Return the value of `key`, or None if it does not exist."""
        value: Text | None = self._run(operations.get(key))
        return value

    def delete(self, *keys: Word) -> int:
        """Delete `keys`, and return the number that existed."""
        return self._run(operations.delete(*keys)) if keys else 0

    def exists(self, *keys: Word) -> int:
        """Return how many of `keys` exist. A key that is listed twice counts twice."""
        return self._run(operations.exists(*keys)) if keys else 0

    def increment(self, key: Word, by: int = 1) -> int:
        """Add `by` to the integer at `key` (0 if it does not exist), and return the result."""
        return self._run(operations.increment(key, by))

    def compare_and_set(
        self, key: Word, old: Word | None, new: Word, *, ttl: float | timedelta | None = None
    ) -> bool:
        """Set `key` to `new` if its value is `old` (None: if it is absent). Return whether it was set."""
        return self._run(operations.compare_and_set(key, old, new, ttl))

    def mget(self, *keys: Word) -> list[Text | None]:
        """Return the values of `keys`, read atomically, with None for each missing key."""
        values: list[Text | None] = self._run(operations.mget(*keys)) if keys else []
        return values

    def mput(self, items: Mapping[Any, Word]) -> None:
        """Set several keys atomically."""
        if items:
            self._run(operations.mput(items))

    def execute(self, *command: Word) -> Any:
        """Run any command, such as `execute("INCRBY", "counter", 5)`, and return its reply.

        Commands that change the state of a connection (MULTI, SUBSCRIBE, ...) raise `UsageError`.
        """
        return self._run(operations.execute(*command))

    def pipeline(self) -> Batch[list[Any]]:
        """Return a batch whose operations are sent together but are not atomic.

        They run in order, also when they are retried. In a spread database, that holds for each shard.
        """
        return Batch(self._run_all, atomic=False)

    def transaction(self) -> Batch[list[Any]]:
        """Return a batch whose operations run atomically and exactly once."""
        return Batch(self._run_transaction, atomic=True)

    def close(self) -> None:
        """Fail the pending calls, and close the session and the connections. Safe to call twice."""
        self._is_closed = True
        deadline = time.monotonic() + self._options.close_timeout
        every = dict.fromkeys([self._sockets, *self._primaries.all(), *self._others])
        # Those with calls go first, since the idle ones wait for the servers to close their sessions.
        for sockets in sorted(every, key=lambda one: one.is_idle):
            if sockets.process == os.getpid():
                sockets.close(ends_session=time.monotonic() < deadline)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # ------------------------------------------------------------------ calls

    @staticmethod
    def _as_method(make: Callable[..., Operation[Any]]) -> Callable[..., Any]:
        def run(self: BlockingClerk[Text], *given: Any, **named: Any) -> Any:
            return self._run(make(self, *given, **named))

        return run

    @staticmethod
    def _as_scan(make: Callable[..., Callable[[int], Operation[Any]]]) -> Callable[..., Any]:
        def scan(self: BlockingClerk[Text], *given: Any, **named: Any) -> Iterator[Any]:
            part, cursor = make(self, *given, **named), 0
            while True:
                cursor, found = self._run(part(cursor))
                yield from found
                if not cursor:
                    return

        return scan

    def _run[T](self, operation: Operation[T]) -> T:
        if operation.wait is not None or operation.command.seconds:
            return self._read(operation, self._wait(operation))
        if operation.renews:
            return self._read(operation, _reply(self._renew(operation)))
        (call,) = self._call([operation], self._time_for(operation))
        if call.error is None or (operation.reply_optional and isinstance(call.error, ReplyLost)):
            return self._read(operation, call.reply)
        raise call.error

    def _wait(self, operation: Operation[Any]) -> Any:
        """Run a blocking command on a secondary client, so that other threads can continue.

        The command needs its own connection, because later replies would queue behind its reply. It needs its
        own session, because a session accepts only `SESSION_WINDOW` writes from its oldest unanswered write
        on, so a long wait would stall the other writes.
        """
        self._check_open()
        other = self._take_idle()
        try:
            wait = operation.wait
            command = operation.command if wait is None else wait.command()
            if wait is not None and (asking := ask_for_ends(wait)) is not None:
                with contextlib.suppress(CommandError):  # the command itself fails in the same way
                    command = from_ends(
                        wait, _reply(self._call([Operation(asking, as_it_is)], self._patience))
                    )
            deadline = time.monotonic() + self._time_for(operation) + self._options.first_wait(command)
            reply = _reply(other.call([command], deadline))
        except ClientError:
            self._idle.append(other)
            raise
        except BaseException:
            self._others.remove(other)
            # Close the connection, so that the server pops no element for the interrupted call.
            other._let_go()
            other.core.stop_waiting(time.monotonic())
            raise
        self._idle.append(other)
        return reply

    def _renew(self, operation: Operation[Any]) -> list[Call]:
        """Renew a lease on a secondary client, where no long read can delay it.

        A primary client serves instead if no further connection can be opened, as at `maxclients`.
        """
        self._check_open()
        seconds = self._time_for(operation)
        deadline = time.monotonic() + seconds
        primary = self._sockets
        sockets = self._renewer
        if sockets is None or sockets.process != os.getpid():
            sockets = self._take_idle()
            self._renewer = sockets
        if primary.is_entered or sockets.is_entered:
            return self._call([operation], seconds)
        if sockets.core.status.server is None:
            connecting = min(seconds / 2, self._options.connect_timeout)
            sockets.call([CONNECT], time.monotonic() + connecting)
            if sockets.core.status.server is None:
                primary = self._primaries.connected() or primary
                sockets = sockets if primary.has_long_read or primary.is_entered else primary
        return sockets.call([operation.command], deadline)

    def _take_idle(self) -> Sockets:
        while self._idle:
            if (other := self._idle.pop()).process == os.getpid():
                return other
        other = self._make_sockets()
        self._others.append(other)
        if self._is_closed:  # by another thread, which may have missed this client
            other.close()
        return other

    def _check_open(self) -> None:
        if self._is_closed:
            raise NotApplied("this Clerk is closed")

    def _run_all(self, parts: list[Operation[Any]], raises: bool) -> list[Any]:
        deadline = time.monotonic() + self._patience
        answers: list[Any] = []
        for some in in_rounds(parts):
            try:
                answers += [
                    call.error or call.reply for call in self._call(some, deadline - time.monotonic())
                ]
            except NotApplied as error:
                if not answers:
                    raise
                answers += [error] * (len(parts) - len(answers))
                break
        return read_all(parts, answers, self._read, raises)

    def _run_transaction(self, parts: list[Operation[Any]], raises: bool) -> list[Any]:
        results = self._run(as_transaction(parts)) if parts else []
        return checked(parts, results) if raises else results

    def _call(self, parts: list[Operation[Any]], seconds: float) -> list[Call]:
        """Run operations, and return their finished calls."""
        sockets = self._sockets  # first, so that a `close` in another thread can't miss new ones
        self._check_open()
        commands = [part.command for part in parts]
        deadline = time.monotonic() + seconds + sum([one.seconds for one in commands])
        if not sockets.is_entered:
            return sockets.call(commands, deadline)
        # A signal handler or `__del__` has interrupted a call in this thread. That call can't continue until
        # we return, so use separate, temporary sockets.
        with contextlib.closing(self._make_sockets()) as others:
            return others.call(commands, deadline)


def _reply(calls: list[Call]) -> Any:
    """Return the reply to the only call, or raise its error."""
    if calls[0].error is not None:
        raise calls[0].error
    return calls[0].reply
