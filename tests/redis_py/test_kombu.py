"""Celery's messages, which kombu carries."""

from __future__ import annotations

import os
import threading
import time

import pytest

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
    while len(found) < count:
        next(hub.loop)
    consumer.channel.qos.settle()
    hub.close()
    return found


def test_a_quick_worker_takes_several_messages_at_a_time_in_order(kombu, url):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("many")
        for number in range(40):
            queue.put(number)
        queue.close()
    with kombu.Connection(url) as connection:
        assert work(kombu, connection, "many", 30) == list(range(30))
        if hasattr(kombu.asynchronous.Hub, "_create_waker"):  # older ones take one at a time
            assert connection.default_channel.client.connection.at_a_time > 1
        assert noted(url) <= 8
    assert noted(url) == 0, "what it had taken and not done is given back"
    with kombu.Connection(url) as connection:
        assert sorted(work(kombu, connection, "many", 10)) == list(range(30, 40))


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


def test_a_worker_that_may_not_take_several_takes_one_at_a_time(kombu, cluster, url):
    with Redis.from_url(url) as client:
        client.execute_command("ACL", "SETUSER", "worker", "on", ">pw", "~*", "&*", "+@all", "-blmpop")
    with kombu.Connection(url.replace("://", "://worker:pw@")) as connection:
        queue = connection.SimpleQueue("rights")
        for number in range(20):
            queue.put(number)
        queue.close()
        assert work(kombu, connection, "rights", 20) == list(range(20))


def test_a_fork_leaves_the_answers_to_its_parent(kombu, url):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("forked")
        queue.put("message")
        queue.get(timeout=10).ack()
        qos = queue.consumer.channel.qos
        assert qos._unread > 0
        child = os.fork()
        if not child:
            qos.settle()
            os._exit(int(qos._connection is not None))
        assert os.waitpid(child, 0)[1] == 0
        qos.settle()
        assert noted(url) == 0
        queue.close()


def test_a_slow_worker_leaves_messages_to_others(kombu, url):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("slow")
        for number in range(6):
            queue.put(number)
        work(kombu, connection, "slow", 3, seconds=0.02)
        assert noted(url) <= 1
        assert queue.qsize() >= 2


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


def test_notes_are_made_at_another_node_when_theirs_has_died(kombu, cluster, url):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("moved")
        queue.put("message")
        message = queue.get(timeout=10)
        connected = message.channel.qos._connection
        address = f"{connected.host}:{connected.port}"
        (node,) = (id for id, node in cluster.nodes.items() if node.client_address == address)
        cluster.kill(node)
        message.ack()
        try:
            with pytest.raises(queue.Empty):
                queue.get(timeout=0.1)
            assert noted(url) == 0
        finally:
            cluster.restart(node)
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
