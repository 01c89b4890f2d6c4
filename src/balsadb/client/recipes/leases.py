"""A fixed number of leased slots: the common base of locks, semaphores and elections.

A client holds a slot under a *lease*, which is measured in log time and renewed while the slot is held. Lua
scripts on the servers grant and release the slots; a client's clock only determines when it asks again.

Waiters block on a list. A release pushes a message to that list, which wakes one waiter, and reserves the
slot for that waiter for one second. Without the reservation, a client that reacquires in a loop would starve
the waiters. A dead holder sends no message, so waiters also retry when the earliest lease expires.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Final
from weakref import ref

from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask
from balsadb.client.recipes.renewal import renew
from balsadb.client.recipes.steps import (
    AnyClerk,
    InSteps,
    Managed,
    Steps,
    interruptible,
    key,
    message,
    milliseconds,
    only,
    run,
    until,
)
from balsadb.errors import ClientError, LeaseLost, UsageError

_ACQUIRE: Final = """
-- KEYS: a hash of the lease holders, a list of released leases, and a flag that says that clients wait.
-- ARGV: the client's id, the TTL in ms, the number of leases, and the released lease that it popped, if any.
local taken, last = {}, 0
local fields = redis.call('HGETALL', KEYS[1])
for i = 1, #fields, 2 do
  if fields[i] == 'last' then last = tonumber(fields[i + 1]) else taken[#taken + 1] = fields[i] end
end
local count, given_back = #taken, ARGV[4]
while given_back do
  if given_back ~= '' then count = count - redis.call('HDEL', KEYS[1], given_back) end
  if count < tonumber(ARGV[3]) then break end
  given_back = redis.call('LPOP', KEYS[2])
end
if not given_back then
  redis.call('SET', KEYS[3], '', 'PX', 15000)
  local wait = 10000
  for _, left in ipairs(redis.call('HPTTL', KEYS[1], 'FIELDS', #taken, unpack(taken))) do
    if left >= 0 then wait = math.min(wait, left + 1) end
  end
  return {0, wait}
end
-- The fencing token is based on log time, so no counter has to outlive the leases.
local now = redis.call('TIME')
local token = math.max(now[1] * 1000000 + now[2], last + 1)
redis.call('HSET', KEYS[1], ARGV[1], '', 'last', string.format('%.0f', token))
redis.call('HPEXPIRE', KEYS[1], ARGV[2], 'FIELDS', 2, ARGV[1], 'last')
return {token, 0}
"""

_RELEASE: Final = """
local was_held = redis.call('HDEL', KEYS[1], ARGV[1])
if redis.call('EXISTS', KEYS[3]) == 1 then
  local place = '~' .. ARGV[1]
  if was_held == 1 then
    redis.call('HSET', KEYS[1], place, '')
    redis.call('HPEXPIRE', KEYS[1], 1000, 'FIELDS', 1, place)
  end
  redis.call('RPUSH', KEYS[2], place)
  redis.call('PEXPIRE', KEYS[2], 15000)
end
return was_held
"""


class Hold:
    """One acquisition of a lock, semaphore or election: its fencing token, and when its lease ends."""

    __slots__ = ("__weakref__", "caller", "ends_at", "id", "process", "stop", "token")

    def __init__(self, id: str, ends_at: float, caller: object) -> None:
        self.id = id
        self.token = 0
        self.ends_at = ends_at
        """When the lease expires by the local clock, never later than on the servers; 0 for a lost lease."""
        self.caller = caller
        """The task or thread that acquired the slot."""
        self.process = os.getpid()
        self.stop: Callable[[], object] = lambda: None
        """Stops the background renewal."""

    @property
    def is_sure(self) -> bool:
        """Tell whether the lease is certainly still valid."""
        return time.monotonic() < self.ends_at


class LeasedSlots(Managed[AnyClerk]):
    """A fixed number of leased slots under one name. Threads or tasks may share an instance."""

    _kind = ""
    """The recipe's name, such as `lock`, as used in keys and error messages."""

    def __init__(
        self,
        clerk: AnyClerk,
        name: Word,
        *,
        count: int = 1,
        ttl: float | timedelta = 10.0,
        renew: bool = True,
        on_lost: Callable[[], object] | None = None,
    ) -> None:
        super().__init__(clerk)
        if type(count) is not int or count < 1:
            raise UsageError(f"{self._kind}: {count!r} is not a number of holders")
        self.name = name
        self._keys = [key(kind, name) for kind in (self._kind, f"{self._kind}-free", f"{self._kind}-waiting")]
        self._count = count
        self._ttl_ms = milliseconds("ttl", ttl)
        self._renews = renew
        self._on_lost = on_lost
        self._holds: list[Hold] = []

    # ------------------------------------------------------------------ acquiring and releasing

    @InSteps
    def acquire(self, blocking: bool = True, timeout: float | None = None) -> Steps[bool]:
        """Acquire the lease, and return whether that succeeded.

        Waits for up to `timeout` seconds, or forever if it is None. With `blocking=False`, tries only once.
        """
        return self._take(timeout if blocking else 0)

    def _take(self, timeout: float | None) -> Steps[bool]:
        id = self._new_id()
        return interruptible(self._wait(id, until(timeout)), run(_RELEASE, self._keys, id))

    def _wait(self, id: str, end: float) -> Steps[bool]:
        given_back: Word = ""
        while True:
            hold = Hold(id, time.monotonic() + self._ttl_ms / 1000, self._clerk._caller())
            hold.token, wait_ms = yield run(_ACQUIRE, self._keys, id, self._ttl_ms, self._count, given_back)
            if hold.token and hold.is_sure:
                break
            left = end - time.monotonic()
            if hold.token:
                given_back = id  # the lease may have expired before the reply came, so reacquire it
            elif left <= 0:
                return False
            else:
                given_back = (yield message(self._keys[1], min(left, wait_ms / 1000))) or ""
        if self._renews:
            renewal = renew(ref(hold), self._extension(id), self._ttl_ms / 1000, self._on_lost)
            hold.stop = self._clerk._follow_aside(renewal)
        self._holds.append(hold)
        return True

    @InSteps
    def release(self) -> Steps[None]:
        """Release the lease. Raises `LeaseLost` if the lease had already expired."""
        return self._give_back()

    def _give_back(self) -> Steps[None]:
        hold = self._hold()
        self._holds.remove(hold)
        hold.stop()
        give_back = run(_RELEASE, self._keys, hold.id)
        if not (yield from interruptible(only(give_back), give_back)):
            raise self._lost()

    @InSteps
    def extend(self, ttl: float | timedelta | None = None) -> Steps[None]:
        """Extend the lease to `ttl` seconds from now, by default its original `ttl`. Never shortens it.

        Raises `LeaseLost` if the lease has already expired.
        """
        hold = self._hold()
        ttl_ms = self._ttl_ms if ttl is None else milliseconds("ttl", ttl)
        asked_at = time.monotonic()
        if not (yield self._extension(hold.id, ttl_ms)):
            hold.ends_at = 0.0
            raise self._lost()
        hold.ends_at = max(hold.ends_at, asked_at + ttl_ms / 1000)

    # ------------------------------------------------------------------ status

    @property
    def held(self) -> bool:
        """Whether this client holds a lease that is certainly still valid. Does not contact a server."""
        hold = self._find()
        return hold is not None and hold.is_sure

    @property
    def token(self) -> int:
        """The fencing token, which is greater than that of every earlier holder. See docs/recipes.md."""
        return self._hold().token

    @InSteps
    def locked(self) -> Steps[bool]:
        """Return whether all slots are taken, so that `acquire` would have to wait."""
        return len((yield from self._holders())) >= self._count

    def _holders(self) -> Steps[list[str]]:
        """Return the ids of the current holders."""
        fields = yield ask(as_it_is, b"HKEYS", self._keys[0])
        names = [field if isinstance(field, str) else field.decode() for field in fields]
        return [name for name in names if name != "last" and not name.startswith("~")]

    # ------------------------------------------------------------------ internals

    def _enter(self) -> Steps[bool]:
        return self._take(None)

    def _leave(self, error: BaseException | None) -> Steps[None]:
        """Release the slot at the end of a `with` block, except in a process forked inside that block."""
        if self._find() is None and self._holds:
            return
        try:
            yield from self._give_back()
        except ClientError:
            if error is None:  # don't mask the exception that ended the block
                raise

    def _new_id(self) -> str:
        return os.urandom(16).hex()

    def _extension(self, id: str, ttl_ms: int | None = None) -> Operation[bool]:
        """Return an operation that extends a lease (never shortens it), and returns False if it expired."""
        words = self._keys[0], self._ttl_ms if ttl_ms is None else ttl_ms, b"GT", b"FIELDS", 1, id
        return ask(lambda reply: reply[0] >= 0, b"HPEXPIRE", *words)

    def _find(self) -> Hold | None:
        """Return this task's or thread's acquisition of the lease, or else the latest in this process."""
        here = [hold for hold in self._holds if hold.process == os.getpid()]
        own = [hold for hold in here if hold.caller == self._clerk._caller()]
        found = own or here
        return found[-1] if found else None

    def _hold(self) -> Hold:
        if (hold := self._find()) is None:
            raise UsageError(f"this {self._kind} is not held")
        return hold

    def _lost(self) -> LeaseLost:
        return LeaseLost(f"the lease of the {self._kind} {self.name!r} has ended; another one may hold it")
