"""A subscriber of the proxy or of `balsadb.redis` gets each message once and in order, or is disconnected."""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import balsadb.redis
from balsadb import BlockingClerk
from balsadb.replica.applying.message_history import HISTORY_BYTES_MAX
from balsadb.testing import LocalCluster
from e2e.test_shards import split
from kit.relay import Relay
from kit.waiting import wait_until
from local_proxy import local_proxy

pytestmark = pytest.mark.slow

PROTOCOLS = [{}] if redis.VERSION < (5,) else [{"protocol": 2}, {"protocol": 3}]
PATIENCE = 60


@contextlib.contextmanager
def subscribers(servers, **settings):
    """Yield a `PubSub` for each way to the cluster and each protocol. None reconnects by itself."""
    with local_proxy(servers) as proxy, contextlib.ExitStack() as stack:
        clients = []
        for protocol in PROTOCOLS:
            options = {"socket_timeout": PATIENCE, **protocol, **settings}
            clients.append(redis.Redis(port=proxy.port, retry=Retry(NoBackoff(), 0), **options))
            clients.append(balsadb.redis.Redis(host=",".join(servers), **options))
        yield [stack.enter_context(stack.enter_context(client).pubsub()) for client in clients]


def heard(subscriber, count):
    found = [subscriber.get_message(timeout=PATIENCE) for _ in range(count)]
    return [(one["type"], one["channel"], one["data"]) for one in found]


def subscribe(everyone, publisher):
    for subscriber in everyone:
        subscriber.subscribe("news")
        assert heard(subscriber, 1) == [("subscribe", b"news", 1)]
    publisher.publish("news", "first")
    for subscriber in everyone:
        assert heard(subscriber, 1) == [("message", b"news", b"first")]


class Gate(Relay):
    is_open = True

    def admits(self):
        return self.is_open

    @contextlib.contextmanager
    def shut(self):
        self.is_open = False
        self.reset()
        yield
        self.is_open = True


@pytest.fixture(scope="module")
def gated():
    """A node that subscribers reach only through a gate, and a client that bypasses it."""
    cluster = LocalCluster(nodes=1)
    with Gate(cluster.servers[0]) as gate:
        cluster.advertise[1] = gate.address
        with cluster, redis.Redis.from_url(f"redis://{cluster.nodes[1].client_address}") as direct:
            yield gate, direct


def test_all_kinds_of_messages_that_were_published_meanwhile_arrive(gated):
    gate, direct = gated
    direct.config_set("notify-keyspace-events", "E$")
    direct.execute_command(
        "ACL", "SETUSER", "reader", "on", ">secret", "+@pubsub", "+@connection", "allchannels"
    )
    with subscribers([gate.address], username="reader", password="secret") as everyone:
        subscribe(everyone, direct)
        for subscriber in everyone:
            subscriber.psubscribe("__keyevent*")
            assert heard(subscriber, 1) == [("psubscribe", b"__keyevent*", 2)]
        with gate.shut():
            direct.pipeline().publish("news", 1).publish("other", 2).set("key", 3).publish(
                "news", 4
            ).execute()
        for subscriber in everyone:
            assert heard(subscriber, 3) == [
                ("message", b"news", b"1"),
                ("pmessage", b"__keyevent@0__:set", b"key"),
                ("message", b"news", b"4"),
            ]
        direct.publish("news", "last")
        assert all(heard(one, 1) == [("message", b"news", b"last")] for one in everyone)


@pytest.mark.parametrize("is_first", [True, False])
def test_a_subscription_on_its_way_begins_when_the_program_has_asked_for_it(gated, is_first):
    gate, direct = gated
    with subscribers([gate.address]) as everyone, ThreadPoolExecutor(len(everyone)) as pool:
        subscribe(everyone, direct)
        for subscriber in everyone if is_first else ():
            subscriber.unsubscribe()
            assert heard(subscriber, 1) == [("unsubscribe", b"news", 0)]
        with gate.shut():
            direct.publish("result", "too early")
            let_pass(direct, 1)
            asking = [pool.submit(ask_for_result, subscriber) for subscriber in everyone]
            let_pass(direct, 2)
            direct.publish("result", "done")
        for one in asking:
            assert one.result() == [
                ("subscribe", b"result", 2 - is_first),
                ("subscribe", b"another", 3 - is_first),
                ("message", b"result", b"done"),
            ]


def ask_for_result(subscriber):
    subscriber.subscribe("result", "another")
    return heard(subscriber, 3)


def let_pass(client, seconds):
    """Wait on the node's clock, which dates the messages."""
    client.set("timer", 1, ex=seconds)
    wait_until(lambda: not client.exists("timer"))


@pytest.mark.parametrize("pings", [False, True])
def test_a_subscriber_whose_messages_are_gone_is_disconnected(gated, pings):
    def read(subscriber):
        if pings:
            subscriber.ping()
        heard(subscriber, 1)

    gate, direct = gated
    with subscribers([gate.address]) as everyone:
        subscribe(everyone, direct)
        with gate.shut():
            direct.publish("news", "lost")
            direct.publish("other", bytes(HISTORY_BYTES_MAX))
            direct.publish("news", "after the gap")
        for subscriber in everyone:
            with pytest.raises(redis.ConnectionError):
                read(subscriber)


def test_a_quiet_subscriber_outlasts_any_amount_of_other_messages(gated):
    gate, direct = gated
    with subscribers([gate.address]) as everyone:
        subscribe(everyone, direct)
        direct.publish("other", bytes(HISTORY_BYTES_MAX))
        let_pass(direct, 2)  # for a heartbeat
        for subscriber in everyone:
            assert subscriber.get_message(timeout=0.2) is None
        with gate.shut():
            direct.publish("news", "kept")
        assert all(heard(one, 1) == [("message", b"news", b"kept")] for one in everyone)


@pytest.mark.extra
def test_no_message_is_missed_while_nodes_are_frozen_and_killed():
    with (
        LocalCluster(nodes=3) as cluster,
        subscribers(cluster.servers) as everyone,
        BlockingClerk(cluster.servers, timeout=PATIENCE) as clerk,
        ThreadPoolExecutor(len(everyone) + 1) as pool,
    ):
        subscribe(everyone, clerk)
        stop, sent = threading.Event(), []

        def publish():
            while not stop.wait(0.005):
                clerk.publish("news", len(sent))
                sent.append(b"%d" % len(sent))
            clerk.publish("news", "end")

        def listen(subscriber, got):
            while (data := heard(subscriber, 1)[0][2]) != b"end":
                got.append(data)

        def await_progress():
            goal = len(sent) + 20
            wait_until(lambda: min(map(len, results)) > goal or any(one.done() for one in tasks), PATIENCE)

        results = [[] for _ in everyone]
        tasks = [
            pool.submit(publish),
            *[pool.submit(listen, *pair) for pair in zip(everyone, results, strict=True)],
        ]
        try:
            for node in cluster.nodes:
                for fail, heal in (cluster.pause, cluster.resume), (cluster.kill, cluster.start):
                    fail(node)
                    await_progress()
                    heal(node)
                    cluster.wait_ready()
                    await_progress()
            cluster.kill()
            cluster.start()
            await_progress()
        finally:
            stop.set()
        for task in tasks:
            task.result()
        assert results == [sent] * len(everyone)


@pytest.mark.extra
def test_a_subscriber_follows_its_database_to_a_new_shard():
    with (
        LocalCluster(nodes=1) as cluster,
        subscribers(cluster.servers, db=1) as everyone,
        BlockingClerk(cluster.servers, db=1, timeout=PATIENCE) as clerk,
    ):
        subscribe(everyone, clerk)
        cluster.start_shard("cache", 1).wait_ready()
        split(cluster, "cache", 1)
        clerk.publish("news", "moved")
        assert all(heard(one, 1) == [("message", b"news", b"moved")] for one in everyone)
