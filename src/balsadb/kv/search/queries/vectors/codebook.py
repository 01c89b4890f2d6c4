"""Gives each vector a code of one bit for each dimension, and the nearest of some k-means centroids."""

from __future__ import annotations

from math import isqrt
from typing import Final, NamedTuple

import numpy as np

from balsadb.kv.search.queries.vectors.distances import Array, codes_of, directions, from_products, squares_of
from balsadb.kv.store.work_meter import WorkMeter

_ROUNDS: Final = 6
_SAMPLED_MIN: Final = 32
"""A sample has at least this many vectors for each cluster."""


class Codebook:
    """It never changes. The codes of different codebooks can't be compared."""

    def __init__(self, metric: bytes, centre: Array, centroids: Array) -> None:
        self.metric = metric
        self.centre = centre
        """A code says on which side of this point a vector is, in each dimension."""
        self.centroids = centroids
        self._squares = squares_of(centroids)

    @np.errstate(all="ignore")
    def clusters_of(self, points: Array) -> Array:
        """Return the nearest centroid for each of some `directions`."""
        nearness = points @ self.centroids.T
        nearness -= self._squares / 2
        found: Array = nearness.argmax(axis=1).astype(np.uint16)
        return found

    def encode(self, vectors: Array) -> Codes:
        """Return the codes and clusters of some vectors."""
        bits = codes_of(self.metric, vectors, self.centre)
        return Codes(self, bits, self.clusters_of(directions(self.metric, vectors)))

    @np.errstate(all="ignore")
    def ranking(self, query: Array) -> Array:
        """Return the clusters, from the nearest to the farthest."""
        return from_products(self.metric, self.centroids @ query, self._squares, query @ query).argsort()


class Codes(NamedTuple):
    """What a codebook says about some vectors."""

    codebook: Codebook
    bits: Array
    """A column for each vector."""
    clusters: Array


def spread(sample: list[Array], count: int) -> Array:
    """Return about `count` evenly spaced vectors of a sample."""
    starts = np.cumsum([0, *map(len, sample)])
    step = max(1, starts[-1] // count)
    return np.concatenate([part[-start % step :: step] for part, start in zip(sample, starts, strict=False)])


def _points(metric: bytes, vectors: Array) -> Array:
    points = directions(metric, vectors)
    is_finite = np.isfinite(squares_of(points))
    return points if is_finite.all() else np.where(is_finite[:, None], points, 0)


@np.errstate(all="ignore")
def train(metric: bytes, sample: list[Array], count: int, meter: WorkMeter) -> Codebook:
    """Return a codebook for `count` vectors, by Lloyd's algorithm on a sample of them."""
    size = sum(map(len, sample))
    centre = np.sum([_points(metric, part).sum(axis=0) for part in sample], axis=0) / size
    centroids = spread(sample, max(1, min(isqrt(count), size // _SAMPLED_MIN)))
    for _ in range(_ROUNDS):
        codebook = Codebook(metric, centre, _points(metric, centroids))
        sums = codebook.centroids.copy()  # so that an empty cluster keeps its centroid
        sizes = np.ones(len(sums), sums.dtype)
        for part in sample:
            meter.add(part.size // 256)
            points = _points(metric, part)
            clusters = codebook.clusters_of(points).astype(np.intp)
            cells = clusters[:, None] * len(centre) + np.arange(len(centre))
            np.add.at(sums.reshape(-1), cells.ravel(), points.ravel())
            sizes += np.bincount(clusters, minlength=len(sums))
        centroids = sums / sizes[:, None]
    return Codebook(metric, centre, _points(metric, centroids))
