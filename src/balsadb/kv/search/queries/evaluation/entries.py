"""Reads the numbers of documents from an index's trees, without decoding their rows."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby
from operator import itemgetter
from typing import Final

import numpy as np

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.layout import NUMBER_BYTES
from balsadb.kv.search.indexes.schema import GEO, NUMERIC
from balsadb.kv.search.indexes.terms import Row
from balsadb.kv.search.queries.conditions import Source, Terms
from balsadb.kv.search.queries.estimates import announce
from balsadb.kv.search.queries.evaluation.arrays import Arrays, Found, Numbers, slices
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.pages import HASH
from balsadb.kv.types.btree import ABSENT

ROW_ENTRIES: Final = 32
"""Testing one document costs as much as listing this many entries."""
LISTED_ENTRIES: Final = 1_024
"""This many entries are turned into an array at a time."""
_ROWS_AT_ONCE: Final = 16
_UNIT_ENTRIES: Final = 8
_ROW_UNITS: Final = 4

term_of: Final = itemgetter(slice(-NUMBER_BYTES))
_number_of: Final = itemgetter(slice(-NUMBER_BYTES, None))


def numbers_of(entries: list[bytes]) -> Numbers:
    """Return the document number with which each entry ends."""
    return _unpacked(b"".join(map(_number_of, entries)))


def _unpacked(numbers: bytes | bytearray) -> Numbers:
    return np.frombuffer(numbers, ">i8").astype(np.int64)


class Entries:
    """The stored documents of an index, for one search."""

    def __init__(self, space: Keyspace, index: Index, arrays: Arrays) -> None:
        self._space = space
        self.index = index
        self.arrays = arrays
        self._keys, self._rows, self.tree = index.document_trees
        self._all: Numbers | None = None

    def rows(self, numbers: Numbers) -> Iterator[Row]:
        """Yield the rows of some documents."""
        for some in slices(numbers, _ROWS_AT_ONCE):
            self.index.load_rows(some)
            for number in some:
                row = self.index.row(number)
                self.arrays.meter.add(_ROW_UNITS + len(row.terms) // 16)
                yield row

    def of_keys(self, keys: Iterator[bytes]) -> Numbers:
        """Return the documents with some keys."""
        found = (number for number in map(self._keys.get, keys) if number is not ABSENT and number)
        return self.arrays.distinct([np.fromiter(found, np.int64)])

    def everything(self) -> Numbers:
        """Return all documents."""
        if self._all is None:
            count = len(self._rows)
            if count and self.number_at(count - 1) - (first := self.number_at(0)) == count - 1:
                self._all = self.arrays.run(count, lambda: np.arange(first, first + count))
            else:  # the tree of the keys has far fewer pages than that of the rows
                leaves = self._keys.chunks(0, len(self._keys))
                numbers = self.arrays.distinct(np.array(some, np.int64) for _, some in leaves)
                self._all = numbers[len(numbers) - count :]  # without the 0 of unfit documents
        return self._all

    def number_at(self, position: int) -> int:
        """Return the number of the document at a position among all."""
        return int.from_bytes(self._rows.at(position)[0])

    def numbers_from(self, position: int, count: int) -> Numbers:
        """Return the numbers of up to `count` documents from a position on."""
        return self.arrays.distinct(numbers_of(names) for names, _ in self._rows.chunks(position, count))

    def has_one_value(self, field: int) -> bool:
        """Tell whether no document can have several values in a field."""
        schema = self.index.schema
        return schema.kind == HASH and schema.fields[field].type in (NUMERIC, GEO)

    def sole_term(self, source: Source) -> bytes | None:
        """Return the term that all entries of a condition have, if there is one."""
        if not isinstance(source, Terms) or source.check is not None or len(source.ranges) != 1:
            return None
        start, end = map(self.tree.rank, source.ranges[0])
        if start == end:
            return None
        term: bytes = term_of(self.tree.at(start)[0])
        return term if term == term_of(self.tree.at(end - 1)[0]) else None

    def having(self, source: Source, among: Numbers | None = None) -> Numbers:
        """Return the documents that meet a condition, perhaps only those among some."""
        arrays = self.arrays
        if not isinstance(source, Terms):
            pieces = iter([_unpacked(source.numbers(self.index))])
        elif among is not None and len(among) * ROW_ENTRIES < source.count(self.index):
            return among[np.fromiter(self.test(source, among), np.bool_)]
        else:
            pieces = self._pieces(source)
        numbers = arrays.distinct(pieces)
        return numbers if among is None else arrays.both(Found(numbers), Found(among)).numbers

    def test(self, terms: Terms, numbers: Numbers) -> Iterator[bool]:
        """Tell for one document after the other whether it meets a condition."""
        if (term := self.sole_term(terms)) is None:
            return (terms.holds(row, self.arrays.meter) for row in self.rows(numbers))
        return (self.tree.get(term + int(one).to_bytes(NUMBER_BYTES)) is not ABSENT for one in numbers)

    def between(self, start: int, end: int) -> list[bytes]:
        """Return the entries at a few adjacent positions."""
        found: list[bytes] = []
        for entries, _ in self.tree.chunks(start, end - start):
            found += entries
        return found

    def _pieces(self, terms: Terms) -> Iterator[Numbers]:
        if terms.check is None:
            announce(self._space, terms.count(self.index) // _UNIT_ENTRIES)
        packed = bytearray()
        for first, end in terms.ranges:
            for entries in self._passing(terms, self.tree.rank(first), self.tree.rank(end)):
                packed += b"".join(map(_number_of, entries))
                if len(packed) >= NUMBER_BYTES * LISTED_ENTRIES:
                    yield _unpacked(packed)
                    packed = bytearray()
        yield _unpacked(packed)

    def _passing(self, terms: Terms, start: int, end: int) -> Iterator[list[bytes]]:
        """Yield the entries between two positions that pass `terms.check`, and skip the others' leaves."""
        if terms.check is None:
            yield from (entries for entries, _ in self.tree.chunks(start, end - start))
            return
        while start < end:
            entries, _ = next(self.tree.chunks(start, end - start))
            start += len(entries)
            for term, group in groupby(entries, term_of):
                self.arrays.meter.add(2)
                if terms.check(term):
                    yield list(group)
                elif entries[-1].startswith(term):
                    start = self.tree.rank(end_of(term))
