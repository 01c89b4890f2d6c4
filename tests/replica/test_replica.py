"""What a node refuses by itself: stale reads when it heard no other node, and more than it can hold."""

from __future__ import annotations

import random

import pytest

from balsadb.errors import DataError
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import StateMetadata
from balsadb.raft.configuration import encode_configuration
from balsadb.raft.entry import encode_entry
from balsadb.raft.messages import Heartbeat, ReadIndexRequest, ReadIndexResponse
from balsadb.raft.node import Node, Options, Recovered
from balsadb.raft.types import Configuration, EntryKind, HardState
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from kv.conftest import at_level
from replica.rig import BOOT, Rig

VOTERS = (1, 2, 3)


@pytest.fixture
def replica():
    node = Node(2, Configuration(voters=VOTERS), Recovered(), Options(), random.Random(0), 0)
    options = ReplicaOptions(stale_read_ms=300, queued_bytes_max=1_000)
    return Replica(node, at_level(StateMachine(VOTERS)), 1, options, store_id=b"store")


def answer(replica: Replica, request: Request, at_ms: int) -> object:
    replica.submit(request)
    replica.turn(at_ms, 0, disk_idle=True)
    return request.replies[0] if request.replies else None


def stale_read() -> Request:
    return Request(ConnectionOrder(), RequestKind.STALE_READ, [[b"GET", b"k"]], [], 1, 1)


def write(size: int) -> Request:
    return Request(ConnectionOrder(), RequestKind.WRITE, [[b"SET", b"k", bytes(size)]], [], 1, size)


def test_rule_r4_a_readonly_read_is_refused_once_the_state_may_be_too_old(replica):
    """It is as old as the newest question whose answer is applied; that a leader is heard says nothing."""
    replica.step(Heartbeat(1, 2, 1, 0, 0))
    replica.tick(100, 0)
    write = replica.turn(100, 0, disk_idle=True).write
    assert write is not None, "the term of the leader"
    replica.persisted(write.number)
    (question,) = [
        message
        for message in replica.turn(110, 0, disk_idle=True).messages
        if isinstance(message, ReadIndexRequest)
    ]
    assert answer(replica, stale_read(), 110).text.startswith(b"CLUSTERDOWN"), "nothing was confirmed yet"
    replica.step(ReadIndexResponse(1, 2, 1, question.boot, question.counter, 0, 0))
    replica.turn(120, 0, disk_idle=True)
    assert answer(replica, stale_read(), 200) is None, "the key is absent"
    assert replica.stale_ms(200) == 101
    replica.step(Heartbeat(1, 2, 1, 0, 0))
    replica.tick(399, 0)
    assert answer(replica, stale_read(), 399) is None
    replica.tick(400, 0)
    assert answer(replica, stale_read(), 400).text.startswith(b"CLUSTERDOWN")


def test_rule_b1_requests_past_the_bound_in_bytes_are_refused_and_one_is_always_admitted(replica):
    first, second = write(5_000), write(1)
    assert answer(replica, first, 0) is None
    assert answer(replica, second, 0).text.startswith(b"TRYAGAIN")
    assert first.replies is None
    replica.tick(10_000, 0)
    assert first.replies is not None
    assert answer(replica, write(1_000), 10_000) is None


@pytest.mark.parametrize(
    ("start", "said"), [(5, "start 4 of the node, and data of start 5"), (4, "data of another start 4")]
)
def test_rule_p2_an_entry_of_another_process_with_this_start_or_a_later_one_shows_that_meta_is_an_old_copy(
    start, said
):
    other = encode_entry(1, 1, 1000, EntryKind.COMMANDS, encode_batch(2, start, 1, [[b"SET", b"k", b"v"]]))
    recovered = Recovered(HardState(1, 0, 1), 1, 1, terms=((1, 1),), tail=(other,))
    node = Node(2, Configuration(voters=(2,)), recovered, Options(), random.Random(0), 0, boot=4)
    replica = Replica(node, StateMachine((2,)), 4, ReplicaOptions(), store_id=b"store")
    with pytest.raises(DataError, match=f"an old copy was put back.*{said}"):
        replica.turn(0, 0, disk_idle=True)


def test_rule_p2_no_client_is_answered_with_what_a_copy_of_the_node_wrote():
    """Both number their payloads alike, and the copy's came first."""
    rig = Rig(2, VOTERS)
    rig.follow()
    (request,) = rig.submit("mine")
    theirs = encode_batch(2, BOOT, 1, [[b"APPEND", b"theirs", b"v"]])
    with pytest.raises(DataError, match="a copy of the directory is in use elsewhere"):
        rig.append(encode_entry(1, 1, 1000, EntryKind.COMMANDS, theirs), commit=1)
    assert request.replies is None


@pytest.mark.parametrize(
    ("start", "last", "sound"), [(3, 9, True), (4, 1, True), (4, 2, False), (5, 1, False)]
)
def test_rule_p2_a_state_that_knows_more_of_this_node_than_it_has_written_stops_it(start, last, sound):
    rig = Rig(2, VOTERS)
    rig.follow()
    (request,) = rig.submit("mine")
    state = StateMetadata(3, 7, 1, 1000, VOTERS, b"", ((2, start, last),), ())
    assert rig.replica.begin_install(7)
    if sound:
        assert rig.replica.install(MemoryBackend(), state)
        assert (request.replies is None) == (start < BOOT)
    else:
        with pytest.raises(DataError, match="an old copy was put back"):
            rig.replica.install(MemoryBackend(), state)


def test_keys_are_marked_again_once_the_log_of_a_start_is_applied():
    entries = tuple(
        encode_entry(1, index, 1000, EntryKind.COMMANDS, encode_batch(2, 3, index, [[b"SET", b"k", b"v"]]))
        for index in (1, 2)
    )
    recovered = Recovered(HardState(1, 0, 2), 1, 2, terms=((1, 1),), tail=entries)
    node = Node(2, Configuration(voters=VOTERS), recovered, Options(), random.Random(0), 0, boot=4)
    replica = Replica(node, StateMachine(VOTERS), 4, ReplicaOptions(), store_id=b"store")
    assert (replica.loading, replica.machine.store.catching_up) == (True, True)
    while replica.turn(0, 0, disk_idle=True).again:
        pass
    assert replica.machine.applied_index == 2
    assert (replica.loading, replica.machine.store.catching_up) == (False, False)


def test_a_start_takes_no_configuration_that_may_yet_be_truncated():
    """Otherwise a change that never happened would seem to be under way for ever."""
    initial = Configuration(voters=VOTERS)
    changed = Configuration(voters=VOTERS, learners=(7,))
    change = encode_entry(1, 1, 5, EntryKind.MEMBERSHIP, encode_configuration(changed))
    for commit, learners in ((0, ()), (1, (7,))):
        recovered = Recovered(
            HardState(1, 0, commit), 1, 1, ((1, 1),), last_time_ms=5, memberships=(change,), tail=(change,)
        )
        node = Node(2, initial, recovered, Options(), random.Random(0), 0)
        replica = Replica(node, StateMachine(VOTERS), 1, ReplicaOptions(), store_id=b"store")
        assert node.configuration.learners == (7,)
        assert replica.configuration.learners == learners


def test_the_disk_and_other_nodes_get_their_work_before_entries_are_applied():
    """To apply them may take a millisecond, in which the others would wait for nothing."""
    rig = Rig(1, (1,))
    rig.lead()
    rig.prompt = False
    rig.submit("a", "b")
    applied = rig.machine.applied_index
    rig.persist()
    effects = rig.replica.turn(rig.now_ms, rig.wall_ms, True)
    assert effects.write is not None
    assert (effects.again, rig.machine.applied_index) == (True, applied)
    rig.replica.turn(rig.now_ms, rig.wall_ms, False)
    assert rig.machine.applied_index == applied + 1
