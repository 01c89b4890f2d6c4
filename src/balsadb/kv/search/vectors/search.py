"""Finds the vectors of a field that are near one of a query.

A scan of all blocks chooses candidates, and their exact distances decide. The scan bounds each distance by a
dot product, which loses no result, or for HNSW compares one-bit codes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cached_property, partial
from typing import Final, NamedTuple, TypeAlias, TypeVar

import numpy as np

from balsadb.kv.search.index import Index
from balsadb.kv.search.terms import Row, field_of
from balsadb.kv.search.vector_format import HNSW, VectorFormat
from balsadb.kv.search.vectors.blocks import Blocks, joined
from balsadb.kv.search.vectors.calibration import (
    NEIGHBOURS,
    Calibration,
    calibrate,
    sample_size,
    working_bytes,
)
from balsadb.kv.search.vectors.distances import (
    Array,
    bounds,
    codes_of,
    decoded,
    exact,
    hamming,
    products,
    squares_of,
)
from balsadb.kv.search.vectors.table import Block
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.work_meter import WorkMeter

APPROXIMATE_MIN: Final = 20_000
"""A field with fewer vectors is always searched exactly."""
_SCANNED_SHARE: Final = 50
"""If a filter leaves at most one of this many vectors, their distances are computed without a scan."""
_RESCORED_SHARE: Final = 8
"""If the codes choose more than one of this many vectors, the exact scan runs instead."""
_SLICE_ELEMENTS: Final = 128 * 1024
"""Exact distances are computed for about this many numbers at a time."""
_SLICE_PLACES: Final = 32 * 1024
_UNIT_ELEMENTS: Final = 8_192
"""A dot product of this many numbers is a unit of work. Comparing their codes takes a sixteenth of that."""
_SORTED_MAX: Final = 4_096
"""A worker thread sorts more numbers than this, since numpy can't be suspended."""
_CHOICE_BYTES: Final = 16
_BOUNDS_BYTES: Final = 32
_SORT_BYTES: Final = 48
"""The memory for each vector while candidates are chosen, distances are bounded, and results are sorted."""

_T = TypeVar("_T")
_Measure: TypeAlias = Callable[[Block, Array | None, bool], Array | None]
"""Returns a number for each vector of a block, or None if it needs the vectors and was not given them. The
last argument says whether what it derives from the vectors may be kept."""


class Neighbourhood(NamedTuple):
    """Documents in the order of their numbers, with their distances."""

    numbers: Array
    distances: Array

    def distance(self, number: int) -> float | None:
        """Return a document's distance, if it is one of these."""
        at = int(self.numbers.searchsorted(number))
        return float(self.distances[at]) if at < len(self.numbers) and self.numbers[at] == number else None


def _neighbourhood(numbers: Array, distances: Array) -> Neighbourhood:
    """Return each document with the least of its distances."""
    order = np.argsort(distances, kind="stable")
    distinct, firsts = np.unique(numbers[order], return_index=True)
    return Neighbourhood(distinct, distances[order[firsts]])


class VectorSearch:
    """One query vector, for the duration of one command."""

    def __init__(self, space: Keyspace, index: Index, field: int, format: VectorFormat, data: bytes) -> None:
        self._field, self._format = field, format
        self._meter = space.meter
        self._step = min(2_048, max(1, _SLICE_ELEMENTS // format.dimensions))
        self._query = decoded(format, data)
        self._blocks = Blocks(space, index, field, format)
        self.count = int(np.count_nonzero(self._blocks.alive))
        """The number of the field's vectors."""
        self.rescored_min = format.ef_runtime

    def distance(self, row: Row) -> float | None:
        """Return the distance of a document whose row is not stored; None if it has no vector."""
        own = [data for name, data in row.vectors.items() if field_of(name) == self._field]
        vectors = decoded(self._format, b"".join([data for data in own if isinstance(data, bytes)]))
        self._meter.add(8)
        return float(exact(self._format, vectors, self._query[0]).min()) if own else None

    def within(self, radius: float) -> Neighbourhood:
        """Return the documents that have a vector within a radius."""
        places = np.flatnonzero(self._blocks.alive & (self._bounds[0] <= radius))
        distances = self._exact(places)
        is_near = distances <= radius
        numbers = self._blocks.numbers[places[is_near]]
        return self._sort(len(numbers), partial(_neighbourhood, numbers, distances[is_near]))

    def _sort(self, count: int, work: Callable[[], _T]) -> _T:
        """Return the result of work that is like sorting `count` numbers."""
        self._meter.reserve(_SORT_BYTES * count)
        return work() if count <= _SORTED_MAX else self._meter.offload(count // 4, lambda _: work())

    def nearest(
        self, count: int, among: bytes | bytearray | None
    ) -> tuple[Iterator[tuple[int, float]], bool]:
        """Return the nearest vectors' document numbers and distances in order, and whether these are all.

        `among` restricts the documents, and has their numbers as `Index.numbers` returns them.
        """
        chosen = self._blocks.alive
        self._meter.reserve(_CHOICE_BYTES * len(chosen))
        if among is not None:
            wanted = np.frombuffer(among, ">i8").astype(np.int64)
            is_wanted = partial(np.isin, self._blocks.numbers, wanted)
            chosen = chosen & self._sort((len(chosen) + len(wanted)) // 8, is_wanted)
        places = np.flatnonzero(chosen)
        is_all = len(places) <= count
        if not is_all and len(places) * _SCANNED_SHARE > self.count:
            places = self._candidates(places, count)
        distances, numbers = self._exact(places), self._blocks.numbers[places]
        order = self._sort(len(places), lambda: np.lexsort((numbers, distances)))[:count]
        self._meter.add(len(chosen) // 1_024 + len(places) // 32)
        return ((int(numbers[at]), float(distances[at])) for at in order), is_all

    def _candidates(self, places: Array, count: int) -> Array:
        """Return those of more than `count` places that may be among the `count` nearest."""
        calibration, most = self._calibration, self.count // _RESCORED_SHARE
        if calibration is not None and calibration.rescored:
            rescored = max(calibration.rescored * max(count, NEIGHBOURS) // NEIGHBOURS, self.rescored_min)
            if len(places) <= rescored <= most:
                return places
            if rescored <= most:
                bits = self._bits if len(places) == len(self._bits) else self._bits[places]
                within = np.cumsum(np.bincount(bits))
                nearest, enough = np.searchsorted(within, [max(count, NEIGHBOURS), rescored])
                chosen = np.flatnonzero(bits <= max(nearest + calibration.margin, enough))
                if len(chosen) <= most:
                    return places[chosen]
        lower, upper = (bound[places] for bound in self._bounds)
        self._meter.add(len(places) // 256)
        return places[np.flatnonzero(lower <= np.partition(upper, count - 1)[count - 1])]

    def _exact(self, places: Array) -> Array:
        step, found = self._step, []
        self._meter.reserve(16 * (len(places) + min(step, len(places)) * self._format.dimensions))
        for start in range(0, len(places), step):
            vectors = self._blocks.vectors_at(places[start : start + step])
            found.append(exact(self._format, vectors, self._query[0]))
            self._meter.add(len(vectors) // 32 + vectors.size // 1_024)
        return joined(found)

    # ------------------------------------------------------------------ scans

    @cached_property
    def _bounds(self) -> tuple[Array, Array]:
        """A lower and an upper bound of the distance at each place."""
        query, blocks = self._query[0], self._blocks.all
        dots = self._scan(lambda _, vectors, __: None if vectors is None else products(vectors, query))
        self._meter.reserve(_BOUNDS_BYTES * len(dots))
        squares = joined([block.squares for block in blocks])
        query_square = float(squares_of(self._query)[0])
        lower = np.empty_like(squares)
        upper = np.empty_like(squares)
        for start in range(0, len(dots), _SLICE_PLACES):
            some = slice(start, start + _SLICE_PLACES)
            lower[some], upper[some] = bounds(self._format, dots[some], squares[some], query_square)
            self._meter.add(len(dots[some]) // 256)
        return lower, upper

    @cached_property
    def _bits(self) -> Array:
        """The Hamming distance of the code at each place."""
        calibration, metric = self._calibration, self._format.metric
        assert calibration is not None
        code = codes_of(metric, self._query, calibration.centre)
        table = self._blocks.table

        def measure(block: Block, vectors: Array | None, may_keep: bool) -> Array | None:
            coded = block.codes
            if coded is None or coded[0] is not calibration:
                if vectors is None:
                    return None
                coded = calibration, codes_of(metric, vectors, calibration.centre)
                if may_keep and table.has(block) and table.calibration is calibration:
                    block.codes = coded
            return hamming(coded[1], code)

        is_coded = all(block.codes and block.codes[0] is calibration for block in self._blocks.all)
        if not is_coded:
            self._meter.reserve(self.count * code.nbytes)
        return self._scan(measure, 16 if is_coded else 1)

    def _scan(self, measure: _Measure, speed: int = 1) -> Array:
        """Measure all blocks. A worker thread takes those that are in memory, if that is much work."""
        blocks, divisor = self._blocks.all, _UNIT_ELEMENTS * speed
        units = {block: 1 + len(block.serials) * self._format.dimensions // divisor for block in blocks}

        def scan(meter: WorkMeter) -> dict[Block, Array | None]:
            found = {}
            for block in blocks:
                meter.add(units[block])
                found[block] = measure(block, block.vectors, True)
            return found

        scanned, results = self._meter.offload(sum(units.values()), scan), []
        for block in blocks:
            if (result := scanned[block]) is None:  # it was not in memory, but may be by now
                self._meter.add(units[block])
                result = measure(block, block.vectors, True)
            if result is None:
                vectors, may_keep = self._blocks.vectors_of(block)
                self._meter.add(units[block])
                result = measure(block, vectors, may_keep)
                if may_keep:
                    self._blocks.keep(block, vectors)
                del vectors  # before the next block is read
            assert result is not None
            results.append(result)
        self._blocks.trim()
        return joined(results)

    @cached_property
    def _calibration(self) -> Calibration | None:
        """None if the field is searched exactly, whatever its vectors are."""
        blocks, format, count = self._blocks, self._format, self.count
        if format.algorithm != HNSW or count < APPROXIMATE_MIN:
            return None
        table = blocks.table
        is_due = table.calibration is None or table.calibration.is_outdated(blocks.end_serial)
        if is_due and not table.is_calibrating:  # meanwhile other searches use the old one, or are exact
            table.is_calibrating = True
            try:
                table.calibration = self._calibrate()
            finally:
                table.is_calibrating = False
        return table.calibration

    def _calibrate(self) -> Calibration:
        blocks = self._blocks
        size = min(self.count, sample_size(self._format.dimensions))
        self._meter.add(32 * size)  # so that the search moves to a read view before any work is wasted
        places = np.flatnonzero(blocks.alive)[np.arange(size) * self.count // size]
        self._meter.reserve(working_bytes(size, self._query.itemsize))
        sample = []
        for start in range(0, size, self._step):
            self._meter.reserve(self._step * self._query.nbytes)
            sample.append(blocks.vectors_at(places[start : start + self._step]))
        work = partial(calibrate, self._format.metric, sample, self.count, blocks.end_serial)
        return self._meter.offload(8 * size, work)
