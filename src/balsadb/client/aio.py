"""`Clerk`: the asyncio frontend of the client.

All decisions are made by `ClerkCore`. Calls made in one iteration of the event loop go out in one write,
replies that arrive together wake their callers together, and one timer serves all deadlines. There is no task
per call.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from datetime import timedelta
from math import inf
from threading import get_ident
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self, TypeVar, Unpack, cast, overload

from balsadb.client import operations
from balsadb.client.batch import Batch, as_transaction
from balsadb.client.call import Address, Call, Close, Connect, Probe, Send
from balsadb.client.changes import Changes
from balsadb.client.commands import Commands
from balsadb.client.encoding import Command, Word
from balsadb.client.fork import tell_when_forked
from balsadb.client.front import Front, Servers, Settings, Text
from balsadb.client.operations import Operation, Wait, as_it_is
from balsadb.client.recipes import Recipes
from balsadb.client.recipes.tasks import AsyncSteps
from balsadb.client.servers import Turns, describe_failure, is_lasting
from balsadb.errors import ClientError, ReplyLost, UsageError
from balsadb.kv.protocol.reply import NullArray
from balsadb.util.address import is_ip_address

T = TypeVar("T")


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
    (default 0).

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
        self._opening: dict[int, asyncio.Task[None]] = {}
        self._open: dict[int, _Connection] = {}
        self._turns = Turns()
        self._timer: asyncio.Handle | None = None
        self._wakes_at = 0.0
        """When `_timer` fires. Stored because uvloop's timer handle lacks `when()` for a time in the past."""
        self._turn_is_due = False
        self._others: list[Clerk[Any]] = []
        """Secondary clients for blocking commands, each with its own connection and session."""
        self._idle: list[Clerk[Any]] = []
        """The secondary clients that are not in use."""

    @property
    def retries(self) -> int:
        """The number of retries so far."""
        return self._core.retries + sum(other.retries for other in self._others)

    @property
    def moves(self) -> int:
        """The number of times that the Clerk has switched to another connection."""
        return self._core.moves + sum(other.moves for other in self._others)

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

        They run in order unless one has to be retried, in which case it may run after later ones.
        """
        return Batch(self._run_all, atomic=False)

    def transaction(self) -> Batch[Awaitable[list[Any]]]:
        """Return a batch whose operations run atomically and exactly once."""
        return Batch(self._run_transaction, atomic=True)

    async def close(self) -> None:
        """Fail the pending calls, and close the session and the connections. Safe to call twice.

        May also be called from another event loop, or after this Clerk's loop has ended.
        """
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
                connections, clerk._open = clerk._open, {}
                for connection in connections.values():
                    connection.cut()

    async def _close(self) -> None:
        """Close this Clerk from within its own event loop."""
        try:
            await asyncio.gather(self._end_session(), *(other._close() for other in self._others))
        finally:
            await asyncio.gather(*self._stop(), return_exceptions=True)

    def _stop(self) -> list[asyncio.Future[None]]:
        """Fail all calls, and return the futures to await until the connections have closed."""
        self._core.close()
        tasks: list[asyncio.Task[None]] = list(self._opening.values())
        connections: list[_Connection] = list(self._open.values())
        if self._loop is not None:
            self._turn()
        if self._timer is not None:
            self._timer.cancel()
        for task in tasks:
            task.cancel()
        return [*tasks, *(connection.ended for connection in connections)]

    async def _end_session(self) -> None:
        if self._loop is None:
            return
        ended: asyncio.Future[Any] = self._loop.create_future()
        if self._core.end_session(self._loop.time(), ended) is not None:
            self._turn()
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

    async def _run(self, operation: Operation[T]) -> T:
        if operation.wait is not None:
            return self._read(operation, await self._wait(operation.wait))
        call = self._submit(operation.command, self._here(), patience=operation.patience)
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

    async def _wait(self, wait: Wait) -> Any:
        """Run a blocking command on a secondary client, so that other calls can continue.

        The command needs its own connection, because later replies would queue behind its reply. It needs its
        own session, because a session accepts only `SESSION_WINDOW` writes from its oldest unanswered write
        on, so a long wait would stall the other writes.
        """
        clock = self._here().time
        other = self._idle.pop() if self._idle else self._another()
        other._patience = self._patience
        reply = None
        try:
            for command in wait.rounds(self._options, clock):
                reply = await other._run(Operation(command, as_it_is))
                if not (reply is None or isinstance(reply, NullArray)):
                    break
        except ClientError:
            self._idle.append(other)
            raise
        except BaseException:
            self._others.remove(other)
            other._stop()  # close the connection, so that the server pops no element for the cancelled call
            raise
        self._idle.append(other)
        return reply

    def _another(self) -> Clerk[Any]:
        other: Clerk[Any] = object.__new__(Clerk)
        vars(other).update(vars(self))
        other._decodes = False  # the Clerk that created this secondary client decodes its replies
        other._begin()
        other._core = other._make_core(self._core.server_selector.in_turn())
        self._others.append(other)
        return other

    async def _run_all(self, parts: list[Operation[Any]]) -> list[Any]:
        loop = self._here()
        calls: list[Call] = []
        try:
            calls.extend(self._submit(part.command, loop, ordered=True) for part in parts)
            answers = await asyncio.gather(*(call.owner for call in calls), return_exceptions=True)
        except BaseException:
            for call in calls:
                self._core.abandon(call)
            raise
        return [
            answer
            if isinstance(answer, BaseException)
            and not (isinstance(answer, ReplyLost) and part.reply_optional)
            else self._read(part, answer)
            for part, answer in zip(parts, answers, strict=True)
        ]

    async def _run_transaction(self, parts: list[Operation[Any]]) -> list[Any]:
        return await self._run(as_transaction(parts)) if parts else []

    def _here(self) -> asyncio.AbstractEventLoop:
        """Return the Clerk's event loop, fixed by the first call. Raises UsageError if used from another."""
        if self._loop is None:
            self._loop, self._thread = asyncio.get_running_loop(), get_ident()
            tell_when_forked(self)
        # Check the thread id instead of calling `get_running_loop`, which before Python 3.12 makes a system
        # call and is too slow for every command.
        elif not self._loop.is_running() or self._thread != get_ident():
            raise UsageError(
                "a Clerk belongs to the process and event loop in which it was first used; make another one"
            )
        return self._loop

    def _submit(
        self, command: Command, loop: asyncio.AbstractEventLoop, ordered: bool = False, patience: float = inf
    ) -> Call:
        deadline = loop.time() + min(patience, self._patience) + command.seconds
        call = self._core.submit(command, deadline, loop.create_future(), ordered)
        if not self._turn_is_due:
            self._turn_is_due = True
            # Defer sending by one more event loop iteration, so that closed connections are noticed first. A
            # write sent on a dead connection would needlessly have an unknown outcome.
            loop.call_soon(loop.call_soon, self._turn)
        return call

    # ------------------------------------------------------------------ events and actions

    def _turn(self) -> None:
        """Perform the core's actions, resolve the futures of finished calls, and set the timer."""
        assert self._loop is not None
        self._turn_is_due = False
        core = self._core
        now = self._loop.time()
        for action in core.actions(now):
            match action:
                case Send(number, data):
                    self._open[number].transport.write(data)
                case Connect(number, address):
                    self._opening[number] = self._loop.create_task(self._connect(number, address))
                case Close(number):
                    self._disconnect(number)
                case Probe(number, address):
                    self._opening[number] = self._loop.create_task(self._probe(number, address))
        for call in core.finished():
            future: asyncio.Future[Any] = call.owner
            if future.done():
                continue  # the caller cancelled the call in this same event loop iteration
            if call.error is None:
                future.set_result(call.reply)
            else:
                future.set_exception(call.error)
        wake = core.wake_at()
        if wake is not None and (self._timer is None or wake < self._wakes_at):
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._wakes_at = self._loop.call_at(wake, self._tick), wake

    def _tick(self) -> None:
        assert self._loop is not None
        self._timer = None
        self._core.tick(self._loop.time())
        self._turn()

    async def _connect(self, number: int, address: Address) -> None:
        assert self._loop is not None
        try:
            await self._reach(number, address)
        except OSError as error:
            self._core.connect_failed(number, describe_failure(error), self._loop.time(), is_lasting(error))
            self._opening.pop(number, None)
            self._turn()
        self._opening.pop(number, None)

    async def _reach(self, number: int, address: Address) -> None:
        """Resolve a server's name and connect to any of its addresses. Raises OSError."""
        assert self._loop is not None
        host, port = address
        hosts = [host]
        if not is_ip_address(host):
            found = await self._loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            hosts = self._turns.order(address, list(dict.fromkeys(str(entry[4][0]) for entry in found)))
        # The certificate is verified against the host name, not the resolved address.
        options: dict[str, Any] = {} if self._tls is None else {"ssl": self._tls, "server_hostname": host}
        failure = OSError("the name has no address")
        for one in hosts:
            try:
                await self._loop.create_connection(lambda: _Connection(self, number), one, port, **options)
                return
            except OSError as error:
                failure = error
        raise failure

    async def _probe(self, number: int, address: Address) -> None:
        """Find out whether a server speaks TLS."""
        from balsadb.util.tls import is_spoken_at  # ssl takes a while to import

        assert self._loop is not None
        seconds = self._core.options.connect_timeout
        found = await self._loop.run_in_executor(None, is_spoken_at, *address, seconds)
        self._opening.pop(number, None)
        self._core.probed(number, found, self._loop.time())
        self._turn()

    def _disconnect(self, number: int) -> None:
        if (task := self._opening.pop(number, None)) is not None:
            task.cancel()
        if (connection := self._open.pop(number, None)) is not None:
            connection.transport.abort()

    def connection_made(self, connection: _Connection) -> None:
        """Tell the core that a connection is open. Called by `_Connection`."""
        assert self._loop is not None
        self._opening.pop(connection.number, None)
        self._open[connection.number] = connection
        self._core.connected(connection.number, self._loop.time())
        self._turn()

    def data_received(self, number: int, data: bytes) -> None:
        """Pass received bytes to the core. Called by `_Connection`."""
        assert self._loop is not None
        self._core.received(number, data, self._loop.time())
        self._turn()

    def connection_lost(self, number: int, error: Exception | None) -> None:
        """Tell the core that a connection has closed. Called by `_Connection`."""
        assert self._loop is not None
        self._open.pop(number, None)
        reason = describe_failure(error) if isinstance(error, OSError) else "the server closed the connection"
        self._core.lost(number, reason, self._loop.time())
        self._turn()


class _Connection(asyncio.Protocol):
    """Forwards the events of one connection to its Clerk."""

    transport: asyncio.Transport

    def __init__(self, clerk: Clerk[Any], number: int) -> None:
        self._clerk = clerk
        self.number = number
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def cut(self) -> None:
        """Shut the socket down directly, because its event loop is not running."""
        with suppress(OSError):
            number = self.transport.get_extra_info("socket").fileno()
            with socket.socket(fileno=os.dup(number)) as connection:
                connection.shutdown(socket.SHUT_RDWR)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._clerk.connection_made(self)

    def data_received(self, data: bytes) -> None:
        self._clerk.data_received(self.number, data)

    def connection_lost(self, error: Exception | None) -> None:
        self.ended.set_result(None)
        self._clerk.connection_lost(self.number, error)
