"""Decides how long the calls of kombu and Celery wait in an outage, which depends on who makes them.

A program that sends a task can handle an error, so all its attempts share one timeout (`Budget`). A worker
can't: it would drop a task's successor, or forget the tasks that it holds. So its calls have no timeout
(`Waiting`). They stay in their session, which outlives an outage of the cluster, and so run exactly once.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Coroutine, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from itertools import count
from math import inf
from time import monotonic, sleep
from typing import Any, Final

from balsadb.redis.connection import Blocking
from balsadb.redis.errors import NotApplied, OutcomeUnknown
from balsadb.redis.failover import TIMEOUT

SOCKET_TIMEOUT: Final = 60.0
"""The broker's default, in seconds. It is long because a send that times out may have an unknown outcome."""
FOREVER: Final = 1e9
RETRY_SECONDS: Final = 1.0
"""Once a timeout is used up, a retry needs a pause of this length, and may take as long."""

_log: Final = logging.getLogger(__name__)


@dataclass
class Budget:
    """One timeout for all attempts at each cluster."""

    seconds_max: float = inf
    timeouts: dict[object, tuple[float, str]] = field(default_factory=dict)
    """When the latest call to each cluster timed out, and its error."""


class Waiting:
    """A caller that waits for the end of an outage."""

    def gives_up(self) -> bool:
        """Tell whether timeouts apply again, because the program is stopping."""
        return False

    def sends_successor(self) -> bool:
        """Tell whether the message being sent continues a task that has ended."""
        return False


budget: Final[ContextVar[Budget | None]] = ContextVar("budget", default=None)
waiting: Final[ContextVar[Waiting | None]] = ContextVar("waiting", default=None)
"""It takes precedence over `budget`."""


@contextlib.contextmanager
def setting[T](variable: ContextVar[T], value: T) -> Iterator[None]:
    """Set a variable for the duration of a block."""
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)


def is_waiting() -> bool:
    """Tell whether the caller waits for the end of an outage."""
    caller = waiting.get()
    return caller is not None and not caller.gives_up()


class Overdue:
    """Watches a step of a waiting caller from the time at which it would have timed out."""

    def __init__(self, at: float) -> None:
        self._at = at
        self._has_warned = False

    def check(self, now: float, is_listening: bool) -> float:
        """Warn once, or end the wait if the worker is stopping. Return when to check again."""
        if now >= self._at:
            if not is_waiting():
                raise OutcomeUnknown("the worker is stopping, and the cluster does not answer")
            if not (self._has_warned or is_listening):
                self._has_warned = True
                _log.warning("The cluster does not answer. Waiting until it is back.")
        return now + RETRY_SECONDS


class Timed(Blocking):
    """Mixin for a connection whose timeout follows `waiting` and `budget`."""

    may_wait = True
    """False if there is another broker to turn to."""
    _begun = -inf
    """When the latest call with a budget began."""

    def connect(self) -> None:
        """Connect. A process that has never reached its cluster fails at once, so a waiting one repeats."""
        for attempt in count():
            try:
                super().connect()
                return
            except NotApplied as error:
                if not (self.may_wait and is_waiting()):
                    raise
                if not attempt:
                    _log.warning("Waiting for the cluster: %s", error)
            sleep(RETRY_SECONDS)

    def _seconds_per_call(self) -> float:
        return self.socket_timeout or TIMEOUT

    def _send_directly(self, commands: list[list[bytes]]) -> bool:
        # If the core takes the commands over, that happens in `_do`, and so with this caller's timeout.
        shared = budget.get()
        if shared is not None and self._servers in shared.timeouts:
            return False
        if not self.is_awaited:
            self._begun = monotonic()
        return super()._send_directly(commands)

    def _do[T](self, work: Coroutine[Any, Any, T]) -> T:
        if self._is_busy:
            return super()._do(work)
        seconds = self._seconds_per_call()
        is_watched = self.may_wait and waiting.get() is not None
        self._conversation.supervise(Overdue(monotonic() + seconds).check if is_watched else None)
        if self.may_wait and is_waiting():
            seconds = FOREVER
        elif (shared := budget.get()) is not None:
            return self._do_within(shared, min(seconds, shared.seconds_max), work)
        self._conversation.set_timeout(seconds)
        return super()._do(work)

    def _do_within[T](self, shared: Budget, seconds: float, work: Coroutine[Any, Any, T]) -> T:
        if self._servers in shared.timeouts:
            failed_at, reason = shared.timeouts[self._servers]
            if monotonic() < failed_at + RETRY_SECONDS and not self.is_awaited:
                work.close()
                raise NotApplied(reason)
            seconds = min(seconds, RETRY_SECONDS)
        self._conversation.set_timeout(seconds)
        if not self.is_awaited:
            self._begun = monotonic()
        try:
            return super()._do(work)
        except (NotApplied, OutcomeUnknown) as error:
            if monotonic() - self._begun >= seconds / 2:  # a quick failure has not used up the timeout
                reason = str(error) if isinstance(error, NotApplied) else "the cluster does not answer"
                shared.timeouts[self._servers] = monotonic(), reason
            raise


def timed(kind: type, may_wait: bool = True) -> Callable[..., Timed]:
    """Return a connection class with the mixin `Timed`."""
    return type(kind.__name__, (Timed, kind), {"may_wait": may_wait})
