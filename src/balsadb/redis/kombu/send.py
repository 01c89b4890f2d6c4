"""Queues a message at most once, however often kombu retries.

kombu retries a send on a new connection, and so in a new session. Here its retries end as soon as an attempt
may have queued the message. A sender that must not fail keeps waiting for that attempt instead.
"""

from __future__ import annotations

import contextlib
import inspect
import logging
import traceback
from collections.abc import Callable
from contextvars import ContextVar
from functools import wraps
from math import inf
from time import monotonic, sleep
from types import CodeType
from typing import Any, Final, NoReturn

import kombu
import redis
from kombu.exceptions import OperationalError
from kombu.transport import redis as theirs
from kombu.utils.json import dumps

from balsadb import errors
from balsadb.redis.errors import NotApplied, OutcomeUnknown
from balsadb.redis.kombu.limits import is_out_of_room
from balsadb.redis.kombu.receipts import KEY, receipt_for
from balsadb.redis.kombu.take import REFUSED_SECONDS
from balsadb.redis.kombu.timeouts import RETRY_SECONDS, Budget, Waiting, budget, is_waiting, setting, waiting

_ensure_of_kombu: Final = kombu.Connection.ensure
_retries_forever: Final = ContextVar("retries_forever", default=False)
_copies: Final[ContextVar[list[str] | None]] = ContextVar("copies", default=None)
"""The queues that have got the message being sent."""
_parts: Final[ContextVar[set[str] | None]] = ContextVar("parts", default=None)
"""The queues that have got any message of an `as_one_send`."""

_log: Final = logging.getLogger(__name__)


class PerhapsSent(OutcomeUnknown):
    """A message may be in some or all of its queues, so it must not be sent again."""


def ensure(
    client: Any,
    obj: Any,
    fun: Callable[..., Any],
    errback: Any = None,
    max_retries: int | None = None,
    *intervals: Any,
    **policy: Any,
) -> Callable[..., Any]:
    """Wrap a function so that it is retried. This replaces kombu's method; other transports see no change."""

    @wraps(fun, updated=())
    def attempt(*args: Any, **named: Any) -> Any:
        try:
            return fun(*args, **named)
        except PerhapsSent as error:
            return error  # a policy may retry any exception
        except NotApplied as error:
            if waiting.get() is None or is_waiting():
                raise
            # A worker is stopping, and would retry its heartbeat forever.
            raise OperationalError(str(error)) from error

    retried = _ensure_of_kombu(client, obj, attempt, errback, max_retries, *intervals, **policy)

    @wraps(retried)
    def ensured(*args: Any, **named: Any) -> Any:
        shared = budget.get() or (Budget() if isinstance(obj, kombu.Producer) else None)
        with setting(budget, shared), setting(_retries_forever, max_retries is None):
            result = retried(*args, **named)
        if isinstance(result, PerhapsSent):
            raise OperationalError(str(result)) from result
        return result

    return ensured


def as_one_send(send: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a function that sends several messages, so that its error speaks for all of them."""

    @wraps(send)
    def wrapped(*args: Any, **named: Any) -> Any:
        if _parts.get() is not None:
            return send(*args, **named)
        parts: set[str] = set()
        try:
            with setting(_parts, parts):
                return send(*args, **named)
        except (OperationalError, redis.RedisError) as error:
            if parts:
                _fail_in_part("some of the messages are queued, and the others perhaps not", error)
            raise

    return wrapped


def as_part_of(whole: CodeType, send: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a step of `whole`, for a call that began without `as_one_send`, and has loaded the transport."""

    @wraps(send)
    def wrapped(*args: Any, **named: Any) -> Any:
        try:
            return send(*args, **named)
        except (OperationalError, redis.RedisError) as error:
            callers = traceback.walk_stack(inspect.currentframe())
            if _parts.get() is None and any(frame.f_code is whole for frame, _ in callers):
                _fail_in_part("some of the messages may be queued", error)
            raise

    return wrapped


def _fail_in_part(text: str, error: Exception) -> NoReturn:
    partly = PerhapsSent(text)
    partly.__cause__ = error
    raise OperationalError(text) from partly


class Sending(theirs.Channel):
    """kombu's Redis channel, whose errors say whether a message may be queued."""

    _no_receipts_until = -inf

    @property
    def may_wait(self) -> bool:
        """Tell whether this is the only broker. Otherwise a timeout leads to the next one."""
        return len(self.connection.client.alt) < 2

    def basic_publish(self, message: Any, exchange: str, routing_key: str, **named: Any) -> Any:
        """Send a message to its queues."""
        copies: list[str] = []
        caller = waiting.get() or (Waiting() if _retries_forever.get() else None)
        try:
            with setting(_copies, copies), setting(waiting, caller):
                return super().basic_publish(message, exchange, routing_key, **named)
        except redis.RedisError as error:
            if not (copies or isinstance(error, OutcomeUnknown)):
                raise
            text = f"the message is in {', '.join(copies)}, and perhaps not in its other queues"
            # Celery 5.7 sends a successor again after any error of redis-py or kombu.
            kind = errors.OutcomeUnknown if caller and caller.sends_successor() else PerhapsSent
            raise kind(text if copies else str(error)) from error

    def _put(self, queue: str, message: Any, **named: Any) -> None:
        copies = _copies.get()
        if copies is None or "_publish_batch" in named:  # a requeue, or a batch, which is never retried
            super()._put(queue, message, **named)
            return
        if is_waiting():
            self._put_patiently(queue, message)
        else:
            super()._put(queue, message, **named)
        copies.append(queue)
        if (parts := _parts.get()) is not None:
            parts.add(queue)

    def _put_patiently(self, queue: str, message: Any) -> None:
        caller = waiting.get()
        is_successor = caller is not None and caller.sends_successor()
        while True:
            try:
                if not self._put_with_receipt(queue, message, is_successor):
                    super()._put(queue, message)
                return
            except redis.RedisError as error:
                passes = isinstance(error, NotApplied) or (is_successor and is_out_of_room(error))
                if not (passes and self.may_wait and is_waiting()):
                    raise
            sleep(RETRY_SECONDS)

    def _put_with_receipt(self, queue: str, message: Any, is_exempt: bool) -> bool:
        """Push a message. Return False, with nothing done, if the cluster refuses the script."""
        if monotonic() < self._no_receipts_until:
            return False
        with self.conn_or_acquire() as client:
            try:
                self._push_until_known(client, queue, message, is_exempt)
            except redis.ResponseError as error:
                if is_out_of_room(error):
                    raise
                if self._no_receipts_until == -inf:
                    _log.warning(
                        "Messages are sent without a receipt in %s. The cluster said: %s", KEY, error
                    )
                self._no_receipts_until = monotonic() + REFUSED_SECONDS
                return False
            if hasattr(self, "_maybe_update_queues_expire"):  # kombu 5.7
                with contextlib.suppress(redis.RedisError):  # the message is sent nevertheless
                    self._maybe_update_queues_expire(client, queue)
        return True

    def _push_until_known(self, client: Any, queue: str, message: Any, is_exempt: bool) -> None:
        key = self._q_for_pri(queue, self._get_message_priority(message, reverse=False))
        unknown: OutcomeUnknown | None = None
        with receipt_for(queue, message) as receipt:
            while True:
                try:
                    receipt.push(client, self.global_keyprefix, key, dumps(message), is_exempt)
                    return
                except redis.RedisError as error:
                    unknown = error if isinstance(error, OutcomeUnknown) else unknown
                    if unknown is None:
                        raise
                    if not (isinstance(error, NotApplied | OutcomeUnknown) and is_waiting()):
                        raise unknown from None
                sleep(RETRY_SECONDS)
