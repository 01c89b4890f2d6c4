"""Finds the first matches in the order of a field by walking that field's entries."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import numpy as np

from balsadb.kv.search.indexes.terms import values_of
from balsadb.kv.search.queries.conditions import AllOf, Condition, Terms
from balsadb.kv.search.queries.evaluation import entries as costs
from balsadb.kv.search.queries.evaluation.arrays import NO_NUMBERS, Numbers
from balsadb.kv.search.queries.evaluation.entries import Entries, numbers_of, term_of
from balsadb.kv.search.queries.evaluation.matches import Matches
from balsadb.kv.store.key_encoding import Range, end_of

FIRST_ENTRIES: Final = 16
"""A walk reads this many entries first, and then twice as many each time."""
_HELD_BYTES: Final = 1024 * 1024
"""About the most bytes of entries that it reads at a time."""


class FieldOrder:
    """Documents by their least value in a field, and then by their numbers. Those without one are last."""

    def __init__(self, entries: Entries, field: int, descends: bool) -> None:
        self._entries = entries
        self._descends = descends
        self._has_one_value = entries.has_one_value(field)
        self._values = Terms([(values_of(field), end_of(values_of(field)))])
        self._step = FIRST_ENTRIES

    def first(self, matches: Matches, condition: Condition, count: int) -> Numbers | None:
        """Return the first `count` matches, which exist. None if reading all their rows is cheaper."""
        arrays = self._entries.arrays
        start, end = map(self._entries.tree.rank, self._narrowed(condition, self._values.ranges[0]))
        left = matches.total * costs.ROW_ENTRIES
        if 2 * (end - start) * count // matches.total > left:
            return None
        pieces = [NO_NUMBERS]
        size = 0
        enough = count
        for some in self._downwards(start, end) if self._descends else self._upwards(start, end):
            if (left := left - len(some)) < 0:
                return None
            pieces.append(self._matching(some, matches))
            if (size := size + len(pieces[-1])) >= enough:
                pieces = [arrays.run(size, _without_repeats, pieces, passes=16)]
                if (size := len(pieces[0])) >= count:
                    return pieces[0][:count]
                enough = size + count
        pieces.append(matches.page(0, count))  # those that are new have no value
        return arrays.run(size + count, _without_repeats, pieces, passes=16)[:count]

    def _narrowed(self, condition: Condition, span: Range) -> Range:
        """Return the part of a range of terms in which the least values of a condition's documents are."""
        self._entries.arrays.meter.add(1)
        if isinstance(condition, AllOf):
            for part in condition.parts:
                span = self._narrowed(part, span)
        elif type(condition) is Terms and condition.ranges:
            first = condition.ranges[0][0]
            end = condition.ranges[-1][1]
            if self._values.ranges[0][0] <= first and end <= self._values.ranges[0][1]:
                return max(first, span[0]) if self._has_one_value else span[0], min(end, span[1])
        return span

    def _matching(self, some: list[bytes], matches: Matches) -> Numbers:
        numbers = numbers_of(some)
        places = np.flatnonzero(matches.contains(numbers))
        if self._descends and not self._has_one_value:
            meter = self._entries.arrays.meter
            rows = zip(places, self._entries.rows(numbers[places]), strict=True)
            is_least = [self._values.first_in(row.terms, meter) == term_of(some[at]) for at, row in rows]
            places = places[np.array(is_least, np.bool_)]
        return numbers[places]

    def _read(self, start: int, end: int) -> list[bytes]:
        some = self._entries.between(start, end)
        self._step = min(2 * self._step, costs.LISTED_ENTRIES, 1 + _HELD_BYTES // max(map(len, some)))
        return some

    def _upwards(self, start: int, end: int) -> Iterator[list[bytes]]:
        while start < end:
            some = self._read(start, min(end, start + self._step))
            start += len(some)
            yield some

    def _downwards(self, start: int, end: int) -> Iterator[list[bytes]]:
        """Yield the terms from the last to the first, but the entries of each term in their order."""
        tree = self._entries.tree
        while start < end:
            term = term_of(tree.at(max(start, end - self._step))[0])
            if (after := tree.rank(end_of(term))) < end:
                yield sorted(self._read(after, end), key=term_of, reverse=True)
            end = tree.rank(term)
            yield from self._upwards(end, after)


def _without_repeats(pieces: list[Numbers]) -> Numbers:
    numbers = np.concatenate(pieces)
    return numbers[np.sort(np.unique(numbers, return_index=True)[1])]
