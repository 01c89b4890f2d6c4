"""A subscriber gets every message once, or loses the connection."""

from __future__ import annotations

from random import Random

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from balsadb.raft.entry import encode_entry
from balsadb.raft.messages import ReadIndexRequest, ReadIndexResponse, Removed
from balsadb.raft.node import Node, Options, Recovered
from balsadb.raft.types import Configuration, Entry, EntryKind, HardState
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.subscriptions import Kind, Subscriptions
from kv.conftest import write as write_checkpoint
from replica.rig import BOOT, STORE, WALL_MS, Rig


def publishes(index: int, text: bytes, time_ms: int = WALL_MS) -> Entry:
    payload = encode_batch(1, 1, index, [[b"PUBLISH", b"news", text]])
    return encode_entry(1, index, time_ms, EntryKind.COMMANDS, payload)


def test_messages_that_a_start_replays_are_not_published_again():
    log = tuple(publishes(index, b"%d" % index) for index in (1, 2, 3))
    recovered = Recovered(hard_state=HardState(term=1, commit=2), last_index=3, terms=((1, 1),), tail=log)
    node = Node(2, Configuration(voters=(1, 2, 3)), recovered, Options(), Random(1), WALL_MS, boot=BOOT)
    replica = Replica(node, StateMachine((1, 2, 3), MemoryBackend()), BOOT, ReplicaOptions(), store_id=STORE)
    rig = Rig(2, (1, 2, 3))
    rig.node, rig.replica, rig.machine = node, replica, replica.machine
    rig.turn()
    assert (rig.machine.applied_index, rig.published) == (2, [])
    rig.append(publishes(4, b"4"), commit=4)
    assert (rig.machine.applied_index, rig.published) == (4, [b"3", b"4"])


@pytest.mark.parametrize("behind_ms", [0, 1, 200])
def test_a_message_after_the_confirmation_arrives_whatever_its_log_time(behind_ms):
    """A leader slews log time back by 1 ms, and a new leader's may be behind its predecessor's."""
    rig = Rig(2, (1, 2, 3))
    rig.follow()
    heard = []
    subscriptions = Subscriptions(lambda _, data: heard.append(data.split()[-1]))
    client = ClientState(1)
    client.opened_ms = rig.now_ms
    client.subscribed_since = Request(ConnectionOrder(), RequestKind.CLOCK, [], (), 1, 0)
    subscriptions.subscribe(client, Kind.CHANNEL, [b"news"])
    rig.replica.submit(client.subscribed_since)
    rig.turn()
    asked = [message for message in rig.sent if isinstance(message, ReadIndexRequest)][-1]
    rig.replica.step(ReadIndexResponse(1, 2, 1, BOOT, asked.counter, 1, WALL_MS + 1_000))
    rig.turn()
    assert rig.finished == [client.subscribed_since]

    rig.append(publishes(1, b"old"), publishes(2, b"new", WALL_MS + 1_000 - behind_ms), commit=2)
    subscriptions.publish(rig.messages)
    assert heard == [b"new"]


def test_a_node_that_is_sent_a_state_has_missed_messages():
    rig = Rig(2, (1, 2, 3))
    rig.follow()
    base, machine = MemoryBackend(), StateMachine((1, 2, 3))
    machine.apply_commands(1, 1, WALL_MS, encode_batch(1, 1, 1, [[b"PUBLISH", b"news", b"1"]]))
    checkpoint = machine.freeze()
    while machine.store.key_count.count(checkpoint):
        pass
    write_checkpoint(base, checkpoint)
    assert not rig.replica.turn(0, 0, True).missed
    assert rig.replica.begin_install(1)
    assert rig.replica.install(base, decode_metadata(base.data))
    assert rig.replica.turn(0, 0, True).missed
    assert not rig.replica.turn(0, 0, True).missed


def test_a_node_that_was_removed_misses_messages_and_lets_no_command_wait():
    rig = Rig(1, (1,))
    rig.lead()
    rig.replica.levels[1] = NEWEST
    rig.tick(5)
    commands = [
        Request(ConnectionOrder(), RequestKind.WRITE, [[b"BLPOP", b"q", b"0"]], (), 1, 9) for _ in range(2)
    ]
    for command in commands:
        command.waits = True
        rig.replica.submit(command)
        rig.turn()
    assert rig.replica.queues.waiting == 2
    rig.replica.step(Removed(3, 1, 1))
    rig.replica.tick(rig.now_ms, rig.wall_ms)
    assert rig.replica.turn(rig.now_ms, rig.wall_ms, True).missed
    assert rig.replica.queues.waiting == 0
    assert all(command.replies[0].text.startswith(b"CLUSTERDOWN node 1 was removed") for command in commands)
