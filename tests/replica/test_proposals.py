"""The fate of a node's writes becomes certain (rules P1-P3)."""

from __future__ import annotations

import pytest
from msgspec.structs import astuple

from balsadb.errors import InvariantError
from balsadb.kv.protocol.batch import decode_batch
from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.refusals import NOT_APPLIED, UNKNOWN
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.replica.writes.proposals import Proposals

BOOT = 3


class FakeNode:
    """A Raft node that takes down what it is given, and refuses when told to."""

    def __init__(self, leader: int = 2, term: int = 5) -> None:
        self.id = 1
        self.leader = leader
        self.term = term
        self.accepts = True
        self.commit_index = 0
        self.proposed: list[tuple[bytes, int]] = []

    def propose(self, payload: bytes, term: int) -> bool:
        if not self.accepts or term != self.term or not self.leader:
            return False
        self.proposed.append((payload, term))
        return True

    def propose_again(self, payloads: list[bytes], term: int) -> None:
        self.proposed += [(payload, term) for payload in payloads]


def write(*keys: str, deadline: int = 1000, reads: list[tuple[int, list[bytes]]] | None = None) -> Request:
    commands = [[b"SET", key.encode(), b"v"] for key in keys]
    local = reads or []
    request = Request(ConnectionOrder(), RequestKind.WRITE, commands, local, len(commands) + len(local), 10)
    request.deadline_ms = deadline
    return request


def sequences(node: FakeNode) -> list[int]:
    return [decode_batch(payload).sequence for payload, _ in node.proposed]


@pytest.fixture
def node():
    return FakeNode()


@pytest.fixture
def proposals(node):
    return Proposals(node, BOOT, ReplicaOptions(resend_ms=100, collect_commands_min=4, collect_ms_max=5))


def test_requests_of_one_turn_share_one_payload(node, proposals):
    proposals.add(write("a"))
    proposals.add(write("b", "c"))
    proposals.flush(0, disk_idle=True)
    ((payload, term),) = node.proposed
    batch = decode_batch(payload)
    assert (batch.node, batch.boot, batch.sequence, term) == (1, BOOT, 1, 5)
    assert [command[1] for command in batch.commands] == [b"a", b"b", b"c"]


@pytest.mark.parametrize("leader", [1, 2], ids=["own", "other"])
def test_while_a_payload_is_under_way_few_commands_collect_and_many_do_not(node, proposals, leader):
    """Each payload costs every node a turn, so small ones must not leave early."""
    node.leader = leader
    proposals.add(write("a"))
    proposals.add(write("b"))
    proposals.flush(0, disk_idle=True)
    proposals.add(write("c"))
    proposals.flush(1, disk_idle=True)
    assert sequences(node) == [1]
    proposals.add(write("d", "e", "f"))
    proposals.flush(2, disk_idle=True)
    assert sequences(node) == [1, 2]


def test_only_adjacent_requests_of_default_in_one_database_share_a_range(node, proposals):
    one = b"default", 0, 1
    named = b"app", 7, 2
    for asker in one, one, None, one, (b"default", 0, 2), named, named:
        request = write("a", "b")
        request.asker = asker
        proposals.add(request)
    proposals.flush(0, disk_idle=True)
    ranges = [
        (caller.start, caller.count, caller.database) for caller in decode_batch(node.proposed[0][0]).askers
    ]
    assert ranges == [(0, 4, 1), (6, 2, 1), (8, 2, 2), (10, 2, 2), (12, 2, 2)]


def test_two_clients_alone_do_not_wait_for_each_other(node, proposals):
    """Else they take turns, and each waits for two payloads."""
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    proposals.add(write("b"))
    proposals.flush(0, disk_idle=False)
    assert sequences(node) == [1, 2]


def test_few_commands_wait_no_longer_for_a_payload_that_takes_long_than_for_the_disk(node, proposals):
    """With 50 ms to the next data centre, one client's payload would hold up all others."""
    proposals.add(write("a"))
    proposals.add(write("b"))
    proposals.flush(10, disk_idle=True)
    proposals.add(write("c"))
    proposals.flush(14, disk_idle=True)
    proposals.flush(15, disk_idle=False)
    assert sequences(node) == [1]
    proposals.flush(15, disk_idle=True)
    assert sequences(node) == [1, 2]


def test_queued_commands_wait_a_moment_for_the_answered_clients_and_the_wait_is_reported(node, proposals):
    proposals.add(write("a", "b"))
    proposals.flush(0, disk_idle=True)
    proposals.add(write("c"))
    list(proposals.ran(1, [b"OK", b"OK"], 1))
    proposals.flush(1, disk_idle=True)
    assert sequences(node) == [1]
    assert proposals.wait is Wait.BRIEFLY
    proposals.add(write("d"))
    proposals.flush(2, disk_idle=True)
    assert proposals.wait is Wait.LOOK  # the last one may be right behind
    proposals.flush(2, disk_idle=True)
    assert sequences(node) == [1, 2]
    assert proposals.wait is Wait.NOT


def test_what_collected_leaves_when_the_payload_before_has_run(node, proposals):
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    proposals.add(write("b"))
    list(proposals.ran(1, [b"OK"], 1))
    proposals.flush(1, disk_idle=True)
    assert sequences(node) == [1, 2]


def test_a_refused_payload_keeps_its_place_and_its_number(node, proposals):
    node.accepts = False
    first, second = write("a"), write("b")
    proposals.add(first)
    proposals.flush(0, disk_idle=True)
    proposals.add(second)
    node.accepts = True
    proposals.flush(1, disk_idle=True)
    assert sequences(node) == [1]
    assert not node.proposed[1:]
    assert [command[1] for command in decode_batch(node.proposed[0][0]).commands] == [b"a", b"b"]


def test_a_payload_for_a_new_term_waits_until_the_fate_of_the_old_one_is_certain(node, proposals):
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    node.term = 6
    proposals.add(write("b"))
    proposals.flush(1, disk_idle=True)
    assert sequences(node) == [1]


def test_an_entry_of_a_later_term_proves_death_and_the_requests_go_first_again(node, proposals):
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    node.term = 6
    proposals.add(write("b"))
    assert proposals.discard_dead(6)
    proposals.flush(1, disk_idle=True)
    payload, term = node.proposed[-1]
    batch = decode_batch(payload)
    assert (batch.sequence, term) == (1, 6)
    assert [command[1] for command in batch.commands] == [b"a", b"b"]


def test_an_entry_of_the_same_term_proves_nothing(node, proposals):
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    assert not proposals.discard_dead(5)
    proposals.flush(1, disk_idle=True)
    assert len(node.proposed) == 1


def test_what_ran_before_the_term_ended_is_not_proposed_again(node, proposals):
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    proposals.add(write("b"))
    proposals.flush(1, disk_idle=True)
    assert [request.commands[0][1] for request, _ in proposals.ran(1, ["ok"], 2)] == [b"a"]
    node.term = 6
    proposals.discard_dead(6)
    proposals.flush(3, disk_idle=True)
    batch = decode_batch(node.proposed[-1][0])
    assert batch.sequence == 2
    assert [command[1] for command in batch.commands] == [b"b"]


def test_an_answered_request_of_a_dead_payload_is_not_proposed_again(node, proposals):
    late, open_ = write("late", deadline=10), write("open")
    proposals.add(late)
    proposals.add(open_)
    proposals.flush(0, disk_idle=True)
    assert proposals.tick(20, 20, True) == [(late, UNKNOWN)]
    late.replies = ["unknown"]
    node.term = 6
    proposals.discard_dead(6)
    proposals.flush(21, disk_idle=True)
    batch = decode_batch(node.proposed[-1][0])
    assert [command[1] for command in batch.commands] == [b"open"]


def test_a_request_that_was_refused_while_it_waited_is_not_proposed(node, proposals):
    node.leader = 0
    late, open_ = write("late", deadline=10), write("open")
    proposals.add(late)
    proposals.add(open_)
    assert proposals.tick(20, 20, True) == [(late, NOT_APPLIED)]
    late.replies = ["refused"]
    node.leader = 2
    proposals.flush(21, disk_idle=True)
    assert [command[1] for command in decode_batch(node.proposed[0][0]).commands] == [b"open"]


def test_replies_are_shared_out_in_the_order_of_the_requests(proposals):
    first, second = write("a"), write("b", "c")
    proposals.add(first)
    proposals.add(second)
    proposals.flush(0, disk_idle=True)
    assert list(proposals.ran(1, [1, 2, 3], 1)) == [(first, [1]), (second, [2, 3])]


def test_a_wrong_number_of_replies_stops_the_node(proposals):
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    with pytest.raises(InvariantError):
        list(proposals.ran(1, [1, 2], 1))


def test_a_payload_that_runs_out_of_order_stops_the_node(proposals):
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    with pytest.raises(InvariantError):
        list(proposals.ran(2, [1], 1))


def test_payloads_without_progress_are_sent_again_in_order_byte_for_byte(node, proposals):
    for key in "ab":
        proposals.add(write(*4 * key))  # enough not to wait for the payload before
        proposals.flush(0, disk_idle=True)
    before = list(node.proposed)
    assert len(before) == 2
    proposals.tick(50, 50, True)
    assert node.proposed == before
    proposals.tick(150, 150, True)
    assert node.proposed == before + before


def test_a_leader_does_not_send_to_itself_again(node, proposals):
    node.leader = node.id
    proposals.add(write("a"))
    proposals.flush(0, disk_idle=True)
    proposals.tick(1000, 1000, True)
    assert len(node.proposed) == 1


def test_local_slots_stand_at_their_place_in_the_whole_batch(node, proposals):
    proposals.add(write("a", "b"))
    proposals.add(write("c", reads=[(0, [b"GET", b"x"]), (1, [b"GET", b"y"])]))
    proposals.flush(0, disk_idle=True)
    payload = node.proposed[0][0]
    found = proposals.find(payload)
    assert found.reads == [(2, [b"GET", b"x"]), (3, [b"GET", b"y"])]
    assert astuple(decode_batch(payload)) == (*astuple(found.batch), [])
    assert proposals.find(payload + b"x") is None
