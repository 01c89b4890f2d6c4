"""Several operations that are sent together: `clerk.pipeline()` and `clerk.transaction()`.

batch = clerk.transaction()
batch.put("a", "1")
batch.increment("n")
_, n = batch.run()                  # `await batch.run()` with the asyncio Clerk
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any, Self

from balsadb.client.commands import Commands
from balsadb.client.failover.routes import NEAR_COMMANDS, QUICK_READ, route_of
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Command, Kind, Word, to_python, transaction
from balsadb.client.protocol.operations import Operation
from balsadb.errors import CommandError, NotApplied, OutcomeUnknown, ReplyLost


class Batch[R](Commands[Any]):
    """Queues operations; `run` sends them and returns their results in order.

    Each method adds one operation and returns the batch, so calls can be chained. Blocking commands such as
    `blpop` don't block in a batch. Running a batch again repeats all of its operations.
    """

    def __init__(self, run: Callable[[list[Operation[Any]], bool], R], *, atomic: bool) -> None:
        self._run = run
        self._atomic = atomic
        self._operations: list[Operation[Any]] = []

    def __len__(self) -> int:
        return len(self._operations)

    def _add(self, operation: Operation[Any]) -> Self:
        if self._atomic:
            operation = operations.in_transaction(operation)
        self._operations.append(operation.at_once())
        return self

    @staticmethod
    def _as_method(make: Callable[..., Operation[Any]]) -> Callable[..., Any]:
        def add(self: Batch[R], *given: Any, **named: Any) -> Batch[R]:
            return self._add(make(self, *given, **named))

        return add

    def put(
        self,
        key: Word,
        value: Word,
        *,
        ttl: float | timedelta | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
    ) -> Self:
        """Queue `put`. Result: None or, with `nx` or `xx`, whether the key was set."""
        return self._add(operations.put(key, value, ttl, keepttl, nx, xx))

    def append(self, key: Word, value: Word) -> Self:
        """Queue `append`. Result: the new length."""
        return self._add(operations.append(key, value))

    def get(self, key: Word) -> Self:
        """Queue `get`. Result: the value, or None."""
        return self._add(operations.get(key))

    def delete(self, *keys: Word) -> Self:
        """Queue `delete`. Result: the number of keys deleted."""
        return self._add(operations.delete(*keys))

    def exists(self, *keys: Word) -> Self:
        """Queue `exists`. Result: the number of keys that exist."""
        return self._add(operations.exists(*keys))

    def increment(self, key: Word, by: int = 1) -> Self:
        """Queue `increment`. Result: the new value."""
        return self._add(operations.increment(key, by))

    def compare_and_set(
        self, key: Word, old: Word | None, new: Word, *, ttl: float | timedelta | None = None
    ) -> Self:
        """Queue `compare_and_set`. Result: whether the key was set."""
        return self._add(operations.compare_and_set(key, old, new, ttl))

    def mget(self, *keys: Word) -> Self:
        """Queue `mget`. Result: a list of values."""
        return self._add(operations.mget(*keys))

    def mput(self, items: Mapping[Any, Word]) -> Self:
        """Queue `mput`. Result: None."""
        return self._add(operations.mput(items))

    def execute(self, *command: Word) -> Self:
        """Queue any command. Result: its reply."""
        return self._add(operations.execute(*command))

    def run(self, raise_on_error: bool = True) -> R:
        """Send the queued operations and return their results. An empty batch returns an empty list.

        Raises the error of the first operation that has failed, which does not keep the others from running.
        With `raise_on_error=False`, such errors are returned among the results.
        """
        return self._run(self._operations.copy(), raise_on_error)


def in_rounds(parts: list[Operation[Any]]) -> list[list[Operation[Any]]]:
    """Divide a pipeline into rounds, each of which is sent when the one before has its replies.

    The retry of a read must not see a write that follows it. So a few quick reads before a write run in the
    session, where a retry gets the first reply. After any other reads, a write begins a new round.
    """
    kinds = [part.command.kind for part in parts]
    if kinds.count(Kind.READ) in (0, len(parts)):
        return [parts]
    rounds: list[list[Operation[Any]]] = [[]]
    reads: list[Operation[Any]] = []
    for part, kind in zip(parts, kinds, strict=True):
        if kind is Kind.READ:
            reads.append(part)
            continue
        if len(reads) <= NEAR_COMMANDS and all(map(_is_quick, reads)):
            rounds[-1] += [*map(_in_session, reads), part]
        else:
            rounds[-1] += reads
            rounds.append([part])
        reads = []
    rounds[-1] += reads
    return rounds


def _is_quick(read: Operation[Any]) -> bool:
    return route_of([read.command.name]) == QUICK_READ and not read.command.is_long_read


def _in_session(read: Operation[Any]) -> Operation[Any]:
    return Operation(Command(Kind.ONCE, read.command.count, read.command.body), read.read)


def read_all(
    parts: list[Operation[Any]], answers: list[Any], read: Callable[[Operation[Any], Any], Any], raises: bool
) -> list[Any]:
    """Convert the replies to a pipeline with `read`. Unless `raises`, exceptions stay among the results."""
    results = []
    has_failed = False
    for part, answer in zip(parts, answers, strict=True):
        if not isinstance(answer, BaseException):
            results.append(read(part, answer))
        elif part.reply_optional and isinstance(answer, ReplyLost):
            results.append(read(part, None))
        else:
            results.append(answer)
            has_failed = True
    return checked(parts, results) if has_failed and raises else results


def checked(parts: list[Operation[Any]], results: list[Any]) -> list[Any]:
    """Return the results of a batch, or raise its first error.

    `NotApplied` invites a retry of the whole batch, so it is raised only if none of the writes can have run.
    """
    error = next((result for result in results if isinstance(result, BaseException)), None)
    if error is None:
        return results
    if isinstance(error, NotApplied):
        for part, result in zip(parts, results, strict=True):
            if part.command.kind is not Kind.READ and not isinstance(result, NotApplied):
                raise OutcomeUnknown(f"a part of the pipeline may have run: {error}") from error
    raise error


def as_transaction(parts: list[Operation[Any]]) -> Operation[list[Any]]:
    """Combine operations into one transaction."""

    def read(reply: Any) -> list[Any]:
        answers = to_python(reply)
        return [
            answer if isinstance(answer, CommandError) else part.read(answer)
            for part, answer in zip(parts, answers, strict=True)
        ]

    return Operation(transaction([part.command for part in parts]), read)
