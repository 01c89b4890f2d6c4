"""A sliding-window rate limiter that all clients share."""

from __future__ import annotations

import os
from datetime import timedelta
from typing import Final, NamedTuple

from balsadb.client.protocol.encoding import Word
from balsadb.client.recipes.steps import NOW, AnyClerk, InSteps, Recipe, Steps, key, milliseconds, run
from balsadb.errors import UsageError

_HIT: Final = (
    NOW
    + """
-- KEYS: a sorted set of the admitted requests, scored by time.
-- ARGV: the limit, the window in ms, and a unique id for each unit that is requested.
local limit, per, cost = tonumber(ARGV[1]), tonumber(ARGV[2]), #ARGV - 2
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - per)
local left = limit - redis.call('ZCARD', KEYS[1])
if left < cost then
  local last = redis.call('ZRANGE', KEYS[1], cost - left - 1, cost - left - 1, 'WITHSCORES')
  return {0, left, last[2] + per - now}
end
-- A script that has written may finish in a full database. So a window in use goes on, since `limit` bounds
-- its size, while a new one needs room.
redis.call('PEXPIRE', KEYS[1], per)
for i = 3, #ARGV do redis.call('ZADD', KEYS[1], now, ARGV[i]) end
redis.call('PEXPIRE', KEYS[1], per)
return {1, left - cost, 0}
"""
)


class Admission(NamedTuple):
    """The result of `RateLimit.hit`. It is truthy if the hit was admitted: `if limit.hit(): ...`."""

    admitted: bool
    remaining: int
    """How many more hits the limit allows right now."""
    retry_after: float
    """Seconds until a rejected hit would be admitted, barring other hits; 0 if this hit was admitted."""

    def __bool__(self) -> bool:
        return self.admitted


class RateLimit(Recipe[AnyClerk]):
    """A sliding-window rate limiter: `clerk.rate_limit("mails", 100, per=60)`."""

    def __init__(self, clerk: AnyClerk, name: Word, limit: int, per: float | timedelta = 1.0) -> None:
        super().__init__(clerk)
        if type(limit) is not int or limit < 1:
            raise UsageError(f"limit: {limit!r} is not a number above 0")
        self._keys = [key("rate-limit", name)]
        self._limit = limit
        self._per_ms = milliseconds("per", per)

    @InSteps
    def hit(self, cost: int = 1) -> Steps[Admission]:
        """Count `cost` hits if the limit allows them, and return an `Admission`. Does not block."""
        if type(cost) is not int or not 1 <= cost <= self._limit:
            raise UsageError(f"cost: {cost!r} is not a number from 1 to the limit, {self._limit}")
        names = [os.urandom(8).hex() for _ in range(cost)]
        admitted, remaining, wait_ms = yield run(_HIT, self._keys, self._limit, self._per_ms, *names)
        return Admission(bool(admitted), remaining, wait_ms / 1000)
