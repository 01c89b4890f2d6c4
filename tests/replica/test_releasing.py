"""When a replica makes a checkpoint, so that the log before it may go."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.raft.node import Node, Options
from balsadb.raft.options import Recovered
from balsadb.raft.types import Configuration, Member
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.storage.wal.records import SECTOR_BYTES

RELEASE_BYTES = 200_000


@pytest.fixture
def replica() -> Replica:
    """The only node of a cluster, which leads."""
    initial = Configuration(voters=(1,), members=(Member(1, "127.0.0.1:1"),))
    node = Node(1, initial, Recovered(), Options(), random.Random(1), 0, applied=0, boot=1)
    options = ReplicaOptions(release_bytes=RELEASE_BYTES)
    replica = Replica(node, StateMachine((1,)), 1, options, store_id=b"store", fresh_cluster_id=b"cluster")
    replica.levels.clear()
    for now in range(10_000):
        replica.tick(now * 10, 0)
        turn(replica)
        if node.leader and replica.machine.applied_term:
            return replica
    raise AssertionError("the only node does not lead")


def turn(replica: Replica) -> tuple[int, bool]:
    """Run turns until nothing is to be done; returns bytes of entries, and whether there was a checkpoint."""
    size, released = 0, False
    while True:
        effects = replica.turn(replica.now_ms, 0, True)
        for checkpoint in effects.checkpoints:
            released = True
            while replica.machine.store.key_count.count(checkpoint):
                pass
            replica.checkpoint_written(checkpoint, 1)
        if effects.write is not None:
            size += sum(len(entry.encoded) for entry in effects.write.entries)
            replica.persisted(effects.write.number)
        elif not effects.checkpoints:
            return size, released


def set_key(replica: Replica, value: bytes) -> tuple[int, bool]:
    command = [b"SET", b"k", value]
    replica.submit(Request(ConnectionOrder(), RequestKind.WRITE, [command], [], 1, 100))
    return turn(replica)


def test_large_writes_let_the_log_go_when_their_bytes_have_come_to_the_bound(replica):
    total, released = 0, False
    while not released:
        size, released = set_key(replica, b"x" * 10_000)
        total += size
        assert total < RELEASE_BYTES * 1.1
    assert total > RELEASE_BYTES * 0.8


def test_small_writes_let_the_log_go_when_their_sectors_have_come_to_the_bound(replica):
    """A log of one small entry a write would otherwise take many times its bound on the disk."""
    count, released = 0, False
    while not released:
        _, released = set_key(replica, b"x")
        count += 1
        assert count * SECTOR_BYTES < RELEASE_BYTES * 1.1
    assert count * SECTOR_BYTES > RELEASE_BYTES * 0.7


def test_the_log_of_a_restarted_node_is_released_by_a_checkpoint_after_its_replay():
    """An earlier one would free nothing, so a node that restarts often would keep all of its log."""
    node = SimpleNamespace(commit_index=5, durable_index=5, stateless=False)
    machine = StateMachine((1,))
    checkpoints = Checkpoints(node, machine, ReplicaOptions(release_bytes=RELEASE_BYTES), RELEASE_BYTES)
    for index in range(1, 6):
        assert not checkpoints.due
        machine.apply_empty(index, 1, index)
    assert checkpoints.due
