"""Celery's messages, which kombu carries."""

from __future__ import annotations

import threading
import time
from contextlib import closing
from functools import partial

import pytest
import redis

from balsadb.redis import Redis, failover
from installed import require_package

pytestmark = pytest.mark.slow


@pytest.fixture
def kombu():
    require_package("kombu")
    import kombu.asynchronous

    import balsadb.redis.kombu  # noqa: F401

    return kombu


def noted(url) -> int:
    """Return how many messages workers have and did not acknowledge."""
    with Redis.from_url(url) as client:
        assert client.zcard("unacked_index") == client.hlen("unacked")
        return client.hlen("unacked")


def test_what_a_worker_has_taken_is_noted_until_it_is_acknowledged(kombu, url):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("noted")
        for number in range(3):
            queue.put(number)
        taken = [queue.get(timeout=10) for _ in range(3)]
        with pytest.raises(queue.Empty):
            queue.get(timeout=0.1)
        assert noted(url) == 3
        for message in taken:
            message.ack()
        with pytest.raises(queue.Empty):
            queue.get(timeout=0.1)
        assert noted(url) == 0
        queue.close()


def test_a_worker_that_wants_no_notes_makes_none(kombu, url):
    with kombu.Connection(url, transport_options={"ack_emulation": False}) as connection:
        queue = connection.SimpleQueue("unnoted")
        queue.put("message")
        message = queue.get(timeout=10)
        assert noted(url) == 0
        message.ack()
        queue.close()


def work(kombu, connection, queue: str, count: int, seconds: float = 0.0) -> list[int]:
    """Be a worker that takes so many messages, each for so long, in an event loop as Celery's have."""
    hub, found = kombu.asynchronous.Hub(), []

    def run(body, message):
        found.append(body)
        time.sleep(seconds)
        message.ack()

    connection.register_with_event_loop(hub)
    consumer = connection.Consumer([kombu.Queue(queue)], callbacks=[run])
    consumer.qos(prefetch_count=8)
    consumer.consume()
    with closing(hub):
        while len(found) < count:
            next(hub.loop)
    return found


def put(kombu, url, queue: str, bodies) -> None:
    with kombu.Connection(url) as connection, connection.SimpleQueue(queue) as simple:
        for body in bodies:
            simple.put(body)


def test_an_unreadable_message_takes_no_other_with_it(kombu, url):
    put(kombu, url, "mixed", range(20))
    with Redis.from_url(url) as client:
        client.lpush("mixed", "not JSON")
        put(kombu, url, "mixed", range(20, 30))
        with kombu.Connection(url) as connection, pytest.raises(ValueError, match="Expecting value"):
            work(kombu, connection, "mixed", 30)
    with kombu.Connection(url) as connection:
        assert work(kombu, connection, "mixed", 10) == list(range(20, 30))


def test_a_message_is_recorded_before_it_is_delivered_and_the_rest_stay_queued(kombu, url):
    put(kombu, url, "held", range(12))
    hub, seen = kombu.asynchronous.Hub(), []
    with kombu.Connection(url) as connection, Redis.from_url(url) as client:

        def keep(body, message):
            seen.append((client.hlen("unacked"), client.llen("held")))

        connection.register_with_event_loop(hub)
        consumer = connection.Consumer([kombu.Queue("held")], callbacks=[keep])
        # Celery's `worker_disable_prefetch` replaces this method.
        consumer.channel.qos.can_consume = lambda: len(seen) < 6
        consumer.consume()
        while len(seen) < 6:
            next(hub.loop)
        assert seen == [(taken, 12 - taken) for taken in range(1, 7)]
    hub.close()


@pytest.mark.parametrize("options", [{}, {"global_keyprefix": "shop:"}], ids=["plain", "prefixed"])
def test_a_worker_drains_its_queue_while_new_messages_are_refused(kombu, url, options):
    connect = partial(kombu.Connection, url, transport_options=options)
    with connect() as connection, connection.SimpleQueue("full") as queue:
        for number in range(5):
            queue.put(number)
    with Redis.from_url(url) as client:
        client.config_set("maxmemory", 1)
        try:
            with connect() as connection, connection.SimpleQueue("full") as queue:
                with pytest.raises(redis.ResponseError, match="maxmemory"):
                    queue.put("more")
                queue.get(timeout=10).requeue()
                assert queue.get(timeout=10).payload == 1  # and is requeued as the connection closes
            with connect() as connection:
                kombu.Queue("control", kombu.Exchange("control"), expires=10)(connection).declare()
                assert sorted(work(kombu, connection, "full", 5)) == list(range(5))
        finally:
            client.config_set("maxmemory", 0)


def test_a_password_stays_whole_in_the_url_of_a_connection(kombu):
    url = "balsadb://me:p%40s%2Fs@db1:7001,db2:7001/2"
    assert kombu.Connection(url).as_uri(include_password=True) == url
    assert kombu.Connection(url).as_uri() == "balsadb://me:**@db1:7001,db2:7001/2"


def test_a_worker_whose_node_dies_before_it_answers_gets_the_messages(kombu, cluster, url, monkeypatch):
    from balsadb.redis.kombu import Channel

    killed, begun, begin = [], [], Channel._brpop_start

    def kill_after(channel, *arguments):
        begin(channel, *arguments)
        begun.append(channel)
        if len(begun) == 3:
            connection = channel.client.connection
            address = f"{connection.host}:{connection.port}"
            killed.extend(id for id, node in cluster.nodes.items() if node.client_address == address)
            cluster.kill(*killed)

    monkeypatch.setattr(Channel, "_brpop_start", kill_after)
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("dying")
        for number in range(20):
            queue.put(number)
        queue.close()
        try:
            assert work(kombu, connection, "dying", 20) == list(range(20))
        finally:
            for node in killed:
                cluster.start(node)
            cluster.wait_ready()


def test_a_message_is_given_back_when_its_worker_ends_and_not_when_it_was_acknowledged(kombu, url):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("returned")
        queue.put("done")
        queue.put("begun")
        queue.get(timeout=10).ack()
        assert queue.get(timeout=10).payload == "begun"
    assert noted(url) == 0
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("returned")
        message = queue.get(timeout=10)
        assert message.payload == "begun"
        message.ack()
        queue.close()


def test_a_message_that_is_sent_during_an_outage_is_there_once(kombu, cluster, url, monkeypatch):
    def resume():
        for node in cluster.nodes:
            cluster.resume(node)

    monkeypatch.setattr(failover, "TIMEOUT", 0.5)  # of other calls
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("outage")
        for node in cluster.nodes:
            cluster.pause(node)
        threading.Timer(1.5, resume).start()
        queue.put("message")
        assert queue.get(timeout=10).payload == "message"
        with pytest.raises(queue.Empty):
            queue.get(block=False)
        queue.close()
