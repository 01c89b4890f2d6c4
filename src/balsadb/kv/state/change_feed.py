"""What the newest entries have done to keys, for clients that follow changes (`CHANGES`).

Each node keeps that for itself, in memory and up to a bound, from the moment on at which the log says that a
client of any node wants it. It is no part of the state.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from balsadb.kv.state.side_effects import SideEffects
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import generation_of, key_of
from balsadb.kv.store.pages import Collection, Value
from balsadb.util.compiled import mypyc_attr

HISTORY_BYTES_MAX: Final = 16 * 1024 * 1024
"""Bytes of what is kept; the oldest entries go first."""
CHANGE_BYTES: Final = 200
"""What a change takes besides key and value."""
LOOKED_MAX: Final = 10_000
"""Changes that one command looks at, in whole entries; then it answers how far it has got."""
_DROPPED_MAX: Final = 1_000
"""Removed entries are dropped from the list when there are this many, and half of all."""


@mypyc_attr(acyclic=True)
class Change:
    """What an entry has done to a key in the end."""

    __slots__ = ("generation", "key", "value")

    def __init__(self, generation: int, key: bytes | None, value: bytes | int | None) -> None:
        self.generation = generation
        self.key = key
        """None: a whole database was emptied or exchanged, so any key may have changed."""
        self.value = value
        """Of a string; of a collection its kind (`kv.store.pages`). None: the key is gone."""

    def concerns(self, generation: int, prefix: bytes) -> bool:
        """Tell whether a client that follows some keys of a database has to hear of it."""
        return self.key is None or (self.generation == generation and self.key.startswith(prefix))


class ChangeFeed:
    """Changes by the log index of their entry."""

    __slots__ = ("_bytes", "_changes", "_dropped", "_indexes", "_sizes", "began", "bytes_max", "oldest")

    def __init__(self, bytes_max: int = HISTORY_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        self.begin(0)

    def begin(self, index: int) -> None:
        """Forget everything, and know all changes behind an index from now on."""
        self.began = index
        """The node has seen all changes behind this index, whether it still knows them or not."""
        self.oldest = index
        """All changes behind this index are known."""
        self._indexes: list[int] = []
        self._changes: list[list[Change]] = []
        self._sizes: list[int] = []
        self._dropped = 0
        """How many entries at the beginning of the lists are gone."""
        self._bytes = 0

    def reaches(self, index: int) -> bool:
        """Tell whether all changes behind an index are known."""
        return index >= self.oldest

    def add(self, index: int, observed: SideEffects, records: Records) -> list[Change]:
        """Take what the newest entry has changed, and return it."""
        changes = [Change(0, None, None)] if observed.database_replaced else []
        size = 0
        for name in observed.changes:
            value = _shown(records.value(name))
            changes.append(Change(generation_of(name), key_of(name), value))
            size += CHANGE_BYTES + len(name) + (len(value) if isinstance(value, bytes) else 0)
        self._indexes.append(index)
        self._changes.append(changes)
        self._sizes.append(size)
        self._bytes += size
        while self._bytes > self.bytes_max and self._dropped < len(self._indexes) - 1:
            self._drop()
        return changes

    def _drop(self) -> None:
        gone = self._dropped
        self.oldest, self._changes[gone] = self._indexes[gone], []
        self._bytes -= self._sizes[gone]
        self._dropped = gone = gone + 1
        if gone > _DROPPED_MAX and 2 * gone > len(self._indexes):
            del self._indexes[:gone], self._changes[:gone], self._sizes[:gone]
            self._dropped = 0

    def behind(
        self, index: int, newest: int, generation: int, prefix: bytes
    ) -> tuple[int, list[tuple[int, Change]]]:
        """Return how far this has got, at most to the `newest` entry, and what a client has to hear."""
        found: list[tuple[int, Change]] = []
        looked = 0
        for place in range(bisect_right(self._indexes, index, self._dropped), len(self._indexes)):
            index, changes = self._indexes[place], self._changes[place]
            found += [(index, change) for change in changes if change.concerns(generation, prefix)]
            looked += len(changes)
            if looked >= LOOKED_MAX:
                return self._indexes[place], found
        return newest, found


def _shown(value: Value | None) -> bytes | int | None:
    if value is None or isinstance(value, bytes):
        return value
    assert isinstance(value, Collection)
    return value.kind
