"""Which lost and refused connections belong to a split."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.shard_map import Fence, Newcomer, Shard, ShardMap
from balsadb.raft.types import Configuration
from balsadb.shards.birth import child_cluster_id
from balsadb.shards.parting import are_parting, is_between_parent_and_child

HOME = Shard("home", 0, (0, 1))
WAITING = ShardMap(shards=(HOME,), newcomers=(Newcomer("cache", 4, "a:1", "a:2"),))
FENCED = ShardMap(shards=(HOME,), newcomers=WAITING.newcomers, fence=Fence(9, "cache", (1,), (4,)))
SPLIT = ShardMap(shards=(HOME, Shard("cache", 9, (1,))))
PARENT, STRANGER = b"p" * 16, b"s" * 16
CHILD = child_cluster_id(PARENT, "cache@9")


@pytest.mark.parametrize(
    ("shards", "parts"), [(ShardMap(), False), (WAITING, False), (FENCED, True), (SPLIT, True)]
)
def test_only_a_newcomer_parts_and_only_from_its_fence_on(shards, parts):
    members = Configuration(voters=(1, 2, 3), learners=(4, 5), promote=(5,))
    assert [are_parting(shards, members, *pair) for pair in ((1, 4), (4, 1), (1, 2), (1, 5))] == [
        parts,
        parts,
        False,
        False,
    ]


@pytest.mark.parametrize(
    ("shards", "one", "other", "is_expected"),
    [
        (FENCED, PARENT, CHILD, True),
        (SPLIT, CHILD, PARENT, True),
        (SPLIT, CHILD, STRANGER, False),
        (WAITING, PARENT, CHILD, False),
    ],
)
def test_a_stranger_is_not_taken_for_a_relative(shards, one, other, is_expected):
    refusal = f"the nodes belong to different clusters ({one.hex()} and {other.hex()})"
    assert is_between_parent_and_child(shards, refusal) is is_expected
