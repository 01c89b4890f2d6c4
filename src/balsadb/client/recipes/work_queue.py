"""A job queue with at-least-once delivery, so that jobs survive their consumers.

A delivered job stays in the queue, hidden for the visibility timeout, until its consumer acknowledges it. If
the consumer dies first, the job is redelivered. After the last attempt it moves to the dead-letter queue.
"""

from __future__ import annotations

from datetime import timedelta
from typing import Final, Generic

from balsadb.client.commands.conversions import Value
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word, to_bytes
from balsadb.client.protocol.history import Pin
from balsadb.client.protocol.operations import Operation, as_it_is, ask
from balsadb.client.recipes.clock import now
from balsadb.client.recipes.job import Job
from balsadb.client.recipes.steps import (
    EXEMPT,
    GRACE,
    NOW,
    PASS_ON,
    AnyClerk,
    InSteps,
    Recipe,
    Steps,
    enduring,
    interruptible,
    key,
    message,
    milliseconds,
    run,
    until,
)
from balsadb.errors import NotApplied, OutcomeUnknown, SessionExpired, UsageError

# A queue has four keys: a sorted set of job ids, scored by when each job can next be delivered; a hash of job
# values and attempt counts; a list of wake-up messages; and a flag that is set while consumers wait.
_ADD: Final = (
    NOW
    + """
local function add(keys, due, values)
  -- Ids only increase: they order jobs that are due at the same time, and must never be reused.
  local id = math.max(now * 1000, (redis.call('HGET', keys[2], 'last') or 0) + 1)
  local ids, fields, dues = {}, {}, {}
  for i, value in ipairs(values) do
    ids[i] = string.format('%.0f', id + i)
    fields[2 * i - 1], fields[2 * i] = ids[i], value
    dues[2 * i - 1], dues[2 * i] = due, ids[i]
  end
  redis.call('HSET', keys[2], 'last', ids[#ids], unpack(fields))
  redis.call('HPEXPIRE', keys[2], 60000, 'FIELDS', 1, 'last')
  redis.call('ZADD', keys[1], unpack(dues))
  if redis.call('EXISTS', keys[4]) == 1 then
    redis.call('RPUSH', keys[3], unpack(ids))
    redis.call('PEXPIRE', keys[3], 15000)
  end
end
"""
)

_PUT: Final = (
    _ADD
    + """
add(KEYS, now + table.remove(ARGV, 1), ARGV)
"""
)
_PUT_MAX: Final = 1000
"""Maximum number of jobs that one script adds atomically."""

_TAKE: Final = (
    EXEMPT
    + _ADD
    + """
-- KEYS: the keys of the queue, then those of its dead-letter queue.
-- ARGV: the visibility timeout in ms, and the maximum number of attempts.
for _ = 1, 100 do
  local id, due = unpack(redis.call('ZRANGE', KEYS[1], 0, 0, 'WITHSCORES'))
  if not id or tonumber(due) > now then
    redis.call('SET', KEYS[4], '', 'PX', 15000)
    redis.call('DEL', KEYS[3])
    return {'', math.min(10000, (due or now + 10000) - now)}
  end
  local attempt = redis.call('HINCRBY', KEYS[2], id .. ':attempts', 1)
  local value = redis.call('HGET', KEYS[2], id)
  if attempt <= tonumber(ARGV[2]) then
    redis.call('ZADD', KEYS[1], now + ARGV[1], id)
    return {id, attempt, value}
  end
  redis.call('ZREM', KEYS[1], id)
  redis.call('HDEL', KEYS[2], id, id .. ':attempts', id .. ':returned')
  add({unpack(KEYS, 5)}, now, {value})
end
return {'', 1}
"""
)


class WorkQueue(Recipe[AnyClerk], Generic[AnyClerk, Text]):
    """A job queue with visibility timeouts, retries and a dead-letter queue: `clerk.queue("name")`."""

    def __init__(
        self,
        clerk: AnyClerk,
        name: Word,
        *,
        visibility: float | timedelta = 30.0,
        attempts: int = 5,
        dead_letters: Word | None = None,
    ) -> None:
        super().__init__(clerk)
        if type(attempts) is not int or attempts < 1:
            raise UsageError(f"attempts: {attempts!r} is not a number of attempts")
        self.name = name
        self._visibility_ms = milliseconds("visibility", visibility)
        self._attempts = attempts
        self._keys = _keys(name)
        self._dead = _keys(to_bytes(name) + b":dead" if dead_letters is None else dead_letters)

    @InSteps
    def put(self, *values: Value, delay: float | timedelta = 0) -> Steps[None]:
        """Add jobs, to be delivered in this order once `delay` seconds have passed."""
        delay_ms = milliseconds("delay", delay, least=0)
        for at in range(0, len(values), _PUT_MAX):
            yield run(_PUT, self._keys, delay_ms, *values[at : at + _PUT_MAX])

    @InSteps
    def get(self, timeout: float | None = None) -> Steps[Job[AnyClerk, Text] | None]:
        """Return the next job, waiting up to `timeout` seconds (None: forever). Return None on timeout."""
        end = until(timeout)
        while True:
            ends_at = now() + self._visibility_ms / 1000
            pin = Pin(is_fixed=False)
            taking = run(_TAKE, [*self._keys, *self._dead], self._visibility_ms, self._attempts)
            try:
                id, number, *value = yield enduring(taking.pinned(pin), end)
            except SessionExpired:
                continue  # a job that it may have taken is delivered again
            if id:
                job: Job[AnyClerk, Text] = Job(self, ends_at, id, number, value[0], pin)
                if (yield from job._refresh()):
                    return job
                continue  # the reply was so late that another consumer has the job
            left = end - now()
            if left <= 0:
                return None
            waiting = message(self._keys[2], min(left, number / 1000), end, left + GRACE)
            try:
                yield from interruptible(self._clerk, waiting, self._pass_on)
            except NotApplied, OutcomeUnknown:
                if now() < end:
                    raise
                return None

    def _pass_on(self) -> Operation[None]:
        return run(PASS_ON, [self._keys[2]])

    @InSteps
    def qsize(self) -> Steps[int]:
        """Return the number of unacknowledged jobs, including those that consumers are working on."""
        return int((yield ask(as_it_is, b"ZCARD", self._keys[0])))


def _keys(name: Word) -> list[bytes]:
    return [key(kind, name) for kind in ("queue", "queue-jobs", "queue-messages", "queue-waiting")]
