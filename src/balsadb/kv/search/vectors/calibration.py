"""Measures on a field's own vectors how many must be rescored if one-bit codes choose the candidates."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np

from balsadb.kv.search.vectors.distances import (
    Array,
    codes_of,
    directions,
    from_products,
    hamming,
    products,
    squares_of,
)
from balsadb.kv.store.work_meter import WorkMeter

NEIGHBOURS: Final = 10
_QUERIES: Final = 100
_RECALL: Final = 0.98
_RESCORED_MIN: Final = 200
_RESCORED_SHARE: Final = 40
"""Codes are not used if more than one of this many vectors would have to be rescored."""


@dataclass(frozen=True, eq=False)
class Calibration:
    """What a sample has shown."""

    centre: Array
    """A code says on which side of this point a vector is, in each dimension."""
    rescored: int
    """How many candidates hold the `NEIGHBOURS` nearest vectors; 0 if too many."""
    margin: int
    """By how many bits their codes may be farther than the `NEIGHBOURS` nearest codes. Where vectors are
    denser than in most of the sample, this admits more candidates."""
    count: int
    end_serial: int
    """How many vectors the field had, and an upper bound of their serial numbers."""

    def is_outdated(self, end_serial: int) -> bool:
        """Tell whether an eighth of the vectors are new."""
        return end_serial - self.end_serial > self.count // 8


def sample_size(dimensions: int) -> int:
    """Return how many vectors a sample should have: about 64 MiB of them."""
    return min(50_000, max(4_096, 16 * 1024 * 1024 // dimensions))


def working_bytes(size: int, element_bytes: int) -> int:
    """Return the memory that `calibrate` needs besides a sample of `size` vectors."""
    return 2 * size * _QUERIES * element_bytes


def calibrate(
    metric: bytes, sample: list[Array], count: int, end_serial: int, meter: WorkMeter
) -> Calibration:
    """Search for some vectors of a sample of `count` among its others, exactly and by their codes."""
    size = sum(map(len, sample))
    with np.errstate(all="ignore"):
        centre = np.sum([np.nan_to_num(directions(metric, part)).sum(axis=0) for part in sample], 0) / size
    step = max(1, size // _QUERIES)
    starts = np.cumsum([0, *map(len, sample)])
    queries = np.concatenate(
        [part[-start % step :: step] for part, start in zip(sample, starts, strict=False)]
    )
    distances, codes = [], []
    for part in sample:
        meter.add(part.size // 512)
        distances.append(
            from_products(metric, products(part, queries.T), squares_of(part)[:, None], squares_of(queries))
        )
        codes.append(codes_of(metric, part, centre))
    all_distances, all_codes, ranks = np.concatenate(distances).T, np.concatenate(codes, axis=1), []
    margins: list[int] = []
    for exact, code in zip(all_distances, codes_of(metric, queries, centre).T, strict=True):
        meter.add(size // 128)
        bits = hamming(all_codes, code[:, None])
        nearest = np.argpartition(exact, NEIGHBOURS)[: NEIGHBOURS + 1]
        others = nearest[np.argsort(exact[nearest])][1:]  # the first is the query itself
        margins += (bits[others].astype(int) - int(np.partition(bits, NEIGHBOURS)[NEIGHBOURS])).tolist()
        ranks += np.cumsum(np.bincount(bits))[bits[others]].tolist()
    # Among more vectors the nearest are nearer, so the candidates grow more slowly than the vectors.
    needed = int(np.quantile(ranks, _RECALL) * (count / size) ** 0.5)
    rescored = max(_RESCORED_MIN, needed) if needed <= count // _RESCORED_SHARE else 0
    return Calibration(centre, rescored, max(0, int(np.quantile(margins, _RECALL))), count, end_serial)
