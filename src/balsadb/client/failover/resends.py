"""Recognizes the write that a Redis client sends again after its own timeout.

Such a client closes its connection, and repeats the command on another. A proxy can't tell that from a new,
identical write. So it runs neither, and answers that the outcome is unknown, which is safe for both.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover.replies import may_have_written

WAITED_SECONDS: Final = 0.4
"""A client that leaves after waiting this long has given up. One that half-closes does so at once."""
BACKOFF_SECONDS: Final = 2.5
"""A client's next attempt is expected within this time."""
KEPT_SECONDS: Final = 120.0
"""All its attempts are expected within this time. With its default settings, redis-py takes about 60 s."""
WRITES_MAX: Final = 262_144
"""Beyond this many abandoned writes, the oldest are forgotten."""
RESENT: Final = "a client has just given up on the same write, which may have run; this copy was not sent"


class _Period:
    """A time in which clients keep giving up and trying again."""

    def __init__(self, ends_at: float) -> None:
        self.ends_at = ends_at


class Departure:
    """One client that has given up."""

    def __init__(self, period: _Period, is_confirmed: Callable[[], bool] | None) -> None:
        self.period = period
        self._is_confirmed = is_confirmed
        """If the client may have read its replies instead, this tells whether it has not."""
        self.is_resent = False
        """True once its resend has begun, which runs the rest of its pipeline."""

    def may_resend(self, now: float) -> bool:
        """Tell whether a write that arrives now may be this client's."""
        return now <= self.period.ends_at and (self._is_confirmed is None or self._is_confirmed())


class _Abandoned:
    __slots__ = ("call", "departure", "fingerprint", "left_at")

    def __init__(self, departure: Departure, fingerprint: int, call: Call | None, left_at: float) -> None:
        self.departure = departure
        self.fingerprint = fingerprint
        self.call = call
        """None once it is known that the write may have run."""
        self.left_at = left_at

    @property
    def may_run(self) -> bool:
        return self.call is None or not self.call.done or may_have_written(self.call)


class Resends:
    """The writes whose clients have given up on them. Each stops one identical write."""

    def __init__(self) -> None:
        self.writes: dict[int, deque[_Abandoned]] = {}
        """By fingerprint, the oldest first. The commands of `expect` are under the complement of theirs."""
        self._by_age: deque[_Abandoned] = deque()
        self._pending: list[_Abandoned] = []
        self._periods: deque[_Period] = deque(maxlen=int(KEPT_SECONDS / BACKOFF_SECONDS) + 1)

    def depart(self, now: float, is_confirmed: Callable[[], bool] | None = None) -> Departure:
        """Record that a client has given up, or may have."""
        if not self._periods or now > self._periods[-1].ends_at:
            self._periods.append(_Period(now + BACKOFF_SECONDS))
        return Departure(self._periods[-1], is_confirmed)

    def abandon(self, departure: Departure, fingerprint: int, call: Call | None, now: float) -> None:
        """Record a write whose client has left; `call` is None if it has run."""
        write = _Abandoned(departure, fingerprint, call, now)
        self.writes.setdefault(fingerprint, deque()).append(write)
        self._by_age.append(write)
        if call is not None:
            self._pending.append(write)
        if len(self._by_age) > WRITES_MAX:
            self._forget(self._by_age.popleft())
        departure.period.ends_at = now + BACKOFF_SECONDS

    def expect(self, departure: Departure, fingerprint: int, now: float) -> None:
        """Record the command at which a client has left. Sent again, it shows that the resend has begun."""
        self.abandon(departure, ~fingerprint, None, now)

    def expects(self, fingerprint: int, now: float) -> bool:
        """Tell whether a command may be part of a resend."""
        return self._oldest(fingerprint, now) is not None or self._oldest(~fingerprint, now) is not None

    def note_sent(self, fingerprint: int, now: float) -> None:
        """Record any command. It may be the resend of each client that has left at the same one."""
        while self.is_resend(~fingerprint, now):
            pass

    def note_wait(self, since: float, now: float) -> None:
        """Record that a client was kept waiting. It may have been setting up its connection for a resend."""
        if now >= since + WAITED_SECONDS:
            for period in self._periods:
                if since <= period.ends_at:
                    period.ends_at = now + BACKOFF_SECONDS

    def is_resend(self, fingerprint: int, now: float) -> bool:
        """Tell whether a write must not be sent, because its first copy may have run, or may yet."""
        while (write := self._oldest(fingerprint, now)) is not None:
            self._forget(write)
            write.departure.is_resent = True
            if write.may_run:
                return True
        return False

    def _oldest(self, fingerprint: int, now: float) -> _Abandoned | None:
        """Return the oldest such write whose client may still resend it, and forget those before it."""
        while fingerprint in self.writes:
            write = self.writes[fingerprint][0]
            if write.departure.may_resend(now):
                return write
            self._forget(write)
        return None

    def sweep(self, now: float) -> None:
        """Free finished calls, and forget old writes."""
        for write in self._pending:
            if not write.may_run:
                self._forget(write)
            if write.call is not None and write.call.done:
                write.call = None
        self._pending = [write for write in self._pending if write.call is not None]
        while self._by_age and now > self._by_age[0].left_at + KEPT_SECONDS:
            self._forget(self._by_age.popleft())

    def _forget(self, write: _Abandoned) -> None:
        same = self.writes.get(write.fingerprint)
        if same is not None and write in same:
            same.remove(write)
            if not same:
                del self.writes[write.fingerprint]
