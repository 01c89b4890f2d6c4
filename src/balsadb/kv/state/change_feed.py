"""A bounded history of recent key changes, for the `CHANGES` command.

Each node keeps its own history in memory, starting at the log entry that enables the feed for the cluster.
The history is not part of the replicated state.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from balsadb.kv.state.observations import Observations
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import generation_of, key_of
from balsadb.kv.store.pages import Collection, Value
from balsadb.util.compiled import mypyc_attr

HISTORY_BYTES_MAX: Final = 16 * 1024 * 1024
"""Size limit of the change history. The changes of the oldest log entries are evicted first."""
CHANGE_BYTES: Final = 200
"""Memory overhead of a change, excluding key and value."""
LOOKED_MAX: Final = 10_000
"""The most changes that one CHANGES command scans, rounded up to whole log entries. It then replies with the
revision that it has reached."""
_DROPPED_MAX: Final = 1_000
"""An evicted log entry leaves an empty slot in `ChangeFeed`'s lists. The empty slots are removed once they
exceed both this number and half of all slots."""


@mypyc_attr(acyclic=True)
class Change:
    """The final effect of one log entry on one key."""

    __slots__ = ("generation", "key", "value")

    def __init__(self, generation: int, key: bytes | None, value: bytes | int | None) -> None:
        self.generation = generation
        self.key = key
        """The changed key; None if a database was flushed or swapped, so that any key may have changed."""
        self.value = value
        """A string's new value, a collection's type (`kv.store.pages`), or None for a deleted key."""

    def concerns(self, generation: int, prefix: bytes) -> bool:
        """Tell whether the change matters to a client that follows a key prefix in one database."""
        return self.key is None or (self.generation == generation and self.key.startswith(prefix))


class ChangeFeed:
    """The recent key changes, grouped by the log index of their entry."""

    __slots__ = ("_bytes", "_changes", "_dropped", "_indexes", "_sizes", "began", "bytes_max", "oldest")

    def __init__(self, bytes_max: int = HISTORY_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        self.begin(0)

    def begin(self, index: int) -> None:
        """Discard the history and start recording after a log index."""
        self.began = index
        """Log index after which this node has seen every change, including those evicted since."""
        self.oldest = index
        """Log index after which every change is still in the history."""
        self._indexes: list[int] = []
        self._changes: list[list[Change]] = []
        self._sizes: list[int] = []
        self._dropped = 0
        """Number of evicted log entries that still have a slot at the start of the history's lists."""
        self._bytes = 0

    def reaches(self, index: int) -> bool:
        """Tell whether the history has every change after a log index."""
        return index >= self.oldest

    def add(self, index: int, observed: Observations, records: Records) -> list[Change]:
        """Record and return the changes of the entry that was just applied."""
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

    def inherit(self, parent: ChangeFeed, index: int) -> None:
        """Put a parent shard's changes up to `index` in front, if this history begins there."""
        if self.oldest == index >= parent.oldest and not self._dropped:
            first, end = parent._dropped, bisect_right(parent._indexes, index, parent._dropped)
            self._indexes[:0], self._changes[:0] = parent._indexes[first:end], parent._changes[first:end]
            self._sizes[:0] = parent._sizes[first:end]
            self._bytes, self.oldest = sum(self._sizes), parent.oldest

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
        """Scan the changes after log index `index` for keys with a prefix.

        Return the log index that the scan reached, at most `newest`, and the matching changes with their
        indexes.
        """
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
