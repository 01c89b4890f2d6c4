"""Exchanges still reach their queues after the restore of a backup that is older than the bindings."""

from __future__ import annotations

import shutil
import subprocess
import sys
from contextlib import suppress

import pytest
import redis

from balsadb.testing import LocalCluster
from installed import require_package
from kit.waiting import wait_until
from local_proxy import local_proxy

pytestmark = [pytest.mark.slow, pytest.mark.extra]


def run(*words):
    subprocess.run([sys.executable, "-m", "balsadb", *words], check=True)


@pytest.fixture
def kombu():
    require_package("kombu")
    import kombu

    import balsadb.redis.kombu  # noqa: F401

    return kombu


@pytest.fixture
def node():
    with LocalCluster(nodes=1) as node:
        run("backup", node.directory / "empty.balsa", "--servers", node.servers[0])
        yield node


@pytest.fixture
def direct(node):
    with redis.Redis.from_url(f"redis://{node.servers[0]}") as client:
        yield client


@pytest.fixture
def url(request, node):
    if getattr(request, "param", "balsadb") == "balsadb":
        yield f"balsadb://{node.servers[0]}"
    else:
        with local_proxy(node.servers) as proxy:
            yield f"redis://127.0.0.1:{proxy.port}"


@pytest.fixture
def connection(kombu, url):
    with kombu.Connection(url) as connection:
        yield connection


def restore(node):
    node.kill()
    shutil.rmtree(node.nodes[1].data_dir)
    run("restore", node.directory / "empty.balsa", "--config", node.nodes[1].config_path)
    node.start()
    node.wait_ready()


def test_the_first_message_reaches_the_queues_that_its_sender_has_declared(kombu, node, direct, connection):
    exchange = kombu.Exchange("orders", "topic")
    queues = [kombu.Queue(name, exchange, "order.#") for name in ("billing", "mail", "deleted")]
    producer = connection.Producer(exchange=exchange)
    producer.publish("before", "order.new", declare=list(queues))  # kombu appends the exchange
    queues[2](connection).delete()
    restore(node)
    producer.publish("after", "order.new", declare=queues[:2])
    assert [direct.llen(queue.name) for queue in queues] == [1, 1, 0]


@pytest.mark.parametrize("url", ["proxy"], indirect=True)
def test_a_worker_behind_the_proxy_is_disconnected_and_binds_again(kombu, node, direct, connection):
    queue = kombu.Queue("billing", kombu.Exchange("orders"), "new")
    with connection.Consumer(queue, on_message=print):
        restore(node)
        with pytest.raises(connection.connection_errors, match="closed by server"):
            connection.drain_events(timeout=60)
    assert not direct.exists("_kombu.binding.orders")
    with connection.clone() as successor, successor.Consumer(queue, on_message=print):
        assert direct.exists("_kombu.binding.orders")


def test_a_worker_that_was_busy_binds_its_queue_again(kombu, node, direct, connection):
    queue = kombu.Queue("billing", kombu.Exchange("orders"), "new")
    taken = []

    def is_bound():
        with suppress(TimeoutError):
            connection.drain_events(timeout=0.1)
        return direct.exists("_kombu.binding.orders")

    with connection.Consumer(queue, on_message=taken.append, prefetch_count=1):
        connection.Producer().publish("before", "billing")
        connection.drain_events(timeout=30)
        restore(node)
        taken[0].ack()
        wait_until(is_bound, 20, "the binding")
