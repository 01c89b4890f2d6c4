"""Read leases (rule R7)."""

import pytest
from msgspec import structs
from raft_cluster import FAST, Cluster

from balsadb.raft.configuration import encode_configuration
from balsadb.raft.messages import Heartbeat, RoundAck, TimeoutNow, VoteRequest
from balsadb.raft.node import Role
from balsadb.raft.options import LEASE_MS
from balsadb.raft.reads import want_lease
from balsadb.raft.types import EntryKind

OPTIONS = structs.replace(FAST, lease_ms=LEASE_MS)
LEASE_TICKS = LEASE_MS // 10
PROMISE_TICKS = OPTIONS.promise_ms // 10


def leased(size=3, on=None):
    """Return a cluster whose leader, node 1, has just had a read confirmed."""
    cluster = Cluster(size, options=OPTIONS)
    cluster.elect(1)
    for node in on or range(1, size + 1):
        cluster.node(node).use_leases(True)
    cluster.tick(FAST.heartbeat_ticks)
    cluster.read(1)
    cluster.settle()
    cluster.sent.clear()
    return cluster


def reads_at_once(cluster):
    """Tell whether node 1 confirms a read before any message is delivered."""
    context = cluster.read(1)
    cluster.pump(cluster.servers[1])
    return cluster.read_result(1, context) is not None


def asked(size=3, old=()):
    """Return a cluster without `read-leases`, in which a client that allows leases has read at node 1."""
    cluster = Cluster(size, options=OPTIONS)
    cluster.elect(1)
    cluster.tick(FAST.heartbeat_ticks)
    assert not want_lease(cluster.node(1).core)
    cluster.read(1)
    cluster.pump(cluster.servers[1])
    for _ in range(len(cluster.network)):
        message = cluster.network.pop()
        is_ignored = isinstance(message, Heartbeat) and message.target in old
        cluster.deliver(structs.replace(message, asks_promise=False) if is_ignored else message)
    cluster.settle()
    return cluster


def test_a_lease_that_a_client_asked_for_confirms_no_read_of_another():
    cluster = asked()
    assert want_lease(cluster.node(1).core)
    assert not reads_at_once(cluster)


@pytest.mark.parametrize(("old", "has_lease"), [((2,), True), ((2, 3), False)])
def test_a_follower_that_ignores_the_request_for_a_promise_does_not_count(old, has_lease):
    assert want_lease(asked(old=old).node(1).core) is has_lease


def test_nobody_promises_once_the_clients_that_asked_have_stopped_reading():
    cluster = asked()
    cluster.tick(LEASE_TICKS)
    cluster.sent.clear()
    cluster.read(1)
    cluster.tick(FAST.heartbeat_ticks)
    acks = [message for message in cluster.sent if isinstance(message, RoundAck)]
    assert acks
    assert not any(ack.promises for ack in acks)


def test_a_read_under_a_lease_needs_no_message():
    cluster = leased()
    assert reads_at_once(cluster)
    assert not cluster.sent


def test_a_follower_of_five_gets_its_read_index_without_a_round():
    cluster = leased(5)
    context = cluster.read(2)
    cluster.settle()
    assert cluster.read_result(2, context) == 1
    assert not [message for message in cluster.sent if isinstance(message, Heartbeat)]


def test_reads_renew_the_lease_with_one_round_for_each_half_of_it():
    cluster = leased()
    for _ in range(30):
        cluster.tick()
        assert reads_at_once(cluster)
    assert cluster.node(1).core.state.round == 1 + 10


def test_without_reads_the_lease_ends_and_nobody_promises():
    cluster = leased()
    cluster.tick(LEASE_TICKS)
    acks = [message for message in cluster.sent if isinstance(message, RoundAck)]
    assert not any(ack.promises for ack in acks[1:])  # one follower may learn of the round with a heartbeat
    assert not reads_at_once(cluster)


@pytest.mark.parametrize("on", [[1], [2, 3]], ids=["only on the leader", "only on the followers"])
def test_a_lease_needs_the_setting_on_the_leader_and_on_a_quorum(on):
    assert not reads_at_once(leased(on=on))


def test_turning_leases_off_ends_the_lease_and_keeps_the_promises():
    cluster = leased()
    for node in 1, 2, 3:
        cluster.node(node).use_leases(False)
    assert not reads_at_once(cluster)
    cluster.isolate(1)
    cluster.peers_lost(1)
    cluster.tick(PROMISE_TICKS - 1)
    assert [node.id for node in cluster.leaders()] == [1]


def test_a_lease_counts_from_before_its_round_was_sent():
    cluster = leased()
    cluster.tick(LEASE_TICKS)
    cluster.read(1)
    cluster.pump(cluster.servers[1])
    cluster.steady_ms += LEASE_MS
    cluster.settle()
    assert not reads_at_once(cluster)


def test_a_frozen_leader_has_no_lease_although_it_saw_no_tick():
    cluster = leased()
    cluster.steady_ms += LEASE_MS
    cluster.node(1).tell_time(cluster.wall(1), cluster.steady(1))
    assert not reads_at_once(cluster)


def test_a_killed_leader_is_replaced_right_after_the_promises_end():
    cluster = leased()
    cluster.crash(1)
    cluster.peers_lost(1)
    cluster.tick(PROMISE_TICKS - 1)
    assert not cluster.leaders()
    cluster.tick(2 * FAST.lost_ticks_max)
    assert cluster.leaders()


@pytest.mark.parametrize("pre", [True, False])
def test_a_voter_that_restarts_keeps_the_promise_that_it_may_have_made(pre):
    cluster = leased()
    cluster.restart(2)
    cluster.isolate(1)
    request = VoteRequest(3, 2, 2, 9, 1, pre)
    granted = []
    for _ in range(PROMISE_TICKS + 1):
        cluster.deliver(request)
        cluster.pump(cluster.servers[2])
        granted.append(cluster.network.pop().granted)
        cluster.steady_ms += 10
    assert granted == [False] * PROMISE_TICKS + [True]


def test_a_transfer_does_not_wait_for_promises():
    cluster = leased()
    cluster.node(1).transfer_leadership(2)
    cluster.settle()
    assert cluster.node(2).role is Role.LEADER


def test_a_leader_whose_timeout_now_may_still_arrive_takes_no_lease():
    cluster = leased()
    cluster.lose = lambda message: isinstance(message, TimeoutNow)
    cluster.node(1).transfer_leadership(2)
    cluster.settle()
    for _ in range(2 * FAST.election_ticks):
        assert not reads_at_once(cluster)
        cluster.tick()
    assert cluster.node(1).role is Role.LEADER


def test_rule_r7_a_change_of_the_members_ends_the_lease():
    cluster = leased()
    joint = structs.replace(cluster.configuration, voters=(1, 2), outgoing=(1, 2, 3))
    assert cluster.node(1).propose_entry(EntryKind.MEMBERSHIP, encode_configuration(joint))
    assert not reads_at_once(cluster)
