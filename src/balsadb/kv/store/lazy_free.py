"""Gives back the memory of records that can't be found any more, in slices: of millions that takes long."""

from __future__ import annotations

from itertools import islice
from typing import Final

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.pages import Page

PAGE_WORK: Final = 4
"""To give the memory of a collection's page back takes as long as that of this many strings."""
_SAMPLED: Final = 1_024
WHOLE_KEYS: Final = 8_192
"""A group of no more strings than this is given back as a whole, which takes less time."""


class LazyFree:
    """Groups of such records."""

    def __init__(self, keys_max: int, bytes_max: int) -> None:
        self.groups: list[dict[bytes, Cell | None]] = []
        self.keys = 0
        """How many are in all of them."""
        self.bytes = 0
        """About what they take. Whoever adds groups adds that; it shrinks with their number."""
        self._keys_max, self._bytes_max = keys_max, bytes_max

    def add(self, group: dict[bytes, Cell | None]) -> None:
        """Take a group that nothing else refers to."""
        if group:
            self.groups.append(group)
            self.keys += len(group)

    def add_all(self, groups: list[dict[bytes, Cell | None]], keys: int) -> None:
        """Take groups that have `keys` records together, without a look at each."""
        self.groups += groups
        self.keys += keys

    def give_back(self, left: int) -> int:
        """Forget as many records as take the time of `left` strings; return what is left of that."""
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
        """Tell whether there are some, but not too many or too large ones.

        Of millions that takes seconds, for which no checkpoint should wait. But it must wait when all records
        are taken away again and again, or memory would grow for ever.
        """
        return 0 < self.keys <= self._keys_max and self.bytes <= self._bytes_max


def _has_pages(group: dict[bytes, Cell | None]) -> bool:
    """Tell by some records whether many of a group are pages of collections."""
    for cell in islice(group.values(), 0, _SAMPLED, _SAMPLED // 16):
        if cell is not None and isinstance(cell.value, Page):
            return True
    return False
