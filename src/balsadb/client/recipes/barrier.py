"""A distributed barrier, at which clients wait until all of them have arrived."""

from __future__ import annotations

import os
from datetime import timedelta
from typing import Final

from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import as_it_is, ask
from balsadb.client.recipes.clock import now
from balsadb.client.recipes.renewal import until_renewal
from balsadb.client.recipes.steps import (
    EXEMPT,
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
from balsadb.errors import UsageError

_ARRIVE: Final = (
    EXEMPT
    + """
-- KEYS: a hash of waiting parties, a hash of released parties with their numbers, and a list that wakes them.
-- ARGV: the id of the arriving party, its TTL in ms, and the number of parties.
local number = redis.call('HGET', KEYS[2], ARGV[1])
if number then
  redis.call('HDEL', KEYS[2], ARGV[1])
  return tonumber(number)
end
redis.call('HSET', KEYS[1], ARGV[1], '')
redis.call('HPEXPIRE', KEYS[1], ARGV[2], 'FIELDS', 1, ARGV[1])
if redis.call('HLEN', KEYS[1]) < tonumber(ARGV[3]) then return -1 end
redis.call('HDEL', KEYS[1], ARGV[1])
for i, other in ipairs(redis.call('HKEYS', KEYS[1])) do
  redis.call('HSET', KEYS[2], other, i)
  redis.call('HPEXPIRE', KEYS[2], 3600000, 'FIELDS', 1, other)
  redis.call('RPUSH', KEYS[3], '')
end
redis.call('PEXPIRE', KEYS[3], 15000)
redis.call('DEL', KEYS[1])
return 0
"""
)

_WITHDRAW: Final = PASS_ON + " redis.call('HDEL', KEYS[2], ARGV[1])"
"""For a cancelled party. KEYS: the list that wakes the parties, and the hash of those that wait."""


class Barrier(Recipe[AnyClerk]):
    """A reusable barrier for a fixed number of clients: `clerk.barrier("step", 3)`."""

    def __init__(self, clerk: AnyClerk, name: Word, parties: int, ttl: float | timedelta = 10.0) -> None:
        super().__init__(clerk)
        if type(parties) is not int or parties < 1:
            raise UsageError(f"parties: {parties!r} is not a number above 0")
        self.parties = parties
        self._name = name
        self._keys = [key(kind, name) for kind in ("barrier", "barrier-passed", "barrier-messages")]
        self._ttl_ms = milliseconds("ttl", ttl)

    @InSteps
    def wait(self, timeout: float | None = None) -> Steps[int]:
        """Block until all parties have arrived. Return an index from 0 up that differs for each party.

        Raises `TimeoutError` after `timeout` seconds; the other parties keep waiting.
        """
        return self._wait(os.urandom(16).hex(), until(timeout))

    def _wait(self, id: str, end: float) -> Steps[int]:
        number = yield from interruptible(
            self._clerk, self._arrive(id, end), lambda: run(_WITHDRAW, [self._keys[2], self._keys[0]], id)
        )
        if number is None:
            raise TimeoutError(f"fewer than {self.parties} were at the barrier {self._name!r} in time")
        return number

    def _arrive(self, id: str, end: float) -> Steps[int | None]:
        ttl = self._ttl_ms / 1000
        while True:
            ends_at = now() + ttl
            number: int = yield enduring(run(_ARRIVE, self._keys, id, self._ttl_ms, self.parties), end)
            if number >= 0:
                return number
            left = end - now()
            # On timeout, remove this client from the waiting parties. If it was not among them, the barrier
            # may have just opened, so loop again instead of giving up.
            if left <= 0 and (yield ask(as_it_is, b"HDEL", self._keys[0], id)):
                return None
            yield from message(self._keys[2], min(left, until_renewal(ends_at, ttl)), end)
