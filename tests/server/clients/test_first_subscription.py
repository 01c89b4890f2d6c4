"""The messages that a node applies before it knows when, in log time, a subscriber has connected."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.reply import Publication
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.subscriptions import HELD_BYTES_MAX, Kind, Subscriptions
from server.client_rig import Rig


class Subscriber:
    """Has connected at 100 on its node's clock."""

    def __init__(self) -> None:
        self.heard = []
        self.subscriptions = Subscriptions(lambda _, data: self.heard.append(int(data.split()[-1])))
        client = ClientState(1)
        client.opened_ms = 100
        client.subscribed_since = self.request = Request(ConnectionOrder(), RequestKind.CLOCK, [], (), 1, 0)
        self.subscriptions.subscribe(client, Kind.CHANNEL, [b"news"])

    def publish(self, *times_ms: int, size: int = 0) -> None:
        for time_ms in times_ms:
            message = Publication(b"news", (b"%d" % time_ms).rjust(size), False)
            message.index = 1
            message.time_ms = time_ms
            self.subscriptions.publish([message])


@pytest.mark.parametrize(
    ("answer", "expected"),
    [([1, 5_000], [5_100, 5_101]), ([0, 5_000], [5_099, 5_100, 5_101]), (None, [5_099, 5_100, 5_101])],
)
def test_they_wait_for_the_answer_and_only_the_old_ones_are_dropped(answer, expected):
    subscriber = Subscriber()
    subscriber.publish(5_099, 5_100)
    subscriber.subscriptions.release()
    assert subscriber.heard == []
    subscriber.request.replies = [answer]
    subscriber.publish(5_101)
    assert subscriber.heard == expected


def test_a_subscription_does_not_wait_for_the_writes_before_it():
    """Or a message that the program publishes next, on another connection, could miss it."""
    server = Rig()
    connection, transport = server.connect(kernel_bytes=1 << 30)
    connection.data_received(b"SET a 1\r\nSUBSCRIBE news\r\n")
    assert server.registry.subscriptions.listeners(Kind.CHANNEL, b"news") == 1
    assert [request.kind for request in server.requests] == [RequestKind.CLOCK, RequestKind.WRITE]
    server.answer(7)
    assert transport.sent == b":7\r\n*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n"


def test_the_messages_of_one_turn_arrive_in_their_order():
    subscriber = Subscriber()
    subscriber.request.replies = [[1, 0]]
    messages = [Publication(b"news", b"%d" % number, False) for number in (1, 2, 3)]
    for message in messages:
        message.index = 1
        message.time_ms = 200
    subscriber.subscriptions.publish(messages)
    assert subscriber.heard == [1, 2, 3]


def test_the_newest_stay_if_there_are_too_many():
    subscriber = Subscriber()
    subscriber.publish(*range(200, 210), size=HELD_BYTES_MAX * 2 // 5)
    subscriber.request.replies = [[1, 0]]
    subscriber.subscriptions.release()
    assert subscriber.heard == [208, 209]
