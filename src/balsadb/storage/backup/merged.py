"""The states of several shards, read as the state of one cluster without shards.

| | in the merged state |
|---|---|
| a database | its owners' records. It gets a new generation if an earlier database uses its own |
| collection ids | those of a spread database's further shards are raised, to differ within its generation |
| log index, term, last allocated id | the greatest, so that no revision or fencing token goes back |
| log index, if a shard is missing | beyond any that its log can have reached |
| log times | converted to the wall clock |
| users, functions, cluster id | those of the oldest shard, which is home |
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from functools import reduce
from itertools import chain, zip_longest
from operator import itemgetter, or_

from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import INDEX_GAP
from balsadb.kv.store.databases import DATABASES, Databases
from balsadb.kv.store.metadata import StateMetadata
from balsadb.storage.backup.merged_settings import merge_settings
from balsadb.storage.backup.parts import MissingShard, Part
from balsadb.storage.backup.shares import Share
from balsadb.storage.state.checkpoint_batch import stored_key


class MergedState:
    """Has what a backup needs of a `StateStore`. A database that no part owns is empty."""

    def __init__(self, parts: Iterable[Part], missing: Iterable[MissingShard] = ()) -> None:
        """No two of `parts` may own the same slot of a database."""
        self.parts = sorted(parts, key=lambda part: part.shard.born)
        self.missing = tuple(missing)
        self.path = self.parts[0].store.path
        self._shares: dict[int, list[Share]] = {}
        """By the generation in the merged state."""
        self.metadata = self._merge()

    def _merge(self) -> StateMetadata:
        parts, databases, records = self.parts, Databases(), 0
        databases.last_id = max(part.databases.last_id for part in parts)
        for number in range(DATABASES):
            records += self._add(databases, number)
        states = [part.metadata for part in parts]
        settings = merge_settings([(part.settings, part.owned) for part in parts])
        return replace(
            states[0],
            index=max(
                [state.index for state in states] + [one.log_start + INDEX_GAP for one in self.missing]
            ),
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

    def _add(self, databases: Databases, number: int) -> int:
        """Enter one database, and return the number of its records."""
        shares: list[Share] = []
        last_id = 0
        for part in self.parts:
            if number in part.owned:
                shares.append(Share(part, number, last_id))
                last_id += part.databases.last_id
        databases.last_id = max(databases.last_id, last_id)
        is_free = bool(shares) and shares[0].generation not in self._shares
        generation = shares[0].generation if is_free else databases.allocate_id()
        self._shares[generation], databases.generations[number] = shares, generation
        kinds = tuple(map(sum, zip_longest(*[share.kinds for share in shares], fillvalue=0)))
        keys, pages = sum(share.keys for share in shares), sum(share.pages for share in shares)
        databases.kinds[number] = kinds if any(kinds) else ()
        databases.count_keys(number, keys)
        databases.count_pages(number, pages)
        return keys + pages

    def raw_records(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all encoded records with their RocksDB keys, in key order."""
        for generation, shares in sorted(self._shares.items()):
            keys = heapq.merge(*[share.key_records(generation) for share in shares], key=itemgetter(0))
            for name, data in chain(keys, *[share.page_records(generation) for share in shares]):
                yield stored_key(name), data

    def size(self) -> int:
        """Return the bytes that the files of all parts take."""
        return sum(part.store.size() for part in self.parts)
