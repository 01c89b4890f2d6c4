"""Decides when RocksDB compacts only to drop deleted and overwritten records, and their tombstones.

A seek steps over all tombstones in its way, in one call that holds the GIL. Ordinary compaction depends on
further writes, so on a quiet node they would slow every scan for days, and dead records would stay.
"""

from __future__ import annotations

from typing import Final

from balsadb.storage.state.rocksdb import StateStore
from balsadb.storage.state.usage import MIB, Usage

TOMBSTONES_MIN: Final = 16_384
"""A seek steps over fewer than this within a few milliseconds."""
BYTES_PER_TOMBSTONE: Final = 4096
"""A purge may rewrite the whole state, so there is none while that has more bytes for each tombstone."""
PURGE_SECONDS: Final = 3.0
PURGED_BYTES_A_SECOND: Final = 32 * MIB
"""Under a load of writes, the files are never all in the last level. So a purge also ends after
`PURGE_SECONDS` plus the time that the state takes at this rate."""
RESTED_BYTES_A_SECOND: Final = 4 * MIB
"""The next purge waits for the time that the state takes at this rate, which bounds the cost of purges on a
node that deletes all the time."""
QUIET_SECONDS: Final = 60.0
QUIET_BYTES_A_SECOND: Final = 256 * 1024
"""A state is also purged if it has had no checkpoint for `QUIET_SECONDS` plus the time that it takes at this
rate. One tombstone can stand for a whole collection or database, and an overwritten record has none."""
QUIET_BYTES_MIN: Final = MIB
"""A smaller state is not worth that."""


class TombstonePurge:
    """Tells when one state should be compacted eagerly, because it has many tombstones or is quiet."""

    def __init__(self, store: StateStore) -> None:
        self._store = store
        self._end: float | None = None
        """When the running purge ends at the latest."""
        self._rest_end = 0.0
        self._too_few_at: int | None = None
        """The number of checkpoints at which the tombstones were last counted and were too few."""
        self._checkpoints: int | None = None
        self._written_at = 0.0
        """The number of checkpoints, and when it last changed."""

    def is_on(self, now: float, usage: Usage, checkpoints: int, is_copied: bool) -> bool:
        """Begin or end a purge, and tell whether one runs. `checkpoints` counts the written ones.

        None runs while the state `is_copied`, since a transfer resumes only if the files are the same.
        Nor does one beside a read view of an older checkpoint: the dead records that it sees would move to
        the last level with their tombstones, and stay there.
        """
        if checkpoints != self._checkpoints:
            self._checkpoints, self._written_at = checkpoints, now
        view = self._store.oldest_view()
        is_possible = (
            not usage.is_merged and not is_copied and (view is None or view.opened >= self._written_at)
        )
        if self._end is not None:
            if not is_possible or now >= self._end:
                self._end, self._rest_end = None, now + usage.state / RESTED_BYTES_A_SECOND
        elif is_possible and now >= self._rest_end and self._is_due(now, usage.state, checkpoints):
            self._end = now + PURGE_SECONDS + usage.state / PURGED_BYTES_A_SECOND
        return self._end is not None

    def _is_due(self, now: float, size: int, checkpoints: int) -> bool:
        quiet_seconds = now - max(self._written_at, self._rest_end)
        if size >= QUIET_BYTES_MIN and quiet_seconds >= QUIET_SECONDS + size / QUIET_BYTES_A_SECOND:
            return True
        if checkpoints != self._too_few_at:
            if self._store.count_tombstones() >= max(TOMBSTONES_MIN, size // BYTES_PER_TOMBSTONE):
                return True
            self._too_few_at = checkpoints
        return False
