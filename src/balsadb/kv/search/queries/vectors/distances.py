"""Distances between vectors, as Redis defines them: squared for L2, and else one minus the similarity."""

from __future__ import annotations

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from balsadb.kv.search.indexes.vector_format import BFLOAT16, CODES, COSINE, L2, VectorFormat

type Array = NDArray[Any]

_ERROR: Final = 2.0**-23
"""A bound of what each dimension adds to the error of a distance, relative to the vectors' squares."""


def joined(arrays: list[Array]) -> Array:
    """Return arrays as one."""
    return np.concatenate(arrays) if arrays else np.zeros(0, np.int64)


def element_type(format: VectorFormat) -> type:
    """Return the type of the elements in memory. Arithmetic on the narrow types would be slow."""
    return np.float64 if CODES[format.type] == "d" else np.float32


def decoded(format: VectorFormat, data: bytes) -> Array:
    """Return a matrix with a row for each of the vectors that follow each other in `data`."""
    elements: Array = np.frombuffer(data, "<" + CODES[format.type])
    if format.type == BFLOAT16:
        elements = (elements.astype(np.uint32) << 16).view(np.float32)
    return elements.astype(element_type(format), copy=False).reshape(-1, format.dimensions)


@np.errstate(all="ignore")
def squares_of(vectors: Array) -> Array:
    """Return each row's dot product with itself."""
    found: Array = np.einsum("ij,ij->i", vectors, vectors)
    return found


@np.errstate(all="ignore")
def products(vectors: Array, queries: Array) -> Array:
    """Return the dot products. The GIL is released meanwhile."""
    result: Array = vectors @ queries
    return result


@np.errstate(all="ignore")
def from_products(metric: bytes, dots: Array, squares: Array, query_square: Any) -> Array:
    """Return distances. For L2 they are inexact if the vectors are near each other and far from zero."""
    if metric == L2:
        found: Array = squares - 2 * dots + query_square
    elif metric == COSINE:
        lengths = np.sqrt(squares) * np.sqrt(query_square)
        found = 1 - dots / np.where(lengths == 0, 1, lengths)
    else:
        found = 1 - dots
    return found


@np.errstate(all="ignore")
def bounds(
    format: VectorFormat, dots: Array, squares: Array, query_square: float, slack: Array | None = None
) -> tuple[Array, Array]:
    """Return a lower and an upper bound of each distance. `slack` bounds an error of the dot products."""
    metric = format.metric
    error = _ERROR * (format.dimensions + 8)
    estimates = from_products(metric, dots, squares, query_square)
    errors: Any = error * (2 if metric == COSINE else squares + query_square + (metric != L2))
    if slack is not None:
        errors = errors + (from_products(metric, dots - slack, squares, query_square) - estimates)
    is_known = np.isfinite(estimates + errors + squares) & (squares > 1e-30) & (query_square > 1e-30)
    return np.where(is_known, estimates - errors, -np.inf), np.where(is_known, estimates + errors, np.inf)


@np.errstate(all="ignore")
def exact(format: VectorFormat, vectors: Array, query: Array) -> Array:
    """Return the distances as they are reported: computed with doubles, and rounded to the vectors' type."""
    rows, point = vectors.astype(np.float64), query.astype(np.float64)
    if format.metric == L2:
        rows -= point
        found = squares_of(rows)
    else:
        found = from_products(
            format.metric, np.einsum("ij,j->i", rows, point), squares_of(rows), point @ point
        )
        found[np.abs(found) < 1e-14] = 0
    found[np.isnan(found)] = np.inf
    return found.astype(vectors.dtype).astype(np.float64)


@np.errstate(all="ignore")
def directions(metric: bytes, vectors: Array) -> Array:
    """Return the vectors as far as they matter to a metric."""
    found: Array = vectors / np.sqrt(squares_of(vectors))[:, None] if metric == COSINE else vectors
    return found


def codes_of(metric: bytes, vectors: Array, centre: Array) -> Array:
    """Return one bit for each dimension: a column of 64-bit words for each vector."""
    words = -(-vectors.shape[1] // 64)
    packed = np.zeros((len(vectors), 8 * words), np.uint8)
    packed[:, : -(-vectors.shape[1] // 8)] = np.packbits(directions(metric, vectors) > centre, axis=1)
    return np.ascontiguousarray(packed.view(np.uint64).T)


def hamming(parts: list[Array], code: Array) -> Array:
    """Return in how many bits each column of some matrices of codes differs from a single column."""
    codes = np.concatenate(parts, axis=1)
    codes ^= code
    found: Array = np.bitwise_count(codes).sum(axis=0, dtype=np.uint16)
    return found
