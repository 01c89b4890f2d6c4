"""When a node counts as ready."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from balsadb.raft.types import Configuration
from balsadb.server.status.readiness import why_unready


@pytest.mark.parametrize(
    ("configuration", "reason"),
    [
        (Configuration(voters=(1, 3)), "this node is not a member of the cluster yet"),
        (Configuration((1, 3), learners=(4,), promote=(4,)), "this node is a learner and does not vote yet"),
        (Configuration((1, 3, 4), outgoing=(1, 3)), None),
        (Configuration((1, 3, 4)), None),
    ],
)
def test_a_new_node_that_has_caught_up_is_ready_only_once_it_votes(configuration, reason):
    assert why_unready(make_replica(configuration), 0) == reason


def test_a_node_is_not_ready_below_a_served_feature_level():
    reason = why_unready(make_replica(Configuration((1, 3, 4)), is_served=False), 0)
    assert reason == "the cluster is raising its feature level"


def make_replica(configuration, is_served=True):
    return SimpleNamespace(
        configuration=configuration,
        queues=SimpleNamespace(
            levels=SimpleNamespace(is_served=is_served),
            shards=SimpleNamespace(is_new=False, is_home_replaced=False, is_abandoned=False),
        ),
        view=SimpleNamespace(id=4, eligible=True, leader=1),
        gate=SimpleNamespace(diverged=False),
        repair=SimpleNamespace(refusal=None),
        options=SimpleNamespace(stale_read_ms=1000),
        stale_ms=lambda now_ms: 0,
        removed=False,
        loading=False,
        is_busy=False,
    )
