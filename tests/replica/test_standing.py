"""A node tells the balancing of leaders whether it is fit, and keeps an operator's transfer from it."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import OK
from balsadb.raft.messages import AppendResponse, Heartbeat, TimeoutNow, VoteResponse
from balsadb.replica.cluster.changes import SYNTAX
from balsadb.replica.cluster.transfers import NOT_BEGUN
from balsadb.shards.standing import RESIGNED_MS, StandingWatch
from replica.rig import WALL_MS, Rig
from replica.test_changes import ask, follower


def leader() -> Rig:
    """Return node 2 as the leader of term 2. Node 1 follows it, and node 3 is silent."""
    rig = follower()
    for message in (TimeoutNow(1, 2, 1), VoteResponse(1, 2, 2, True, clock_ms=WALL_MS)):
        rig.replica.step(message)
        rig.turn()
    for _ in range(3):
        rig.replica.step(AppendResponse(1, 2, 2, rig.node.last_index, clock_ms=WALL_MS))
        rig.turn()
    return rig


def successors(rig: Rig) -> set[int]:
    return {message.target for message in rig.sent if isinstance(message, TimeoutNow)}


@pytest.mark.parametrize(
    ("words", "reply"),
    [
        ("1 IFTERM 2", OK),
        ("1 IFTERM 1", NOT_BEGUN),
        ("3 IFTERM 2", NOT_BEGUN),
        ("9 IFTERM 2", NOT_BEGUN),
        ("1 IFTERM -2", SYNTAX),
        ("1 IFTERM " + "2" * 30, SYNTAX),
    ],
)
def test_a_leader_obeys_only_an_order_for_its_term_and_a_node_that_follows(words, reply):
    rig = leader()
    assert ask(rig, f"RAFT TRANSFER {words}").replies == [reply]
    assert successors(rig) == ({1} if reply is OK else set())


@pytest.mark.parametrize("pin", ["RAFT TRANSFER 2", "RAFT TRANSFER 2 IFTERM 2"])
def test_a_leader_that_was_named_obeys_only_an_operator(pin):
    rig = leader()
    ask(rig, pin)
    assert ask(rig, "RAFT TRANSFER 1 IFTERM 2").replies == [NOT_BEGUN]
    assert not successors(rig)
    ask(rig, "RAFT TRANSFER 1")
    assert successors(rig) == {1}


@pytest.mark.parametrize(
    ("words", "is_pinned", "has_resigned"),
    [("1", True, True), ("", False, True), ("1 IFTERM 2", False, False), ("9", False, False)],
)
def test_an_operators_transfer_is_remembered_for_a_while(words, is_pinned, has_resigned):
    rig = leader()
    watch = StandingWatch(rig.replica)
    watch.look(0)
    ask(rig, f"RAFT TRANSFER {words}")
    rig.follow(term=3)
    watch.look(1)
    watch.look(RESIGNED_MS)
    assert (watch.describe().is_pinned, watch.describe().has_resigned) == (is_pinned, has_resigned)
    rig.replica.step(Heartbeat(3, 2, 4, 0, 0, 0))
    watch.look(RESIGNED_MS + 1)
    assert (watch.describe().is_pinned, watch.describe().has_resigned) == (False, False)


def stall_disk(replica) -> None:
    replica.disk.began(0, 0)
    replica.tell_time(replica.options.slow_disk_ms, WALL_MS)


@pytest.mark.parametrize(
    "fault",
    [
        lambda replica: replica.note_disk(True, 0, 1_000),
        lambda replica: replica.set_eligible(False),
        lambda replica: replica.peer_lost(1),
        stall_disk,
    ],
)
def test_a_follower_with_a_fault_is_not_ready_to_lead(fault):
    replica = follower().replica
    assert StandingWatch(replica).describe().is_ready
    fault(replica)
    assert not StandingWatch(replica).describe().is_ready
