"""A stable sort of numbers or strings, during which the script can be suspended."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from typing import Final

from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import Value

_PIECE_ITEMS: Final = 8_192
"""Maximum number of items that are sorted, or taken from each side of a merge, between two points at which
the script can be suspended."""


def merge_sort(run: Run, items: list[Value]) -> list[Value]:
    """Return the same list as `sorted(items)`."""
    if len(items) <= _PIECE_ITEMS:
        return sorted(items)
    runs = []
    for start in range(0, len(items), _PIECE_ITEMS):
        runs.append(sorted(items[start : start + _PIECE_ITEMS]))
        run.pause()
    while len(runs) > 1:
        runs.reverse()
        merged = []
        while runs:
            merged.append(_merge(run, runs.pop(), runs.pop() if runs else []))
        runs = merged
    return runs[0]


def _merge(run: Run, left: list[Value], right: list[Value]) -> list[Value]:
    """Merge two sorted lists piece by piece. `sorted` merges two sorted pieces in linear time."""
    merged: list[Value] = []
    i = j = 0
    while i < len(left) or j < len(right):
        i_end, j_end = min(i + _PIECE_ITEMS, len(left)), min(j + _PIECE_ITEMS, len(right))
        if i < i_end and j < j_end:
            if left[i_end - 1] <= right[j_end - 1]:
                j_end = bisect_left(right, left[i_end - 1], j, j_end)
            else:
                i_end = bisect_right(left, right[j_end - 1], i, i_end)
        merged += sorted(left[i:i_end] + right[j:j_end])
        i, j = i_end, j_end
        run.pause()
    return merged
