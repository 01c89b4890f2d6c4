"""Descriptors that define a command once for `Clerk`, `BlockingClerk` and `Batch`.

    class Lists(Generic[Text]):
        @Method
        def llen(self, name: Word) -> Operation[int]:

A function that returns an operation becomes a method that runs it. `clerk.llen("l")` returns an `int` on a
`BlockingClerk` and a coroutine on a `Clerk`; on a `Batch` it queues the operation and returns the batch. The
`__get__` overloads tell type checkers so. When one of the three classes is created, `CommandHost` replaces
the descriptors with plain functions, which are faster to call.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator
from functools import wraps
from typing import TYPE_CHECKING, Any, Concatenate, overload

from balsadb.client.protocol.operations import Operation

if TYPE_CHECKING:
    from balsadb.client.aio import Clerk
    from balsadb.client.batch import Batch
    from balsadb.client.blocking import BlockingClerk


class Method[**P, T]:
    """Decorator that turns a function returning an `Operation` into a method that runs the operation."""

    def __init__(self, make: Callable[Concatenate[Any, P], Operation[T]]) -> None:
        self.make = make

    if TYPE_CHECKING:

        @overload
        def __get__(self, owner: Clerk[Any], kind: Any = None) -> Callable[P, Coroutine[Any, Any, T]]: ...
        @overload
        def __get__(self, owner: BlockingClerk[Any], kind: Any = None) -> Callable[P, T]: ...
        @overload
        def __get__[AnyBatch: Batch[Any]](
            self, owner: AnyBatch, kind: Any = None
        ) -> Callable[P, AnyBatch]: ...
        def __get__(self, owner: Any, kind: Any = None) -> Any: ...


class Scan[**P, T]:
    """Decorator for a method that iterates over the results of a cursor-based command.

    The decorated function returns a callable that builds the operation for a given cursor. Each operation's
    result is (next cursor, page).
    """

    def __init__(
        self, make: Callable[Concatenate[Any, P], Callable[[int], Operation[tuple[int, Iterable[T]]]]]
    ) -> None:
        self.make = make

    if TYPE_CHECKING:

        @overload
        def __get__(self, owner: Clerk[Any], kind: Any = None) -> Callable[P, AsyncIterator[T]]: ...
        @overload
        def __get__(self, owner: BlockingClerk[Any], kind: Any = None) -> Callable[P, Iterator[T]]: ...
        def __get__(self, owner: Any, kind: Any = None) -> Any: ...


class CommandHost:
    """Base of the classes that expose the commands.

    A subclass defines `_as_method`, and also `_as_scan` if it supports the iterating methods.
    """

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        own = vars(cls)
        for kind, run in (Method, own.get("_as_method")), (Scan, own.get("_as_scan")):
            # Skip a kind of method for which this class defines no `_as_method` or `_as_scan` itself: the
            # class inherits those methods, or does not support them.
            if run is None:
                continue
            for base in cls.__mro__:
                for name, found in list(vars(base).items()):
                    if isinstance(found, kind):
                        setattr(cls, name, wraps(found.make)(run.__func__(found.make)))
