"""Where a subscription begins and ends, at a node that is behind, and when it no longer counts."""

from __future__ import annotations

import contextlib
import time

import pytest
import redis

from balsadb.util.address import parse_address
from kit.waiting import wait_until

KINDS = ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"]


def connect(address: str) -> redis.Connection:
    host, port = parse_address(address)
    connection = redis.Connection(host=host, port=port, socket_timeout=30, protocol=2)
    connection.on_connect = connection.on_connect_check_health = lambda *_, **__: (
        connection._parser.on_connect(connection)  # no handshake, which a frozen node would not answer
    )
    connection.connect()
    return connection


def ask(connection: redis.Connection, *words):
    connection.send_command(*words)
    return connection.read_response()


@pytest.mark.parametrize("kind", KINDS)
def test_a_subscriber_gets_no_message_from_before_it_connected(shared_cluster, kind):
    cluster = shared_cluster  # the pause breaks nothing
    leader = cluster.wait_leader()
    behind, publish = leader % 3 + 1, "SPUBLISH" if kind == "SSUBSCRIBE" else "PUBLISH"
    publisher = connect(cluster.servers[leader - 1])
    ask(publisher, "SET", "connected", 1)
    cluster.pause(behind)
    for number in range(20):
        ask(publisher, publish, "news", number)
    subscriber = connect(cluster.servers[behind - 1])
    subscriber.send_command(kind, "news")
    time.sleep(0.01)  # log time counts milliseconds
    cluster.resume(behind)
    assert subscriber.read_response()[0] == kind.lower().encode()
    ask(publisher, publish, "news", "new")
    assert subscriber.read_response()[-1] == b"new"
    publisher.disconnect()
    subscriber.disconnect()


@pytest.fixture
def lagging(shared_cluster):
    """A publisher at the leader, a connection to a follower, and a block in which that follower is frozen."""
    cluster = shared_cluster
    leader = cluster.wait_leader()
    behind = leader % 3 + 1
    publisher, subscriber = connect(cluster.servers[leader - 1]), connect(cluster.servers[behind - 1])

    @contextlib.contextmanager
    def frozen():
        cluster.pause(behind)
        try:
            yield
        finally:
            cluster.resume(behind)

    yield publisher, subscriber, frozen
    publisher.disconnect()
    subscriber.disconnect()


@pytest.mark.parametrize("kind", KINDS)
def test_a_subscription_ends_after_the_messages_that_were_published_before(lagging, kind):
    publisher, subscriber, frozen = lagging
    leave = kind.replace("SUBSCRIBE", "UNSUBSCRIBE")
    ask(subscriber, kind, "news")
    with frozen():
        for number in range(20):
            ask(publisher, "SPUBLISH" if kind == "SSUBSCRIBE" else "PUBLISH", "news", number)
        subscriber.send_command(leave)
    assert [subscriber.read_response()[-1] for _ in range(20)] == [b"%d" % number for number in range(20)]
    assert subscriber.read_response() == [leave.lower().encode(), b"news", 0]


def test_a_subscription_behind_it_gets_what_is_published_before_its_confirmation(lagging):
    """Celery leaves the channel of one result, subscribes to that of the next, and sends the task at once."""
    publisher, subscriber, frozen = lagging
    ask(subscriber, "SUBSCRIBE", "first")
    with frozen():
        subscriber.send_command("UNSUBSCRIBE", "first")
        subscriber.send_command("SUBSCRIBE", "second")
        ask(publisher, "PUBLISH", "second", "result")
    assert [subscriber.read_response()[0] for _ in range(2)] == [b"unsubscribe", b"subscribe"]
    ask(publisher, "PUBLISH", "second", "later")
    assert subscriber.read_response()[-1] == b"result"


@pytest.mark.alone
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_the_subscribers_of_a_node_that_has_exited_count_no_longer(cluster, end):
    """socket.io waits for an answer from each subscriber, and one that has moved would count twice."""
    leader = cluster.wait_leader()
    subscriber, other = connect(cluster.servers[leader - 1]), connect(cluster.servers[leader % 3])
    ask(subscriber, "SUBSCRIBE", "news")
    wait_until(lambda: ask(other, "PUBSUB", "NUMSUB", "news")[1] == 1)
    began = time.monotonic()
    getattr(cluster, end)(leader)
    wait_until(lambda: ask(other, "PUBSUB", "NUMSUB", "news")[1] == 0)
    assert time.monotonic() - began < 2
    other.disconnect()
    subscriber.disconnect()
