"""Finds a term in many cached runs with one lookup."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator

import numpy as np


class Directory:
    """The terms of some runs, sorted by their hashes of 64 bits, which are taken to be distinct."""

    def __init__(self, name: object, hashes: list[array[int]], starts: list[array[int]]) -> None:
        """Take for each run the hashes of its terms, and the offsets between which their postings are."""
        self.name = name
        """Stands for the runs."""
        joined = np.concatenate([np.frombuffer(some, np.int64) for some in hashes])
        order = joined.argsort()
        offsets = [np.frombuffer(some, np.uint32) for some in starts]
        columns = [
            np.arange(len(hashes), dtype=np.uint32).repeat([len(some) for some in hashes]),
            np.concatenate([some[:-1] for some in offsets]),
            np.concatenate([some[1:] for some in offsets]),
        ]
        self._hashes = joined[order].data
        self._places = np.stack(columns, axis=1).take(order, axis=0).ravel().data
        self.size = self._hashes.nbytes + self._places.nbytes

    def places(self, term: bytes) -> tuple[list[int], Iterator[slice]]:
        """Return the runs that have a term, and where its postings are in each."""
        first = bisect_left(self._hashes, hash(term))
        found = self._places[3 * first : 3 * bisect_right(self._hashes, hash(term), first)].tolist()
        return found[::3], map(slice, found[1::3], found[2::3])
