"""Times the event loop's reads of the state, and decides whether keys are prefetched (rule R5)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.store.disk_reader import DiskReader

QUICK_UNIT_SECONDS: Final = 0.000_008
"""A read from the OS page cache takes less than this for each unit of its work. The rest is its *wait*."""
WAIT_UNIT_SECONDS: Final = 0.000_001
"""A wait of this length counts as a unit of work, so that a command which waits is soon suspended."""
WAITS_SHARE: Final = 1 / 30
WAITS_SECONDS_MAX: Final = 0.002
"""The disk is slow once the waits exceed `WAITS_SHARE` of the time by this much."""
SLOW_FACTOR: Final = 100
SLOW_SECONDS_MAX: Final = 60.0
"""It then counts as slow for `SLOW_FACTOR` times as long as that excess, but no longer than this."""


class DiskPace(DiskReader):
    """Takes the disk for quick until reads have waited. A wait for a CPU looks the same, which is safe."""

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.has_long_records: Callable[[], bool] = bool
        """Tells whether the state has records so long that the event loop must not read any."""
        self._seconds = seconds
        self._began = 0.0
        self._excess = 0.0
        self._waited_at = 0.0
        self._slow_until = 0.0
        """0 once that time has passed, so that a quick disk needs no look at the clock."""

    def is_slow(self) -> bool:
        """Tell whether keys should be prefetched."""
        if self._slow_until and self._seconds() >= self._slow_until:
            self._slow_until = 0.0
        return self._slow_until > 0 or self.has_long_records()

    def begin(self) -> None:
        """Note that a command begins to read from disk."""
        self._began = self._seconds()

    def end(self, units: int) -> int:
        """Note the end of a read that was `units` of work, and return its wait in further units."""
        now = self._seconds()
        wait = now - self._began - units * QUICK_UNIT_SECONDS
        if wait <= 0:
            return 0
        self.note_wait(self._began, now, wait)
        return int(wait / WAIT_UNIT_SECONDS)

    def note_wait(self, began: float, ended: float, wait: float) -> None:
        """Note that the event loop has waited during a read."""
        self._excess = max(0.0, self._excess - (began - self._waited_at) * WAITS_SHARE) + wait
        self._waited_at = ended
        if self._excess > WAITS_SECONDS_MAX:
            until = ended + min(SLOW_FACTOR * self._excess, SLOW_SECONDS_MAX)
            self._slow_until, self._excess = max(self._slow_until, until), 0.0

    def note_thread(self, seconds: float) -> None:
        """Note that a thread has read for so long. That time is no sign that the disk has become quick."""
        if self._slow_until:
            self._slow_until += seconds
