"""The vectors of a field in one state of its index, which says which of them count (rule X3)."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from balsadb.kv.search.queries.vectors.block import Block
from balsadb.kv.search.queries.vectors.calibration import Calibration
from balsadb.kv.search.queries.vectors.directory import Directory
from balsadb.kv.search.queries.vectors.distances import Array, joined
from balsadb.kv.store.work_meter import WorkMeter


class Layout:
    """It never changes, and serves all searches until the index or the cache does."""

    def __init__(
        self,
        blocks: list[Block],
        bitmaps: dict[int, int],
        directory: Directory,
        calibration: Calibration | None,
        meter: WorkMeter,
    ) -> None:
        self.bitmaps = bitmaps
        self.directory = directory
        self.calibration = calibration
        self.tail: dict[int, Block] = {}
        """The blocks that the directory lacks, by their first places, which follow the directory's."""
        listed = {}
        end = directory.count
        for block in blocks:
            if (start := directory.start_of(block)) is not None:
                listed[start] = block
            else:
                self.tail[end] = block
                end += len(block.slots)
        placed = listed | self.tail
        self.blocks = list(placed.values())
        self.starts = np.array(list(placed), np.int64)
        self.alive = np.zeros(end, bool)
        """Whether the vector at each place is in the index."""
        for start, block in placed.items():
            meter.add(1)
            self.alive[start : start + len(block.slots)] = block.among(bitmaps[block.number])
        self.count = int(np.count_nonzero(self.alive))

    def locate(self, places: Array) -> tuple[Array, Array]:
        """Return for each place its block's position in `blocks`, and its row."""
        which = self.starts.searchsorted(places, "right") - 1
        return which, places - self.starts[which]

    def groups(self, places: Array) -> Iterator[tuple[Block, Array]]:
        """Yield the blocks and rows of some places, which are in order."""
        which, rows = self.locate(places)
        cuts = (np.flatnonzero(which[1:] != which[:-1]) + 1).tolist()
        for start, end in zip([0, *cuts], [*cuts, len(places)], strict=True):
            if start < end:
                yield self.blocks[which[start]], rows[start:end]

    def places_of(self, numbers: Array) -> Array:
        """Return the places of some documents' vectors, in order. A number may be repeated."""
        numbers = np.sort(numbers)
        numbers = numbers[np.diff(numbers, prepend=-1) > 0]
        in_tail = np.isin(joined([block.numbers for block in self.tail.values()]), numbers)
        places = joined([self.directory.places_of(numbers), np.flatnonzero(in_tail) + self.directory.count])
        return np.sort(places[self.alive[places]])
