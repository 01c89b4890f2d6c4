"""The states of several shards, read as the state of one cluster without shards.

| | in the merged state |
|---|---|
| a database | its owner's records. It gets a new generation if an earlier part uses its own |
| collection ids | unchanged, since they need only differ within a generation |
| log index, term, last allocated id | the greatest, so that no revision or fencing token goes back |
| log times | converted to the wall clock |
| users, functions, cluster id | those of the oldest shard, which is home |
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import reduce
from operator import or_
from typing import NamedTuple

from msgspec.structs import replace

from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.store.databases import DATABASES, Databases
from balsadb.kv.store.key_encoding import in_generation, names_of
from balsadb.kv.store.metadata import StateMetadata
from balsadb.storage.backup.log_times import TimeShift
from balsadb.storage.backup.merged_settings import merge_settings
from balsadb.storage.backup.parts import Part
from balsadb.storage.state.checkpoint_batch import stored_key


class _Source(NamedTuple):
    """Where the records of a generation come from."""

    part: Part
    generation: int


class MergedState:
    """Has what a backup needs of a `StateStore`. A database that no part owns is empty."""

    def __init__(self, parts: Iterable[Part]) -> None:
        """No two of `parts` may own the same database."""
        self.parts = sorted(parts, key=lambda part: part.shard.born)
        self.path = self.parts[0].store.path
        self._sources: dict[int, _Source] = {}
        """By the generation in the merged state."""
        self.metadata = self._merge()

    def _merge(self) -> StateMetadata:
        parts, databases, records = self.parts, Databases(), 0
        databases.last_id = max(part.databases.last_id for part in parts)
        for part in parts:
            for number in part.owned:
                records += self._add(databases, part, number)
        for number in range(DATABASES):
            if not any(number in part.owned for part in parts):
                databases.generations[number] = databases.allocate_id()
        states = [part.metadata for part in parts]
        settings = merge_settings([(ClusterSettings(part.metadata.settings), part.owned) for part in parts])
        return replace(
            states[0],
            index=max(state.index for state in states),
            term=max(state.term for state in states),
            log_time_ms=max(state.log_time_ms - state.ahead_ms for state in states),
            ahead_ms=0,
            level=max(state.level for state in states),
            keys=records,
            databases=databases.plain(),
            births=databases.last_id,
            kinds=tuple(databases.kinds),
            settings=settings.changed,
            events=reduce(or_, [state.events for state in states]),
            usage=None,
            shards=b"",
        )

    def _add(self, databases: Databases, part: Part, number: int) -> int:
        """Enter one database, and return the number of its records."""
        theirs = part.databases
        old = theirs.generations[number]
        new = databases.allocate_id() if old in self._sources else old
        self._sources[new] = _Source(part, old)
        keys = theirs.size(number, part.metadata.keys)
        databases.generations[number], databases.kinds[number] = new, theirs.kinds[number]
        databases.count_keys(number, keys)
        databases.count_pages(number, theirs.pages[number])
        return keys + theirs.pages[number]

    def raw_records(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all encoded records with their RocksDB keys, in key order."""
        for new, (part, old) in sorted(self._sources.items()):
            ahead_ms = part.metadata.ahead_ms
            shift = TimeShift(part.store, -ahead_ms)
            for names in names_of(old):
                for name, data in part.store.records_within(names):
                    key = stored_key(name if new == old else in_generation(name, new))
                    yield key, shift.shifted(name, data) if ahead_ms else data

    def size(self) -> int:
        """Return the bytes that the files of all parts take."""
        return sum(part.store.size() for part in self.parts)
