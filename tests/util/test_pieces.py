"""Pieces are what came, in its order, and cost no more than that."""

from __future__ import annotations

import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.util.pieces import SMALL_BYTES, Pieces

LENGTHS = st.lists(st.integers(0, 5) | st.integers(SMALL_BYTES - 2, SMALL_BYTES + 2), max_size=20)


@given(LENGTHS)
def test_all_that_came_is_there(lengths: list[int]) -> None:
    pieces, expected = Pieces(), b""
    for number, length in enumerate(lengths):
        pieces.add(bytes([number]) * length)
        expected += bytes([number]) * length
        assert pieces.length == len(expected)
    assert pieces.joined() == expected
    assert pieces.joined() == expected  # it is still there


@pytest.mark.slow
def test_single_bytes_take_no_more_memory_than_what_has_come() -> None:
    pieces = Pieces()
    tracemalloc.start()
    for _ in range(200_000):
        pieces.add(b"x")
    size, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert size < 1.2 * pieces.length


def test_a_large_piece_is_kept_and_not_copied() -> None:
    pieces, piece = Pieces(), bytes(1_000_000)
    tracemalloc.start()
    pieces.add(piece)
    size, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert size < 1_000
