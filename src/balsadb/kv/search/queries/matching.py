"""Finds the documents that a query asks for.

Words, and conditions with many candidates, are left to `evaluation`. Otherwise the most selective condition
gives the candidates, and their rows decide. That needs no numpy, and is how a search runs in the log.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.terms import Row
from balsadb.kv.search.queries.conditions import EVERYTHING, Source
from balsadb.kv.search.queries.nearest import Filter, nearest_rows
from balsadb.kv.search.queries.numpy_import import has_numpy, require_numpy
from balsadb.kv.search.queries.query import Query
from balsadb.kv.search.queries.ranking import Order, Page, Scored
from balsadb.kv.search.queries.vector_query import Nearest
from balsadb.kv.search.queries.visibility import Visibility
from balsadb.kv.state.keyspace import Keyspace

if TYPE_CHECKING:
    from balsadb.kv.search.queries.evaluation.selection import Selection

FEW_CANDIDATES: Final = 32
"""Up to this many, it is quicker to read their rows than to use arrays."""
_CANDIDATE_UNITS: Final = 16
"""Counted in advance for each candidate, so that a search with thousands moves to a read view at once."""


class Matcher:
    """One search in one index. Its scores are those of the words, before `Scorer.total`."""

    def __init__(
        self,
        space: Keyspace,
        index: Index,
        query: Query,
        is_scored: bool,
        keys: frozenset[bytes] | None = None,
    ) -> None:
        """`keys` restricts the documents, beyond the caller's permissions."""
        self._space = space
        self._index = index
        self._query = query
        self._is_scored = is_scored
        self.visibility = Visibility(space, index, keys)

    def find(self, order: Order | None = None, start: int = 0, end: int = 0) -> Page:
        """Return at least the matches between two positions of an order.

        Without an order, return at least those from `start` on; the nearest by their distances.
        """
        condition = self._query.condition
        source = None if condition.has_words else condition.narrowest(self._index, self._space.meter)
        if self._query.nearest is not None:
            return Page(self._nearest(self._query.nearest, source))
        if (selection := self._select(source)) is None:
            return Page((row, 0.0) for row in self._candidates(source) if self._accepts(row))
        return selection.rows_from(start) if order is None else selection.page(order, start, end)

    def _select(self, source: Source | None) -> Selection | None:
        space = self._space
        if self._query.condition.has_words:
            require_numpy(space, b"words")
        elif not (space.is_reader and self._count(source) > FEW_CANDIDATES and has_numpy(space)):
            return None
        from balsadb.kv.search.queries.evaluation.selection import Selection

        return Selection(self.visibility, self._query, self._is_scored)

    def _count(self, source: Source | None) -> int:
        return self._index.counts[0] if source is None else source.count(self._index)

    def _accepts(self, row: Row) -> bool:
        condition = self._query.condition
        self._space.look(condition.size // 4 + len(row.terms) * condition.size // 64)
        return condition.holds(row, self._space.meter) and self.visibility.shows(row.key)

    def _candidates(self, source: Source | None) -> Iterator[Row]:
        space = self._space
        space.meter.add(_CANDIDATE_UNITS * self._count(source))
        for row in (
            self._index.rows() if source is None else source.rows(self._index, space.look, space.meter)
        ):
            if not self.visibility.is_outdated(row):
                yield row
        yield from self.visibility.unstored_rows()

    def _nearest(self, nearest: Nearest, source: Source | None) -> Iterator[Scored]:
        visibility = self.visibility
        is_plain = self._query.condition in (EVERYTHING, source) and visibility.keys is None
        if (selection := None if is_plain else self._select(source)) is not None:
            filter = selection.filter()
        else:
            filter = Filter(
                source,
                lambda row: not visibility.is_outdated(row) and self._accepts(row),
                (row for row in visibility.unstored_rows() if self._accepts(row)),
            )
        for row in nearest_rows(self._index, nearest, filter, self._space.meter):
            yield row, 0.0 if selection is None else selection.score(row)
