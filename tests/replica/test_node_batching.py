"""Payloads of several nodes enter the log together, and none waits long for the others."""

from __future__ import annotations

from itertools import pairwise

import pytest

from balsadb.errors import ProtocolError
from balsadb.kv.protocol.batch import encode_batch
from balsadb.raft import replication
from balsadb.raft.messages import Append, Propose
from balsadb.raft.node import Role
from balsadb.replica.batching.nodes import HELD_MAX, MANY, NEAR_US_MAX, REGULAR, NodeBatching
from balsadb.replica.limits import ReplicaOptions
from replica.rig import Rig
from replica.test_snapshots import leading

WAIT_MS = 2
PATIENCE_MS = 10


def payload(commands: int) -> bytes:
    return encode_batch(2, 1, 1, [[b"SET", b"k", b"v"]] * commands)


class Leader:
    """A log into which proposals go."""

    id = 1
    role = Role.LEADER

    def __init__(self) -> None:
        self.commit_index = self.last_index = 0
        self.entered: list[int] = []

    def step(self, message: Propose, wall_ms: int, now_ms: int) -> None:
        self.entered.append(message.source)
        self.last_index += len(message.payloads)


class Round:
    """Batches at a leader that has no clients itself, and what the time is."""

    def __init__(self) -> None:
        self.leader = Leader()
        options = ReplicaOptions(return_ms_max=WAIT_MS, collect_ms_max=PATIENCE_MS)
        self.batching = NodeBatching(self.leader, options)
        self.now_ms = 0

    def come(self, *nodes: int, commands: int = MANY) -> None:
        for node in nodes:
            self.batching.hold(Propose(node, 1, 1, (payload(commands),)), 0, self.now_ms)

    def enter(self, at_ms: int | None = None) -> list[int]:
        """Return whose payloads enter the log now."""
        self.now_ms = self.now_ms if at_ms is None else at_ms
        self.leader.entered.clear()
        self.batching.flush(0, self.now_ms)
        return list(self.leader.entered)

    def commit(self) -> None:
        self.leader.commit_index = self.leader.last_index


@pytest.fixture
def round_():
    return Round()


def met(*nodes: int) -> Round:
    """These have come together often enough to be expected, and are all answered."""
    round_ = Round()
    for _ in range(REGULAR):
        round_.come(*nodes)
        assert round_.enter()
        round_.commit()
    return round_


def test_the_leader_does_not_wait_for_nodes_that_send_irregularly(round_):
    for _ in range(REGULAR - 1):
        round_.come(2, 3)
        round_.enter()
        round_.commit()
    round_.come(2)
    assert round_.enter() == [2]


def test_regulars_wait_for_each_other():
    round_ = met(2, 3, 4)
    round_.come(3)
    assert not round_.enter()
    round_.come(2)
    assert not round_.enter(1)
    round_.come(4)
    assert round_.enter()


def test_each_arriving_payload_restarts_the_wait_for_the_rest():
    """On a slow machine each node takes longer over its clients."""
    round_ = met(2, 3, 4)
    round_.come(2)
    assert not round_.enter(1)
    round_.come(3)
    assert not round_.enter(WAIT_MS)
    assert round_.enter(1 + WAIT_MS)


def test_the_leader_waits_no_longer_than_the_bound_and_ever_more_rarely_for_nodes_that_do_not_send():
    round_ = met(2, 3)
    waits = []
    for number in range(100):
        round_.come(2)
        if not round_.enter():
            waits.append(number)
            assert not round_.enter(round_.now_ms + WAIT_MS - 1)
            assert round_.enter(round_.now_ms + 1)
        round_.commit()
        round_.come(2, 3)  # it comes every other time, and never when it is waited for
        assert round_.enter()
        round_.commit()
    assert len(waits) > 2
    pauses = [after - before for before, after in pairwise(waits)]
    assert all(after > 1.5 * before for before, after in pairwise(pauses))


def test_nodes_that_fell_out_of_step_share_a_batch_again():
    """Each comes while the other's payload is under way. Only a wait for all of that can end it."""
    round_ = met(2, 3)
    round_.come(2)
    assert round_.enter(WAIT_MS) == [2], "node 3 stalled"
    for _ in range(2 * REGULAR):
        round_.come(3)
        if not round_.enter():
            break
        round_.commit()
        round_.come(2)
        if not round_.enter():
            break
        round_.commit()
    else:
        raise AssertionError("they never wait for each other")


def test_a_payload_waits_until_the_missing_nodes_are_answered_and_send_again():
    round_ = met(2, 3)
    round_.leader.commit_index -= 1  # what both have sent last is under way
    round_.come(2)
    assert not round_.enter(PATIENCE_MS - 3)
    round_.commit()
    assert not round_.enter()
    assert not round_.enter(PATIENCE_MS - 3 + WAIT_MS - 1)
    round_.come(3)
    assert round_.enter() == [2, 3]


def test_it_waits_no_longer_than_the_patience_for_what_is_under_way():
    round_ = met(2, 3)
    round_.leader.commit_index -= 1
    round_.come(2)
    assert not round_.enter(PATIENCE_MS - 1)
    assert round_.enter(PATIENCE_MS) == [2]


def test_the_leader_does_not_wait_for_nodes_that_send_few_commands(round_):
    """Clients that think between two commands come one by one. A wait for them is not worth it."""
    for _ in range(2 * REGULAR):
        round_.come(2)
        round_.come(3, commands=MANY - 1)
        assert round_.enter()
        round_.commit()
    round_.come(2)
    assert round_.enter() == [2]


def test_a_large_payload_does_not_wait_for_what_is_under_way():
    round_ = met(2, 3)
    round_.leader.commit_index -= 1
    round_.come(2, commands=ReplicaOptions().collect_commands_min)
    assert not round_.enter(WAIT_MS - 1)
    assert round_.enter(WAIT_MS) == [2]


def test_a_node_that_is_far_away_neither_waits_nor_is_waited_for():
    round_ = met(2, 3, 4)
    round_.batching.place(4, NEAR_US_MAX + 1)
    round_.come(2, 3)
    assert round_.enter(), "the leader does not wait for node 4"
    round_.commit()
    round_.come(4)
    assert round_.enter() == [4], "it does not wait for 2 and 3"
    round_.commit()
    round_.batching.place(4, NEAR_US_MAX)
    for _ in range(2 * REGULAR):
        round_.come(2, 3, 4)
        assert round_.enter()
        round_.commit()
    round_.come(2, 3)
    assert not round_.enter(), "its connection goes another way now"


def test_a_node_that_leads_no_longer_keeps_nothing():
    round_ = met(2, 3)
    round_.come(2)
    round_.leader.role = Role.FOLLOWER
    assert round_.enter() == [2]


def proposal(rig: Rig, source: int, sequence: int) -> Propose:
    data = encode_batch(source, 1, sequence, [[b"SET", b"k", b"v"]] * MANY)
    return Propose(source, 1, rig.node.term, (data,))


def leader_of_regulars() -> Rig:
    """A leader that expects proposals of nodes 2 and 3 together."""
    rig = Rig(1, (1, 2, 3), return_ms_max=WAIT_MS)
    leading(rig)
    for sequence in range(1, REGULAR + 1):
        for source in (2, 3):
            rig.replica.step(proposal(rig, source, sequence))
        rig.turn()
    return rig


def test_a_leader_appends_what_came_together_in_one_turn():
    """Else each payload is a write, a sync and a round of messages of its own."""
    rig = leader_of_regulars()
    last, rig.sent = rig.node.last_index, []
    rig.replica.step(proposal(rig, 2, REGULAR + 1))
    rig.turn()
    assert rig.node.last_index == last
    rig.replica.step(proposal(rig, 3, REGULAR + 1))
    rig.turn()
    assert rig.node.last_index == last + 2
    assert {len(m.entries) for m in rig.sent if isinstance(m, Append) and m.entries} == {2}


def test_a_proposal_that_waited_in_vain_is_appended_all_the_same():
    rig = leader_of_regulars()
    last = rig.node.last_index
    rig.replica.step(proposal(rig, 2, REGULAR + 1))
    effects = rig.replica.turn(rig.now_ms, rig.wall_ms, True)
    assert effects.soon, "nothing else would bring the next turn"
    rig.now_ms += rig.replica.options.collect_ms_max  # what the other one sent last is under way
    rig.turn()
    assert rig.node.last_index == last + 1


def test_a_malformed_proposal_costs_its_sender_the_connection_and_not_the_node_a_later_turn(monkeypatch):
    monkeypatch.setattr(replication, "PAYLOAD_BYTES_MAX", 10)
    rig = Rig(1, (1, 2, 3))
    leading(rig)
    with pytest.raises(ProtocolError, match="in one payload"):
        rig.replica.step(proposal(rig, 2, 1))
    rig.turn()


def test_no_more_than_a_few_proposals_wait():
    rig = leader_of_regulars()
    last = rig.node.last_index
    for sequence in range(1, HELD_MAX + 2):
        rig.replica.step(proposal(rig, 2, REGULAR + sequence))
    assert rig.node.last_index == last + HELD_MAX
