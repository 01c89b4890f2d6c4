"""Followers that are not needed at once get everything a moment later, and step in when others are late."""

import pytest
from raft_cluster import FAST, Cluster

from balsadb.raft.messages import Append, Heartbeat
from balsadb.raft.progress import Pace
from balsadb.raft.thrifty import NEEDED_TICKS


def spared(cluster):
    return {peer.id for peer in cluster.node(1).core.state.peers if peer.spared}


def sent_to(cluster, target):
    """What left for a node since the last call of `clear`, but for the heartbeats of a tick."""
    return [m for m in cluster.sent if m.target == target and isinstance(m, Append | Heartbeat)]


def race(cluster):
    """Let a heartbeat pass, and a proposal for which all are asked."""
    cluster.tick(FAST.heartbeat_ticks, only=[1])
    cluster.propose(1)
    cluster.settle()


def led(size=3, **more):
    """Node 1 leads, and all others have been idle for so long that they may be spared."""
    cluster = Cluster(size, **more)
    cluster.elect(1)
    cluster.tick(NEEDED_TICKS + FAST.heartbeat_ticks)
    return cluster


@pytest.fixture
def cluster():
    """Node 2 was faster than node 3."""
    cluster = led()
    race(cluster)
    assert spared(cluster) == {3}
    cluster.sent.clear()
    return cluster


def test_a_follower_that_was_not_needed_in_the_race_is_spared(cluster):
    cluster.propose(1)
    cluster.settle()
    assert len(sent_to(cluster, 2)) == 1
    assert not sent_to(cluster, 3)
    assert cluster.node(1).commit_index == cluster.node(1).last_index


def test_the_spared_get_everything_with_the_next_tick_in_one_message(cluster):
    for _ in range(5):
        cluster.propose(1)
        cluster.settle()
    cluster.tick(only=[1])
    (append,) = [m for m in sent_to(cluster, 3) if isinstance(m, Append)]
    assert len(append.entries) == 5
    assert cluster.node(3).last_index == cluster.node(1).last_index


def test_reads_are_confirmed_without_the_spared(cluster):
    context = cluster.read(1)
    cluster.settle()
    assert context in [read for read, _ in cluster.servers[1].reads]
    assert not sent_to(cluster, 3)


def test_a_race_that_the_leader_loses_is_repeated_with_the_next_entry():
    cluster = led()
    cluster.slow_disks = {1}
    race(cluster)
    assert not spared(cluster)
    cluster.slow_disks = set()
    cluster.complete_write(cluster.servers[1])
    cluster.propose(1)
    cluster.settle()
    assert spared(cluster) == {3}


def test_with_five_nodes_two_followers_are_enough():
    cluster = led(5)
    race(cluster)
    assert spared(cluster) == {4, 5}


def test_another_one_takes_the_place_of_a_follower_that_is_silent(cluster):
    """What is open when a tick passes may be new; what is still open at the next one is late."""
    cluster.isolate(2)
    cluster.propose(1)
    cluster.settle()
    node = cluster.node(1)
    assert node.commit_index < node.last_index
    cluster.tick(2, only=[1])
    assert node.commit_index == node.last_index
    for _ in range(2):
        cluster.propose(1)
        cluster.settle()
        assert node.commit_index == node.last_index
    assert spared(cluster) == {2}


def test_a_race_that_a_late_quorum_begins_leaves_no_entry_unsent(cluster):
    cluster.isolate(2)
    cluster.slow_disks = {3}
    for _ in range(2):
        cluster.propose(1)
        cluster.settle()
        cluster.tick(only=[1])
    assert not spared(cluster)
    assert cluster.node(3).last_index == cluster.node(1).last_index


def test_a_read_finds_another_follower_too_when_one_is_silent(cluster):
    cluster.isolate(2)
    context = cluster.read(1)
    cluster.settle()
    cluster.tick(2, only=[1])
    assert context in [read for read, _ in cluster.servers[1].reads]


def test_the_faster_follower_is_found_anew_with_each_heartbeat(cluster):
    cluster.slow_disks = {2}
    race(cluster)
    assert spared(cluster) == {2}


def test_a_follower_whose_clients_wait_is_not_spared(cluster):
    cluster.propose(3)
    cluster.settle()
    assert not spared(cluster)
    assert cluster.node(3).applied_index == cluster.node(1).last_index
    race(cluster)
    assert not spared(cluster)
    cluster.tick(NEEDED_TICKS, only=[1])
    race(cluster)
    assert spared(cluster) == {3}


def test_a_read_on_a_spared_follower_does_not_wait_for_a_tick(cluster):
    cluster.propose(1)
    cluster.settle()
    context = cluster.read(3)
    cluster.settle()
    ((read, index),) = cluster.servers[3].reads
    assert read == context
    assert cluster.node(3).applied_index >= index


def test_the_next_leader_is_sent_everything_at_once(cluster):
    cluster.propose(1)
    cluster.settle()
    cluster.node(1).transfer_leadership(3)
    cluster.settle()
    assert cluster.node(3).role.value == "leader"


def test_a_follower_that_has_to_say_where_the_logs_agree_is_not_spared(cluster):
    cluster.node(1).peer_up(3)
    peer = cluster.node(1).core.state.progress[3]
    assert peer.pace is Pace.PROBE
    assert not peer.spared


def test_a_follower_whose_disk_has_become_slow_is_not_kept_because_it_answers_reads(cluster):
    """A round is acknowledged before the disk."""
    cluster.slow_disks = {2}
    for _ in range(3):
        cluster.tick(FAST.heartbeat_ticks, only=[1])
        cluster.read(1)
        cluster.settle()
        cluster.propose(1)
        cluster.settle()
        assert cluster.node(1).commit_index == cluster.node(1).last_index
    assert spared(cluster) == {2}


def test_reads_leave_the_choice_as_the_last_entry_left_it(cluster):
    cluster.tick(FAST.heartbeat_ticks, only=[1])
    assert not spared(cluster)
    for _ in range(2):
        cluster.read(1)
        cluster.settle()
    assert spared(cluster) == {3}


def test_while_there_are_only_reads_the_first_to_answer_is_enough():
    """The leader's own disk was the last one, so both followers were needed for the last entry."""
    cluster = led()
    cluster.slow_disks = {1}
    race(cluster)
    assert not spared(cluster)
    cluster.tick(FAST.heartbeat_ticks, only=[1])
    cluster.read(1)
    cluster.settle()
    assert spared(cluster) == {3}
    cluster.sent.clear()
    cluster.read(1)
    cluster.settle()
    assert not sent_to(cluster, 3)
    cluster.propose(1)
    cluster.settle()
    assert sent_to(cluster, 3), "reads decide nothing for entries"
    assert not spared(cluster)


def test_reads_choose_the_near_followers_anew_with_each_heartbeat():
    """Nodes 2 and 3 answered while 4 was away; that must not spare it when it is back."""
    cluster = led(5)
    cluster.slow_disks = {1}
    race(cluster)
    for peer in cluster.node(1).core.state.peers:
        peer.slow = False  # as after an election
    cluster.isolate(4)
    cluster.tick(FAST.heartbeat_ticks, only=[1])
    cluster.read(1)
    cluster.settle()
    assert spared(cluster) == {4, 5}
    assert not any(peer.slow for peer in cluster.node(1).core.state.peers)


def test_reads_decide_nothing_while_an_entry_is_under_way():
    cluster = led()
    cluster.slow_disks = {1, 2, 3}
    cluster.tick(FAST.heartbeat_ticks, only=[1])
    cluster.propose(1)
    cluster.read(1)
    cluster.settle()
    assert cluster.node(1).commit_index < cluster.node(1).last_index
    assert not spared(cluster)


def test_after_one_write_was_late_the_next_ones_are_not(cluster):
    """The spared got it with the next tick, before it counted as late; they are needed from then on."""
    cluster.isolate(2)
    cluster.propose(1)
    cluster.settle()
    cluster.tick(only=[1])
    assert cluster.node(1).commit_index == cluster.node(1).last_index
    cluster.propose(1)
    cluster.settle()
    assert cluster.node(1).commit_index == cluster.node(1).last_index


def test_a_follower_that_is_spared_just_as_its_own_proposal_is_committed_hears_of_it():
    """Rule P7: its client waits. The disks of both followers stall until it counts as idle."""
    cluster = led()
    cluster.slow_disks = {2, 3}
    cluster.propose(3)
    cluster.settle()
    index = cluster.node(1).last_index
    cluster.tick(NEEDED_TICKS + 1, only=[1])
    cluster.propose(1)
    cluster.settle()
    cluster.slow_disks = {3}
    while cluster.servers[2].writing is not None:
        cluster.complete_write(cluster.servers[2])
    cluster.settle()
    assert spared(cluster) == {3}
    assert cluster.node(3).applied_index >= index


def test_a_follower_with_blocked_clients_is_not_spared(cluster):
    cluster.node(3).note_waiting(True)
    race(cluster)
    race(cluster)
    assert not spared(cluster)
