"""Finds the vectors of many blocks by document and by cluster. A *place* counts through the blocks' rows."""

from __future__ import annotations

from itertools import accumulate, pairwise

import numpy as np

from balsadb.kv.search.queries.vectors.block import Block
from balsadb.kv.search.queries.vectors.distances import Array, joined


class Directory:
    """It never changes. The blocks that are added or replaced later are searched one by one."""

    def __init__(self, blocks: list[Block]) -> None:
        """The blocks have the same codebook."""
        starts = list(accumulate([len(block.slots) for block in blocks], initial=0))
        self.count = starts.pop()
        self._members = {one.number: (one.slots, start) for one, start in zip(blocks, starts, strict=True)}
        numbers = joined([block.numbers for block in blocks])
        self._by_number = numbers.argsort(kind="stable")
        self._numbers = numbers[self._by_number]
        self.size = 2 * numbers.nbytes
        """The bytes in memory."""
        self.clusters: list[tuple[Array, Array]] = []
        """For each cluster, the places and codes of its vectors."""
        self.sizes = joined([])
        """For each cluster, the number of its vectors."""
        if codes := [block.codes for block in blocks if block.codes is not None]:
            clusters = joined([one.clusters for one in codes])
            places = clusters.argsort(kind="stable").astype(np.uint32)
            rows = np.empty((self.count, len(codes[0].bits)), np.uint64)
            np.concatenate([one.bits.T for one in codes], out=rows)
            self.sizes = np.bincount(clusters, minlength=len(codes[0].codebook.centroids))
            for start, end in pairwise([0, *self.sizes.cumsum().tolist()]):
                self.clusters.append((places[start:end], rows.take(places[start:end], axis=0).T.copy()))
            self.size += places.nbytes + rows.nbytes

    def start_of(self, block: Block) -> int | None:
        """Return the place of a block's first row; None if the directory does not have its rows."""
        member = self._members.get(block.number)
        return member[1] if member is not None and member[0] is block.slots else None

    def places_of(self, numbers: Array) -> Array:
        """Return the places of the vectors of distinct documents."""
        ends = self._numbers.searchsorted(numbers, "right")
        counts = ends - self._numbers.searchsorted(numbers)
        found: Array = self._by_number[np.repeat(ends - counts.cumsum(), counts) + np.arange(counts.sum())]
        return found
