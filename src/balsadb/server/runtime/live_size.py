"""Finds out how little a compaction would leave of the state, on a disk where the whole state fits only once.

RocksDB's own estimates ignore range deletions, so the live records are read and added up, in slices.
"""

from __future__ import annotations

from time import monotonic
from typing import Final

from balsadb.storage.state.rocksdb import StateStore

SLICE_SECONDS: Final = 0.01


class LiveSize:
    """An upper bound of the size of one store's live records.

    `written` is always the total size of the checkpoints so far. All that was written since a scan began is
    added to its result, because the scan may have missed it.
    """

    def __init__(self, store: StateStore) -> None:
        self.store = store
        self._bound: int | None = None
        """The lowest result of a complete scan, minus `written` at its start."""
        self._began = -1
        """`written` at the start of the latest scan."""
        self._next: bytes | None = None
        """The key at which that scan continues; None if it has ended."""
        self._total = 0

    def bound(self, written: int) -> int | None:
        """Return the bound; None if no scan has finished."""
        return None if self._bound is None else self._bound + written

    def advance(self, written: int, free: int) -> None:
        """Run a slice of a scan, which is given up once it exceeds `free` bytes. Raises LocalFault."""
        if self._next is None:
            if written == self._began:
                return
            self._began, self._next, self._total = written, b"", 0
        end = monotonic() + SLICE_SECONDS
        while self._next is not None and monotonic() < end:
            size, self._next = self.store.measure_from(self._next)
            self._total += size
            if self._total > free:
                self._next = None
            elif self._next is None:
                bound = self._total - self._began
                self._bound = bound if self._bound is None else min(bound, self._bound)
