"""Log time: the leader's timestamps, which measure elapsed time whatever the wall clocks do (rule S6).

* *Monotonic clock* (`steady_ms`): per node, in milliseconds; never jumps and has an arbitrary zero.
* *True time*: the lower median of the wall clocks of the voters that the leader hears from.
* *Log time*: the leader's monotonic clock plus an offset. Heartbeats carry log time, so the next leader
  continues from it.

A wrong or stepped wall clock therefore never makes log time jump, and changes no key's lifetime. Where log
time and true time differ, log time is slewed towards true time by 1 ms per second. The remaining difference
is recorded in the log, for two reasons: absolute times from clients are in true time, and a cluster needs the
difference to tell how long all of its nodes were down.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from balsadb.raft.quorum import lower_median
from balsadb.raft.types import Millis

STEERING: Final = 1_000
"""Log time is slewed towards true time by 1 ms per this many ms, about as much as a clock may drift."""
WORTH_MS: Final = 1_000
"""Log time minus true time is recorded in the log again only once it has changed by this much."""


def lead_to_record(said_ms: int, ahead_ms: int) -> int:
    """Return the offset of log time from the voters' median wall clock, as the log should record it.

    `said_ms` is the offset last recorded, and `ahead_ms` the current one. Small changes are ignored.
    """
    if abs(ahead_ms - said_ms) < WORTH_MS:
        return said_ms
    return ahead_ms if abs(ahead_ms) >= WORTH_MS else 0


def median_offset(own_votes: bool, offsets: Iterable[int | None], own: int = 0) -> int:
    """Return true time (the voters' median wall clock) minus the leader's monotonic clock.

    `offsets` has each other live voter's wall clock minus the leader's monotonic clock, or None if that voter
    has not sent its clock yet. The leader's own offset, `own`, counts if the leader is a voter or no other
    offset is known.
    """
    known = [offset for offset in offsets if offset is not None]
    if own_votes or not known:
        known.append(own)
    return lower_median(known)


class LogClock:
    """Log time on a leader."""

    __slots__ = ("_steered_ms", "offset", "true_offset")

    def __init__(self, offset: int, true_offset: int, steady_ms: Millis) -> None:
        self.offset = offset
        """Log time minus the leader's monotonic clock."""
        self.true_offset = true_offset
        """True time (the voters' median wall clock) minus the leader's monotonic clock."""
        self._steered_ms = steady_ms

    def now_ms(self, steady_ms: Millis) -> Millis:
        """Return log time."""
        return steady_ms + self.offset

    def steer(self, true_offset: int, steady_ms: Millis) -> None:
        """Update the estimate of true time (the voters' median wall clock), and slew log time towards it.

        A call slews by at most 1 ms, even after a process pause: a jump in log time would change the TTL of
        keys written since the pause.
        """
        self.true_offset = true_offset
        if steady_ms - self._steered_ms >= STEERING:
            self._steered_ms = steady_ms
            self.offset += max(-1, min(1, true_offset - self.offset))


class HeardTime:
    """A follower's estimate of log time, from the leader's heartbeats."""

    __slots__ = ("_newest", "offset")

    def __init__(self, offset: int | None = None) -> None:
        self.offset = offset
        """Log time minus this node's monotonic clock; None until a leader has sent log time."""
        self._newest = offset

    def now_ms(self, steady_ms: Millis) -> Millis:
        """Return log time; 0 when it is not known."""
        return 0 if self.offset is None else steady_ms + self.offset

    def hear(self, time_ms: Millis, steady_ms: Millis) -> None:
        """Update the estimate from the log time in a heartbeat.

        A delayed heartbeat gives too low an offset, so the higher offset of the last two heartbeats is used.
        """
        newest = time_ms - steady_ms
        self.offset = newest if self._newest is None else max(newest, self._newest)
        self._newest = newest
