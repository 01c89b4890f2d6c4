"""PUBLISH and PUBSUB count the subscribers of all nodes, and only nodes publish Sentinel's events."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import Publication
from balsadb.replica.messages import CHANNEL_BYTES_MAX
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.subscriber_counts import (
    REPORT_BYTES_HIGH,
    REPORT_STEPS,
    SILENT_STEPS_MAX,
    SubscriberCounts,
)
from balsadb.server.clients.services.subscriptions import Kind, Subscriptions
from balsadb.wire.frame import FrameDecoder, encode_messages
from kv.conftest import Fed


class Nodes:
    """The subscriptions of three nodes, whose reports arrive at once unless their sender is in `silent`."""

    def __init__(self) -> None:
        self.local: dict[int, Subscriptions] = {}
        self.counts: dict[int, SubscriberCounts] = {}
        self.silent: set[int] = set()
        self.largest = 0
        for node in (1, 2, 3):
            self.start(node, 1)
        self.step(2)

    def start(self, node: int, boot: int) -> None:
        self.local[node] = Subscriptions(lambda client, data: None)
        self.counts[node] = SubscriberCounts(
            self.local[node], node, boot, lambda: {1, 2, 3} - {node}, self._send
        )

    def _send(self, report) -> None:
        frame = encode_messages([report])
        self.largest = max(self.largest, len(frame))
        if report.source not in self.silent:
            self.counts[report.target].take(FrameDecoder(handshake=False).feed(frame)[0][0])

    def step(self, count: int) -> None:
        for _ in range(count):
            for counts in self.counts.values():
                counts.step()

    def subscribe(self, node: int, *names: bytes, kind: Kind = Kind.CHANNEL) -> ClientState:
        client = ClientState(1)
        self.local[node].subscribe(client, kind, names)
        self.counts[node].flush()
        return client

    def leave(self, node: int, client: ClientState) -> None:
        self.local[node].forget(client)
        self.counts[node].flush()

    def publish(self, channel: bytes, shard: bool = False) -> int:
        message = Publication(channel, b"x", shard)
        message.is_counted = True
        self.local[1].publish([message])
        self.counts[1].count_receivers([message])
        return message.receivers


@pytest.fixture
def nodes() -> Nodes:
    return Nodes()


def test_subscribers_of_all_nodes_count_at_once_until_they_leave(nodes):
    clients = [nodes.subscribe(node, b"news") for node in (1, 2, 2, 3)]
    patterns = [nodes.subscribe(node, b"n*", kind=Kind.PATTERN) for node in (2, 3)]
    nodes.subscribe(3, b"news", kind=Kind.SHARD)
    assert (nodes.publish(b"news"), nodes.publish(b"next"), nodes.publish(b"news", True)) == (6, 2, 1)
    assert nodes.counts[1].listeners(Kind.CHANNEL, b"news") == 4
    assert list(nodes.counts[2].names(Kind.PATTERN)) == [b"n*"]
    nodes.leave(2, clients[1])
    nodes.leave(2, patterns[0])
    nodes.leave(3, patterns[1])
    assert nodes.publish(b"news") == 3
    assert not nodes.counts[1].names(Kind.PATTERN)


def test_the_subscribers_of_a_silent_node_drop_out_and_return_with_it(nodes):
    nodes.subscribe(2, b"news")
    nodes.step(2 * SILENT_STEPS_MAX)
    assert nodes.publish(b"news") == 1
    nodes.silent.add(2)
    nodes.step(SILENT_STEPS_MAX + 1)
    assert nodes.publish(b"news") == 0
    nodes.silent.clear()
    nodes.step(2 * REPORT_STEPS + 1)
    assert nodes.publish(b"news") == 1


def test_the_subscribers_of_a_node_whose_connection_closed_return_if_it_is_alive(nodes):
    nodes.subscribe(2, b"news")
    nodes.counts[1].forget(2)
    assert nodes.publish(b"news") == 0
    nodes.step(REPORT_STEPS + 1)
    assert nodes.publish(b"news") == 1


def test_a_lost_report_is_made_up_for(nodes):
    client = nodes.subscribe(2, b"old")
    nodes.silent.add(2)
    nodes.leave(2, client)
    nodes.subscribe(2, b"new")
    nodes.silent.clear()
    nodes.step(2 * REPORT_STEPS + 1)
    assert list(nodes.counts[1].names(Kind.CHANNEL)) == [b"new"]


def test_a_restarted_node_loses_its_subscribers_and_learns_those_of_the_others(nodes):
    nodes.subscribe(1, b"news")
    nodes.subscribe(2, b"news")
    nodes.start(1, 2)
    nodes.step(2)
    assert [counts.listeners(Kind.CHANNEL, b"news") for counts in nodes.counts.values()] == [1, 1, 1]


def test_many_subscriptions_are_reported_in_bounded_pieces(nodes):
    nodes.subscribe(2, bytes(CHANNEL_BYTES_MAX + 1), *[b"%01000d" % number for number in range(1_000)])
    nodes.step(5)
    assert len(nodes.counts[1].names(Kind.CHANNEL)) == 1_000
    assert nodes.largest < REPORT_BYTES_HIGH + CHANNEL_BYTES_MAX


@pytest.mark.parametrize(
    "commands",
    [
        ["PUBLISH +switch-master x"],
        ["SPUBLISH +switch-master x"],
        ["EXEC 1", "PUBLISH +sdown x"],
        ["EVAL return(redis.pcall('publish','+switch-master','x')) 0"],
    ],
)
def test_no_client_publishes_a_sentinel_event_from_level_4_on(commands):
    fed = Fed(3)
    fed.batch(*commands)
    fed.do(f"RAFT.LEVEL {4}")
    assert "only nodes publish" in str(fed.batch(*commands))
    fed.do("PUBLISH +4930123 x")
    assert len(fed.machine.observed.messages) == 2
