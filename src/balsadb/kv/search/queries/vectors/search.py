"""Finds the vectors of a field that are near one of a query.

Exact distances decide among a few finalists. An exact search finds those by bounding the distance of every
vector. An approximate one chooses candidates by their codes, and finalists by their rounded copies.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cached_property, partial
from typing import Final, NamedTuple

import numpy as np

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.terms import Row, field_of
from balsadb.kv.search.indexes.vector_format import VectorFormat
from balsadb.kv.search.queries.vectors.block import Block
from balsadb.kv.search.queries.vectors.calibration import NEIGHBOURS, Effort
from balsadb.kv.search.queries.vectors.candidates import UNIT_BITS, Probe
from balsadb.kv.search.queries.vectors.distances import (
    Array,
    bounds,
    decoded,
    exact,
    joined,
    products,
    squares_of,
)
from balsadb.kv.search.queries.vectors.loader import Loader
from balsadb.kv.search.queries.vectors.preparation import current_layout
from balsadb.kv.search.queries.vectors.rounding import HEADER_BYTES, estimates, likely_errors, worst_errors
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.work_meter import WorkMeter

COMPARED_MIN: Final = 16_384
"""A search by clusters compares at least this many codes, since queries may be unlike the stored vectors."""
UNCODED_MAX: Final = 2_048
"""If a filter leaves at most this many vectors, all are candidates."""
_SCANNED_SHARE: Final = 50
"""If a filter leaves at most one of this many vectors, their distances are computed without a scan."""
_RESCORED_SHARE: Final = 8
"""If the codes choose more than one of this many vectors, the exact scan runs instead."""
_SLICE_ELEMENTS: Final = 128 * 1024
"""Exact distances are computed for about this many numbers at a time."""
_SLICE_PLACES: Final = 32 * 1024
_UNIT_ELEMENTS: Final = 8_192
"""A dot product of this many numbers is a unit of work."""
_SORTED_MAX: Final = 4_096
"""A worker thread sorts more numbers than this, since numpy can't be suspended."""
_CHOICE_BYTES: Final = 16
_BOUNDS_BYTES: Final = 48
_SORT_BYTES: Final = 48
"""The memory for each vector while candidates are chosen, distances are bounded, and results are sorted."""

type _Products = tuple[Array, Array | int]
"""A block's dot products with the query, and the steps to which its vectors were rounded for them."""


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
        self._field = field
        self._format = format
        self._meter = space.meter
        self._step = min(2_048, max(1, _SLICE_ELEMENTS // format.dimensions))
        query = decoded(format, data)
        self._query = query[0]
        self._square = float(squares_of(query)[0])
        self._loader = Loader(space, index, field, format)
        self._layout = current_layout(self._loader)
        self.count = self._layout.count
        """The number of the field's vectors."""
        self.rescored_min = format.ef_runtime

    def distance(self, row: Row) -> float | None:
        """Return the distance of a document whose row is not stored; None if it has no vector."""
        own = [data for name, data in row.vectors.items() if field_of(name) == self._field]
        vectors = decoded(self._format, b"".join([data for data in own if isinstance(data, bytes)]))
        self._meter.add(8)
        return float(exact(self._format, vectors, self._query).min()) if own else None

    def within(self, radius: float) -> Neighbourhood:
        """Return the documents that have a vector within a radius."""
        numbers, distances = self._exact(np.flatnonzero(self._layout.alive & (self._bounds[0] <= radius)))
        is_near = distances <= radius
        return self._sort(len(numbers), partial(_neighbourhood, numbers[is_near], distances[is_near]))

    def _sort[T](self, count: int, work: Callable[[], T]) -> T:
        """Return the result of work that is like sorting `count` numbers."""
        self._meter.reserve(_SORT_BYTES * count)
        return work() if count <= _SORTED_MAX else self._meter.offload(count // 4, lambda _: work())

    def nearest(
        self, count: int, among: bytes | bytearray | None
    ) -> tuple[Iterator[tuple[int, float]], bool]:
        """Return the nearest vectors' document numbers and distances in order, and whether these are all.

        `among` restricts the documents, and has their numbers as `Index.numbers` returns them.
        """
        places = None
        if among is not None:
            wanted = np.frombuffer(among, ">i8").astype(np.int64)
            places = self._sort(len(wanted), partial(self._layout.places_of, wanted))
        is_all = (self.count if places is None else len(places)) <= count
        finalists = None if is_all else self._approximate(places, count)
        numbers, distances = self._exact(self._scanned(places, count) if finalists is None else finalists)
        order = self._sort(len(numbers), lambda: np.lexsort((numbers, distances)))[:count]
        return ((int(numbers[at]), float(distances[at])) for at in order), is_all

    def _exact(self, places: Array) -> tuple[Array, Array]:
        """Return the document numbers and distances at some places, which are in order."""
        numbers = []
        distances = []
        self._meter.reserve(32 * len(places) + 16 * min(self._step, len(places)) * self._format.dimensions)
        for start in range(0, len(places), self._step):
            groups = list(self._layout.groups(places[start : start + self._step]))
            numbers.append(joined([block.numbers[rows] for block, rows in groups]))
            vectors = self._loader.vectors_at(groups)
            distances.append(exact(self._format, vectors, self._query))
            self._meter.add(len(groups) + len(vectors) // 16 + vectors.size // 1_024)
        return joined(numbers), joined(distances)

    # ------------------------------------------------------------------ approximate searches

    def _approximate(self, places: Array | None, count: int) -> Array | None:
        """Return the finalists of more than `count` places, or of all; None if the search must be exact."""
        layout = self._layout
        if layout.calibration is None or layout.calibration.codebook is None:
            return None
        usual = layout.calibration.effort
        factor = max(1, count / NEIGHBOURS, self.rescored_min / usual.rescored)
        compared = int(max(usual.compared, COMPARED_MIN) * factor**0.5)
        effort = Effort(compared, round(usual.rescored * factor), usual.margin)
        most = self.count // _RESCORED_SHARE
        if effort.rescored > most:
            return None
        if places is None or len(places) > max(effort.rescored, UNCODED_MAX):
            # A filter's codes are scattered, which makes each take longer.
            size = (
                compared + len(layout.alive) - layout.directory.count if places is None else 4 * len(places)
            )
            self._meter.reserve(_CHOICE_BYTES * size)
            probe = Probe(layout, layout.calibration.codebook, self._query)
            work = partial(probe.choose, places, max(count, NEIGHBOURS), effort)
            places = self._meter.offload(size * max(256, self._format.dimensions) // UNIT_BITS, work)
        return self._rescored(places, count) if count <= len(places) <= most else None

    def _rescored(self, places: Array, count: int) -> Array:
        """Return the candidates that their rounded copies don't rule out."""
        blocks = self._layout.blocks
        size = HEADER_BYTES + self._format.dimensions
        unknown = bytes(size)  # it has no bounds, like any vector of zeros
        self._meter.reserve(_BOUNDS_BYTES * len(places))
        which, rows = self._layout.locate(places)
        parts = []
        for start in range(0, len(places), self._step):
            some = slice(start, start + self._step)
            records = [
                unknown if (copies := blocks[at].rounded) is None else copies[offset : offset + size]
                for at, offset in zip(which[some].tolist(), (rows[some] * size).tolist(), strict=True)
            ]
            copies = None  # the cache may evict them while the search is suspended
            parts.append(estimates(b"".join(records), self._query))
            self._meter.add(len(records) // 8 + len(records) * size // _UNIT_ELEMENTS)
        dots, squares, steps = np.concatenate(parts, axis=1)
        lower, upper = bounds(self._format, dots, squares, self._square, likely_errors(steps, self._query))
        if not steps.all():
            self._refill_one(which[steps == 0])
        return _possible(places, lower, upper, count)

    def _refill_one(self, lacking: Array) -> None:
        """Load the block that lacks most candidates, so that searches fill the cache step by step."""
        table = self._loader.table
        for at in np.argsort(-np.bincount(lacking))[: len(table.loading) + 1].tolist():
            block = self._layout.blocks[at]
            is_due = block.rounded is None and table.has(block) and block.number not in table.loading
            if is_due and self._loader.has_room(len(block.slots) * self._loader.vector_bytes):
                with table.load(block.number):
                    self._loader.refill(block, self._layout.bitmaps[block.number])
                return

    # ------------------------------------------------------------------ exact searches

    def _scanned(self, places: Array | None, count: int) -> Array:
        """Return those of some places, or of all, that may be among the `count` nearest."""
        if places is None:
            self._meter.reserve(_CHOICE_BYTES * self.count)
            places = np.flatnonzero(self._layout.alive)
        if len(places) <= max(count, self.count // _SCANNED_SHARE):
            return places
        lower, upper = (bound[places] for bound in self._bounds)
        self._meter.add(len(places) // 256)
        return _possible(places, lower, upper, count)

    @cached_property
    def _bounds(self) -> tuple[Array, Array]:
        """A lower and an upper bound of the distance at each place."""
        layout = self._layout
        scanned = self._scan()
        self._meter.reserve(_BOUNDS_BYTES * len(layout.alive))
        dots, squares, steps, lower, upper = (
            np.zeros(len(layout.alive), self._query.dtype) for _ in range(5)
        )
        for start, block in zip(layout.starts.tolist(), layout.blocks, strict=True):
            rows = slice(start, start + len(block.slots))
            dots[rows], steps[rows] = scanned[block]
            squares[rows] = block.squares
            self._meter.add(4)
        for start in range(0, len(dots), _SLICE_PLACES):
            some = slice(start, start + _SLICE_PLACES)
            slack = worst_errors(steps[some], self._query) if steps[some].any() else None
            lower[some], upper[some] = bounds(self._format, dots[some], squares[some], self._square, slack)
            self._meter.add(len(dots[some]) // 256)
        return lower, upper

    def _scan(self) -> dict[Block, _Products]:
        """Multiply all blocks. A worker thread takes those that are in memory, if that is much work."""
        layout = self._layout
        units = {one: 1 + len(one.slots) * self._format.dimensions // _UNIT_ELEMENTS for one in layout.blocks}

        def scan(meter: WorkMeter) -> dict[Block, _Products]:
            found = {}
            for block in layout.blocks:
                meter.add(units[block])
                if (result := self._products(block)) is not None:
                    found[block] = result
            return found

        scanned = self._meter.offload(sum(units.values()), scan)
        for block in layout.blocks:
            if block not in scanned:  # it was not in memory, but may be by now
                self._meter.add(units[block])
                if (result := self._products(block)) is None:
                    result = (
                        products(self._loader.refill(block, layout.bitmaps[block.number]), self._query),
                        0,
                    )
                scanned[block] = result
        return scanned

    def _products(self, block: Block) -> _Products | None:
        if (vectors := block.vectors) is not None:
            return products(vectors, self._query), 0
        if (copies := block.rounded) is not None:
            dots, _, steps = estimates(copies, self._query)
            return dots, steps
        return None


def _possible(places: Array, lower: Array, upper: Array, count: int) -> Array:
    """Return the places whose bounds allow them to be among the `count` nearest."""
    return places[np.flatnonzero(lower <= np.partition(upper, count - 1)[count - 1])]
