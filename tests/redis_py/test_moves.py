"""What a connection was doing, and its state, carry over to another node."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time

import pytest
import redis

from balsadb.redis import NotApplied, Redis
from balsadb.redis import asyncio as twin
from balsadb.testing import LocalCluster

pytestmark = pytest.mark.slow

PROTOCOLS = [{}] if redis.VERSION < (5,) else [{"protocol": 2}, {"protocol": 3}]


@contextlib.contextmanager
def frozen(cluster, connection, until_elected=False):
    """Freeze the node of a connection. A subscriber would move twice if an election took several rounds."""
    node = cluster.servers.index(f"{connection.host}:{connection.port}") + 1
    cluster.pause(node)
    try:
        if until_elected:
            cluster.wait_leader()
        yield
    finally:
        cluster.resume(node)
        cluster.wait_ready()


@contextlib.contextmanager
def later(seconds, call, *arguments):
    timer = threading.Timer(seconds, call, arguments)
    timer.start()
    yield
    timer.join()


def cut(connection):
    connection._shut_down()


def kinds(messages, count):
    found = [messages.get_message(timeout=20) for _ in range(count)]
    return [(one["type"], one["channel"], one["data"]) for one in found]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_subscriber_leaves_a_frozen_node(cluster, url, protocol):
    with Redis.from_url(url, **protocol) as client, client.pubsub() as messages:
        messages.subscribe("news", "old")
        assert len(kinds(messages, 2)) == 2
        with frozen(cluster, messages.connection, until_elected=True):
            messages.unsubscribe("old")  # only the next node answers this
            assert kinds(messages, 1) == [("unsubscribe", b"old", 1)]
            client.publish("old", "no")
            client.publish("news", "yes")
            assert kinds(messages, 1) == [("message", b"news", b"yes")]


@pytest.mark.extra
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("command", ["subscribe", "psubscribe"])
def test_a_first_subscription_that_is_lost_on_its_way_is_sent_again(cluster, url, protocol, command):
    with Redis.from_url(url, **protocol) as client, client.pubsub() as messages:
        messages.subscribe("old")
        messages.unsubscribe("old")
        assert len(kinds(messages, 2)) == 2
        with frozen(cluster, messages.connection, until_elected=True):
            getattr(messages, command)("news")
            assert kinds(messages, 1) == [(command, b"news", 1)]


@pytest.mark.extra
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_it_is_sent_again_with_asyncio_too(cluster, url, protocol):
    async def listen():
        async with twin.Redis.from_url(url, **protocol) as client, client.pubsub() as messages:
            await messages.connect()
            with frozen(cluster, messages.connection, until_elected=True):
                await messages.subscribe("news")
                assert (await messages.get_message(timeout=20))["type"] == "subscribe"

    asyncio.run(listen())


def test_an_asyncio_subscriber_leaves_a_frozen_node(cluster, url):
    async def listen():
        async with twin.Redis.from_url(url) as client, client.pubsub() as messages:
            await messages.subscribe("news")
            stream = messages.listen()
            await anext(stream)
            with frozen(cluster, messages.connection, until_elected=True):
                waiting = asyncio.ensure_future(anext(stream))
                await asyncio.sleep(0.05)
                await messages.subscribe("more")  # while another task reads
                assert (await waiting)["channel"] == b"more"
                await client.publish("more", "yes")
                return (await anext(stream))["data"]

    assert asyncio.run(asyncio.wait_for(listen(), 60)) == b"yes"


def test_a_cancelled_read_keeps_the_subscription(url):
    async def listen():
        async with twin.Redis.from_url(url) as client, client.pubsub() as messages:
            await messages.subscribe("news")
            await messages.get_message(timeout=20)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(messages.listen()), 0.05)
            await client.publish("news", "yes")
            return (await messages.get_message(timeout=20))["data"]

    assert asyncio.run(listen()) == b"yes"


def test_a_quiet_subscriber_outlasts_its_socket_timeout(url, redis_clock):
    other, client = Redis.from_url(url), Redis.from_url(url, socket_timeout=1)
    with other, client, client.pubsub(ignore_subscribe_messages=True) as messages:
        messages.subscribe("news")
        while not other.pubsub_numsub("news")[0][1]:
            messages.get_message(timeout=0.001)
        redis_clock.run_at(1)
        with later(1.5, other.publish, "news", "late"):
            assert next(messages.listen())["data"] == b"late"


def test_a_ping_may_precede_the_subscription(url):
    with Redis.from_url(url) as client, client.pubsub() as messages:
        messages.ping()
        messages.subscribe("news")
        assert messages.parse_response() == b"PONG"
        assert kinds(messages, 1) == [("subscribe", b"news", 1)]


def test_a_subscriber_that_its_node_has_dropped_gets_an_error(url):
    with Redis.from_url(url) as client, client.pubsub() as messages:
        messages.subscribe("news")
        assert len(kinds(messages, 1)) == 1
        for _ in range(30):
            client.publish("news", bytes(1 << 20))
        with pytest.raises(redis.ConnectionError):
            kinds(messages, 30)


def test_a_monitor_goes_on(cluster, url):
    with (
        Redis.from_url(url) as client,
        client.monitor() as monitor,
        frozen(cluster, monitor.connection, until_elected=True),
    ):
        status = monitor.connection._conversation.driver.core.status
        former = status.server
        while status.server in (None, former):
            if monitor.connection.can_read(0.05):
                monitor.next_command()
        with redis.Redis(monitor.connection.host, monitor.connection.port) as plain:
            plain.echo("seen")
        assert any(one["command"] == "ECHO seen" for one in monitor.listen())


@pytest.mark.extra
def test_a_subscriber_without_any_server_gets_an_error(redis_clock):
    with LocalCluster(1) as cluster, Redis(host=cluster.servers[0], socket_timeout=1) as client:
        messages = client.pubsub()
        messages.subscribe("news")
        cluster.kill()
        redis_clock.run_at(1)
        with pytest.raises(NotApplied):
            list(messages.listen())


def select(client):
    client.select(3)


def select_in_pipeline(client):
    with client.pipeline(transaction=False) as pipe:
        pipe.connection = client.connection
        pipe._execute_pipeline(pipe.connection, pipe.set("before", 1).select(3).command_stack, True)
        pipe.connection = None


def select_in_transaction(client):
    with client.pipeline() as pipe:
        pipe._execute_transaction(client.connection, pipe.select(3).command_stack, True)


def select_in_multi_by_hand(client):
    for words in ["MULTI"], ["SELECT", 3], ["EXEC"]:
        client.connection.send_command(*words)
        client.connection.read_response()


@pytest.mark.parametrize("how", [select, select_in_pipeline, select_in_transaction, select_in_multi_by_hand])
def test_the_selected_database_survives_a_move(url, how):
    with Redis.from_url(url + "/1") as pooled, pooled.client() as client, Redis.from_url(url + "/3") as third:
        how(client)
        client.incr("n")
        cut(client.connection)
        client.incr("n")
        assert (third.mget("n", "before"), pooled.get("n")) == ([b"2", None], None)


def test_database_0_and_the_name_survive_in_a_pool(url):
    with Redis.from_url(url + "/1") as client, Redis.from_url(url) as first:
        client.select(0)
        client.client_setname("mine")
        cut(client.connection_pool._available_connections[0])
        client.set("n", 1)
        assert first.get("n") == b"1"
        assert client.client_getname() in ("mine", b"mine")


def test_a_multi_sent_by_hand_survives_a_move(url):
    with Redis.from_url(url) as pooled, pooled.client() as client:
        for words in ["MULTI"], ["APPEND", "part", "x"], ["APPEND", "part", "y"]:
            client.execute_command(*words)
            cut(client.connection)
        assert not pooled.exists("part")
        assert client.execute_command("EXEC") == [1, 2]


def test_a_blocking_command_holds_up_the_rest_of_its_pipeline(url):
    client = Redis.from_url(url)
    with client, client.pipeline(transaction=False) as pipe, later(0.5, client.rpush, "queue", "job"):
        assert pipe.blmove("queue", "taken", 20).llen("taken").incr("n").execute() == [b"job", 1, 1]


def test_a_read_from_the_end_of_a_stream_misses_nothing(cluster, url):
    with Redis.from_url(url) as pooled, pooled.client() as client:
        pooled.xadd("events", {"old": 1})
        client.connection.send_command("XREAD", "BLOCK", 0, "STREAMS", "events", "$")
        assert not client.connection.can_read(0.3)
        with frozen(cluster, client.connection):
            added = pooled.xadd("events", {"new": 1})
            assert added.decode() in str(client.connection.read_response())


def test_a_command_larger_than_the_socket_buffers_leaves_a_frozen_node(cluster, url):
    with Redis.from_url(url, socket_timeout=60) as pooled, pooled.client() as client:
        client.set("large", "")
        with frozen(cluster, client.connection):
            began = time.monotonic()
            assert client.append("large", bytes(12 << 20)) == 12 << 20
            assert time.monotonic() - began < 50  # it has not waited for the timeout


def test_a_pubsub_that_has_lost_its_connection_subscribes_to_all_its_channels_again(url):
    with Redis.from_url(url) as client, client.pubsub() as messages:
        messages.subscribe("old")
        assert len(kinds(messages, 1)) == 1
        messages.connection.disconnect()
        messages.subscribe("new")
        assert kinds(messages, 2) == [("subscribe", b"old", 1), ("subscribe", b"new", 2)]


@pytest.mark.extra
def test_a_cancelled_read_does_not_hide_the_end_of_a_subscription():
    """redis-py connects again before it raises the error, and the program's deadline passes meanwhile."""

    async def read_with_deadlines(messages):
        for _ in range(300):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.1):
                    await messages.get_message(timeout=None)

    async def listen(cluster):
        async with (
            twin.Redis(host=cluster.servers[0], socket_timeout=3) as client,
            client.pubsub() as messages,
        ):
            await messages.subscribe("news")
            await messages.get_message(timeout=20)
            cluster.pause(1)
            with pytest.raises(NotApplied):
                await read_with_deadlines(messages)
            cluster.resume(1)

    with LocalCluster(1) as cluster:
        asyncio.run(listen(cluster))
