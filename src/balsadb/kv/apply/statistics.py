"""What a node reports about its data."""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.kv.apply.owners import check_owners, count_stale_entries
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.own_keys import all_keys
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.key_encoding import generation_of
from balsadb.kv.store.structure import Flaw, check_expiry_index, check_structure


class Statistics:
    """Counts of keys, scripts and parts. The properties don't read the disk."""

    def __init__(self, reader: Keyspace) -> None:
        self._space = reader

    @property
    def programs(self) -> tuple[int, int, int]:
        """Return how many scripts, libraries and functions there are."""
        kept = self._space.state.libraries.kept
        return len(self._space.state.scripts), len(kept), sum(len(one.functions) for one in kept)

    @property
    def page_count(self) -> int:
        """The number of pages of all collections."""
        return sum(self._space.databases.pages)

    @property
    def part_count(self) -> int:
        """The number of stored parts of large requests."""
        return sum([count for _, count in self._space.state.parts.counts()])

    @property
    def keys_about(self) -> int:
        """The number of keys, estimated without reading the disk (`KeyCount.estimate`)."""
        return max(0, self._space.store.key_count.estimate - sum(self._space.databases.pages))

    @property
    def keys_by_database(self) -> tuple[int, ...]:
        """The estimated number of keys in each database."""
        records, databases = self._space.store.key_count.estimate, self._space.databases
        return tuple([databases.size(database, records) for database in range(DATABASES)])

    @property
    def expiring_by_database(self) -> tuple[int, ...]:
        """The estimated number of keys with a TTL in each database."""
        databases, ended = self._space.databases, self._space.store.key_count.ended_ttls
        rows = zip(databases.generations, databases.volatile, self.keys_by_database, strict=True)
        return tuple([min(keys, count if generation else count - ended) for generation, count, keys in rows])

    @property
    def keys_by_type(self) -> dict[str, int]:
        """The estimated number of keys of each type."""
        return self._space.databases.by_type(self._space.store.key_count.estimate)

    @property
    def has_search_index(self) -> bool:
        """Whether any database has a search index."""
        return self._space.databases.has_index

    def database_of(self, name: bytes) -> int | None:
        """Return the database that has a storage key; None if it was flushed since."""
        return self._space.databases.find(generation_of(name))

    def keys(self, database: int = 0) -> Iterator[bytes]:
        """Yield all keys of a database in byte order."""
        return all_keys(self._space, database)

    def flaws(self, *, with_owners: bool = True) -> list[Flaw]:
        """Check the structure of the state, with a full scan. `with_owners` also checks what pages hold."""
        store, databases = self._space.store, self._space.databases
        flaws = check_structure(store.sorted_items(), databases, store.key_count.exact())
        flaws += check_expiry_index(store.deadlines, databases)
        return check_owners(self._space) if with_owners and not flaws else flaws

    def count_stale_expiry_entries(self) -> int:
        """Return how many entries of the expiry index the next pass would delete, with a full scan."""
        return count_stale_entries(self._space)
