"""Finds the documents that a query asks for.

The most selective condition gives the candidates, and their rows decide. Keys that an unfinished index has
not seen are read from the database, so an answer is always whole (rule X2).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Final

from balsadb.kv.search.conditions import Condition, Terms
from balsadb.kv.search.index import Index
from balsadb.kv.search.query import Query
from balsadb.kv.search.terms import Row, expired_by, row_of
from balsadb.kv.search.upkeep import keys_from, stored_document
from balsadb.kv.search.vector_query import Nearest
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH
from balsadb.kv.types.hashes import Hash, has_deadlines
from balsadb.kv.types.long_lists import sort

_CANDIDATE_UNITS: Final = 16
"""Counted in advance for each candidate, so that a search with thousands moves to a read view at once."""
_GROWTH: Final = 4
"""Each round of a search for the nearest documents looks at this many times as many."""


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
        if (row := row_of(self._space, key, self._index.schema, value)) is not None:
            row.number = number  # keeps the document's place among the results
            yield row

    def _is_visible(self, key: bytes) -> bool:
        if self._caller is not None and not self._caller.may_use(key, False):
            return False
        if self._admits is not None and not self._admits(key):
            return False
        return not self._space.has_overdue or self._space.header(key) is not None

    # ------------------------------------------------------------------ the nearest

    def _nearest(self, condition: Condition, nearest: Nearest) -> Iterator[Row]:
        unstored: list[tuple[float, Row]] = []
        for row in self._unstored():
            if self._accepts(condition, row) and (distance := nearest.search.distance(row)) is not None:
                unstored.append((distance, row))
                if len(unstored) > 2 * nearest.count:
                    unstored = sort(self._space.meter, unstored, itemgetter(0))[: nearest.count]
        unstored = sort(self._space.meter, unstored, itemgetter(0))
        every = merge(self._by_distance(condition, nearest), unstored, key=itemgetter(0))
        for distance, row in islice(every, nearest.count):
            nearest.latest = distance
            yield row

    def _by_distance(self, condition: Condition, nearest: Nearest) -> Iterator[tuple[float, Row]]:
        """Yield the stored rows that meet a condition, looking at more and more of the nearest vectors."""
        index, meter, search = self._index, self._space.meter, nearest.search
        source, count, among = condition.narrowest(index, meter), nearest.count, None
        # Most documents meet a broad condition, so listing them pays only if the nearest have failed it.
        is_broad = source is not None and source.count(index) * _GROWTH > search.count
        count *= _GROWTH if is_broad else 1
        seen: set[int] = set()
        is_all = False
        while not is_all:
            if source is not None and among is None and not is_broad:
                among = source.numbers(index)
            found, is_all = search.nearest(count, among)
            for number, distance in found:
                meter.add(_CANDIDATE_UNITS)
                if number not in seen:
                    seen.add(number)
                    row = index.row(number)
                    if not self._outdated.holds(row, meter) and self._accepts(condition, row):
                        yield distance, row
            count, is_broad = count * _GROWTH, False
