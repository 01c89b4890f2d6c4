"""`Clerk`: the asyncio front of the Clerk.

It decides nothing. Calls made in one turn of the event loop go out in one write; answers that come in one
piece wake their callers together; one timer serves all deadlines. No task exists per call.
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
    """A client of a BalsaDB cluster, for asyncio.

        async with Clerk(["db1:7001", "db2:7001", "db3:7001"]) as clerk:
            await clerk.put("k", "v")
            assert await clerk.get("k") == b"v"

    `servers` are addresses, or URLs such as `redis://user:password@db1:7001,db2:7001`. Without them it takes
    BALSADB_SERVERS, else 127.0.0.1:7001-7003; it finds the other members. It connects when first used. Any
    number of calls may be under way at the same time. It belongs to the process and event loop in which it is
    first used.

    Writes run in a session: exactly once, however often they must be sent again. A call takes `timeout`
    seconds at most; None lets it wait without end. Keys and values are `str` (sent as UTF-8), `bytes` or
    `int`, answers are `bytes`, or `str` with `decode_responses=True`. All calls are about database `db`, 0 if
    nothing is said.
    With `tls` (see `Tls`), or as BALSADB_TLS_CA and its like say, servers must show a certificate.

    Every call raises `NotApplied` when it certainly did not happen (no server was reached in time),
    `OutcomeUnknown` when it may have happened, and `CommandError` when the database refused it;
    `AuthenticationError` is the case in which `password`, or `username` with it, is wrong or missing. The
    table in docs/errors.md has them all.
    """

    if TYPE_CHECKING:  # type checkers look here for what `Text` is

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
        """In which the loop runs; 0: in the process from which this one was forked."""
        self._opening: dict[int, asyncio.Task[None]] = {}
        self._open: dict[int, _Connection] = {}
        self._turns = Turns()
        self._timer: asyncio.Handle | None = None
        self._wakes_at = 0.0
        """When the timer is due. It need not know that itself: uvloop has none for a time that has come."""
        self._turn_is_due = False
        self._others: list[Clerk[Any]] = []
        """For commands that wait: each has one, with a connection and a session of its own."""
        self._idle: list[Clerk[Any]] = []
        """Those among them that none uses just now."""

    @property
    def retries(self) -> int:
        """How many times something was sent again so far."""
        return self._core.retries + sum(other.retries for other in self._others)

    @property
    def moves(self) -> int:
        """How many times new calls changed to another connection so far."""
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
        """Set a key to a value, for `ttl` seconds if that is given, or with `keepttl` as long as it had left.

        With `nx` a key is only set if there is none, with `xx` only if there is one; return whether it was.
        """
        return await self._run(operations.put(key, value, ttl, keepttl, nx, xx))

    async def append(self, key: Word, value: Word) -> int:
        """Append to a key's value, which is empty at first; return the new length."""
        return await self._run(operations.append(key, value))

    async def get(self, key: Word) -> Text | None:
        """Return a key's value, or None when there is no such key."""
        value: Text | None = await self._run(operations.get(key))
        return value

    async def delete(self, *keys: Word) -> int:
        """Delete keys; return how many of them there were."""
        return await self._run(operations.delete(*keys)) if keys else 0

    async def exists(self, *keys: Word) -> int:
        """Return how many of the keys exist; one that is named twice counts twice."""
        return await self._run(operations.exists(*keys)) if keys else 0

    async def increment(self, key: Word, by: int = 1) -> int:
        """Add to the whole number that a key holds, 0 at first; return the new number."""
        return await self._run(operations.increment(key, by))

    async def compare_and_set(
        self, key: Word, old: Word | None, new: Word, *, ttl: float | timedelta | None = None
    ) -> bool:
        """Set a key if its value is `old` (None: if there is no such key); return whether it was set."""
        return await self._run(operations.compare_and_set(key, old, new, ttl))

    async def mget(self, *keys: Word) -> list[Text | None]:
        """Return the values of several keys, all as of one moment."""
        values: list[Text | None] = await self._run(operations.mget(*keys)) if keys else []
        return values

    async def mput(self, items: Mapping[Any, Word]) -> None:
        """Set several keys, all at one moment."""
        if items:
            await self._run(operations.mput(items))

    async def execute(self, *command: Word) -> Any:
        """Run any command, such as `execute("INCRBY", "counter", 5)`, and return its answer.

        Commands that change the state of a connection (MULTI, SUBSCRIBE, ...) are refused.
        """
        return await self._run(operations.execute(*command))

    def pipeline(self) -> Batch[Awaitable[list[Any]]]:
        """Return a batch whose operations are sent in one go and run one by one, each for itself.

        While nothing fails they run in their order; one that must be tried again may come after later ones.
        """
        return Batch(self._run_all, atomic=False)

    def transaction(self) -> Batch[Awaitable[list[Any]]]:
        """Return a batch whose operations run all at one moment, exactly once."""
        return Batch(self._run_transaction, atomic=True)

    async def close(self) -> None:
        """End what is under way, have the session closed, and close the connections. May be called twice.

        It may also come from another event loop, or when that of this Clerk has ended.
        """
        loop = self._loop
        if loop is not None and not self._thread:
            return  # the process that has the connections goes on with them
        if loop is None or loop is asyncio.get_running_loop():
            await self._close()
        elif loop.is_running():
            closing = asyncio.run_coroutine_threadsafe(self._close(), loop)
            # Not for ever: that loop may end just now.
            await asyncio.wait([asyncio.wrap_future(closing)], timeout=2 * self._core.options.close_timeout)
        else:
            for clerk in self, *self._others:
                clerk._core.close()
                connections, clerk._open = clerk._open, {}
                for connection in connections.values():
                    connection.cut()

    async def _close(self) -> None:
        """Close in the loop to which all this belongs."""
        try:
            await asyncio.gather(self._end_session(), *(other._close() for other in self._others))
        finally:
            await asyncio.gather(*self._stop(), return_exceptions=True)

    def _stop(self) -> list[asyncio.Future[None]]:
        """End all calls, and return what ends with them."""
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
        """Leave everything to the process from which this one was forked. (Called by `fork.py`.)"""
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
            if operation.says_nothing:
                return self._read(operation, None)
            raise
        except asyncio.CancelledError:
            self._core.abandon(call)
            raise
        return self._read(operation, reply)

    async def _wait(self, wait: Wait) -> Any:
        """Return the answer to a command that waits. Other calls go on meanwhile: it has its own connection,
        since answers come in order, and its own session, whose other numbers would soon have to wait for this
        one."""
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
            other._stop()  # a server that waits for a connection that is closed takes nothing for it
            raise
        self._idle.append(other)
        return reply

    def _another(self) -> Clerk[Any]:
        other: Clerk[Any] = object.__new__(Clerk)
        vars(other).update(vars(self))
        other._decodes = False  # that is done with the whole result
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
            if isinstance(answer, BaseException) and not (isinstance(answer, ReplyLost) and part.says_nothing)
            else self._read(part, answer)
            for part, answer in zip(parts, answers, strict=True)
        ]

    async def _run_transaction(self, parts: list[Operation[Any]]) -> list[Any]:
        return await self._run(as_transaction(parts)) if parts else []

    def _here(self) -> asyncio.AbstractEventLoop:
        """Return the loop that runs, which must always be the same."""
        if self._loop is None:
            self._loop, self._thread = asyncio.get_running_loop(), get_ident()
            tell_when_forked(self)
        # To ask for the running loop is a system call before Python 3.12, and would be one for each of ours.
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
            # One more round of the loop, in which it learns of connections that have ended meanwhile: a write
            # that is sent over one of them would have an open outcome for nothing.
            loop.call_soon(loop.call_soon, self._turn)
        return call

    # ------------------------------------------------------------------ events and actions

    def _turn(self) -> None:
        """Carry out what the core wants, wake whose answer is in, and set the timer."""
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
                continue  # cancelled in this very turn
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
        """Connect to a server, at any address that its name has now. Raises OSError."""
        assert self._loop is not None
        host, port = address
        hosts = [host]
        if not is_ip_address(host):
            found = await self._loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            hosts = self._turns.order(address, list(dict.fromkeys(str(entry[4][0]) for entry in found)))
        # The certificate must hold the name, whatever address the name has now.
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
        """A connection is open. (Called by `_Connection`.)"""
        assert self._loop is not None
        self._opening.pop(connection.number, None)
        self._open[connection.number] = connection
        self._core.connected(connection.number, self._loop.time())
        self._turn()

    def data_received(self, number: int, data: bytes) -> None:
        """Bytes arrived. (Called by `_Connection`.)"""
        assert self._loop is not None
        self._core.received(number, data, self._loop.time())
        self._turn()

    def connection_lost(self, number: int, error: Exception | None) -> None:
        """A connection ended. (Called by `_Connection`.)"""
        assert self._loop is not None
        self._open.pop(number, None)
        reason = describe_failure(error) if isinstance(error, OSError) else "the server closed the connection"
        self._core.lost(number, reason, self._loop.time())
        self._turn()


class _Connection(asyncio.Protocol):
    """Passes on what the event loop says about one connection."""

    transport: asyncio.Transport

    def __init__(self, clerk: Clerk[Any], number: int) -> None:
        self._clerk = clerk
        self.number = number
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def cut(self) -> None:
        """End the connection where the event loop can't: it has ended, or stands still."""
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
