"""Finds the nearest of the documents that pass a filter, in the order of their distances."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from heapq import merge
from itertools import chain, islice
from operator import itemgetter
from typing import Final, NamedTuple

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.terms import Row
from balsadb.kv.search.queries.conditions import Source
from balsadb.kv.search.queries.vector_query import Nearest
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import sort

_ROW_UNITS: Final = 16
_LOADED_ROWS: Final = 16
"""The rows of this many of the nearest are read from disk at once."""
_GROWTH: Final = 4
"""Each round looks at this many times as many vectors."""


class Filter(NamedTuple):
    """The documents among which the nearest are searched."""

    source: Source | None
    """Lists at least the stored rows that pass; None if any may."""
    accepts: Callable[[Row], bool]
    """Tells whether a stored row passes."""
    unstored: Iterator[Row]
    """The rows that pass and are not stored (rule X2)."""


def nearest_rows(index: Index, nearest: Nearest, filter: Filter, meter: WorkMeter) -> Iterator[Row]:
    """Yield the rows of the nearest documents, and set `nearest.latest` for each."""
    unstored: list[tuple[float, Row]] = []
    for row in filter.unstored:
        if (distance := nearest.search.distance(row)) is not None:
            unstored.append((distance, row))
            if len(unstored) > 2 * nearest.count:
                unstored = sort(meter, unstored, itemgetter(0))[: nearest.count]
    unstored = sort(meter, unstored, itemgetter(0))
    every = merge(_stored(index, nearest, filter, meter), unstored, key=itemgetter(0))
    for distance, row in islice(every, nearest.count):
        nearest.latest = distance
        yield row


def _stored(index: Index, nearest: Nearest, filter: Filter, meter: WorkMeter) -> Iterator[tuple[float, Row]]:
    """Yield the stored rows that pass, looking at more and more of the nearest vectors."""
    search = nearest.search
    source = filter.source
    among = None
    # Most documents meet a broad condition, so listing them pays only if the nearest have failed it.
    is_broad = source is not None and source.count(index) * _GROWTH > search.count
    count = nearest.count * (_GROWTH if is_broad else 1)
    seen: set[int] = set()
    is_all = False
    while not is_all:
        if source is not None and among is None and not is_broad:
            among = source.numbers(index)
        found, is_all = search.nearest(count, among)
        first = list(islice(found, min(nearest.count, _LOADED_ROWS)))
        index.load_rows([number for number, _ in first])
        for number, distance in chain(first, found):
            meter.add(_ROW_UNITS)
            if number not in seen:
                seen.add(number)
                row = index.row(number)
                if filter.accepts(row):
                    yield distance, row
        count *= _GROWTH
        is_broad = False
