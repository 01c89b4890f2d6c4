"""Whose word a leader accepts for a read that its client confirms, and when a node gives it (rule R10)."""

from __future__ import annotations

import pytest

from balsadb.raft.quorum import halves_of
from balsadb.raft.roles import Leader
from balsadb.raft.types import Configuration
from balsadb.replica.reads.confirmation import ASKERS_MAX, BUSY_MS, ClientConfirmation, unwrap
from replica.rig import Rig

ADDRESSES = {node: b"c:%d" % node for node in range(1, 8)}


def leading(configuration: Configuration) -> tuple[Rig, ClientConfirmation]:
    """Return node 1 as the leader of these members."""
    rig = Rig(1, (1,))
    rig.lead()
    core = rig.node.core
    assert isinstance(core.state, Leader)
    core.halves = halves_of(configuration)
    core.state.adopt(configuration, 1, core.now)
    return rig, ClientConfirmation(rig.node)


def suffices(confirmation: ClientConfirmation, followers: bytes, term: bytes = b"") -> bool:
    return confirmation.suffices([b"CLERK", b"READ", term or confirmation._term(), followers])


@pytest.mark.parametrize(
    ("configuration", "offered", "too_few"),
    [
        (Configuration((1,)), [], []),
        (Configuration((1, 2, 3), learners=(4,), removed=(5,)), [b"2", b"3"], [b"", b"1", b"4", b"5"]),
        (Configuration((1, 2, 3, 4, 5)), [b"2,3", b"3,4", b"4,5", b"2,5"], [b"2", b"2,2", b"1,2"]),
        (
            Configuration((1, 4, 5), outgoing=(1, 2, 3)),
            [b"2,3,4", b"3,4", b"2,4,5", b"2,5"],
            [b"2,3", b"4,5"],
        ),
        (Configuration((2, 3), outgoing=(1, 2, 3)), [b"2,3", b"2,3"], [b"2"]),
    ],
)
def test_the_followers_must_make_a_quorum_with_the_leader(configuration, offered, too_few):
    _, confirmation = leading(configuration)
    assert [ids for _, ids, _ in confirmation.offer(ADDRESSES)] == offered
    assert all(suffices(confirmation, ids) for ids in offered)
    assert not any(suffices(confirmation, ids) for ids in too_few)


def test_the_term_and_the_cluster_must_be_the_leaders_and_it_must_have_committed():
    rig, confirmation = leading(Configuration((1, 2, 3)))
    cluster, term = confirmation._term().split(b"/")
    assert not suffices(confirmation, b"2", b"%b/%d" % (cluster, int(term) - 1))
    assert not suffices(confirmation, b"2", b"other/" + term)
    assert suffices(confirmation, b"2")
    rig.node.core.state.first_index = rig.node.commit_index + 1
    assert not suffices(confirmation, b"2")


def test_a_silent_follower_is_not_offered_and_none_under_leases():
    rig, confirmation = leading(Configuration((1, 2, 3)))
    rig.node.core.state.progress[2].heard -= 1000
    assert confirmation.offer(ADDRESSES) == [[confirmation._term(), b"3", b"c:3"]]
    rig.node.use_leases(True)
    assert confirmation.offer(ADDRESSES) == []


def test_a_follower_that_may_have_forgotten_a_vote_tells_no_term():
    rig = Rig(2, (1, 2, 3))
    confirmation = ClientConfirmation(rig.node)
    assert confirmation.tell_term(1, 0).text.endswith(b" 2 idle")
    assert not suffices(confirmation, b"1,3")
    rig.node.core.eligible = False
    assert confirmation.tell_term(1, 0).text == b"unknown"


def test_a_follower_is_busy_for_a_while_if_many_clients_ask_at_once():
    confirmation = ClientConfirmation(Rig(2, (1, 2, 3)).node)
    for client in [*range(ASKERS_MAX)] * 3:
        assert confirmation.tell_term(client, 1).text.endswith(b"idle")
    assert confirmation.tell_term(ASKERS_MAX, 1).text.endswith(b"busy")
    assert confirmation.tell_term(0, BUSY_MS).text.endswith(b"busy")
    assert confirmation.tell_term(0, BUSY_MS + 1).text.endswith(b"idle")


def test_the_header_is_taken_off_the_first_command_and_counts_only_if_that_is_alone():
    wrapped = b"CLERK READ c/1 2 GET k".split()
    assert (unwrap(two := [wrapped, [b"PING"]]), two) == (None, [wrapped[4:], [b"PING"]])
    assert unwrap([wrapped[:4]]) is None
    assert (unwrap(commands := [wrapped]), commands) == (wrapped[:4], [wrapped[4:]])
