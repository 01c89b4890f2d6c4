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


@pytest.mark.parametrize(
    ("level", "common", "reason"),
    [(1, 5, "the new cluster is raising its feature level"), (1, 0, None), (4, 5, None), (5, 5, None)],
)
def test_a_new_cluster_is_ready_once_it_has_its_feature_level(level, common, reason):
    assert why_unready(make_replica(Configuration((1, 3, 4)), level, common), 0) == reason


def make_replica(configuration, level=5, common=5):
    return SimpleNamespace(
        configuration=configuration,
        machine=SimpleNamespace(level=level),
        queues=SimpleNamespace(
            levels=SimpleNamespace(find_common=lambda: common),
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
