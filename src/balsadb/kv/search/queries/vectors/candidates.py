"""Chooses the vectors whose codes are nearest to a query's. A worker thread may do that."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import numpy as np

from balsadb.kv.search.queries.vectors.calibration import Effort
from balsadb.kv.search.queries.vectors.codebook import Codebook
from balsadb.kv.search.queries.vectors.distances import Array, codes_of, hamming, joined
from balsadb.kv.search.queries.vectors.layout import Layout
from balsadb.kv.store.work_meter import WorkMeter

UNIT_BITS: Final = 64 * 1024
"""Comparing this many bits is a unit of work."""
SLICE_WORDS: Final = 48 * 1024
"""Codes are compared in slices of about this many words, which stay in the CPU's cache."""


class Probe:
    """The code of one query."""

    def __init__(self, layout: Layout, codebook: Codebook, query: Array) -> None:
        self._layout = layout
        self._codebook = codebook
        self._query = query
        self._code = codes_of(codebook.metric, query[None], codebook.centre)

    def choose(self, among: Array | None, count: int, effort: Effort, meter: WorkMeter) -> Array:
        """Return the places that may have the `count` nearest vectors, in order.

        They come from the nearest clusters, or from `among`, which has more than `effort.rescored` places.
        """
        if among is None:
            places, bits = self._in_clusters(effort, meter)
        else:
            places = among
            groups = self._layout.groups(among)
            bits = self._compare((one.codes.bits.take(rows, 1) for one, rows in groups if one.codes), meter)
        within = np.bincount(bits).cumsum()
        nearest, enough = within.searchsorted([count, effort.rescored]).tolist()
        return np.sort(places[np.flatnonzero(bits <= max(nearest + effort.margin, enough))])

    def _in_clusters(self, effort: Effort, meter: WorkMeter) -> tuple[Array, Array]:
        """Return the places and Hamming distances of the nearest clusters' vectors, and of the tail's."""
        layout = self._layout
        directory = layout.directory
        parts: list[tuple[Array, Array]] = []
        if len(layout.tail) < len(layout.blocks):  # or else the directory may have another codebook
            ranking = self._codebook.ranking(self._query)
            taken = directory.sizes[ranking].cumsum().searchsorted(effort.compared) + 1
            parts = [directory.clusters[cluster] for cluster in ranking[:taken].tolist()]
        for start, block in layout.tail.items():
            assert block.codes is not None
            parts.append((np.arange(start, start + len(block.slots), dtype=np.uint32), block.codes.bits))
        places = joined([places for places, _ in parts])
        bits = self._compare((codes for _, codes in parts), meter)
        if layout.count == len(layout.alive):
            return places, bits
        is_alive = layout.alive.take(places)
        if 2 * np.count_nonzero(is_alive) < len(places) and effort.compared < directory.count:
            return self._in_clusters(effort._replace(compared=4 * effort.compared), meter)
        return places[is_alive], bits[is_alive]

    def _compare(self, parts: Iterator[Array], meter: WorkMeter) -> Array:
        found = []
        waiting: list[Array] = []
        words = 0
        for codes in parts:
            if words >= SLICE_WORDS:
                meter.add(64 * words // UNIT_BITS)
                found.append(hamming(waiting, self._code))
                waiting = []
                words = 0
            waiting.append(codes)
            words += codes.size
        return joined([*found, hamming(waiting, self._code)])
