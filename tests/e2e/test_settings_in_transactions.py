"""CONFIG SET of the cluster's settings inside MULTI."""

from __future__ import annotations

import pytest
import redis

import balsadb.redis
from balsadb.testing import LocalCluster
from kit.waiting import wait_until

POLICY = "maxmemory-policy"


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(1) as cluster:
        yield cluster


@pytest.fixture
def client(cluster):
    with redis.Redis.from_url(f"redis://{cluster.servers[0]}", socket_timeout=60) as client:
        client.srem("set", 1)  # waits until the new cluster has its feature level
        client.config_set(POLICY, "noeviction", "maxmemory", 0, "hz", 10)
        client.flushall()
        yield client


def test_each_reply_is_in_its_place_and_shows_the_value_of_that_place(client):
    pipeline = client.pipeline().config_get(POLICY).config_set(POLICY, "ALLKEYS-LRU", "hz", 20).incr("n")
    pipeline.config_get(POLICY, "hz").config_set(POLICY, "volatile-ttl").config_set(POLICY, "none").get("n")
    *replies, refusal, last = pipeline.execute(raise_on_error=False)
    assert replies == [{POLICY: "noeviction"}, True, 1, {POLICY: "allkeys-lru", "hz": "20"}, True]
    assert ("CONFIG SET failed" in str(refusal), last) == (True, b"1")
    assert client.config_get(POLICY) == {POLICY: "volatile-ttl"}


def test_a_limit_that_is_set_there_holds(client):
    assert client.pipeline().config_set("maxmemory", "1kb").set("big", "x" * 9_000).execute() == [True, True]
    with pytest.raises(redis.OutOfMemoryError):
        client.set("more", 1)


def test_nothing_is_set_by_a_transaction_that_does_not_run(client):
    with client.pipeline() as pipeline:
        pipeline.watch("watched")
        client.set("watched", 1)
        pipeline.multi()
        with pytest.raises(redis.WatchError):
            pipeline.config_set(POLICY, "allkeys-lru", "hz", 20).execute()
    with pytest.raises(redis.ResponseError):
        client.pipeline().config_set(POLICY, "allkeys-lru").execute_command("NOSUCH").execute()
    assert client.config_get(POLICY, "hz") == {POLICY: "noeviction", "hz": "10"}


def test_our_client_can_do_it_too(cluster, client):
    with balsadb.redis.Redis.from_url(f"balsadb://{cluster.servers[0]}") as ours:
        assert ours.pipeline().config_set(POLICY, "allkeys-lfu").incr("n").execute() == [True, 1]
    assert client.config_get(POLICY) == {POLICY: "allkeys-lfu"}


def test_a_retry_gets_the_first_reply_and_the_change_feed_stays_on(client):
    session = client.execute_command("SESSION", "OPEN", "a nonce", 60_000)
    command_name = ["MULTI"] if redis.VERSION < (5, 3) else []  # required before 5.3, deprecated since
    connection = client.connection_pool.get_connection(*command_name)

    def transaction(sequence: int, classes: str):
        commands = ["MULTI"], ["CONFIG", "SET", "notify-keyspace-events", classes], ["INCR", "n"]
        for words in *commands, ["ONCE", session, sequence, 1, "EXEC"]:
            connection.send_command(*words)
            reply = connection.read_response()
        return reply

    assert transaction(1, "KA") == transaction(1, "KA") == [b"OK", 1]
    assert transaction(2, "Kl") == [b"OK", 2]
    assert client.config_get("notify-keyspace-events") == {"notify-keyspace-events": "ldK"}


def test_the_log_says_how_to_end_eviction_in_a_database_with_its_own_policy(cluster, client):
    client.config_set("maxmemory-db1", "1mb", f"{POLICY}-db1", "allkeys-lru")
    client.pipeline().config_set(POLICY, "noeviction").execute()
    wait_until(lambda: f"run: CONFIG SET {POLICY}-db1 inherit" in cluster.nodes[1].log_tail())
    client.config_set("maxmemory-db1", 0, f"{POLICY}-db1", "inherit")
