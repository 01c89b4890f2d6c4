"""One delivery of a job to a consumer: keeping the job hidden, acknowledging it and returning it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from typing import Any, Final, Generic, Protocol
from weakref import ref

from balsadb.client.front import Text
from balsadb.client.protocol.encoding import to_text
from balsadb.client.protocol.history import Pin
from balsadb.client.protocol.operations import Operation, ask
from balsadb.client.recipes.clock import now
from balsadb.client.recipes.renewal import is_short, renew
from balsadb.client.recipes.steps import (
    EXEMPT,
    NOW,
    AnyClerk,
    InSteps,
    Managed,
    Steps,
    milliseconds,
    under_lease,
)
from balsadb.errors import ClientError, LeaseLost, NotApplied, OutcomeUnknown, UsageError

_SETTLE: Final = (
    EXEMPT
    + NOW
    + """
-- KEYS: the keys of the queue. ARGV: the job's id, the number of the attempt, the action, and a time in ms.
local id, attempt, action = ARGV[1], ARGV[2], ARGV[3]
local latest, returned = redis.call('HGET', KEYS[2], id .. ':attempts'), id .. ':returned'
if not latest then return -1 end
if latest ~= attempt then return 0 end
if action == 'ack' then
  redis.call('ZREM', KEYS[1], id)
  redis.call('HDEL', KEYS[2], id, id .. ':attempts', returned)
  return 1
end
if action == 'retry' then
  -- This keeps a renewal that is still on its way from hiding the job again. It expires, because consumers
  -- of 0.5.0 don't delete it. A consumer whose ACL lacks these two commands does without it.
  redis.pcall('HSET', KEYS[2], returned, attempt)
  redis.pcall('HPEXPIRE', KEYS[2], 60000, 'FIELDS', 1, returned)
elseif redis.call('HGET', KEYS[2], returned) == attempt then
  return -2
elseif action == 'renew' then
  redis.call('ZADD', KEYS[1], 'GT', now + ARGV[4], id)
  return 1
end
redis.call('ZADD', KEYS[1], now + ARGV[4], id)
if redis.call('EXISTS', KEYS[4]) == 1 then
  redis.call('RPUSH', KEYS[3], id)
  redis.call('PEXPIRE', KEYS[3], 15000)
end
return 1
"""
)
_DONE: Final = 1
_GONE: Final = -1
_RETURNED: Final = -2
"""Replies of the script. 0 means that the job has been delivered again."""

_ACKNOWLEDGED: Final = "acknowledged"
_PUT_BACK: Final = "returned to its queue"


class Source(Protocol):
    """What a job needs of its `WorkQueue`."""

    _clerk: Any
    _keys: list[bytes]
    _visibility_ms: int


class Job(Managed[AnyClerk], Generic[AnyClerk, Text]):
    """A job received from a `WorkQueue`.

    `with job:` keeps the job hidden while the block runs. It then acknowledges the job, unless the block
    raises or has called `ack` or `retry`.
    """

    def __init__(
        self, queue: Source, ends_at: float, id: str, attempt: int, value: Text, pin: Pin | None = None
    ) -> None:
        super().__init__(queue._clerk)
        self._queue = queue
        self._pin = pin or Pin()
        self._pin.is_fixed = True
        self._stop: Callable[[], object] = lambda: None
        """Stops the background renewal."""
        self._blocks = 0
        """The number of open `with` blocks."""
        self._outcome = ""
        """How the servers have confirmed that this consumer settled the job; empty until then."""
        self._wants_retry = False
        """Whether `retry` was called. Even if that call failed, no block may acknowledge the job."""
        self._possible_acks = 0
        """The number of acknowledgements that may have taken effect."""
        self.ends_at = ends_at
        self.id = id
        """The job's id. Ids increase within a queue."""
        self.attempt = attempt
        """How many times the job has been delivered, including this time."""
        self.value: Text = value

    @InSteps
    def ack(self) -> Steps[None]:
        """Acknowledge the job, which deletes it. Raises `LeaseLost` if it has been redelivered.

        A second call does nothing. Raises `UsageError` after `retry`.
        """
        return self._ack()

    def _ack(self) -> Steps[None]:
        if self._outcome == _ACKNOWLEDGED:
            return
        self._check_open()
        self._possible_acks += 1
        try:
            reply = yield from under_lease(self._asking(int, "ack"))
        except NotApplied:
            self._possible_acks -= 1
            raise
        if reply != _DONE:
            self._possible_acks -= 1
            if not self._is_acknowledged(reply):
                raise self._lost()
        self._outcome = _ACKNOWLEDGED
        self._stop()

    @InSteps
    def retry(self, delay: float | timedelta = 0) -> Steps[None]:
        """Return the job to the queue, to be redelivered after `delay` seconds.

        A second call changes the delay if the job still waits. Raises `UsageError` after `ack`.
        """
        self._wants_retry = True  # at the call: a task that runs the steps may begin after the block's end
        return self._retry(milliseconds("delay", delay, least=0))

    def _retry(self, delay_ms: int) -> Steps[None]:
        if self._outcome != _PUT_BACK:
            self._check_open()
        self._stop()
        reply = yield from under_lease(self._asking(int, "retry", delay_ms))
        if self._outcome != _PUT_BACK:
            self._check(reply)
            self._outcome = _PUT_BACK

    @InSteps
    def extend(self, seconds: float | timedelta) -> Steps[None]:
        """Keep the job hidden until `seconds` from now; inside `with job:`, for at least that long.

        Raises `UsageError` after `ack` or `retry`, as `with job:` does.
        """
        return self._hide(milliseconds("seconds", seconds), may_shorten=not self._blocks)

    def _hide(self, duration_ms: int, may_shorten: bool) -> Steps[None]:
        self._check_open()
        ends_at = now() + duration_ms / 1000
        if may_shorten:
            self.ends_at = min(self.ends_at, ends_at)
        hiding = self._asking(int, "extend" if may_shorten else "renew", duration_ms)
        self._check((yield from under_lease(hiding)))
        self.ends_at = max(self.ends_at, ends_at)

    def _refresh(self) -> Steps[bool]:
        """Renew the lease now if little is left of it. Return False if another consumer has taken the job."""
        visibility_ms = self._queue._visibility_ms
        if is_short(self.ends_at, visibility_ms / 1000):
            with suppress(ClientError):  # the job may still be ours
                try:
                    yield from self._hide(visibility_ms, may_shorten=False)
                except LeaseLost:
                    return False
        return not self._pin.is_broken

    def _enter(self) -> Steps[None]:
        """Keep renewing the job's visibility timeout while the `with` block runs."""
        self._check_open()
        if self._wants_retry:
            raise UsageError(f"job {to_text(self.id)} has been {_PUT_BACK}")
        if not (yield from self._refresh()):
            raise self._lost()
        self._blocks += 1
        if self._blocks == 1:
            visibility_ms = self._queue._visibility_ms
            extension = self._asking(lambda reply: reply == _DONE, "renew", visibility_ms)
            renewal = renew(ref(self), extension, visibility_ms / 1000, outlasts=True)
            self._stop = self._clerk._follow_aside(renewal)

    def _leave(self, error: BaseException | None) -> Steps[None]:
        self._blocks = max(0, self._blocks - 1)
        try:
            if error is None and not self._wants_retry:
                yield from self._ack()
        finally:
            if not self._blocks:
                self._stop()

    def _asking[T](self, read: Callable[[Any], T], action: str, duration_ms: int = 0) -> Operation[T]:
        keys = self._queue._keys
        asking = ask(read, b"EVAL", _SETTLE, len(keys), *keys, self.id, self.attempt, action, duration_ms)
        asking.renews = action in ("extend", "renew")
        return asking.pinned(self._pin)

    def _check(self, reply: int) -> None:
        """Raise the error for a reply that refuses a change. It may reveal how an earlier call has ended."""
        if reply == _DONE:
            return
        if self._is_acknowledged(reply):
            self._outcome = _ACKNOWLEDGED
        elif reply == _RETURNED:
            self._outcome = _PUT_BACK
        self._check_open()
        raise self._lost()

    def _is_acknowledged(self, reply: int) -> bool:
        """Tell whether a refusal is due to an earlier `ack`. Raises `OutcomeUnknown` if it may be."""
        if reply != _GONE or not self._possible_acks:
            return False
        if self._outcome == _ACKNOWLEDGED or (now() < self.ends_at and not self._wants_retry):
            return True
        raise OutcomeUnknown(
            f"job {to_text(self.id)} is gone: by an earlier ack, or by another consumer after its time"
        )

    def _check_open(self) -> None:
        if self._outcome:
            raise UsageError(f"job {to_text(self.id)} has been {self._outcome}")

    def _lost(self) -> LeaseLost:
        return LeaseLost(f"the time for job {to_text(self.id)} is over, and another consumer has taken it")
