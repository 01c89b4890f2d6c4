"""A sorted set of byte strings, stored in chunks so that an insert moves at most a few hundred items."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

CHUNK_MAX: Final = 256
"""A chunk of `SortedBytes` with more items than this is split."""
_bisect: Final = bisect_left  # module-level alias: mypyc looks up an imported name on every use


class SortedBytes:
    """A set of byte strings in sorted order."""

    def __init__(self) -> None:
        self._chunks: list[list[bytes]] = []
        """The items, in order. No chunk is empty."""
        self._bounds: list[bytes] = []
        """For each chunk but the last, a bound that is >= its items and < those of the next chunk."""
        self.count = 0
        self.size = 0
        """Bytes of all items."""

    @property
    def first(self) -> bytes:
        """The smallest item. The set must not be empty."""
        return self._chunks[0][0]

    def add(self, item: bytes) -> bool:
        """Add an item; tell whether it is new. Fastest for items that sort last or nearly last."""
        if not self._chunks:
            self._chunks.append([])
        bounds = self._bounds
        place: int = len(bounds) if not bounds or item > bounds[-1] else _bisect(bounds, item)
        chunk = self._chunks[place]
        at: int = _bisect(chunk, item)
        if at < len(chunk) and chunk[at] == item:
            return False
        chunk.insert(at, item)
        self.count += 1
        self.size += len(item)
        if len(chunk) > CHUNK_MAX:
            half = len(chunk) // 2
            self._chunks[place : place + 1] = [chunk[:half], chunk[half:]]
            self._bounds.insert(place, chunk[half - 1])
        return True

    def discard(self, item: bytes) -> None:
        """Remove an item if it is present."""
        if not self._chunks:
            return
        place: int = _bisect(self._bounds, item)
        chunk = self._chunks[place]
        at: int = _bisect(chunk, item)
        if at == len(chunk) or chunk[at] != item:
            return
        chunk.pop(at)
        self.count -= 1
        self.size -= len(item)
        if not chunk:
            self._chunks.pop(place)
            if self._bounds:
                self._bounds.pop(min(place, len(self._bounds) - 1))

    def before(self, end: bytes, limit: int) -> list[bytes]:
        """Return the items that sort before `end`, smallest first, at most `limit` of them."""
        found: list[bytes] = []
        for chunk in self._chunks:
            if len(found) >= limit or chunk[0] >= end:
                break
            found += chunk[: _bisect(chunk, end)]
        return found[:limit]

    def cut(self, keep: int) -> bytes:
        """Keep the smallest `keep` items, and return the smallest removed one. Needs `keep < count`."""
        items = [item for chunk in self._chunks for item in chunk]
        step = CHUNK_MAX // 2
        self._chunks = [items[start : min(start + step, keep)] for start in range(0, keep, step)]
        self._bounds = [chunk[-1] for chunk in self._chunks[:-1]]
        self.count = keep
        self.size -= sum(len(item) for item in items[keep:])
        return items[keep]
