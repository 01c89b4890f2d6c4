"""Operations on Python lists of millions of items, in slices between which a command may be suspended.

A single `sorted`, `set` or `zip` over such a list, and even freeing it, would keep the node from sending
heartbeats (rule B4).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import Any, Final

from balsadb.kv.store.work_meter import WorkMeter

SLICE_ITEMS: Final = 1_024
"""How many items are processed at a time. The number is even, so that a slice never splits a pair of
arguments, such as a field and its value."""
_SLICE_UNITS: Final = SLICE_ITEMS // 8
"""Units of work for one pass over a slice."""
_RUN_ITEMS: Final = 8 * SLICE_ITEMS
"""How many items are sorted or hashed at a time."""
_MERGED_RUNS: Final = 40
"""How many sorted runs are merged at a time. Ten million items take two passes."""
_WINDOW_ITEMS: Final = _RUN_ITEMS // _MERGED_RUNS
"""The most items that one step of a merge takes from each run."""
_MERGED_SHORT_RUNS: Final = 10

type SortKey = Callable[[Any], Any] | None


def convert(meter: WorkMeter, items: list[Any], function: Callable[[list[Any]], list[Any]]) -> list[Any]:
    """Map a list slice by slice; `function` must return as many items as it gets. May overwrite `items`."""
    if len(items) <= SLICE_ITEMS:
        return function(items)
    for start in range(0, len(items), SLICE_ITEMS):
        items[start : start + SLICE_ITEMS] = function(items[start : start + SLICE_ITEMS])
        meter.add(_SLICE_UNITS)
    return items


def derive(meter: WorkMeter, items: list[Any], function: Callable[[list[Any]], list[Any]]) -> list[Any]:
    """Return a new list: the concatenated results of a function for all slices of a list."""
    found: list[Any] = []
    for start in range(0, len(items), SLICE_ITEMS):
        some = items[start : start + SLICE_ITEMS]
        found += function(some)
        meter.add(len(some) // 8)
    return found


def move(meter: WorkMeter, source: list[Any], target: list[Any]) -> None:
    """Append all items of `source` to `target`, and empty `source`."""
    for start in range(0, len(source), SLICE_ITEMS):
        some = source[start : start + SLICE_ITEMS]
        target += some
        meter.add(len(some) // 8)
    release(meter, source)


def release(meter: WorkMeter, items: list[Any], keep: int = 0) -> None:
    """Remove all but the first `keep` items of a list, which frees those that nothing else refers to."""
    while len(items) > keep + SLICE_ITEMS:
        del items[-SLICE_ITEMS:]
        meter.add(_SLICE_UNITS)
    del items[keep:]


def skip(meter: WorkMeter, items: list[Any], count: int) -> None:
    """Remove the first `count` items of a list."""
    if count:
        items.reverse()
        release(meter, items, max(0, len(items) - count))
        items.reverse()


def total_length(meter: WorkMeter, items: list[Any], part: int = -1) -> int:
    """Return the total length of the byte strings in `items`. For tuples, `part` is the string's index."""
    size = count = 0
    for item in items:
        text: bytes = item if part < 0 else item[part]
        size += len(text)
        count += 1
        if count == SLICE_ITEMS:
            meter.add(_SLICE_UNITS)
            count = 0
    return size


def has_duplicates(meter: WorkMeter, items: list[Any], part: int = -1) -> bool:
    """Tell whether a list has duplicates. Items are byte strings, or tuples with one at index `part`."""
    # Use many small sets: one large set would stall the node when it grows and rehashes all its items.
    buckets: list[list[bytes]] = [[] for _ in range(1 + len(items) // _RUN_ITEMS)]
    for item in items:
        text = item if part < 0 else item[part]
        buckets[hash(text) % len(buckets)].append(text)
        meter.add(1)
    found = False
    while buckets:
        bucket = buckets.pop()
        found = found or len(set(bucket)) < len(bucket)
        meter.add(len(bucket) // 8)
    return found


def sort(meter: WorkMeter, items: list[Any], key: SortKey = None, run_items: int = 0) -> list[Any]:
    """Return the items of a list, sorted stably. `items` itself may be returned or emptied.

    For keys that are slow to compare, `run_items` lowers how many are sorted at a time.
    """
    count = _MERGED_SHORT_RUNS if run_items else _MERGED_RUNS
    window = run_items // count or _WINDOW_ITEMS
    run_items = run_items or _RUN_ITEMS
    if len(items) <= run_items:
        meter.add(len(items) // 2)
        items.sort(key=key)
        return items
    runs: list[list[Any]] = []
    while items:
        run = items[-run_items:]
        del items[-run_items:]
        run.sort(key=key)
        runs.append(run)
        meter.add(len(run) // 2)
    runs.reverse()
    while len(runs) > 1:
        runs = [_merge(meter, runs[at : at + count], key, window) for at in range(0, len(runs), count)]
    return runs[0]


def _merge(meter: WorkMeter, runs: list[list[Any]], key: SortKey, window: int) -> list[Any]:
    """Merge sorted runs stably, and empty them.

    Each step looks at a window at the front of every run. The pivot is the smallest of the windows' last
    items. No item outside the windows sorts before the pivot, so all items up to the pivot can be sorted and
    output.
    """
    merged: list[Any] = []
    starts = [0] * len(runs)
    while left := [number for number in range(len(runs)) if starts[number] < len(runs[number])]:
        ends = [min(start + window, len(runs[number])) for number, start in enumerate(starts)]
        lasts = [runs[number][ends[number] - 1] for number in left]
        if key is not None:
            lasts = [key(last) for last in lasts]
        pivot = min(lasts)
        leader = left[lasts.index(pivot)]
        step: list[Any] = []
        for number in left:
            # `leader` is the first run whose window ends with the pivot, and more equal items may follow that
            # window. To keep the merge stable, later runs hold back their items that equal the pivot.
            search = bisect_right if number <= leader else bisect_left
            end: int = search(runs[number], pivot, starts[number], ends[number], key=key)
            step += runs[number][starts[number] : end]
            starts[number] = end
        step.sort(key=key)
        merged += step
        meter.add(len(left) + len(step) // 4)
    for run in runs:
        release(meter, run)
    return merged
