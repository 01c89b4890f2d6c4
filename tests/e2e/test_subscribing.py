"""Where a subscription begins, at a node that is behind."""

from __future__ import annotations

import pytest
import redis

from balsadb.util.address import parse_address


def connect(address: str) -> redis.Redis:
    return redis.Redis(*parse_address(address), socket_timeout=30)


@pytest.mark.parametrize("kind", ["subscribe", "psubscribe", "ssubscribe"])
def test_a_subscriber_gets_no_message_from_before_it_subscribed(cluster, kind):
    leader = cluster.leader()
    behind = leader % 3 + 1
    with connect(cluster.servers[leader - 1]) as publisher, connect(cluster.servers[behind - 1]) as client:
        publish = publisher.spublish if kind == "ssubscribe" else publisher.publish
        client.set("connected", 1)
        cluster.pause(behind)
        for number in range(20):
            publish("news", number)
        with client.pubsub() as subscription:
            getattr(subscription, kind)("news")
            cluster.resume(behind)
            assert subscription.get_message(timeout=30)["type"] == kind
            publish("news", "new")
            assert subscription.get_message(timeout=30)["data"] == b"new"
