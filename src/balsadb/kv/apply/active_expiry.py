"""Active expiry by log time (rules S5, S6).

No replica removes anything because of its own clock. Every entry carries log time, and the first entry at or
after an expiry time removes what has expired before its own commands run. So every replica, even one that
started from a checkpoint or a snapshot, removes the same things at the same entry. One entry removes at most
`EXPIRED_PER_ENTRY_MAX` items and leaves the rest to later entries. While no client writes, the leader appends
CLOCK entries, which only advance log time, until nothing expired remains. From feature level 6 on, the keys
that exceed one step of work are left to a background job instead (`kv.apply.background`).

Because removal can lag, each part of the state with expiry times (keys, sessions) must treat an expired item
as absent even before its removal, and must remove items in an order that depends only on the replicated
state.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from balsadb.protocol.limits import EXPIRED_PER_ENTRY_MAX


class Expiring(Protocol):
    """A part of the state whose items can expire."""

    def next_deadline_ms(self) -> int | None:
        """Return a lower bound of the earliest expiry time; None if nothing expires.

        At that time the leader appends a CLOCK entry, which advances log time. A bound that is too early
        costs one extra entry. `expire` must then move the bound forward, or the leader would append such
        entries forever.
        """

    def expire(self, index: int, now_ms: int, limit: int) -> int:
        """Remove up to `limit` items that have expired at entry `index`, time `now_ms`; return how many."""


def next_deadline_ms(parts: Iterable[Expiring]) -> int | None:
    """Return a lower bound of the earliest expiry time in any of `parts`; None if nothing expires."""
    deadlines = [deadline for part in parts if (deadline := part.next_deadline_ms()) is not None]
    return min(deadlines, default=None)


def expire(parts: Iterable[Expiring], index: int, now_ms: int) -> None:
    """Remove expired items from each of `parts` in turn, at most `EXPIRED_PER_ENTRY_MAX` in total."""
    left = EXPIRED_PER_ENTRY_MAX
    for part in parts:
        left -= part.expire(index, now_ms, left)
        if left <= 0:
            return
