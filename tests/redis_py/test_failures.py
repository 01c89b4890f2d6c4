"""Nothing is lost, nothing happens twice, and no call fails while leaders are killed."""

from __future__ import annotations

import os

import pytest
from failures import Work, kill_leaders

from balsadb.redis import Redis

pytestmark = pytest.mark.long

SECONDS = float(os.environ.get("SECONDS", "6"))
"""How long leaders are killed."""


@pytest.mark.parametrize("freeze", [False, True], ids=["killed", "frozen"])
def test_a_lost_leader_is_a_pause(cluster, url, freeze):
    with Redis.from_url(url) as client:
        work = Work(client, SECONDS)
        work.start()
        assert kill_leaders(cluster, work.end, 2, freeze)
        wrong = {name: count for name, count in work.report(client).items() if count}
        assert (wrong, work.errors) == ({}, {})
        assert all(work.done.values())


def test_a_subscriber_gets_messages_after_its_node_is_killed(cluster, url):
    with Redis.from_url(url) as client, client.pubsub(ignore_subscribe_messages=True) as messages:
        messages.subscribe("news")
        messages.get_message(timeout=5)
        server = f"{messages.connection.host}:{messages.connection.port}"
        number = cluster.servers.index(server) + 1
        cluster.kill(number)
        messages.get_message(timeout=1)
        client.publish("news", "more")
        assert messages.get_message(timeout=5)["data"] == b"more"
        cluster.start(number)
        cluster.wait_ready(timeout=60)


@pytest.mark.parametrize("timeout", [0, 1])
def test_a_subscriber_whose_connection_the_program_has_closed_subscribes_again(url, timeout):
    with Redis.from_url(url) as client, client.pubsub() as messages:
        messages.subscribe("news")
        assert messages.get_message(timeout=5)["type"] == "subscribe"
        client.connection_pool.disconnect()
        assert (messages.get_message(timeout=timeout) or messages.get_message(timeout=5))[
            "type"
        ] == "subscribe"
        client.publish("news", "more")
        assert messages.get_message(timeout=5)["data"] == b"more"


def test_a_push_handler_ends_with_its_subscriber(url):
    with Redis.from_url(url, protocol=3) as client:
        with client.pubsub(push_handler_func=lambda message: None) as first:
            first.subscribe("news")
        with client.pubsub() as second:
            second.subscribe("news")
            assert second.get_message(timeout=5)["type"] == "subscribe"


def test_a_forked_process_goes_on_by_itself(url):
    with Redis.from_url(url) as client, client.client() as single:
        client.delete("n")
        single.incr("n")
        child = os.fork()
        for _ in range(5):
            client.incr("n")
            single.incr("n")
        if not child:
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0
        assert int(client.get("n")) == 21
