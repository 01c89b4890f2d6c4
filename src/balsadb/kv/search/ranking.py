"""Sorts results by ranks that are slow to compare, in steps of about a millisecond."""

from __future__ import annotations

from operator import itemgetter
from typing import Any, Final

from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import derive, move, release, sort

_RUN_ITEMS: Final = 320


def sort_by_rank(meter: WorkMeter, results: list[Any]) -> None:
    """Sort tuples by their first items, stably and in place, so that a `Scratch` can still free them."""
    ordered = sort(meter, derive(meter, results, list), itemgetter(0), _RUN_ITEMS)
    release(meter, results)
    move(meter, ordered, results)
