"""Finds the rows that were stored below feature level 6, whose words have entries and no postings."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from balsadb.kv.search.conditions import Condition, Source, Terms
from balsadb.kv.search.evaluation.arrays import NO_NUMBERS, Found, Numbers
from balsadb.kv.search.evaluation.entries import Entries
from balsadb.kv.search.terms import FIELD_BYTES, WORD_END, Row
from balsadb.kv.search.text_conditions import Word
from balsadb.kv.store.key_encoding import end_of


class Unconverted:
    """The unconverted rows that may meet a condition with words."""

    def __init__(
        self, entries: Entries, condition: Condition, words: list[Word], among: Numbers | None
    ) -> None:
        self._entries = entries
        self._arrays = arrays = entries.arrays
        self._old = entries.index.old_words
        self._first = self._old.first if words else None
        self.candidates = NO_NUMBERS
        """It includes each one whose words decide whether it meets the condition, or change its score."""
        if self._first is not None:
            source = condition.narrowest(entries.index, arrays.meter)
            found = Found(arrays.distinct(map(self._having, words if source is None else [source])))
            self.candidates = (found if among is None else arrays.both(found, Found(among))).numbers

    def _having(self, source: Source) -> Numbers:
        numbers = self._entries.having(source)
        return numbers[numbers.searchsorted(self._first or 0) :]

    def rows(self, numbers: Numbers) -> Iterator[Row]:
        """Yield the rows of those documents that exist and are unconverted."""
        if self._old.is_exact:
            yield from (row for row in self._entries.rows(numbers) if row.words)
            return
        for number in numbers:
            if (row := self._old.row(int(number))) is not None:
                self._arrays.meter.add(4 + len(row.terms) // 16)
                yield row

    def remove_from(self, found: Found) -> Found:
        """Remove the candidates from what a search of the segments has found."""
        if not len(self.candidates):
            return found
        rows = self.rows(self._arrays.both(found, Found(self.candidates)).numbers)
        return self._arrays.without(found, np.fromiter((row.number for row in rows), np.int64))

    def counts(self, words: list[Word]) -> Iterator[int]:
        """Yield for each word how many unconverted rows have it."""
        if self._first is None:
            yield from [0] * len(words)
            return
        current = None
        if not self._old.is_exact:
            rows = self.rows(self._arrays.distinct(map(self._having, words)))
            current = Found(np.fromiter((row.number for row in rows), np.int64))
        for word in map(_without_empty_texts, words):
            if current is not None:
                yield len(self._arrays.both(current, Found(self._having(word))).numbers)
            elif self._entries.sole_term(word) is not None:
                yield word.count(self._entries.index)
            else:
                yield len(self._having(word))

    @property
    def may_exist(self) -> bool:
        """Tell whether the query has words, and the index may have such rows."""
        return self._first is not None


def _without_empty_texts(word: Word) -> Terms:
    """Return the terms of a word that would have postings."""
    ranges = ((max(first, end_of(first[:FIELD_BYTES] + WORD_END)), end) for first, end in word.ranges)
    return Terms(ranges, word.check)
