"""A fixed number of leased slots: the common base of locks, semaphores and elections.

A client holds a slot under a *lease*, which is measured in log time and renewed while the slot is held. Lua
scripts on the servers grant and release the slots; a client's clock only determines when it asks again.

Waiters block on a list. A release pushes a message to that list, which wakes one waiter, and reserves the
slot for that waiter for one second. Without the reservation, a client that reacquires in a loop would starve
the waiters. A dead holder sends no message, so waiters also retry when the earliest lease expires.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from datetime import timedelta
from typing import Final

from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask
from balsadb.client.recipes.clock import now
from balsadb.client.recipes.holds import Hold, Holds
from balsadb.client.recipes.renewal import is_short, renew
from balsadb.client.recipes.steps import (
    EXEMPT,
    GRACE,
    AnyClerk,
    InSteps,
    Managed,
    Steps,
    clean_up,
    enduring,
    interruptible,
    key,
    message,
    milliseconds,
    run,
    under_lease,
    until,
)
from balsadb.errors import ClientError, LeaseLost, NotApplied, OutcomeUnknown, SessionExpired, UsageError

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

_RELEASE: Final = (
    EXEMPT
    + """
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
)


_EXTEND: Final = EXEMPT + "return redis.call('HPEXPIRE', KEYS[1], ARGV[1], 'GT', 'FIELDS', 1, ARGV[2])"

_LATE_GRANTS: Final = 2
"""How often `acquire` asks again for a lease of which less than half is left when the reply comes."""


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
        self._holds = Holds()

    # ------------------------------------------------------------------ acquiring and releasing

    @InSteps
    def acquire(self, blocking: bool = True, timeout: float | None = None) -> Steps[bool]:
        """Acquire the lease, and return whether that succeeded.

        Waits for up to `timeout` seconds, or forever if it is None. With `blocking=False`, tries only once.
        """
        return self._take(timeout if blocking else 0)

    def _take(self, timeout: float | None, begins_block: bool = False) -> Steps[bool]:
        # The caller is noted at the call, because `asyncio.wait_for` may run the steps in another task.
        id = self._new_id()
        waiting = self._wait(id, until(timeout), self._clerk._caller(), begins_block)
        return interruptible(self._clerk, waiting, lambda: run(_RELEASE, self._keys, id))

    def _wait(self, id: str, end: float, caller: object, begins_block: bool) -> Steps[bool]:
        ttl = self._ttl_ms / 1000
        # A consumer may need the lease to drain its queue. One that is not renewed can pile up like data.
        script = EXEMPT + _ACQUIRE if self._renews or begins_block else _ACQUIRE
        given_back: Word = ""
        late_grants = 0
        while True:
            hold = Hold(id, now() + ttl, caller)
            asking = run(script, self._keys, id, self._ttl_ms, self._count, given_back)
            try:
                hold.token, wait_ms = yield enduring(asking.pinned(hold.pin), end)
            except SessionExpired:
                given_back = id  # it may have been granted
                continue
            hold.pin.is_fixed = True
            script = EXEMPT + _ACQUIRE  # a client that already waits needs no room
            left = end - now()
            if not hold.token:
                if left <= 0:
                    return False
                seconds = min(left, wait_ms / 1000)
                try:
                    given_back = (yield from message(self._keys[1], seconds, end, left + GRACE)) or ""
                except NotApplied, OutcomeUnknown:
                    if now() < end:
                        raise
                    return False
                continue
            if not is_short(hold.ends_at, ttl):
                break
            late_grants += 1
            has_tried_enough = late_grants > _LATE_GRANTS
            if has_tried_enough and hold.is_sure:
                break
            if has_tried_enough and left <= 0:
                yield run(_RELEASE, self._keys, id)
                return False
            given_back = id  # exchanges the lease for a whole one
        if self._renews:
            hold.stop = self._clerk._follow_aside(_keep(hold, self._extension(hold), ttl, self._on_lost))
        self._holds.add(hold, begins_block)
        return True

    @InSteps
    def release(self) -> Steps[None]:
        """Release the lease. Raises `LeaseLost` if the lease had already expired."""
        return self._release(self._clerk._caller())

    def _release(self, caller: object) -> Steps[None]:
        hold = self._holds.find(caller, to_release=True)
        if hold is None or not self._holds.remove(hold):
            raise self._not_held()
        self._holds.note_release(hold, caller)
        yield from self._give_back(hold)

    def _give_back(self, hold: Hold, is_cancelled: bool = False) -> Steps[None]:
        def release() -> Operation[int]:
            return run(_RELEASE, self._keys, hold.id).pinned(hold.pin)

        hold.is_returned = True
        try:
            if is_cancelled:
                yield from clean_up(self._clerk, release)
            elif not (yield from interruptible(self._clerk, under_lease(release()), release)):
                raise self._lost()
        finally:
            hold.stop()  # only now, since the release may wait behind a long read

    @InSteps
    def extend(self, ttl: float | timedelta | None = None) -> Steps[None]:
        """Extend the lease to `ttl` seconds from now, by default its original `ttl`. Never shortens it.

        Raises `LeaseLost` if the lease has already expired.
        """
        return self._extend(self._clerk._caller(), ttl)

    def _extend(self, caller: object, ttl: float | timedelta | None) -> Steps[None]:
        hold = self._hold(caller)
        ttl_ms = self._ttl_ms if ttl is None else milliseconds("ttl", ttl)
        asked_at = now()
        if not (hold.is_lost or (yield from under_lease(self._extension(hold, ttl_ms)))):
            hold.is_lost = True
        if hold.is_lost:
            raise self._lost()
        hold.ends_at = max(hold.ends_at, asked_at + ttl_ms / 1000)

    # ------------------------------------------------------------------ status

    @property
    def held(self) -> bool:
        """Whether this client holds a lease that is certainly still valid. Does not contact a server."""
        hold = self._holds.find(self._clerk._caller())
        return hold is not None and hold.is_sure

    @property
    def token(self) -> int:
        """The fencing token, which is greater than that of every earlier holder. See docs/recipes.md."""
        return self._hold(self._clerk._caller()).token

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
        return self._take(None, begins_block=True)

    def _leave(self, error: BaseException | None) -> Steps[None]:
        """Release the slot at the end of a `with` block, unless the block has, or this is a forked child."""
        hold = self._holds.end_block(self._clerk._caller())
        if hold is None or not self._holds.remove(hold):
            return
        try:
            yield from self._give_back(hold, error is not None and not isinstance(error, Exception))
        except ClientError:
            if error is None:  # don't mask the exception that ended the block
                raise

    def _new_id(self) -> str:
        return os.urandom(16).hex()

    def _extension(self, hold: Hold, ttl_ms: int | None = None) -> Operation[bool]:
        """Return an operation that extends a lease (never shortens it), and returns False if it expired."""
        words = self._keys[0], self._ttl_ms if ttl_ms is None else ttl_ms, hold.id
        extension = ask(lambda reply: reply[0] >= 0, b"EVAL", _EXTEND, 1, *words)
        extension.renews = True
        return extension.pinned(hold.pin)

    def _hold(self, caller: object) -> Hold:
        if (hold := self._holds.find(caller)) is None:
            raise self._not_held()
        return hold

    def _not_held(self) -> UsageError:
        return UsageError(f"this {self._kind} is not held")

    def _lost(self) -> LeaseLost:
        return LeaseLost(f"the lease of the {self._kind} {self.name!r} has ended; another one may hold it")


def _keep(
    hold: Hold, extension: Operation[bool], ttl: float, on_lost: Callable[[], object] | None
) -> Steps[None]:
    """Renew a hold's lease until `hold.stop`, even if the program has dropped the lock. Report its loss."""
    yield from renew(lambda: hold, extension, ttl)
    hold.is_lost = True
    if on_lost is not None and not hold.is_returned:
        on_lost()
