"""The sixteen databases: the generation of each (`kv.store.key_encoding`), and its key and page counts."""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.store.key_encoding import Range, names_of
from balsadb.kv.store.pages import SEARCH_INDEX, SETTLED_INDEX, TYPE_NAMES, UNFINISHED_INDEX
from balsadb.kv.store.usage import PlainUsage
from balsadb.protocol.limits import DATABASES as DATABASES

type Plain = tuple[tuple[int, int, int], ...]
"""The stored form of `Databases`: (generation, key count, page count) of each database."""
type Kinds = tuple[tuple[int, ...], ...]
"""For each database, its number of collections of each type; an empty tuple if it has no collections."""

type Stale = tuple[bytes, Any] | None
"""A linked list, newest first, so that a transaction shares it without a copy."""

_SEARCH_INDEX: Final = SEARCH_INDEX  # a module-level alias: mypyc looks up an imported name on every use
_KINDS_MIN: Final = 6
"""A row of `Kinds` grows beyond this only with a type that older releases don't have."""


def keys_among(records: int, databases: Plain) -> int:
    """Return the number of keys in all databases: the number of `records` minus the number of pages."""
    return max(0, records - sum(pages for _, _, pages in databases))


def _with[T](row: list[T], database: int, value: T) -> list[T]:
    changed = row.copy()
    changed[database] = value
    return changed


def _swapped[T](row: list[T], one: int, other: int) -> list[T]:
    return _with(_with(row, one, row[other]), other, row[one])


class Databases:
    """The generation and the key and page counts of each database; part of the replicated state.

    A transaction shares the lists, and copies each before it changes it (`is_shared`).
    """

    __slots__ = (
        "counts_bytes",
        "expiry_entries",
        "extended_ttls",
        "generations",
        "is_shared",
        "keys",
        "kinds",
        "last_id",
        "limited",
        "pages",
        "resizes",
        "sizes",
        "stale",
        "total_size",
        "unmeasured",
        "unpruned",
        "volatile",
    )

    def __init__(self) -> None:
        self.generations: list[int] = list(range(DATABASES))
        """The current generation of each database."""
        self.keys: list[int] = [0] * DATABASES
        """Key count of each database. The database with generation 0 is not counted here, because SET may
        write its keys without checking whether they exist; its count is derived from the store's total."""
        self.pages: list[int] = [0] * DATABASES
        """Number of collection pages in each database."""
        self.kinds: list[tuple[int, ...]] = [()] * DATABASES
        """Collection counts by database and type. Those of keys are for statistics only."""
        self.stale: Stale = None
        """The storage keys of the collections that have changed in databases with a search index, since the
        indexes were updated. It is empty between commands."""
        self.last_id: int = DATABASES
        """The last id allocated to a generation or to a collection with pages."""
        self.unmeasured: bytes | None = b""
        """The storage key from which on keys are not in `volatile` and `sizes` yet; None once all are."""
        self.volatile: list[int] = [0] * DATABASES
        """Number of keys with a TTL in each database. Too high until blind writes are checked
        (`RecordSpace.settle_ttls`), so only what runs under a memory limit may depend on it."""
        self.unpruned: bytes | None = b""
        """Where in the expiry index the current pass of `kv.apply.pruning` continues; None between passes."""
        self.expiry_entries = 0
        """An upper bound of the number of entries in the expiry index before `unpruned`."""
        self.extended_ttls = 0
        """How many deletions from the expiry index may yet miss, because a TTL was extended."""
        self.limited = 0
        """A bit for each database that is under a memory limit."""
        self.counts_bytes = False
        self.sizes: list[int] = [0] * DATABASES
        """Size of each database (`kv.store.usage`); 0 unless `counts_bytes` is set."""
        self.total_size = 0
        """The sum of `sizes`, which every write under a limit needs."""
        self.resizes = 0
        """A number that changes whenever `sizes` does. Not replicated."""
        self.is_shared = False
        """True if the lists may belong to another instance too. `take` does not change this."""

    def take(self, other: Databases) -> None:
        """Replace the generations, key and page counts and all other fields with those of `other`."""
        self.generations, self.keys = other.generations, other.keys
        self.pages, self.kinds, self.last_id = other.pages, other.kinds, other.last_id
        self.unmeasured, self.volatile = other.unmeasured, other.volatile
        self.limited, self.counts_bytes, self.sizes = other.limited, other.counts_bytes, other.sizes
        self.total_size, self.resizes, self.stale = other.total_size, other.resizes, other.stale
        self.unpruned = other.unpruned
        self.expiry_entries, self.extended_ttls = other.expiry_entries, other.extended_ttls

    def copy(self) -> Databases:
        """Return an instance that no later change of this one affects."""
        copy = Databases()
        copy.take(self)
        copy.generations = self.generations.copy()
        copy.keys = self.keys.copy()
        copy.pages = self.pages.copy()
        copy.kinds = self.kinds.copy()
        copy.volatile = self.volatile.copy()
        copy.sizes = self.sizes.copy()
        return copy

    def _added(self, row: list[int], database: int, count: int) -> list[int]:
        if self.is_shared:
            row = row.copy()
        row[database] = row[database] + count  # compiled, `+=` on a list item is not an integer addition
        return row

    def count_keys(self, database: int, count: int) -> None:
        """Add `count`, which may be negative, to a database's key count."""
        if self.generations[database]:
            self.keys = self._added(self.keys, database, count)

    def count_pages(self, database: int, count: int) -> None:
        """Add `count`, which may be negative, to a database's page count."""
        self.pages = self._added(self.pages, database, count)

    def count_kind(self, database: int, kind: int, count: int) -> None:
        """Add `count`, which may be negative, to a database's count of collections of one type."""
        counts = list(self.kinds[database]) or [0] * _KINDS_MIN
        counts += [0] * (kind + 1 - len(counts))
        counts[kind] = max(0, counts[kind] + count)
        self.kinds = _with(self.kinds, database, tuple(counts) if any(counts) else ())

    def count_of(self, database: int, kind: int) -> int:
        """Return a database's count of collections of one type."""
        row = self.kinds[database]
        return row[kind] if kind < len(row) else 0

    @property
    def has_index(self) -> bool:
        """Tell whether any database has a search index."""
        return any(len(row) > _SEARCH_INDEX and row[_SEARCH_INDEX] > 0 for row in self.kinds)

    @property
    def has_unfinished_index(self) -> bool:
        """Tell whether any search index has yet to see some keys."""
        return any(len(row) > UNFINISHED_INDEX and row[UNFINISHED_INDEX] > 0 for row in self.kinds)

    @property
    def has_unsettled_index(self) -> bool:
        """Tell whether any search index has segments to merge or compact, or has an older layout."""
        for database, row in enumerate(self.kinds):
            if len(row) > _SEARCH_INDEX and row[_SEARCH_INDEX] > self.count_of(database, SETTLED_INDEX):
                return True
        return False

    def note_stale(self, database: int, name: bytes) -> None:
        """Note that a collection changes, if its database has a search index."""
        if len(self.kinds[database]) > _SEARCH_INDEX and self.count_of(database, _SEARCH_INDEX):
            self.stale = name, self.stale

    def take_stale(self) -> list[bytes]:
        """Empty `stale`, and return each of its storage keys once, in the order of their first changes."""
        names: list[bytes] = []
        while self.stale is not None:
            names.append(self.stale[0])
            self.stale = self.stale[1]
        return list(dict.fromkeys(reversed(names)))

    def count_volatile(self, database: int, count: int) -> None:
        """Add `count`, which may be negative, to a database's count of keys with a TTL."""
        self.volatile = self._added(self.volatile, database, count)

    def count_expiry_entry(self, entry: bytes, count: int, may_miss: bool = False) -> None:
        """Count an entry that was added to the expiry index (1), or deleted from it (-1)."""
        unpruned = self.unpruned
        if unpruned is None or entry < unpruned:
            if may_miss and self.extended_ttls > 0:
                self.extended_ttls -= 1
            else:
                self.expiry_entries += count

    def count_bytes(self, database: int, count: int) -> None:
        """Add `count`, which may be negative, to a database's size."""
        if count:
            self.sizes = self._added(self.sizes, database, count)
            self.total_size += count
            self.resizes += 1

    def is_measured(self, name: bytes) -> bool:
        """Tell whether a storage key is included in `volatile` and `sizes`."""
        unmeasured = self.unmeasured
        return unmeasured is None or name < unmeasured

    def set_limited(self, limited: int) -> None:
        """Note which databases have a limit. With the first, all keys must be measured again."""
        if self.counts_bytes != (limited != 0):
            self.sizes, self.total_size = [0] * DATABASES, 0
            self.resizes += 1
            if limited:
                self.unmeasured, self.volatile = b"", [0] * DATABASES
        self.limited, self.counts_bytes = limited, limited != 0

    def is_plain(self, database: int) -> bool:
        """Tell whether SET can skip reading old records, because `KeyCount` can correct the counts later."""
        if self.counts_bytes or self.generations[database] or self.pages[database] or self.kinds[database]:
            return False
        # A later correction could not tell whether the key had been counted when it was overwritten.
        return self.unmeasured is None or not self.volatile[database]

    def by_type(self, records: int) -> dict[str, int]:
        """Return the number of keys of each type in all databases; `records` is the number of all records."""
        counts = [sum(row[kind] for row in self.kinds if kind < len(row)) for kind in range(len(TYPE_NAMES))]
        counts[0] = records - sum(self.pages) - sum(counts)
        return dict(zip(TYPE_NAMES, counts, strict=True))

    def allocate_id(self) -> int:
        """Return a new id for a generation or a collection. Ids are never reused."""
        self.last_id += 1
        return self.last_id

    def size(self, database: int, records: int) -> int:
        """Return how many keys a database has; `records` is the number of all records."""
        if self.generations[database]:
            return self.keys[database]
        return max(0, records - sum(self.keys) - sum(self.pages))  # a shared page is subtracted twice

    def find(self, generation: int) -> int | None:
        """Return the number of the database with a given generation; None if that generation was flushed."""
        for number, one in enumerate(self.generations):
            if one == generation:
                return number
        return None

    def is_alone(self, database: int) -> bool:
        """Tell whether the key and page counts in memory prove that all other databases are empty."""
        if self.generations[database]:
            return False
        return sum(self.keys) == 0 and sum(self.pages) == self.pages[database]

    def drop(self, database: int, records: int) -> tuple[list[Range], int]:
        """Flush a database by giving it a new generation; return the obsolete key ranges and their record
        count."""
        count = self.keys[database] + self.pages[database]
        if not self.generations[database]:
            count += records - sum(self.keys) - sum(self.pages)
        ranges = names_of(self.generations[database])
        self.generations = _with(self.generations, database, self.allocate_id())
        self.keys, self.pages = _with(self.keys, database, 0), _with(self.pages, database, 0)
        self.kinds = _with(self.kinds, database, ())
        self.volatile = _with(self.volatile, database, 0)
        self.count_bytes(database, -self.sizes[database])
        return ranges, count

    def swap(self, one: int, other: int) -> None:
        """Exchange two databases."""
        self.generations, self.keys = _swapped(self.generations, one, other), _swapped(self.keys, one, other)
        self.pages, self.kinds = _swapped(self.pages, one, other), _swapped(self.kinds, one, other)
        self.volatile, self.sizes = _swapped(self.volatile, one, other), _swapped(self.sizes, one, other)
        self.resizes += 1

    def clear(self) -> None:
        """Flush all databases. Database 0 returns to generation 0, whose keys have no prefix."""
        empty = Databases()
        empty.set_limited(self.limited)
        empty.last_id, empty.unmeasured, empty.resizes = self.last_id, self.unmeasured, self.resizes + 1
        empty.unpruned = self.unpruned
        self.take(empty)

    def plain(self) -> Plain:
        """Return (generation, key count, page count) for each database, as `load` takes them."""
        return tuple(zip(self.generations, self.keys, self.pages, strict=True))

    def usage(self) -> PlainUsage:
        """Return the sizes and the counts of keys with a TTL, as `load_usage` takes them."""
        return tuple(self.sizes), tuple(self.volatile), self.unmeasured

    def load_usage(self, usage: PlainUsage | None, limited: int) -> None:
        """Load what `usage` has returned. With None, all keys are still to be measured."""
        self.set_limited(limited)
        if usage is not None:
            self.sizes, self.volatile, self.unmeasured = list(usage[0]), list(usage[1]), usage[2]
            self.total_size = sum(self.sizes)

    def load(self, plain: Plain, last_id: int, kinds: Kinds) -> None:
        """Load each database's generation and counts. If `plain` is empty, only database 0 was ever used."""
        self.take(Databases())
        if plain:
            self.generations = [row[0] for row in plain]
            self.keys = [row[1] for row in plain]
            self.pages = [row[2] for row in plain]
            self.last_id = last_id
            self.kinds = list(kinds) or self.kinds
