"""The documents among which a condition is evaluated: the stored ones, or a batch of rows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, Protocol

import numpy as np

from balsadb.kv.search.indexes.terms import Row
from balsadb.kv.search.queries.conditions import Source
from balsadb.kv.search.queries.evaluation.arrays import Arrays, Numbers
from balsadb.kv.search.queries.evaluation.entries import Entries
from balsadb.kv.search.queries.evaluation.parts import Part, RowParts, StoredParts
from balsadb.kv.search.queries.text_conditions import Word

BATCH_ITEMS: Final = 16_384
"""A batch is full when its rows have this many terms and words."""
_ROW_ITEMS: Final = 64
_ITEM_BYTES: Final = 32


class Scope(Protocol):
    """Numbered documents."""

    def everything(self) -> Numbers:
        """Return all."""
        ...

    def having(self, source: Source, among: Numbers | None) -> Numbers:
        """Return those that meet a condition which is not on words."""
        ...

    def parts(self, word: Word) -> Iterator[Part]:
        """Yield the postings of a word."""
        ...


class StoredScope:
    """The stored rows. Those that are not converted seem to have no words."""

    def __init__(self, entries: Entries, parts: StoredParts) -> None:
        self._entries = entries
        self._parts = parts

    def everything(self) -> Numbers:
        """Return their numbers."""
        return self._entries.everything()

    def having(self, source: Source, among: Numbers | None) -> Numbers:
        """Read the entries."""
        return self._entries.having(source, among)

    def parts(self, word: Word) -> Iterator[Part]:
        """Read the segments."""
        return self._parts.of(word)


class Batch:
    """Rows whose words are in no segment, numbered by their places."""

    def __init__(self, rows: list[Row], arrays: Arrays) -> None:
        self.rows = rows
        self._arrays = arrays
        self._parts: RowParts | None = None

    @property
    def length(self) -> int:
        """The number of words in all rows."""
        return sum(map(_length, self.rows))

    def everything(self) -> Numbers:
        """Return the places."""
        return np.arange(len(self.rows))

    def having(self, source: Source, among: Numbers | None) -> Numbers:
        """Test the rows."""
        places = self.everything() if among is None else among
        return np.array([at for at in places if source.holds(self.rows[at], self._arrays.meter)], np.int64)

    def parts(self, word: Word) -> Iterator[Part]:
        """Invert the rows."""
        self._parts = self._parts or RowParts(self.rows, self._arrays)
        return self._parts.of(word)


def _length(row: Row) -> int:
    return row.length if row.new_text is None else row.new_text.finish(row.number).length


def batches(rows: Iterable[Row], arrays: Arrays) -> Iterator[Batch]:
    """Divide rows into batches."""
    some: list[Row] = []
    size = 0
    for row in rows:
        some.append(row)
        unshared = len(row.key) + sum([len(one) for one in row.vectors.values() if isinstance(one, bytes)])
        size += _ROW_ITEMS + len(row.terms) + _length(row) + unshared // _ITEM_BYTES
        if size >= BATCH_ITEMS:
            yield Batch(some, arrays)
            some = []
            size = 0
    if some:
        yield Batch(some, arrays)
