"""The in-memory index from log entries to file positions: eight bytes per entry.

For each segment, two arrays of 32-bit numbers hold the offsets and lengths of its entries. An entry that a
new leader has overwritten (rule W2) stays in its file but is dropped from the index. An overwrite always
drops a whole suffix, so each segment holds at most one run of consecutive indexes, and the runs follow one
another without a gap.

The event loop changes the index while worker threads look entries up; a lock guards both, and is never held
during I/O.
"""

from __future__ import annotations

import threading
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from balsadb.raft.types import Index


class Extent(NamedTuple):
    """Consecutive entries in one file."""

    path: str
    first_index: Index
    offsets: list[int]
    lengths: list[int]


class _Run:
    """The offsets and lengths of one segment's entries, excluding overwritten ones."""

    __slots__ = ("first", "lengths", "offsets", "path")

    def __init__(self, path: str, first: Index) -> None:
        self.path = path
        self.first = first
        self.offsets = array("I")
        self.lengths = array("I")


class LogIndex:
    """Maps log indexes to positions in segment files."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._runs: list[_Run] = []
        """One run per segment, including empty ones, in file order."""
        self._next: Index = 1

    @property
    def last_index(self) -> Index:
        """Index of the last entry."""
        return self._next - 1

    @property
    def first_index(self) -> Index:
        """Index of the first indexed entry; `last_index + 1` if there is none."""
        return next((run.first for run in self._runs if run.offsets), self._next)

    def places(self) -> list[tuple[str, Index, Index]]:
        """Return each segment's path, first and last index, oldest first.

        If a segment has no entries in the index, its last index is its first index minus 1.
        """
        with self._lock:
            return [(run.path, run.first, run.first + len(run.offsets) - 1) for run in self._runs]

    def reset(self, next_index: Index) -> None:
        """Forget all entries; the next one will have `next_index`."""
        with self._lock:
            for run in self._runs:
                del run.offsets[:], run.lengths[:]
            self._next = next_index

    def add_segment(self, path: str) -> None:
        """Note that entries go to a new segment from now on."""
        with self._lock:
            self._runs.append(_Run(path, self._next))

    def extend(self, first: Index, offsets: Iterable[int], lengths: Iterable[int]) -> None:
        """Add entries in the newest segment, from index `first` on, replacing any old ones from there."""
        with self._lock:
            if first != self._next:
                self._truncate(first)
            run = self._runs[-1]
            if not run.offsets:
                run.first = first
            run.offsets.extend(offsets)
            run.lengths.extend(lengths)
            self._next = run.first + len(run.offsets)

    def _truncate(self, next_index: Index) -> None:
        assert next_index < self._next, f"entry {next_index} would leave a gap after {self._next - 1}"
        for run in reversed(self._runs):
            keep = max(0, next_index - run.first)
            del run.offsets[keep:], run.lengths[keep:]
            if run.offsets:
                break
        self._next = next_index

    def locate(self, first: Index, last: Index, bytes_max: int) -> Extent | None:
        """Find entries from `first` on, at most to `last`, that lie in one file within `bytes_max` bytes.

        The first entry is included even if it exceeds `bytes_max`. Returns None when `first` is not in the
        log (it was overwritten, or compacted).
        """
        with self._lock:
            for run in reversed(self._runs):
                if run.offsets and run.first <= first:
                    break
            else:
                return None
            offsets, lengths = run.offsets, run.lengths
            low = first - run.first
            high = min(len(offsets), last + 1 - run.first)
            if low >= high:
                return None
            fits = bisect_right(offsets, offsets[low] + bytes_max, low + 1, high)
            while fits > low + 1 and offsets[fits - 1] + lengths[fits - 1] > offsets[low] + bytes_max:
                fits -= 1
            return Extent(run.path, first, offsets[low:fits].tolist(), lengths[low:fits].tolist())

    def tail_first(self, bytes_max: int) -> Index:
        """Return the first index of the longest suffix of the log that takes at most `bytes_max` on disk."""
        with self._lock:
            for run in reversed(self._runs):
                if not run.offsets:
                    continue
                end = run.offsets[-1] + run.lengths[-1]
                if end - run.offsets[0] > bytes_max:
                    return run.first + bisect_left(run.offsets, end - bytes_max)
                bytes_max -= end - run.offsets[0]
            return self.first_index

    @property
    def bytes(self) -> int:
        """Size of the log: the bytes from the first to the last entry of each segment, summed."""
        with self._lock:
            return sum(
                run.offsets[-1] + run.lengths[-1] - run.offsets[0] for run in self._runs if run.offsets
            )

    def drop_before(self, first: Index) -> list[str]:
        """Forget the old segments whose entries all precede `first`, and return their paths, oldest first."""
        with self._lock:
            runs = self._runs
            count = 0
            while count < len(runs) - 1 and runs[count].first + len(runs[count].offsets) <= first:
                count += 1
            gone = [run.path for run in runs[:count]]
            del runs[:count]
            return gone
