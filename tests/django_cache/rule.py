"""Checks a history of calls against the rule of the local cache. No value is written twice to a key.

All times are of `time.monotonic`, which the processes of a machine share.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from typing import NamedTuple

AGE_MAX = 0.1
CLOCK_SECONDS = 0.02
"""A node rounds its time, and reads it once for many commands."""


class Write(NamedTuple):
    key: str
    value: str | None
    """None for a deletion."""
    start: float
    end: float
    """Infinite if the outcome is unknown."""
    pid: int
    life: float


class Read(NamedTuple):
    key: str
    value: str | None
    start: float
    end: float
    pid: int
    began_at: float | None
    """When its request began. None if it must ask the cluster, which makes it a witness of evictions."""
    is_hit: bool = False
    """The cluster itself serves an expired key until the entry that removes it is committed."""

    def must_see(self, call: Write | Read) -> bool:
        is_own = isinstance(call, Write) and call.pid == self.pid
        if is_own or self.began_at is None:
            return call.end < self.start
        return call.end < max(self.began_at, self.start - AGE_MAX)


def violations(calls: list[Write | Read], clock_seconds: float = CLOCK_SECONDS) -> list[str]:
    """Describe each read that breaks the rule. A hit may come `clock_seconds` after its key's expiry."""
    by_key = defaultdict(list)
    for call in sorted(calls, key=lambda call: call.start):
        by_key[call.key].append(call)
    return [text for of_key in by_key.values() for text in _violations_of_key(of_key, clock_seconds)]


def _violations_of_key(calls, clock_seconds):
    facts = [call for call in calls if isinstance(call, Write) or call.began_at is None]
    starts = [fact.start for fact in facts]
    writes = {call.value: call for call in calls if isinstance(call, Write) and call.value}
    last_seen = {fact.value: fact.start for fact in facts if isinstance(fact, Read) and fact.value}
    for read in calls:
        if isinstance(read, Write):
            continue
        if read.value is None:
            # A value that is there before and after the read was there all the time.
            held = [writes[value] for value, seen_at in last_seen.items() if seen_at > read.end]
            missed = [write for write in held if read.must_see(write)]
        elif (write := writes.get(read.value)) is None or write.start > read.end:
            missed = ["that nothing has written this"]
        elif read.is_hit and read.start > write.end + write.life + clock_seconds:
            missed = [f"the expiry of {write}"]
        else:
            later = facts[bisect_right(starts, write.end) : bisect_right(starts, read.start)]
            missed = [fact for fact in later if fact.value != read.value and read.must_see(fact)]
        if missed:
            yield f"{read} has missed {missed[0]}"
