"""Lets a recipe be written once for `Clerk` and `BlockingClerk`, as a generator of steps.

    class Lock(Recipe[AnyClerk]):
        @InSteps
        def release(self) -> Steps[bool]:
            return bool((yield run(RELEASE, ...)))

The generator yields operations and receives their results or exceptions; a yielded number is a sleep in
seconds. `lock.release()` returns a `bool` with a `BlockingClerk`, and a coroutine with a `Clerk`.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from contextlib import suppress
from datetime import timedelta
from functools import wraps
from math import ceil, inf
from typing import TYPE_CHECKING, Any, Concatenate, Final, TypeVar, overload

from balsadb.client.commands.conversions import Value
from balsadb.client.protocol.encoding import Word, to_bytes
from balsadb.client.protocol.operations import Operation, as_it_is, ask
from balsadb.client.recipes.clock import now
from balsadb.errors import (
    ClientError,
    CommandError,
    LeaseLost,
    NotApplied,
    OutcomeUnknown,
    SessionExpired,
    UsageError,
)

if TYPE_CHECKING:
    from balsadb.client.aio import Clerk
    from balsadb.client.blocking import BlockingClerk

AnyClerk = TypeVar("AnyClerk")
"""`Clerk` or `BlockingClerk`."""

type Steps[T] = Generator[Operation[Any] | float, Any, T]
"""A recipe's generator: it yields operations to run or seconds to sleep, and returns the result T."""


class Recipe[AnyClerk]:
    """Base of the recipes (locks, queues, ...), which work with both `Clerk` and `BlockingClerk`."""

    def __init__(self, clerk: AnyClerk) -> None:
        self._clerk: Any = clerk


class InSteps[**P, T]:
    """Turns a generator of steps into a recipe's method, as `Method` does for a single command."""

    def __init__(self, steps: Callable[Concatenate[Any, P], Steps[T]]) -> None:
        self._steps = steps

    if TYPE_CHECKING:

        @overload
        def __get__(
            self, owner: Recipe[Clerk[Any]], kind: Any = None
        ) -> Callable[P, Coroutine[Any, Any, T]]: ...
        @overload
        def __get__(self, owner: Recipe[BlockingClerk[Any]], kind: Any = None) -> Callable[P, T]: ...
        def __get__(self, owner: Any, kind: Any = None) -> Any: ...

    else:

        def __get__(self, owner: Recipe[Any] | None, kind: Any = None) -> Callable[..., Any]:
            if owner is None:
                return self._steps

            @wraps(self._steps)
            def follow(*given: Any, **named: Any) -> Any:
                return owner._clerk._follow(self._steps(owner, *given, **named))

            return follow


class Managed(Recipe[AnyClerk]):
    """A recipe that is a context manager, for `with` or `async with`."""

    def _enter(self) -> Steps[object]:
        """Return the steps to run on entering the `with` block."""
        raise NotImplementedError

    def _leave(self, error: BaseException | None) -> Steps[object]:
        """Return the steps to run after the `with` block; `error` is the exception that ended it, if any."""
        raise NotImplementedError

    def __enter__[Blocking: Managed[BlockingClerk[Any]]](self: Blocking) -> Blocking:
        if self._clerk._is_async:
            raise UsageError("what an asyncio Clerk makes wants `async with`")
        self._clerk._follow(self._enter())
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self._clerk._follow(self._leave(error))

    async def __aenter__[Async: Managed[Clerk[Any]]](self: Async) -> Async:
        if not self._clerk._is_async:
            raise UsageError("what a BlockingClerk makes wants `with`")
        await self._clerk._follow(self._enter())
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        await self._clerk._follow(self._leave(error))


# --------------------------------------------------------------------- what recipes share


EXEMPT: Final = "#!lua flags=allow-oom\n"
"""First line of a script that also runs at `maxmemory` and with full disks.

It is for scripts that renew, release, consume or wait. They add a few bytes for each client at most, and room
returns only if they run."""

NOW: Final = """
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
"""
"""Script prelude that sets `now` to log time in milliseconds."""


def run(script: str, keys: list[bytes], *arguments: Value) -> Operation[Any]:
    """Return the operation that runs a script, atomically and exactly once."""
    return ask(as_it_is, b"EVAL", script, len(keys), *keys, *arguments)


def only[T](operation: Operation[T]) -> Steps[T]:
    """Return a generator that runs one operation and returns its result."""
    result: T = yield operation
    return result


def interruptible[T](clerk: Any, steps: Steps[T], undo: Callable[[], Operation[Any]]) -> Steps[T]:
    """Run `steps`, and `clean_up` with `undo` if the caller is cancelled or interrupted meanwhile.

    A `ClientError` does not trigger `undo`. Whatever `steps` acquired is released anyway when its lease
    expires. Don't nest these, since the caller would wait for each cleanup in turn.
    """
    try:
        return (yield from steps)
    except ClientError, GeneratorExit:
        raise
    except BaseException:
        yield from clean_up(clerk, undo)
        raise


def clean_up(clerk: Any, undo: Callable[[], Operation[Any]]) -> Steps[None]:
    """Give back what a cancelled caller may hold. The operation must be safe to run twice.

    The caller waits for `close_timeout` at most. After that the operation is repeated in the background, so
    that it still outlasts a failover.
    """
    first = undo()
    first.patience = clerk._options.close_timeout
    with suppress(ClientError):
        try:
            yield first
        except NotApplied, OutcomeUnknown:
            if not clerk._is_closed:
                clerk._follow_aside(_unobserved(undo()))


def _unobserved(operation: Operation[Any]) -> Steps[None]:
    with suppress(ClientError):
        yield operation


def enduring[T](operation: Operation[T], end: float) -> Operation[T]:
    """Make a step of a wait outlast an outage until `end`, when the wait itself ends."""
    operation.endurance = end - now()
    return operation


def under_lease[T](operation: Operation[T]) -> Steps[T]:
    """Run a pinned operation. Raises `LeaseLost` if the history that has granted the lease is over."""
    try:
        return (yield from only(operation))
    except CommandError:
        if operation.command.pin is not None and operation.command.pin.is_broken:
            raise LeaseLost("the lease has ended, because the cluster was restored or replaced") from None
        raise


GRACE: Final = 0.5
"""How many seconds after its timeout a waiter stops expecting a message. That is safe, because a message
grants nothing. A request that may take a job or a lease is never cut short, since nobody would hold them."""


def message(messages: bytes, seconds: float, end: float, patience: float = inf) -> Steps[Any]:
    """Wait up to `seconds` for a wake-up message on the list `messages`.

    In an outage this raises, not before `end`, and after `patience` seconds at the latest.
    """
    popping = ask(lambda reply: reply and reply[1], b"BLPOP", messages, max(0.001, seconds))
    popping.patience = patience
    try:
        return (yield enduring(popping, end))
    except SessionExpired:
        return None


PASS_ON: Final = EXEMPT + "redis.call('RPUSH', KEYS[1], '') redis.call('PEXPIRE', KEYS[1], 15000)"
"""Script for a cancelled waiter, whose pop may have consumed a `message`: pushes another for the others."""


YEARS: Final = 1e9
"""Upper limit for durations, in seconds."""


def key(kind: str, name: Word) -> bytes:
    """Return the database key `balsadb:KIND:NAME`, under which a recipe stores its data."""
    return b"balsadb:%b:%b" % (kind.encode(), to_bytes(name))


def milliseconds(what: str, seconds: float | timedelta, least: int = 1) -> int:
    """Validate a duration and convert it to milliseconds; `what` names it in errors."""
    number = seconds.total_seconds() if isinstance(seconds, timedelta) else seconds
    if isinstance(number, bool) or not isinstance(number, int | float) or not 0 <= number < YEARS:
        raise UsageError(f"{what}: {seconds!r} is not a time in seconds, nor a timedelta")
    if (duration := ceil(number * 1000)) < least:
        raise UsageError(f"{what}: it must be above 0")
    return duration


def until(timeout: float | None) -> float:
    """Return the deadline for `timeout`. None, or a negative value as in `threading`, means never."""
    return inf if timeout is None or timeout < 0 else now() + timeout
