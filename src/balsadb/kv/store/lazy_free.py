"""Frees unreachable records in small steps, because freeing millions at once would stall the node."""

from __future__ import annotations

from itertools import islice
from typing import Final

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.pages import Page

PAGE_WORK: Final = 4
"""Freeing a page takes as long as freeing this many strings."""
_SAMPLED: Final = 1_024
WHOLE_KEYS: Final = 8_192
"""A dict of up to this many string records is freed at once, which is faster than key by key."""


class LazyFree:
    """Dicts (*groups*) of deleted records that are waiting to be freed."""

    def __init__(self, keys_max: int, bytes_max: int) -> None:
        self.groups: list[dict[bytes, Cell | None]] = []
        self.keys = 0
        """Total number of records in `groups`."""
        self.bytes = 0
        """Estimated bytes in `groups`. Callers add to this, and `free` reduces it proportionally."""
        self._keys_max, self._bytes_max = keys_max, bytes_max

    def add(self, group: dict[bytes, Cell | None]) -> None:
        """Queue a dict of records that nothing else references."""
        if group:
            self.groups.append(group)
            self.keys += len(group)

    def add_all(self, groups: list[dict[bytes, Cell | None]], keys: int) -> None:
        """Queue dicts that hold `keys` records in total, without iterating over them."""
        self.groups += groups
        self.keys += keys

    def free(self, left: int) -> int:
        """Free records within the budget `left`, and return the rest. A page costs `PAGE_WORK`, others 1."""
        while self.groups and left > 0:
            group = self.groups[-1]
            count = len(group)
            work = PAGE_WORK if _has_pages(group) else 1
            if count <= WHOLE_KEYS and work == 1:
                self.groups.pop()
            else:
                count = min((left + work - 1) // work, count)
                for _ in range(count):
                    group.popitem()
            left -= work * count
            if count:
                self.bytes -= self.bytes * count // self.keys
            self.keys -= count
        return left

    @property
    def leaving(self) -> bool:
        """Tell whether there is a backlog of records to free, and it is too small to hold up checkpoints.

        Freeing millions of records takes seconds, and checkpoints should not wait for that. But checkpoints
        must wait when repeated FLUSHALLs grow the backlog beyond `keys_max` or `bytes_max`, or memory would
        grow without bound.
        """
        return 0 < self.keys <= self._keys_max and self.bytes <= self._bytes_max


def _has_pages(group: dict[bytes, Cell | None]) -> bool:
    """Tell from a sample whether a dict of records holds many B+-tree pages."""
    for cell in islice(group.values(), 0, _SAMPLED, _SAMPLED // 16):
        if cell is not None and isinstance(cell.value, Page):
            return True
    return False
