"""Makes `result.get(timeout=...)` end in time during an outage.

Celery looks at that timeout only between its calls to the result backend, each of which may take 120 seconds.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from functools import cache, wraps
from math import inf
from time import monotonic
from typing import Any, Final

from celery import exceptions

from balsadb.redis.errors import NotApplied, OutcomeUnknown
from balsadb.redis.kombu.timeouts import Timed, budget, setting

CALL_SECONDS_MIN: Final = 2.0
"""A stored result is found however short the timeout is, also during a failover."""

_deadline: Final = ContextVar("deadline", default=inf)


def with_deadline[T](wait: Callable[..., T]) -> Callable[..., T]:
    """Wrap a method of a result whose first parameter is `timeout`. Other backends see no change."""

    @wraps(wait)
    def wrapped(self: Any, timeout: float | None = None, *args: Any, **named: Any) -> T:
        own = inf if timeout is None else monotonic() + timeout
        with setting(_deadline, min(own, _deadline.get())):
            return wait(self, timeout, *args, **named)

    return wrapped


class Punctual(Timed):
    """Mixin for the connections of the result backend. A `budget` takes precedence over the deadline."""

    def _seconds_per_call(self) -> float:
        left = _deadline.get() - monotonic() if budget.get() is None else inf
        return min(super()._seconds_per_call(), max(left, CALL_SECONDS_MIN))

    def _do[T](self, work: Coroutine[Any, Any, T]) -> T:
        try:
            return super()._do(work)
        except (NotApplied, OutcomeUnknown) as error:
            if monotonic() < _deadline.get() or budget.get() is not None:
                raise
            raise exceptions.TimeoutError("The operation timed out.") from error  # Celery retries any other


@cache  # each thread or greenlet has a backend of its own
def punctual(kind: type) -> type:
    """Return a connection class with the mixin `Punctual`."""
    return type(kind.__name__, (Punctual, kind), {})
