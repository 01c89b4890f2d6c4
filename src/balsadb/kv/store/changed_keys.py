"""The keys that changed between two checkpoints, in their order, for scans."""

from __future__ import annotations

from bisect import bisect_left, insort
from itertools import islice
from typing import Final

from balsadb.kv.store.cell import Cell

INSERTED_KEYS_MAX: Final = 64
"""This many new keys are inserted one by one; to sort them in compares all old ones, too."""


class Layer:
    """Changes of one checkpoint. Their keys are sorted when a scan needs them, and each key only once."""

    __slots__ = ("_sorted", "changes")

    def __init__(self, changes: dict[bytes, Cell | None]) -> None:
        self.changes = changes
        """None stands for a key that was removed, so keys are only added here."""
        self._sorted: list[bytes] = []

    def keys(self) -> list[bytes]:
        """Return all keys in their order."""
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
        """Change keys with their deadlines as this layer does, from `start` to before `end`.

        It stops behind `count` keys that are still there: a slice of this many ends there at the latest.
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
