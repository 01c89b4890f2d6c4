"""The clock against which requests time out."""

from __future__ import annotations

from typing import Final

STALL_MS_MAX: Final = 60_000
"""For this long, a wait for checkpoints does not count towards the deadlines of requests. The checkpoint of a
large command takes seconds; after a minute the disk is more likely stuck, and clients should go elsewhere."""
LONG_MS: Final = 100
"""From this duration on, loading values, or a large entry that can't be suspended, does not count either."""


class Deadlines:
    """Monotonic time, and the part of it that does not count towards the deadlines of requests."""

    __slots__ = ("_stalled_ms", "_ticked_ms", "excused_ms", "has_run_large", "now_ms", "timeout_ms")

    def __init__(self, timeout_ms: int) -> None:
        self.timeout_ms = timeout_ms
        self.now_ms = 0
        """Monotonic time of the current turn."""
        self.excused_ms = 0
        """Total time spent with a long command, or waiting for checkpoints or large values."""
        self.has_run_large = False
        """True if an entry has written or returned much since the last tick."""
        self._stalled_ms = 0
        """How long the node has been waiting for the disk."""
        self._ticked_ms = 0

    @property
    def late_ms(self) -> int:
        """A request whose deadline is at or before this has timed out."""
        return self.now_ms - self.excused_ms

    @property
    def next_ms(self) -> int:
        """The deadline of a request that arrives, or makes progress, now."""
        return self.now_ms - self.excused_ms + self.timeout_ms

    def tick(self, now_ms: int, is_busy: bool, is_stalled: bool) -> bool:
        """Advance the time; tell whether the time since the last tick is excused."""
        passed_ms = now_ms - self._ticked_ms
        self.now_ms = self._ticked_ms = now_ms
        self._stalled_ms = self._stalled_ms + passed_ms if is_stalled else 0
        is_excused = is_busy or 0 < self._stalled_ms <= STALL_MS_MAX
        if self.has_run_large:
            self.has_run_large = False
            is_excused |= passed_ms >= LONG_MS
        if is_excused:
            self.excused_ms += passed_ms
        return is_excused
