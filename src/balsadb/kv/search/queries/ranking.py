"""The order of results. Ranks are slow to compare, so they are sorted in steps of about a millisecond."""

from __future__ import annotations

from collections.abc import Iterator
from operator import itemgetter
from typing import Any, Final, NamedTuple

from balsadb.kv.search.indexes.terms import Row
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import derive, move, release, sort

_RUN_ITEMS: Final = 320

type Scored = tuple[Row, float]


class Order(NamedTuple):
    """An order that an index can give without reading each match. Equal documents go by their numbers."""

    field: int | None = None
    """A field with entries for its values; None for the highest score first."""
    descends: bool = False


class Page(NamedTuple):
    """Some matches, which may still have to be sorted."""

    rows: Iterator[Scored]
    before: int = 0
    """How many matches were left out that come before all of these."""
    after: int = 0
    """How many others were left out."""


def sort_by_rank(meter: WorkMeter, results: list[Any]) -> None:
    """Sort tuples by their first items, stably and in place, so that a `Scratch` can still free them."""
    ordered = sort(meter, derive(meter, results, list), itemgetter(0), _RUN_ITEMS)
    release(meter, results)
    move(meter, ordered, results)
