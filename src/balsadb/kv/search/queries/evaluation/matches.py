"""The stored documents that a query matches. They are listed only if their number and a page need that."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

import numpy as np

from balsadb.kv.search.queries.conditions import Terms
from balsadb.kv.search.queries.evaluation import entries as costs
from balsadb.kv.search.queries.evaluation.arrays import Found, Mask, Numbers
from balsadb.kv.search.queries.evaluation.entries import Entries, numbers_of

_SPARE: Final = 2
"""A page is looked for among this many times the documents that hold it on average."""


class Matches:
    """Documents that are listed."""

    def __init__(self, entries: Entries, total: int, found: Found | None = None) -> None:
        self._entries = entries
        self._arrays = entries.arrays
        self.total = total
        self._found = found
        self.scored = None if found is None or found.scores is None else found
        """All of them, if they have scores."""

    def _list(self) -> Found:
        raise NotImplementedError

    @property
    def found(self) -> Found:
        """All of them."""
        if self._found is None:
            self._found = self._list()
        return self._found

    def contains(self, numbers: Numbers) -> Mask:
        """Tell for each of some stored documents whether it matches."""
        return self._arrays.contains(self.found.numbers, numbers)

    def page(self, start: int, end: int) -> Numbers:
        """Return those between two positions, in the order of their numbers. `end` is at most `total`."""
        return self.found.numbers[start:end]


class AllBut(Matches):
    """All stored documents but some."""

    def __init__(self, entries: Entries, excluded: Numbers) -> None:
        super().__init__(entries, entries.index.counts[0] - len(excluded))
        self._excluded = excluded

    def _list(self) -> Found:
        return self._arrays.without(Found(self._entries.everything()), self._excluded)

    def contains(self, numbers: Numbers) -> Mask:
        """Tell which are not excluded."""
        return ~self._arrays.contains(self._excluded, numbers)

    def page(self, start: int, end: int) -> Numbers:
        """Find the page's ends among all documents by bisection."""
        first = self._position(start)
        count = self._position(end - 1) + 1 - first
        if count * costs.ROW_ENTRIES > self._entries.index.counts[0]:
            return super().page(start, end)
        numbers = self._entries.numbers_from(first, count)
        return numbers[self.contains(numbers)]

    def _position(self, rank: int) -> int:
        """Return the position among all documents of the match that has `rank` matches before it."""

        def rank_at(position: int) -> int:
            return position - int(self._excluded.searchsorted(self._entries.number_at(position), "right"))

        return rank + bisect_left(range(rank, rank + len(self._excluded)), rank, key=rank_at)


class Counted(Matches):
    """The documents of some entries, of which no document has two. The tree counts them."""

    def __init__(self, entries: Entries, terms: Terms) -> None:
        super().__init__(entries, terms.count(entries.index))
        self._terms = terms
        self._tests_left = self.total // costs.ROW_ENTRIES
        """Testing more documents than this would cost more than listing all."""

    def _list(self) -> Found:
        return Found(self._entries.having(self._terms))

    def contains(self, numbers: Numbers) -> Mask:
        """Test single documents, while that is cheaper."""
        self._tests_left -= len(numbers)
        if self._tests_left < 0:
            return super().contains(numbers)
        return np.fromiter(self._entries.test(self._terms, numbers), np.bool_)

    def page(self, start: int, end: int) -> Numbers:
        """Read the page of one term from its entries. For a wide range, try the first documents."""
        entries = self._entries
        if (term := entries.sole_term(self._terms)) is not None:
            leaves = entries.tree.chunks(entries.tree.rank(term) + start, end - start)
            return self._arrays.distinct(numbers_of(some) for some, _ in leaves)
        if (count := _SPARE * end * entries.index.counts[0] // self.total) <= self._tests_left:
            numbers = entries.numbers_from(0, count)
            if len(numbers := numbers[self.contains(numbers)]) >= end:
                return numbers[start:end]
        return super().page(start, end)
