"""Finds the documents that a query asks for.

The most selective condition gives the candidates, and their rows decide. Keys that an unfinished index has
not seen are read from the database, so an answer is always whole (rule X2).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from balsadb.kv.search.conditions import Condition, Terms
from balsadb.kv.search.index import Index
from balsadb.kv.search.nearest import Filter, nearest_rows
from balsadb.kv.search.query import Query
from balsadb.kv.search.rows import row_of
from balsadb.kv.search.terms import Row, expired_by
from balsadb.kv.search.upkeep import keys_from, stored_document
from balsadb.kv.search.vector_query import Nearest
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH
from balsadb.kv.types.hashes import Hash, has_deadlines

_CANDIDATE_UNITS: Final = 16
"""Counted in advance for each candidate, so that a search with thousands moves to a read view at once."""


class Matcher:
    """One search in one index."""

    def __init__(self, space: Keyspace, index: Index, admits: Callable[[bytes], bool] | None = None) -> None:
        """`admits` restricts the keys, beyond the caller's permissions."""
        self._space = space
        self._index = index
        self._admits = admits
        ranges = [expired_by(space.log_time_ms)] if index.schema.kind == HASH else []
        self._outdated = Terms(ranges if index.count(ranges) else [])
        """The hashes with a field that has expired, and is hidden, but was not removed yet."""
        caller = space.caller
        self._caller = None if caller is None or caller.reads_all_keys else caller

    @property
    def sees_all_rows(self) -> bool:
        """Tell whether the stored rows are the documents that the caller may find, but for expired keys."""
        return not (self._caller or self._admits or self._outdated.ranges) and self._index.unindexed is None

    def matches(self, query: Query) -> Iterator[Row]:
        """Yield the rows of the documents; the nearest in the order of their distances."""
        if query.nearest is not None:
            return self._nearest(query.condition, query.nearest)
        return (row for row in self._candidates(query.condition) if self._accepts(query.condition, row))

    def _accepts(self, condition: Condition, row: Row) -> bool:
        self._space.look(condition.size // 4 + len(row.terms) * condition.size // 64)
        return condition.holds(row, self._space.meter) and self._is_visible(row.key)

    def _candidates(self, condition: Condition) -> Iterator[Row]:
        index, space = self._index, self._space
        source = condition.narrowest(index, space.meter)
        space.meter.add(_CANDIDATE_UNITS * (index.counts[0] if source is None else source.count(index)))
        for row in index.rows() if source is None else source.rows(index, space.look, space.meter):
            if not self._outdated.holds(row, space.meter):
                yield row
        yield from self._unstored()

    def _unstored(self) -> Iterator[Row]:
        """Yield the rows of the documents whose stored row is outdated, or that have none yet."""
        index, space = self._index, self._space
        for row in self._outdated.rows(index, space.look, space.meter):
            yield from self._fresh(row.key, row.number)
        for key in () if index.unindexed is None else keys_from(space, index.schema, index.unindexed):
            yield from self._fresh(key)

    def _fresh(self, key: bytes, number: int = 0) -> Iterator[Row]:
        self._space.meter.add(_CANDIDATE_UNITS)
        value = stored_document(self._space, key, self._index.schema)
        if value is None or (has_deadlines(value) and not Hash(self._space, value)):
            return
        if (row := row_of(self._space, key, self._index, value)) is not None:
            row.number = number  # keeps the document's place among the results
            yield row

    def _is_visible(self, key: bytes) -> bool:
        if self._caller is not None and not self._caller.may_use(key, False):
            return False
        if self._admits is not None and not self._admits(key):
            return False
        return not self._space.has_overdue or self._space.header(key) is not None

    def _nearest(self, condition: Condition, nearest: Nearest) -> Iterator[Row]:
        meter = self._space.meter
        filter = Filter(
            condition.narrowest(self._index, meter),
            lambda row: not self._outdated.holds(row, meter) and self._accepts(condition, row),
            (row for row in self._unstored() if self._accepts(condition, row)),
        )
        return nearest_rows(self._index, nearest, filter, meter)
