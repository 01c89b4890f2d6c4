"""Bounds that differ between nodes."""

from __future__ import annotations

from itertools import combinations

import pytest

from balsadb.replica.limits import ReplicaOptions, staggered

GIVEN = ReplicaOptions(checkpoint_keys_max=10_000, checkpoint_bytes_max=20_000, release_bytes=30_000)


@pytest.mark.parametrize("first", [1, 2, 100])
def test_no_two_of_three_nodes_make_their_checkpoints_after_the_same_number_of_keys(first: int) -> None:
    keys = [staggered(GIVEN, node).checkpoint_keys_max for node in range(first, first + 3)]
    assert all(abs(one - other) > 500 for one, other in combinations(keys, 2))


def test_no_bound_is_raised_or_lowered_by_much() -> None:
    for node in range(1, 1_000):
        options = staggered(GIVEN, node)
        assert 7_000 <= options.checkpoint_keys_max <= 10_000
        assert 14_000 <= options.checkpoint_bytes_max <= 20_000
        assert 21_000 <= options.release_bytes <= 30_000


def test_the_smallest_bounds_stay_possible() -> None:
    options = staggered(ReplicaOptions(checkpoint_keys_max=1, checkpoint_bytes_max=1, release_bytes=1), 1)
    assert options.checkpoint_keys_max == options.checkpoint_bytes_max == options.release_bytes == 1
