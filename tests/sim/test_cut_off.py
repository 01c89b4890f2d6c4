"""A node that is cut off sends clients with heartbeats away in time; the others serve again (rule M5)."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import OK
from balsadb.replica.requests.refusals import CUT_OFF, CUT_OFF_OPEN
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from sim.lab.cluster import LabCluster
from sim.test_failure_scenarios import replica, settled
from tiers import few

CUT_OFF_MS = 1_350
"""A node notices within this simulated time: 2.1 election timeouts and a few heartbeats."""


def send(cluster: LabCluster, node: int, text: str, *, gapless: bool = True) -> Request:
    argv = text.encode().split()
    order = ConnectionOrder()
    order.gapless = gapless
    request = Request(order, RequestKind.READ if argv[0] == b"GET" else RequestKind.WRITE, [argv], [], 1, 1)
    request.waits = argv[0] == b"BLPOP"
    replica(cluster, node).submit(request, cluster.now_ms)
    cluster.servers[node].wake()
    return request


def cut(cluster: LabCluster, node: int, how: str) -> None:
    others = [other for other in cluster.servers if other != node]
    if how != "deaf":
        cluster.network.cut([(node, other) for other in others])
    if how != "mute":
        cluster.network.cut([(other, node) for other in others])


@pytest.mark.parametrize("seed", few(range(10), 1))
@pytest.mark.parametrize("how", ["both", "mute", "deaf"])
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_only_the_node_that_is_cut_off_sends_its_clients_away(role, how, seed):
    with LabCluster(3, seed=seed) as cluster:
        leader = settled(cluster)
        lost = leader if role == "leader" else leader % 3 + 1
        others = [node for node in cluster.servers if node != lost]
        blocked = {node: send(cluster, node, "BLPOP jobs 0") for node in cluster.servers}
        plain = send(cluster, lost, "BLPOP jobs 0", gapless=False)
        cluster.wait(lambda: False, 300)
        cut(cluster, lost, how)
        writes = {node: send(cluster, node, "SET a 1") for node in cluster.servers}
        cluster.wait(lambda: False, 1_000)
        assert blocked[lost].replies is None
        cluster.wait(lambda: False, CUT_OFF_MS - 1_000)

        assert blocked[lost].replies == [CUT_OFF]
        assert writes[lost].replies == [CUT_OFF_OPEN]
        assert send(cluster, lost, "GET a").replies == [CUT_OFF]
        assert plain.replies is None
        for node in others:
            assert (writes[node].replies, blocked[node].replies) == ([OK], None)

        assert cluster.wait(lambda: replica(cluster, lost).contact.cut_off_for_long, 2_000)
        cluster.network.heal()
        assert cluster.wait(lambda: not replica(cluster, lost).contact.cut_off, 500)


def test_followers_elect_at_once_when_a_leader_that_hears_nobody_resigns():
    with LabCluster(3) as cluster:
        leader = settled(cluster)
        cut(cluster, leader, "deaf")
        assert cluster.wait(lambda: set(cluster.leaders) - {leader}, 750)


def test_a_follower_that_hears_a_leader_without_a_majority_is_cut_off_as_soon_as_that_leader():
    with LabCluster(5) as cluster:
        leader = settled(cluster)
        few_nodes = leader, leader % 5 + 1
        links = [(a, b) for a in few_nodes for b in cluster.servers if b not in few_nodes]
        cluster.network.cut([*links, *[(b, a) for a, b in links]])
        cluster.wait(lambda: False, CUT_OFF_MS)
        assert {node for node in cluster.servers if replica(cluster, node).contact.cut_off} == set(few_nodes)


def test_a_pause_of_a_follower_does_not_cut_it_off():
    with LabCluster(3) as cluster:
        node = settled(cluster) % 3 + 1
        cluster.servers[node].pause()
        cluster.wait(lambda: False, 8_000)
        cluster.servers[node].resume()
        assert not cluster.wait(lambda: replica(cluster, node).contact.cut_off, 2_000)


def test_a_follower_that_hears_its_leader_but_gets_no_entries_is_cut_off_once_it_is_stale():
    with LabCluster(3) as cluster:
        leader = settled(cluster)
        node = leader % 3 + 1
        cluster.network.drops = lambda message: message.target == node and hasattr(message, "entries")
        send(cluster, leader, "SET a 1")
        assert not cluster.wait(lambda: replica(cluster, node).contact.cut_off, 4_000)
        assert cluster.wait(lambda: replica(cluster, node).contact.cut_off, 3_000)
        cluster.network.drops = None
