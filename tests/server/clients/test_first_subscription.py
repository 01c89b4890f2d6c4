"""The messages that a node applies before it knows when, in log time, a subscriber has connected."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import Publication
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.resp.decode import ReplyParser
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.subscriptions import HELD_BYTES_MAX, Kind, Subscriptions
from server.client_rig import Rig


class Subscriber:
    """Has connected at 100 on its node's clock."""

    def __init__(self) -> None:
        self.heard = []
        self.subscriptions = Subscriptions(
            lambda _, data: self.heard.extend(int(one[-1]) for one in ReplyParser().feed(data))
        )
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


@pytest.mark.parametrize("is_one_chunk", [True, False])
@pytest.mark.parametrize(("command", "before", "after"), [(b"SUBSCRIBE", 0, 1), (b"UNSUBSCRIBE", 1, 0)])
def test_a_subscription_changes_after_the_commands_before_it(is_one_chunk, command, before, after):
    server = Rig()
    connection, _ = server.connect(kernel_bytes=1 << 30)
    connection.state.resp3 = True
    subscriptions = server.registry.subscriptions
    subscriptions.subscribe(connection.state, Kind.CHANNEL, [b"news"] * before)
    chunks = [b"PUBLISH news mine\r\n", command + b" news\r\n"]
    for chunk in [b"".join(chunks)] if is_one_chunk else chunks:
        connection.data_received(chunk)
    assert subscriptions.listeners(Kind.CHANNEL, b"news") == before
    server.answer(7)
    server.answer(None)  # the read barrier of UNSUBSCRIBE
    assert subscriptions.listeners(Kind.CHANNEL, b"news") == after


@pytest.mark.parametrize("is_one_chunk", [True, False])
@pytest.mark.parametrize(("other", "listeners"), [(b"", 1), (b"GET k\r\n", 0), (b"SET k v\r\n", 0)])
def test_a_subscription_does_not_wait_for_the_end_of_a_session(is_one_chunk, other, listeners):
    server = Rig()
    connection, _ = server.connect(kernel_bytes=1 << 30)
    chunks = [b"SESSION CLOSE id\r\n" + other, b"SUBSCRIBE news\r\n"]
    for chunk in [b"".join(chunks)] if is_one_chunk else chunks:
        connection.data_received(chunk)
    assert server.registry.subscriptions.listeners(Kind.CHANNEL, b"news") == listeners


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
