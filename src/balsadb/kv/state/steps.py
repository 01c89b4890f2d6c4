"""The budget of one step of background work (rule S5).

Work is estimated from the data alone, so a step ends at the same key on every replica. A unit is about a
microsecond of uncompiled code. The weights here and in the jobs are part of feature level 6.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.features import Features
from balsadb.kv.store.database_view import RecordSpace
from balsadb.protocol.limits import STEP_WORK

VISIT_WORK: Final = 10
ELEMENT_WORK: Final = 32
"""Adding an item to a B+-tree, or removing one."""
REMOVAL_WORK: Final = 6
"""Deleting a key that was visited. Its pages are dropped in constant time."""
EXPIRY_WORK: Final = 16
"""Visiting an entry of the expiry index, and deleting its key."""
FIELD_WORK: Final = 2 * ELEMENT_WORK
"""Deleting a hash field that has a TTL."""
_UNIT_BYTES: Final = 256
"""Reading this many bytes of a record is one unit."""


def work_so_far(space: RecordSpace) -> int:
    """Return a counter that grows by the work of reading and changing B+-trees."""
    return space.looked + ELEMENT_WORK * space.elements


class Step:
    """A job works on one key after the other until its step is over. It never stops within a key."""

    def __init__(self, features: Features, size: int = 1) -> None:
        """Allow `size` times the work of a usual step."""
        self.work = 0
        self._work_max = size * features.limits.step_work
        self._is_by_work = features.work_steps
        self._keys = 0
        self._bytes = 0

    def visit(self, size: int) -> None:
        """Count a key of `size` bytes that a scan has reached."""
        self._keys += 1
        self._bytes += size
        self.work += VISIT_WORK + min(size // _UNIT_BYTES, STEP_WORK)

    @property
    def is_over(self) -> bool:
        """Tell whether the work is used up. Below feature level 6 it never is."""
        return self._is_by_work and self.work >= self._work_max

    def ends_scan(self, keys_max: int, legacy_bytes_max: int) -> bool:
        """Tell whether a scan must stop. Below level 6, the size of its keys stands for their work."""
        is_spent = self.is_over if self._is_by_work else self._bytes >= legacy_bytes_max
        return is_spent or self._keys >= keys_max


class StepCosts:
    """What a leader paces background work by. It is not replicated, and no command reads it."""

    def __init__(self) -> None:
        self.written = 0
        """The work that it would take to expire what clients have written since the pacer reset this."""
        self.eviction = 1
        """The work for each key of the latest eviction."""
