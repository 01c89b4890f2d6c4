"""`Clerk`: the asyncio frontend of the client.

All decisions are made by `Router`, and its I/O is done by `AsyncSockets`.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from datetime import timedelta
from threading import get_ident
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self, Unpack, overload

from balsadb.client.batch import Batch, as_transaction, checked, in_rounds, read_all
from balsadb.client.commands import Commands
from balsadb.client.commands.changes import Changes
from balsadb.client.core.call import Call
from balsadb.client.front import Front, Servers, Settings, Text
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import CONNECT, Command, Word
from balsadb.client.protocol.operations import Operation, as_it_is
from balsadb.client.protocol.stream_ends import ask_for_ends, from_ends
from balsadb.client.recipes import Recipes
from balsadb.client.recipes.tasks import AsyncSteps
from balsadb.client.transport.aio_sockets import AsyncSockets, Connection
from balsadb.client.transport.fork import tell_when_forked
from balsadb.errors import ClientError, CommandError, NotApplied, ReplyLost, UsageError


class Clerk(Recipes[Text], AsyncSteps, Changes[Text], Commands[Text], Front[Text]):
    """An asyncio client for a BalsaDB cluster, with automatic failover and exactly-once writes.

        async with Clerk(["db1:7001", "db2:7001", "db3:7001"]) as clerk:
            await clerk.put("k", "v")
            assert await clerk.get("k") == b"v"

    `servers` is a list of addresses, or a URL such as `redis://user:password@db1:7001,db2:7001`. It defaults
    to BALSADB_SERVERS, or else 127.0.0.1:7001-7003. The Clerk connects on first use and discovers the other
    members. It supports concurrent calls, and is bound to the process and event loop that first use it.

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
            self: Clerk[bytes],
            servers: Servers = None,
            *,
            decode_responses: Literal[False] = False,
            **settings: Unpack[Settings],
        ) -> None: ...

        @overload
        def __init__(
            self: Clerk[str], servers: Servers = None, *, decode_responses: bool, **settings: Unpack[Settings]
        ) -> None: ...

        def __init__(self, *_: Any, **__: Any) -> None: ...

    def _begin(self) -> None:
        self._core = self._make_core()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread = 0
        """Id of the event loop's thread; 0 in a forked child, where the loop belongs to the parent."""
        self._sockets: AsyncSockets | None = None
        self._others: list[Clerk[Any]] = []
        """Secondary clients for blocking commands and renewals, each with its own connection and session."""
        self._idle: list[Clerk[Any]] = []
        """The secondary clients that are not in use."""
        self._renewer: Clerk[Any] | None = None
        """The secondary client for the renewals of all leases."""
        self._is_closed = False

    @property
    def retries(self) -> int:
        """The number of retries so far."""
        return self._core.status.retries + sum(other.retries for other in self._others)

    @property
    def moves(self) -> int:
        """The number of times that the Clerk has switched to another connection."""
        return self._core.status.moves + sum(other.moves for other in self._others)

    # ------------------------------------------------------------------ operations

    async def put(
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
        return await self._run(operations.put(key, value, ttl, keepttl, nx, xx))

    async def append(self, key: Word, value: Word) -> int:
        """Append `value` to the string at `key`, creating it if needed. Return the new length."""
        return await self._run(operations.append(key, value))

    async def get(self, key: Word) -> Text | None:
        """Return the value of `key`, or None if it does not exist."""
        value: Text | None = await self._run(operations.get(key))
        return value

    async def delete(self, *keys: Word) -> int:
        """Delete `keys`, and return the number that existed."""
        return await self._run(operations.delete(*keys)) if keys else 0

    async def exists(self, *keys: Word) -> int:
        """Return how many of `keys` exist. A key that is listed twice counts twice."""
        return await self._run(operations.exists(*keys)) if keys else 0

    async def increment(self, key: Word, by: int = 1) -> int:
        """Add `by` to the integer at `key` (0 if it does not exist), and return the result."""
        return await self._run(operations.increment(key, by))

    async def compare_and_set(
        self, key: Word, old: Word | None, new: Word, *, ttl: float | timedelta | None = None
    ) -> bool:
        """Set `key` to `new` if its value is `old` (None: if it is absent). Return whether it was set."""
        return await self._run(operations.compare_and_set(key, old, new, ttl))

    async def mget(self, *keys: Word) -> list[Text | None]:
        """Return the values of `keys`, read atomically, with None for each missing key."""
        values: list[Text | None] = await self._run(operations.mget(*keys)) if keys else []
        return values

    async def mput(self, items: Mapping[Any, Word]) -> None:
        """Set several keys atomically."""
        if items:
            await self._run(operations.mput(items))

    async def execute(self, *command: Word) -> Any:
        """Run any command, such as `execute("INCRBY", "counter", 5)`, and return its reply.

        Commands that change the state of a connection (MULTI, SUBSCRIBE, ...) raise `UsageError`.
        """
        return await self._run(operations.execute(*command))

    def pipeline(self) -> Batch[Awaitable[list[Any]]]:
        """Return a batch whose operations are sent together but are not atomic.

        They run in order, also when they are retried. In a spread database, that holds for each shard.
        """
        return Batch(self._run_all, atomic=False)

    def transaction(self) -> Batch[Awaitable[list[Any]]]:
        """Return a batch whose operations run atomically and exactly once."""
        return Batch(self._run_transaction, atomic=True)

    async def close(self) -> None:
        """Fail the pending calls, and close the session and the connections. Safe to call twice.

        May also be called from another event loop, or after this Clerk's loop has ended.
        """
        self._is_closed = True
        loop = self._loop
        if loop is not None and not self._thread:
            return  # a forked child: the connections belong to the parent
        if loop is None or loop is asyncio.get_running_loop():
            await self._close()
        elif loop.is_running():
            closing = asyncio.run_coroutine_threadsafe(self._close(), loop)
            # Wait with a timeout, because the Clerk's own event loop may stop before it has finished closing.
            await asyncio.wait([asyncio.wrap_future(closing)], timeout=2 * self._core.options.close_timeout)
        else:
            for clerk in self, *self._others:
                clerk._core.close()
                if clerk._sockets is not None:
                    clerk._sockets.cut()

    async def _close(self) -> None:
        """Close this Clerk from within its own event loop.

        Calls are taken until the session has closed, so that tasks that were just cancelled can clean up.
        """
        try:
            await asyncio.gather(self._end_session(), *(other._close() for other in self._others))
        finally:
            # If this is cancelled, the others may not have begun to close. `gather` would cancel the futures.
            if ends := [end for clerk in (self, *self._others) for end in clerk._stop()]:
                await asyncio.wait(ends)

    def _stop(self) -> list[asyncio.Future[None]]:
        """Fail all calls, and return the futures to await until the connections have closed."""
        if self._sockets is not None:
            return self._sockets.stop()
        self._core.close()
        return []

    async def _end_session(self) -> None:
        if (sockets := self._sockets) is None:
            return
        ended: asyncio.Future[Any] = sockets.loop.create_future()
        if self._core.end_session(sockets.loop.time(), ended) is not None:
            sockets.turn()
            with suppress(ClientError):
                await ended

    def _let_go(self) -> None:
        """Leave the connections to the parent process. Called by `fork.py` in the child."""
        self._thread = 0

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    # ------------------------------------------------------------------ calls

    @staticmethod
    def _as_method(make: Callable[..., Operation[Any]]) -> Callable[..., Any]:
        async def run(self: Clerk[Text], *given: Any, **named: Any) -> Any:
            return await self._run(make(self, *given, **named))

        return run

    @staticmethod
    def _as_scan(make: Callable[..., Callable[[int], Operation[Any]]]) -> Callable[..., Any]:
        async def scan(self: Clerk[Text], *given: Any, **named: Any) -> AsyncIterator[Any]:
            part, cursor = make(self, *given, **named), 0
            while True:
                cursor, found = await self._run(part(cursor))
                for one in found:
                    yield one
                if not cursor:
                    return

        return scan

    async def _run[T](self, operation: Operation[T]) -> T:
        if operation.wait is not None or operation.command.seconds:
            return self._read(operation, await self._wait(operation))
        if operation.renews:
            return self._read(operation, await self._renew(operation))
        call = self._submit(operation.command, self._here(), self._time_for(operation))
        try:
            reply = await call.owner
        except ReplyLost:
            if operation.reply_optional:
                return self._read(operation, None)
            raise
        except asyncio.CancelledError:
            self._core.abandon(call)
            raise
        return self._read(operation, reply)

    async def _wait(self, operation: Operation[Any]) -> Any:
        """Run a blocking command on a secondary client, so that other calls can continue.

        The command needs its own connection, because later replies would queue behind its reply. It needs its
        own session, because a session accepts only `SESSION_WINDOW` writes from its oldest unanswered write
        on, so a long wait would stall the other writes.
        """
        self._here()
        other = self._idle.pop() if self._idle else self._another()
        try:
            wait = operation.wait
            command = operation.command if wait is None else wait.command()
            if wait is not None and (asking := ask_for_ends(wait)) is not None:
                with suppress(CommandError):  # the command itself fails in the same way
                    command = from_ends(wait, await self._run(Operation(asking, as_it_is)))
            reply = await other._submit(command, other._here(), self._time_for(operation)).owner
        except ClientError:
            self._idle.append(other)
            raise
        except BaseException:
            self._others.remove(other)
            other._stop()  # close the connection, so that the server pops no element for the cancelled call
            raise
        self._idle.append(other)
        return reply

    async def _renew(self, operation: Operation[Any]) -> Any:
        """Renew a lease on a secondary client, where no long read can delay it.

        The main client serves instead if no further connection can be opened, as at `maxclients`.
        """
        loop = self._here().loop
        seconds = self._time_for(operation)
        deadline = loop.time() + seconds
        clerk = self._renewer or self._another()
        self._renewer = clerk
        if clerk._core.status.server is None:
            connecting = min(seconds / 2, self._options.connect_timeout)
            with suppress(ClientError):
                await clerk._submit(CONNECT, clerk._here(), connecting).owner
            if clerk._core.status.server is None and not self._core.status.has_long_read:
                clerk = self
        call = clerk._submit(operation.command, clerk._here(), deadline - loop.time())
        try:
            return await call.owner
        finally:
            clerk._core.abandon(call)

    def _another(self) -> Clerk[Any]:
        if self._is_closed:
            raise NotApplied("this Clerk is closed")
        other: Clerk[Any] = object.__new__(Clerk)
        vars(other).update(vars(self))
        other._decodes = False  # the Clerk that created this secondary client decodes its replies
        other._begin()
        self._others.append(other)
        return other

    async def _run_all(self, parts: list[Operation[Any]], raises: bool) -> list[Any]:
        sockets = self._here()
        deadline = sockets.loop.time() + self._patience
        answers: list[Any] = []
        for some in in_rounds(parts):
            seconds = deadline - sockets.loop.time()
            calls: list[Call] = []
            try:
                calls.extend(self._submit(part.command, sockets, seconds, ordered=True) for part in some)
                answers += await asyncio.gather(*(call.owner for call in calls), return_exceptions=True)
            except BaseException as error:
                for call in calls:
                    self._core.abandon(call)
                if not (answers and isinstance(error, NotApplied)):
                    raise
                answers += [error] * (len(parts) - len(answers))
                break
        return read_all(parts, answers, self._read, raises)

    async def _run_transaction(self, parts: list[Operation[Any]], raises: bool) -> list[Any]:
        results = await self._run(as_transaction(parts)) if parts else []
        return checked(parts, results) if raises else results

    def connection_made(self, connection: Connection) -> None:
        """Report that a connection is open. The event loop calls this."""
        assert self._sockets is not None
        self._sockets.connection_made(connection)

    def data_received(self, number: int, data: bytes) -> None:
        """Report received bytes. The event loop calls this."""
        assert self._sockets is not None
        self._sockets.data_received(number, data)

    def connection_lost(self, number: int, error: Exception | None) -> None:
        """Report that a connection has closed. The event loop calls this."""
        assert self._sockets is not None
        self._sockets.connection_lost(number, error)

    def _here(self) -> AsyncSockets:
        """Return the Clerk's sockets, on the event loop of the first call. Raises UsageError on another."""
        sockets = self._sockets
        if sockets is None:
            self._loop, self._thread = asyncio.get_running_loop(), get_ident()
            sockets = self._sockets = AsyncSockets(self._core, self._tls, self._loop, _resolve)
            sockets.receiver = self
            tell_when_forked(self)
        elif not sockets.loop.is_running() or self._thread != get_ident():
            raise UsageError(
                "a Clerk belongs to the process and event loop in which it was first used; make another one"
            )
        return sockets

    def _submit(self, command: Command, sockets: AsyncSockets, seconds: float, ordered: bool = False) -> Call:
        loop = sockets.loop
        deadline = loop.time() + seconds + self._options.first_wait(command)
        call = self._core.submit(command, deadline, loop.create_future(), ordered)
        sockets.wake()
        return call


def _resolve(finished: list[Call]) -> None:
    """Pass the outcome of each call to its future."""
    for call in finished:
        future: asyncio.Future[Any] = call.owner
        if future.done():
            continue  # the caller cancelled the call in this same event loop iteration
        if call.error is None:
            future.set_result(call.reply)
        else:
            future.set_exception(call.error)
