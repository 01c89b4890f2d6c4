"""A parsed query. Each condition tells whether a document's row meets it, and where such rows can be."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.terms import Row
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.work_meter import WorkMeter


class Condition:
    """Met by every document."""

    size = 1
    """How many conditions this one consists of."""
    depth = 1
    """How deep they are nested."""
    has_words = False

    def holds(self, row: Row, meter: WorkMeter) -> bool:
        """Tell whether a document meets the condition, which must have no words."""
        return True

    def narrowest(self, index: Index, meter: WorkMeter) -> Source | None:
        """Return a cheap condition that this one implies, and that an index can answer; None if none is."""
        return None


EVERYTHING: Final = Condition()


class Source(Condition):
    """A condition whose documents are found without reading the others."""

    def narrowest(self, index: Index, meter: WorkMeter) -> Source:
        """Return this condition."""
        return self

    def count(self, index: Index) -> int:
        """Return an upper bound of the number of its documents."""
        raise NotImplementedError

    def numbers(self, index: Index) -> bytes | bytearray:
        """Return at least its documents' numbers, as `Index.numbers` does."""
        raise NotImplementedError

    def rows(self, index: Index, look: Callable[[int], None], meter: WorkMeter) -> Iterator[Row]:
        """Yield the row of each of its documents once."""
        raise NotImplementedError


class Terms(Source):
    """A document has a term in any of some ranges, which passes `check` if that is given."""

    def __init__(self, ranges: Iterable[Range], check: Callable[[bytes], bool] | None = None) -> None:
        self.ranges: list[Range] = []
        """In order, and not overlapping."""
        for first, end in sorted(ranges):
            if self.ranges and first <= self.ranges[-1][1]:
                self.ranges[-1] = self.ranges[-1][0], max(end, self.ranges[-1][1])
            elif first < end:
                self.ranges.append((first, end))
        self._firsts = [first for first, _ in self.ranges]
        self.check = check
        self._count: int | None = None

    def places(self, terms: list[bytes], meter: WorkMeter) -> Iterator[int]:
        """Yield the places of a document's sorted terms that meet the condition."""
        at = 0
        while at < len(terms):
            meter.add(1)
            which = bisect_right(self._firsts, terms[at]) - 1
            if which >= 0 and terms[at] < self.ranges[which][1]:
                if self.check is None or self.check(terms[at]):
                    yield at
                at += 1
            elif which + 1 < len(self._firsts):
                at = bisect_left(terms, self._firsts[which + 1], at)
            else:
                return

    def first_in(self, terms: list[bytes], meter: WorkMeter) -> bytes | None:
        """Return the first of a document's sorted terms that meets the condition."""
        for at in self.places(terms, meter) if self.ranges else ():
            return terms[at]
        return None

    def holds(self, row: Row, meter: WorkMeter) -> bool:
        """Tell whether any term meets the condition."""
        return self.first_in(row.terms, meter) is not None

    def count(self, index: Index) -> int:
        """Return the number of entries in the ranges."""
        if self._count is None:
            self._count = index.count(self.ranges)
        return self._count

    def numbers(self, index: Index) -> bytearray:
        """Return the document number of each entry in the ranges."""
        return index.numbers(self.ranges)

    def rows(self, index: Index, look: Callable[[int], None], meter: WorkMeter) -> Iterator[Row]:
        """Yield each document at the first of its entries, so that no set of documents is kept."""
        large: set[int] = set()  # so that a long row is not decoded for each of its entries
        for term, number in self._entries(index):
            if number not in large:
                row = index.row(number)
                look(len(row.terms) // 16)
                if len(row.terms) > _FEW_TERMS:
                    large.add(number)
                if self.first_in(row.terms, meter) == term:
                    yield row

    def _entries(self, index: Index) -> Iterator[tuple[bytes, int]]:
        """Yield the entries that pass `check`, each after its row was cached along with the next ones."""
        entries = (one for one in index.entries(self.ranges) if self.check is None or self.check(one[0]))
        while some := list(islice(entries, _ROWS_AT_ONCE)):
            index.load_rows([number for _, number in some])
            yield from some


_ROWS_AT_ONCE: Final = 16
_FEW_TERMS: Final = 64
NOTHING: Final = Terms([])


class Not(Condition):
    """A document does not meet a condition."""

    def __init__(self, inner: Condition) -> None:
        self.inner = inner
        self.has_words = inner.has_words
        self.size, self.depth = 1 + inner.size, 1 + inner.depth

    def holds(self, row: Row, meter: WorkMeter) -> bool:
        """Tell whether the inner condition fails."""
        return not self.inner.holds(row, meter)


class Optional(Condition):
    """Met by every document. Those that meet the inner condition score higher."""

    def __init__(self, inner: Condition) -> None:
        self.inner = inner
        self.has_words = inner.has_words
        self.depth = 1 + inner.depth


class AllOf(Condition):
    """An intersection. Its score is the sum of those of its parts, times `weight`."""

    def __init__(self, parts: list[Condition], weight: float = 1.0) -> None:
        self.parts, self.weight = parts, weight
        self.size = sum(part.size for part in parts)
        self.depth = 1 + max(part.depth for part in parts)
        self.has_words = any(part.has_words for part in parts)

    def holds(self, row: Row, meter: WorkMeter) -> bool:
        """Tell whether all parts hold."""
        for part in self.parts:  # noqa: SIM110 - a generator would double the depth of the stack
            if not part.holds(row, meter):
                return False
        return True

    def narrowest(self, index: Index, meter: WorkMeter) -> Source | None:
        """Return what the most selective part has."""
        found = [source for part in self.parts if (source := part.narrowest(index, meter)) is not None]
        return min(found, key=lambda source: source.count(index), default=None)


class AnyOf(Condition):
    """A union."""

    def __init__(self, parts: list[Condition]) -> None:
        plain = [part for part in parts if type(part) is Terms and part.check is None]
        self.parts = [part for part in parts if type(part) is not Terms or part.check is not None]
        if plain:
            self.parts.insert(0, Terms([one for part in plain for one in part.ranges]))
        self.size = sum(part.size for part in self.parts)
        self.depth = 1 + max(part.depth for part in parts)
        self.has_words = any(part.has_words for part in parts)

    def holds(self, row: Row, meter: WorkMeter) -> bool:
        """Tell whether any part holds."""
        for part in self.parts:  # noqa: SIM110
            if part.holds(row, meter):
                return True
        return False

    def narrowest(self, index: Index, meter: WorkMeter) -> Source | None:
        """Return the ranges of all parts."""
        ranges: list[Range] = []
        for part in self.parts:
            if not isinstance(terms := part.narrowest(index, meter), Terms):
                return None
            ranges += terms.ranges
        meter.add(len(ranges))
        return Terms(ranges)
