"""A sorted view of the keys that changed between two checkpoints, for scans."""

from __future__ import annotations

from bisect import bisect_left, insort
from itertools import islice
from typing import Final

from balsadb.kv.store.cell import Cell

INSERTED_KEYS_MAX: Final = 64
"""Up to this many new keys are inserted into the sorted list one by one, which is faster than a sort."""


class Layer:
    """The changed keys of one checkpoint. They are sorted only when a scan needs them, and then
    incrementally."""

    __slots__ = ("_sorted", "changes")

    def __init__(self, changes: dict[bytes, Cell | None]) -> None:
        self.changes = changes
        """The new cell of each changed key; None for a deleted key. Keys are never removed from this dict."""
        self._sorted: list[bytes] = []

    def keys(self) -> list[bytes]:
        """Return all changed keys, sorted."""
        new = len(self.changes) - len(self._sorted)
        if new > INSERTED_KEYS_MAX:
            self._sorted += islice(reversed(self.changes), new)
            self._sorted.sort()
        else:
            for key in islice(reversed(self.changes), new):
                insort(self._sorted, key)
        return self._sorted

    def lay_over(
        self, found: dict[bytes, int], start: bytes, end: bytes | None, count: int, newer: list[Layer]
    ) -> None:
        """Apply this layer's changes in the range [`start`, `end`) to `found`, a map of keys to expiry times.

        Stops after `count` live keys, because the caller's scan returns no more than that.
        """
        keys = self.keys()
        for at in range(bisect_left(keys, start), len(keys) if end is None else bisect_left(keys, end)):
            key = keys[at]
            cell = self.changes[key]
            for layer in newer:
                cell = layer.changes.get(key, cell)
            if cell is None:
                found.pop(key, None)
            else:
                found[key] = cell.deadline_ms
                count -= 1
                if not count:
                    return
