"""Things live as long as was asked, whatever becomes of clocks and leaders (rule S6)."""

from __future__ import annotations

from typing import Any

import pytest

from balsadb.protocol.reply import ErrorReply
from balsadb.raft.types import NodeId
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.server import START_MS
from sim.lab.cluster import LabCluster

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
SLACK_MS = 300
"""An entry is on its way for so long, or a cluster elects a leader meanwhile."""


def put_clocks(cluster: LabCluster, *by_ms: int) -> None:
    for server, offset_ms in zip(cluster.servers.values(), by_ms, strict=True):
        server.wall_offset_ms = offset_ms


def ask(cluster: LabCluster, node: NodeId, text: str, *, write: bool = False) -> Any:
    """Let a server answer a command, again and again until it does."""
    kind = RequestKind.WRITE if write else RequestKind.READ
    for _ in range(50):
        replica = cluster.servers[node].replica
        assert replica is not None
        request = Request(ConnectionOrder(), kind, [text.encode().split()], (), 1, len(text))
        replica.submit(request, cluster.now_ms)
        cluster.servers[node].wake()
        assert cluster.wait(lambda request=request: request.replies is not None, 5_000)
        assert request.replies is not None
        if not isinstance(request.replies[0], ErrorReply):
            return request.replies[0]
        cluster.run(20)
    raise AssertionError(f"{text} is refused: {request.replies[0]}")


def goes_at(cluster: LabCluster, key: str, node: NodeId, at_ms: int) -> None:
    """See a key be there until a moment, and not after it."""
    cluster.run(at_ms - SLACK_MS - cluster.now_ms)
    assert ask(cluster, node, f"EXISTS {key}") == 1
    assert abs(ask(cluster, node, f"PTTL {key}") - (at_ms - cluster.now_ms)) < SLACK_MS
    cluster.run(at_ms + SLACK_MS - cluster.now_ms)
    assert ask(cluster, node, f"EXISTS {key}") == 0


@pytest.mark.slow
@pytest.mark.parametrize("jump_ms", [-DAY_MS, -20_000, 20_000, DAY_MS])
def test_a_key_goes_after_its_time_when_all_clocks_jump_and_the_leader_changes(jump_ms):
    with LabCluster(3) as cluster:
        leader = cluster.check_one_leader()
        follower = cluster.neighbour(leader, 1)
        ask(cluster, follower, "SET before v PX 4000", write=True)
        before_ms = cluster.now_ms
        put_clocks(cluster, *[jump_ms] * 3)
        cluster.run(1_000)
        ask(cluster, follower, "SET after v PX 4000", write=True)
        after_ms = cluster.now_ms
        cluster.crash(leader)
        cluster.run(1_000)
        date = START_MS + after_ms + jump_ms + 5_000
        ask(cluster, follower, f"SET date v PXAT {date}", write=True)
        assert ask(cluster, follower, "PEXPIRETIME date") == date
        goes_at(cluster, "before", follower, before_ms + 4_000)
        goes_at(cluster, "after", follower, after_ms + 4_000)
        goes_at(cluster, "date", follower, after_ms + 5_000)


def test_leaders_with_other_clocks_go_on_with_the_same_time():
    """Also the one whose clock is a day ahead says what is left of a key."""
    with LabCluster(3) as cluster:
        put_clocks(cluster, -HOUR_MS, 0, DAY_MS)
        leader = cluster.check_one_leader()
        ask(cluster, leader, "SET k v PX 9000", write=True)
        at_ms = cluster.now_ms + 9_000
        for _ in range(3):
            cluster.crash(leader)
            cluster.run(1_000)
            former, leader = leader, cluster.check_one_leader()
            assert abs(ask(cluster, leader, "PTTL k") - (at_ms - cluster.now_ms)) < SLACK_MS
            cluster.restart(former)
            cluster.run(500)
        goes_at(cluster, "k", leader, at_ms)


@pytest.mark.slow
@pytest.mark.parametrize("first_ms", [DAY_MS, 0, -DAY_MS])
def test_an_outage_of_all_nodes_counts_also_after_a_first_start_with_a_wrong_date(first_ms):
    with LabCluster(3) as cluster:
        put_clocks(cluster, *[first_ms] * 3)
        cluster.check_one_leader()
        ask(cluster, 1, "SET forever v EX 100000", write=True)
        put_clocks(cluster, 0, 0, 0)
        cluster.run(500)
        ask(cluster, 1, "SET k v PX 6000", write=True)
        at_ms = cluster.now_ms + 6_000
        cluster.run(500)
        cluster.crash(1, 2, 3)
        cluster.run(2_500)
        cluster.restart(1, 2, 3)
        cluster.check_one_leader()
        goes_at(cluster, "k", 2, at_ms)
