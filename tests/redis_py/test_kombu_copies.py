"""An exchange copies a message into two queues. Each copy is taken, acknowledged and returned by itself."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import closing, contextmanager
from functools import partial

import pytest

from balsadb.redis import Redis
from compatibility.releases import sources
from installed import require_package

pytestmark = [pytest.mark.slow, pytest.mark.extra]

QUEUES = ("billing", "mail")


@pytest.fixture
def kombu():
    require_package("kombu")
    import kombu.asynchronous

    import balsadb.redis.kombu  # noqa: F401

    return kombu


def queue_of(kombu, name):
    return kombu.Queue(name, kombu.Exchange("orders", "topic"), "order.#")


@pytest.fixture
def send(kombu, cluster, url):
    """Send messages to both queues, as kombu itself does."""

    def send(*bodies):
        queues = [queue_of(kombu, name) for name in QUEUES]
        with kombu.Connection(f"redis://{cluster.servers[0]}") as connection:
            for body in bodies:
                connection.Producer().publish(body, "order.placed", exchange="orders", declare=queues)

    return send


def waiting(url) -> tuple[int, ...]:
    """Return the lengths of both queues, and the number of records."""
    with Redis.from_url(url) as client:
        return (*map(client.llen, QUEUES), client.hlen("unacked"))


def take(kombu, connection, name, how="consume"):
    queue = connection.SimpleQueue(queue_of(kombu, name))
    message = queue.get(timeout=30) if how == "consume" else queue.get_nowait()
    queue.consumer.cancel()
    return message


@pytest.fixture(params=["in one step", "in two steps", "without records"])
def connect(request, kombu, url):
    if request.param == "in two steps":
        with Redis.from_url(url) as client:
            client.execute_command("ACL SETUSER unscripted reset on >secret ~* &* +@all -eval")
        url = url.replace("//", "//unscripted:secret@")
    options = {"ack_emulation": request.param != "without records"}
    return partial(kombu.Connection, url, transport_options=options)


@pytest.mark.parametrize("how", ["consume", "get"])
@pytest.mark.parametrize("end", ["close", "requeue", "recover"])
def test_of_two_copies_in_one_worker_one_is_acknowledged_and_one_returns(kombu, url, send, connect, how, end):
    send("x")
    with connect() as connection:
        billing, mail = (take(kombu, connection, name, how) for name in QUEUES)
        billing.ack()
        if end == "requeue":
            mail.requeue()
        elif end == "recover":
            connection.default_channel.basic_recover(requeue=True)
    assert waiting(url) == (0, 1, 0)


def test_two_workers_that_stop_return_one_copy_each(kombu, url, send, connect):
    send("x")
    with connect() as first:
        take(kombu, first, "billing", "get")
        with connect() as second:
            take(kombu, second, "mail", "get")
        assert waiting(url)[:2] == (0, 1)
    assert waiting(url) == (1, 1, 0)


@contextmanager
def batch_held(kombu, url, name, found):
    """Be a worker that has got two messages, and has taken a third."""
    with closing(kombu.asynchronous.Hub()) as hub, kombu.Connection(url) as connection:
        connection.register_with_event_loop(hub)
        consumer = connection.Consumer([queue_of(kombu, name)], callbacks=[lambda _, one: found.append(one)])
        consumer.qos(prefetch_count=4)
        consumer.consume()
        while len(found) < 2:
            next(hub.loop)
        assert len(consumer.channel.taken) == 1
        for message in found:
            message.ack()
        yield


@pytest.mark.parametrize("scheme", ["balsadb", "redis"])
def test_the_rest_of_a_batch_returns_as_new_after_its_copy_is_done(
    kombu, cluster, url, send, scheme, monkeypatch
):
    monkeypatch.setattr("balsadb.redis.kombu.take.HELD_SECONDS", 600)
    send(0, 1, 2)
    with batch_held(kombu, url, "billing", []), kombu.Connection(f"{scheme}://{cluster.servers[0]}") as other:
        for _ in range(3):
            take(kombu, other, "mail", "get").ack()
    assert waiting(url) == (1, 0, 0)
    with kombu.Connection(url) as connection:
        message = take(kombu, connection, "billing")
        assert (message.payload, message.delivery_info.get("redelivered")) == (2, None)


OTHER_WORKER = """
import sys, kombu, balsadb.redis.kombu
with kombu.Connection(sys.argv[1], transport_options={"visibility_timeout": -1}) as connection:
    kombu.Exchange("orders", "topic")(connection).declare()
    channel = connection.default_channel
    channel.basic_get("mail").ack()
    channel.qos.restore_visible(num=None)
"""


@pytest.mark.parametrize("other", ["balsadb", "redis", "0.5.0"])
def test_any_worker_restores_the_copy_of_a_dead_one_after_it_has_run_its_own(
    kombu, cluster, url, send, other, tmp_path
):
    send("x")
    with kombu.Connection(url) as connection:
        connection.default_channel.do_restore = False
        take(kombu, connection, "billing")
    environment = {**os.environ, "PYTHONPATH": str(sources(other, tmp_path))} if other == "0.5.0" else None
    its_url = f"redis://{cluster.servers[0]}" if other == "redis" else url
    subprocess.run([sys.executable, "-c", OTHER_WORKER, its_url], env=environment, check=True)
    assert waiting(url) == (1, 0, 0)


def test_a_late_acknowledgement_leaves_the_next_delivery_recorded(kombu, url, send):
    send("x")
    with kombu.Connection(url) as slow, kombu.Connection(url) as other:
        late = take(kombu, slow, "billing", "get")
        other.default_channel.qos.restore_by_tag(late.delivery_tag)
        take(kombu, other, "billing", "get")
        late.ack()
        assert waiting(url) == (0, 1, 1)
