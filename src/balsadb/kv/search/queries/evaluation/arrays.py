"""Sets of documents as sorted arrays of their numbers, and metered arithmetic on them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from balsadb.kv.store.work_meter import WorkMeter

type Numbers = NDArray[np.int64]
type Scores = NDArray[np.float64]
type Mask = NDArray[np.bool_]

OFFLOADED_ITEMS: Final = 262_144
"""Arithmetic on this many elements takes some milliseconds, and runs in a worker thread (rule R8)."""
UNITED_ITEMS: Final = 131_072
"""A union merges its parts whenever the new ones have this many elements."""
SPARSE: Final = 8
"""A set that has one in this many numbers of its span is looked up in a table, and not searched."""
SORT_PASSES: Final = 4
"""A sort counts as this many passes over an array."""
_UNIT_ITEMS: Final = 512
_CALL_UNITS: Final = 4
_RESULT_BYTES: Final = 8
_TEMPORARY_BYTES: Final = 48
_SLICE_ITEMS: Final = 1_024


class Found(NamedTuple):
    """Distinct documents in the order of their numbers."""

    numbers: Numbers
    scores: Scores | None = None
    """None if all are 0."""

    def only(self, chosen: NDArray[Any] | slice) -> Found:
        """Return the documents at some places."""
        return Found(self.numbers[chosen], None if self.scores is None else self.scores[chosen])

    def all_scores(self) -> Scores:
        """Return a score for each document."""
        return np.zeros(len(self.numbers)) if self.scores is None else self.scores


NO_NUMBERS: Final[Numbers] = np.empty(0, np.int64)
NONE_FOUND: Final = Found(NO_NUMBERS)


class Arrays:
    """The arithmetic of one search."""

    def __init__(self, meter: WorkMeter) -> None:
        self.meter = meter
        self._largest = 0
        """The most elements for which temporary arrays were reserved."""

    def run[T](self, size: int, work: Callable[..., T], *arguments: Any, passes: int = 1) -> T:
        """Call a function on about `size` elements. It must neither read the state nor use the meter."""

        def quietly(_: WorkMeter) -> T:
            with np.errstate(all="ignore"):  # weights may overflow
                return work(*arguments)

        self.meter.reserve(_RESULT_BYTES * size + _TEMPORARY_BYTES * max(0, size - self._largest))
        self._largest = max(self._largest, size)
        units = _CALL_UNITS + size * passes // _UNIT_ITEMS
        self.meter.add(units)
        return quietly(self.meter) if size * passes < OFFLOADED_ITEMS else self.meter.offload(units, quietly)

    def contains(self, numbers: Numbers, wanted: Numbers) -> Mask:
        """Tell for each of `wanted`, which need not be sorted, whether a set has it."""
        return self.run(len(wanted), contains, numbers, wanted, passes=SORT_PASSES)

    def without(self, found: Found, others: Numbers) -> Found:
        """Return a difference."""
        if not len(others):
            return found
        return self.run(len(found.numbers), found.only, ~self.contains(others, found.numbers))

    def both(self, one: Found, other: Found) -> Found:
        """Return an intersection, with the sums of the scores."""
        small, large = sorted((one, other), key=lambda found: len(found.numbers))
        return self.run(len(small.numbers), _both, small, large, passes=SORT_PASSES)

    def union(self, parts: Iterable[Found], takes_greatest: bool = False) -> Found:
        """Return a union, with the scores added in order. The parts need not be sorted or distinct."""
        held = [NONE_FOUND]
        size = 0
        for part in parts:
            self.meter.add(1)
            if len(part.numbers):
                held.append(part)
                size += len(part.numbers)
            if size + len(held) * _UNIT_ITEMS // 4 >= max(UNITED_ITEMS, len(held[0].numbers)) and size:
                held = [self.run(size + len(held[0].numbers), _union, held, takes_greatest)]
                size = 0
        return self.run(size + len(held[0].numbers), _union, held, takes_greatest) if size else held[0]

    def distinct(self, pieces: Iterable[Numbers]) -> Numbers:
        """Return the set of some numbers."""
        return self.union(map(Found, pieces)).numbers

    def best(self, found: Found, count: int) -> Numbers:
        """Return the documents with the highest scores in order, the lower number first among equals."""
        if found.scores is None:
            return found.numbers[:count]
        if count < len(found.numbers):
            found = self.run(len(found.numbers), _highest, found, count)
        return self.run(len(found.numbers), _by_score, found, passes=4 * SORT_PASSES)


def slices(numbers: Numbers, size: int = _SLICE_ITEMS) -> Iterator[list[int]]:
    """Yield an array as short lists."""
    for start in range(0, len(numbers), size):
        yield numbers[start : start + size].tolist()


def place_of(numbers: Numbers, number: int) -> int | None:
    """Return where a set has a number."""
    at = int(numbers.searchsorted(number))
    return at if at < len(numbers) and numbers[at] == number else None


def contains(numbers: Numbers, wanted: Numbers) -> Mask:
    """See `Arrays.contains`."""
    if not len(numbers):
        return np.zeros(len(wanted), np.bool_)
    if numbers[-1] - numbers[0] < SPARSE * len(wanted):
        return np.isin(wanted, numbers, kind="table")
    found: Mask = numbers.take(numbers.searchsorted(wanted), mode="clip") == wanted
    return found


def _both(small: Found, large: Found) -> Found:
    small = small.only(contains(large.numbers, small.numbers))
    if large.scores is None:
        return small
    return Found(small.numbers, small.all_scores() + large.scores[large.numbers.searchsorted(small.numbers)])


def _union(parts: list[Found], takes_greatest: bool) -> Found:
    numbers = np.concatenate([part.numbers for part in parts])
    has_scores = any(part.scores is not None for part in parts)
    scores = np.concatenate([part.all_scores() for part in parts]) if has_scores else None
    if (numbers[1:] > numbers[:-1]).all():
        return Found(numbers, scores)
    least = np.min(numbers)
    if (span := int(np.max(numbers) - least) + 1) < SPARSE * len(numbers):
        distinct = np.arange(least, least + span)
        places = numbers - least
    else:
        distinct, places = np.unique(numbers, return_inverse=True)
    is_used = np.zeros(len(distinct), np.bool_)
    is_used[places] = True
    totals = None
    if scores is not None:
        totals = np.zeros(len(distinct))
        (np.maximum if takes_greatest else np.add).at(totals, places, scores)
    return Found(distinct, totals).only(np.flatnonzero(is_used))


def _highest(found: Found, count: int) -> Found:
    scores = np.fmax(found.all_scores(), -1.0)  # an overflow may have made NaNs
    least = np.partition(scores, -count)[-count]
    is_kept = scores > least
    is_kept[np.flatnonzero(scores == least)[: count - np.count_nonzero(is_kept)]] = True
    return found.only(is_kept)


def _by_score(found: Found) -> Numbers:
    return found.numbers[np.argsort(-found.all_scores(), kind="stable")]
