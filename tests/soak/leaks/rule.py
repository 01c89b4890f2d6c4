"""Turns the sizes of a heap after equal rounds of work into what each operation leaves behind.

The rounds are cut into thirds. The minimum of a third ignores what was still in use at a measurement. Of the
two rises between these minimums the smaller one counts, which ignores a single step, such as a resize.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

ROUNDS = 9


class Heap(NamedTuple):
    """An amount of Python's memory. Each allocated block counts as an object."""

    objects: float
    bytes: float

    def exceeds(self, limit: Heap) -> bool:
        return self.objects > limit.objects or self.bytes > limit.bytes


def left_by_each(heaps: Sequence[Heap], operations: int) -> Heap:
    """Return the growth for each operation, given the heap after each round of so many `operations`."""
    if len(heaps) != ROUNDS:
        raise ValueError(f"{len(heaps)} rounds were measured, not {ROUNDS}")
    return Heap(*(_rise_a_round(sizes) / operations for sizes in zip(*heaps, strict=True)))


def _rise_a_round(sizes: Sequence[float]) -> float:
    third = ROUNDS // 3
    floors = [min(sizes[start : start + third]) for start in range(0, ROUNDS, third)]
    return min(later - earlier for earlier, later in pairwise(floors)) / third
