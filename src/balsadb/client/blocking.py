"""`BlockingClerk`: the front of the Clerk for programs without asyncio.

What it sends goes through the `Sockets` of this process, which all its threads share.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from math import inf
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self, TypeVar, Unpack, overload

from balsadb.client import operations
from balsadb.client.batch import Batch, as_transaction
from balsadb.client.call import Address, Call
from balsadb.client.changes import Changes
from balsadb.client.commands import Commands
from balsadb.client.core import ClerkCore
from balsadb.client.encoding import Word
from balsadb.client.front import Front, Servers, Settings, Text
from balsadb.client.operations import Operation, Wait
from balsadb.client.recipes import Recipes
from balsadb.client.recipes.threads import BlockingSteps
from balsadb.client.sockets import Sockets
from balsadb.errors import ClientError, NotApplied, ReplyLost
from balsadb.kv.protocol.reply import NullArray

T = TypeVar("T")


class BlockingClerk(Recipes[Text], BlockingSteps, Changes[Text], Commands[Text], Front[Text]):
    """A client of a BalsaDB cluster, for ordinary blocking code.

        with BlockingClerk(["db1:7001", "db2:7001", "db3:7001"]) as clerk:
            clerk.put("k", "v")
            assert clerk.get("k") == b"v"

    `servers` are addresses, or URLs such as `redis://user:password@db1:7001,db2:7001`. Without them it takes
    BALSADB_SERVERS, else 127.0.0.1:7001-7003; it finds the other members. It connects when first used.
    Threads may share it, each with a call of its own under way. A process that was forked from one that uses
    it goes on with connections and a session of its own.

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
        self._sockets = self._make_sockets()
        self._others: list[Sockets] = []
        """For commands that wait: each has one, with a connection and a session of its own."""
        self._idle: list[Sockets] = []
        """Those among them that none uses just now."""

    @property
    def retries(self) -> int:
        """How many times something was sent again so far."""
        return self._core.retries + sum(other.core.retries for other in self._others)

    @property
    def moves(self) -> int:
        """How many times new calls changed to another connection so far."""
        return self._core.moves + sum(other.core.moves for other in self._others)

    @property
    def _core(self) -> ClerkCore:
        return self._own_sockets().core

    def _make_sockets(self, known: list[Address] | None = None) -> Sockets:
        return Sockets(self._make_core(known), self._tls)

    def _own_sockets(self) -> Sockets:
        """Return those of this process; a child of the one that made them gets its own."""
        sockets = self._sockets
        if sockets.process != os.getpid():  # also where a program forks without telling Python, as uWSGI does
            sockets._let_go()
            sockets = self._sockets = sockets.heir.setdefault(None, self._make_sockets())
        return sockets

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
        """Set a key to a value, for `ttl` seconds if that is given, or with `keepttl` as long as it had left.

        With `nx` a key is only set if there is none, with `xx` only if there is one; return whether it was.
        """
        return self._run(operations.put(key, value, ttl, keepttl, nx, xx))

    def append(self, key: Word, value: Word) -> int:
        """Append to a key's value, which is empty at first; return the new length."""
        return self._run(operations.append(key, value))

    def get(self, key: Word) -> Text | None:
        """Return a key's value, or None when there is no such key."""
        value: Text | None = self._run(operations.get(key))
        return value

    def delete(self, *keys: Word) -> int:
        """Delete keys; return how many of them there were."""
        return self._run(operations.delete(*keys)) if keys else 0

    def exists(self, *keys: Word) -> int:
        """Return how many of the keys exist; one that is named twice counts twice."""
        return self._run(operations.exists(*keys)) if keys else 0

    def increment(self, key: Word, by: int = 1) -> int:
        """Add to the whole number that a key holds, 0 at first; return the new number."""
        return self._run(operations.increment(key, by))

    def compare_and_set(
        self, key: Word, old: Word | None, new: Word, *, ttl: float | timedelta | None = None
    ) -> bool:
        """Set a key if its value is `old` (None: if there is no such key); return whether it was set."""
        return self._run(operations.compare_and_set(key, old, new, ttl))

    def mget(self, *keys: Word) -> list[Text | None]:
        """Return the values of several keys, all as of one moment."""
        values: list[Text | None] = self._run(operations.mget(*keys)) if keys else []
        return values

    def mput(self, items: Mapping[Any, Word]) -> None:
        """Set several keys, all at one moment."""
        if items:
            self._run(operations.mput(items))

    def execute(self, *command: Word) -> Any:
        """Run any command, such as `execute("INCRBY", "counter", 5)`, and return its answer.

        Commands that change the state of a connection (MULTI, SUBSCRIBE, ...) are refused.
        """
        return self._run(operations.execute(*command))

    def pipeline(self) -> Batch[list[Any]]:
        """Return a batch whose operations are sent in one go and run one by one, each for itself.

        While nothing fails they run in their order; one that must be tried again may come after later ones.
        """
        return Batch(self._run_all, atomic=False)

    def transaction(self) -> Batch[list[Any]]:
        """Return a batch whose operations run all at one moment, exactly once."""
        return Batch(self._run_transaction, atomic=True)

    def close(self) -> None:
        """End what is under way, have the session closed, and close the connections. May be called twice."""
        self._is_closed = True
        for sockets in self._own_sockets(), *self._others:
            if sockets.process == os.getpid():
                sockets.close()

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

    def _run(self, operation: Operation[T]) -> T:
        if operation.wait is not None:
            return self._read(operation, self._wait(operation.wait))
        (call,) = self._call([operation], operation.patience)
        if call.error is None or (operation.says_nothing and isinstance(call.error, ReplyLost)):
            return self._read(operation, call.reply)
        raise call.error

    def _wait(self, wait: Wait) -> Any:
        """Return the answer to a command that waits. Other threads go on meanwhile: it has its own
        connection, since answers come in order, and its own session, whose other numbers would soon have to
        wait for this one."""
        self._check_open()
        other = self._take_idle()
        reply = None
        try:
            for command in wait.rounds(self._options, time.monotonic):
                (call,) = other.call([command], time.monotonic() + self._patience + command.seconds)
                if call.error is not None:
                    raise call.error
                reply = call.reply
                if not (reply is None or isinstance(reply, NullArray)):
                    break
        except ClientError:
            self._idle.append(other)
            raise
        except BaseException:
            self._others.remove(other)
            other._let_go()  # a server that waits for a connection that is closed takes nothing for it
            raise
        self._idle.append(other)
        return reply

    def _take_idle(self) -> Sockets:
        while self._idle:
            if (other := self._idle.pop()).process == os.getpid():
                return other
        other = self._make_sockets(self._core.server_selector.in_turn())
        self._others.append(other)
        return other

    def _check_open(self) -> None:
        if self._is_closed:
            raise NotApplied("this Clerk is closed")

    def _run_all(self, parts: list[Operation[Any]]) -> list[Any]:
        return [
            self._read(part, call.reply)
            if call.error is None or (part.says_nothing and isinstance(call.error, ReplyLost))
            else call.error
            for part, call in zip(parts, self._call(parts), strict=True)
        ]

    def _run_transaction(self, parts: list[Operation[Any]]) -> list[Any]:
        return self._run(as_transaction(parts)) if parts else []

    def _call(self, parts: list[Operation[Any]], patience: float = inf) -> list[Call]:
        """Have these done, and return their calls with what became of them."""
        self._check_open()
        deadline = time.monotonic() + min(patience, self._patience)
        commands = [part.command for part in parts]
        sockets = self._own_sockets()
        if not sockets.is_entered:
            return sockets.call(commands, deadline)
        # A signal handler or a `__del__` has interrupted this thread in a call, and that has to wait for us.
        with contextlib.closing(self._make_sockets()) as others:
            return others.call(commands, deadline)
