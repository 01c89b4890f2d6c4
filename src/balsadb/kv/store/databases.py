"""Sixteen databases: which generation of names each has (`kv.store.key_encoding`), and how much is in it."""

from __future__ import annotations

from typing import Final, TypeAlias, TypeVar

from balsadb.kv.store.key_encoding import Range, names_of
from balsadb.kv.store.pages import TYPE_NAMES

DATABASES: Final = 16
"""Databases have the numbers below."""

Plain: TypeAlias = tuple[tuple[int, int, int], ...]
"""(generation, keys, pages) of each."""
Kinds: TypeAlias = tuple[tuple[int, ...], ...]
"""How many collections of each kind each has; nothing for a database without any."""

_T = TypeVar("_T")


def keys_among(records: int, databases: Plain) -> int:
    """Return how many of the records of all databases are keys. The others are pages of collections."""
    return records - sum(pages for _, _, pages in databases)


def _with(row: list[_T], database: int, value: _T) -> list[_T]:
    changed = row.copy()
    changed[database] = value
    return changed


def _swapped(row: list[_T], one: int, other: int) -> list[_T]:
    return _with(_with(row, one, row[other]), other, row[one])


class Databases:
    """Part of the replicated state. A row is replaced and never changed, so a transaction shares them."""

    __slots__ = ("births", "generations", "keys", "kinds", "pages")

    def __init__(self) -> None:
        self.generations: list[int] = list(range(DATABASES))
        """By database."""
        self.keys: list[int] = [0] * DATABASES
        """How many each has. That of generation 0 is not counted here: its keys may be set without a look
        whether they are there, and the store of all records counts them."""
        self.pages: list[int] = [0] * DATABASES
        """How many pages the collections of each have."""
        self.kinds: list[tuple[int, ...]] = [()] * DATABASES
        """See `Kinds`. No reply to a command depends on it."""
        self.births: int = DATABASES
        """The last number that was given to a generation or to a collection with pages."""

    def take(self, other: Databases) -> None:
        """Be as another one is."""
        self.generations, self.keys = other.generations, other.keys
        self.pages, self.kinds, self.births = other.pages, other.kinds, other.births

    def count_keys(self, database: int, count: int) -> None:
        """Note that a database has more keys than before, or fewer."""
        if self.generations[database]:
            self.keys = _with(self.keys, database, self.keys[database] + count)

    def count_pages(self, database: int, count: int) -> None:
        """Note that a database has more pages than before, or fewer."""
        self.pages = _with(self.pages, database, self.pages[database] + count)

    def count_kind(self, database: int, kind: int, count: int) -> None:
        """Note that a database has more collections of a kind than before, or fewer."""
        counts = list(self.kinds[database]) or [0] * len(TYPE_NAMES)
        counts[kind] = max(0, counts[kind] + count)
        self.kinds = _with(self.kinds, database, tuple(counts) if any(counts) else ())

    def is_plain(self, database: int) -> bool:
        """Tell whether no number here changes when a string is set in a database, whatever its key held."""
        return not (self.generations[database] or self.pages[database] or self.kinds[database])

    def by_type(self, records: int) -> dict[str, int]:
        """Return how many keys of each type all have; `records` is the number of all records."""
        counts = [sum(row[kind] for row in self.kinds if row) for kind in range(len(TYPE_NAMES))]
        counts[0] = records - sum(self.pages) - sum(counts)
        return dict(zip(TYPE_NAMES, counts, strict=True))

    def bear(self) -> int:
        """Return a number that nothing had before."""
        self.births += 1
        return self.births

    def size(self, database: int, records: int) -> int:
        """Return how many keys a database has; `records` is the number of all records."""
        if self.generations[database]:
            return self.keys[database]
        return records - sum(self.keys) - sum(self.pages)

    def find(self, generation: int) -> int | None:
        """Return which database has a generation, or None for one that was dropped."""
        return self.generations.index(generation) if generation in self.generations else None

    def is_alone(self, database: int) -> bool:
        """Tell whether the others are empty, where that can be said without a look at the disk."""
        if self.generations[database]:
            return False
        return sum(self.keys) == 0 and sum(self.pages) == self.pages[database]

    def drop(self, database: int, records: int) -> tuple[list[Range], int]:
        """Let a database begin anew; return the names that are of no use now, and how many records they
        are."""
        count = self.size(database, records) + self.pages[database]
        ranges = names_of(self.generations[database])
        self.generations = _with(self.generations, database, self.bear())
        self.keys, self.pages = _with(self.keys, database, 0), _with(self.pages, database, 0)
        self.kinds = _with(self.kinds, database, ())
        return ranges, count

    def swap(self, one: int, other: int) -> None:
        """Exchange two databases."""
        self.generations, self.keys = _swapped(self.generations, one, other), _swapped(self.keys, one, other)
        self.pages, self.kinds = _swapped(self.pages, one, other), _swapped(self.kinds, one, other)

    def clear(self) -> None:
        """Let all begin anew, the keys of database 0 under their own names."""
        births = self.births
        self.take(Databases())
        self.births = births

    def plain(self) -> Plain:
        """Return what `load` takes."""
        return tuple(zip(self.generations, self.keys, self.pages, strict=True))

    def load(self, plain: Plain, births: int, kinds: Kinds) -> None:
        """Be as `plain` says; empty stands for databases of which only the first was used."""
        self.take(Databases())
        if plain:
            self.generations = [row[0] for row in plain]
            self.keys = [row[1] for row in plain]
            self.pages = [row[2] for row in plain]
            self.births = births
            self.kinds = list(kinds) or self.kinds
