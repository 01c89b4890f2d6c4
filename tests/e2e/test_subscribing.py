"""Where a subscription begins, at a node that is behind, and when it no longer counts."""

from __future__ import annotations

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
