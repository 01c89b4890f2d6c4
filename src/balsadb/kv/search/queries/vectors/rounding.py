"""Copies of vectors with one byte for each dimension. A record is a FLOAT32 step, the vector's dot product
with itself, and each element as a number of steps."""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np

from balsadb.kv.search.queries.vectors.distances import Array, products, squares_of

HEADER_BYTES: Final = 8


class Estimates(NamedTuple):
    """What rounded copies say about their vectors."""

    dots: Array
    squares: Array
    steps: Array
    """No element was changed by more than half of its vector's step."""


@np.errstate(all="ignore")
def rounded(vectors: Array) -> bytes:
    """Return the records. A vector that FLOAT32 can't express gets a step that is no number."""
    steps = (np.abs(vectors).max(axis=1) / 127).astype(np.float32)
    steps[steps < 1e-18] = np.nan
    scaled = vectors / steps[:, None]
    header = np.stack([steps, squares_of(vectors)], axis=1, dtype=np.float32)
    return np.hstack([header.view(np.int8), np.rint(scaled, out=scaled).astype(np.int8)]).tobytes()


@np.errstate(all="ignore")
def estimates(records: bytes, query: Array) -> Estimates:
    """Return the approximate dot products of a query and some records."""
    rows = np.frombuffer(records, np.int8).reshape(-1, HEADER_BYTES + len(query))
    steps, squares = rows[:, :HEADER_BYTES].copy().view(np.float32).T
    return Estimates(products(rows[:, HEADER_BYTES:].astype(query.dtype), query) * steps, squares, steps)


@np.errstate(all="ignore")
def worst_errors(steps: Array, query: Array) -> Array:
    """Return by how much rounding can have changed the dot products with a query."""
    found: Array = steps * (0.51 * np.abs(query).sum())
    return found


@np.errstate(all="ignore")
def likely_errors(steps: Array, query: Array) -> Array:
    """Return 3.5 standard deviations of that change, since the elements' errors mostly cancel out."""
    found: Array = steps * np.sqrt(query @ query)
    return found
