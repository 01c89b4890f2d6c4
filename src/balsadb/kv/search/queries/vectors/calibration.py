"""Measures on a field's own vectors how much a search by clusters and codes must look at."""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np

from balsadb.kv.search.queries.vectors.codebook import Codebook, spread
from balsadb.kv.search.queries.vectors.distances import Array, from_products, hamming, products, squares_of
from balsadb.kv.store.work_meter import WorkMeter

NEIGHBOURS: Final = 10
_QUERIES: Final = 100
_RESCORED_MIN: Final = 200
_RESCORED_SHARE: Final = 40
"""Codes are not used if more than one of this many vectors would have to be rescored."""


class _Aim(NamedTuple):
    """A stage should keep `recall` of the nearest vectors. Beyond `quick` vectors, `recall_min` is enough."""

    recall: float
    quick: int
    recall_min: float

    def needed(self, ranks: list[int], scale: float) -> int:
        least, most = np.quantile(ranks, [self.recall_min, self.recall]) * scale
        return int(max(least, min(most, self.quick)))


_COMPARING: Final = _Aim(0.985, 150_000, 0.9)
_RESCORING: Final = _Aim(0.98, 600, 0.95)


class Effort(NamedTuple):
    """What a search for the `NEIGHBOURS` nearest vectors takes."""

    compared: int
    """How many codes of the nearest clusters hold them."""
    rescored: int
    """How many of the nearest codes hold them."""
    margin: int
    """By how many bits their codes may be farther than the `NEIGHBOURS` nearest codes. Where vectors are
    denser than in most of the sample, this admits more candidates."""


class Calibration(NamedTuple):
    """What a sample has shown."""

    codebook: Codebook | None
    """None if codes would save no work."""
    effort: Effort
    measure_at: int
    train_at: int
    """Beyond these serial numbers, the effort and the codebook are outdated."""


def sample_size(dimensions: int) -> int:
    """Return how many vectors a sample should have: about 64 MiB of them."""
    return min(50_000, max(4_096, 16 * 1024 * 1024 // dimensions))


def working_bytes(size: int, element_bytes: int) -> int:
    """Return the memory that `measure` needs besides a sample of `size` vectors."""
    return 2 * size * _QUERIES * element_bytes


def measure(codebook: Codebook, sample: list[Array], count: int, meter: WorkMeter) -> Effort | None:
    """Search for some vectors of a sample of `count` among its others; None if codes would save no work."""
    queries = spread(sample, _QUERIES)
    distances = []
    codes = []
    for part in sample:
        meter.add(part.size // 256)
        dots = products(part, queries.T)
        distances.append(from_products(codebook.metric, dots, squares_of(part)[:, None], squares_of(queries)))
        codes.append(codebook.encode(part))
    all_bits = [one.bits for one in codes]
    clusters = np.concatenate([one.clusters for one in codes])
    sizes = np.bincount(clusters, minlength=len(codebook.centroids))
    ranks: list[int] = []
    margins: list[int] = []
    depths: list[int] = []
    searches = zip(queries, np.concatenate(distances).T, codebook.encode(queries).bits.T, strict=True)
    for query, exact, code in searches:
        meter.add(len(clusters) // 128)
        bits = hamming(all_bits, code[:, None])
        nearest = np.argpartition(exact, NEIGHBOURS)[: NEIGHBOURS + 1]
        others = nearest[np.argsort(exact[nearest])][1:]  # the first is the query itself
        margins += (bits[others].astype(int) - int(np.partition(bits, NEIGHBOURS)[NEIGHBOURS])).tolist()
        ranks += np.cumsum(np.bincount(bits))[bits[others]].tolist()
        ranking = codebook.ranking(query)
        depths += np.cumsum(sizes[ranking])[ranking.argsort()[clusters[others]]].tolist()
    # Among more vectors the nearest are nearer, so the candidates grow more slowly than the vectors. The
    # share of the clusters does not fall like that, since the centroids fit the sample better than the rest.
    growth = count / len(clusters)
    if int(np.quantile(ranks, _RESCORING.recall) * growth**0.5) > count // _RESCORED_SHARE:
        return None
    rescored = max(_RESCORED_MIN, _RESCORING.needed(ranks, growth**0.5))
    margin = max(0, int(np.quantile(margins, _RESCORING.recall)))
    return Effort(_COMPARING.needed(depths, growth), rescored, margin)
