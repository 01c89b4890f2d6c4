"""Today's clients work with nodes of the last release, and its clients with today's nodes and proxy."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import redis

import balsadb
from balsadb.redis import Redis
from balsadb.testing import LocalCluster
from compatibility.releases import LAST, python_of, serve_of, sources
from local_proxy import local_proxy
from proxy.test_replies import CONVERSATIONS, converse
from proxy.wire import Wire

pytestmark = pytest.mark.slow
PROGRAM = """
import sys
sys.path.insert(0, sys.argv[1])
import balsadb
assert balsadb.__file__.startswith(sys.argv[1])
from balsadb import BlockingClerk
from balsadb.redis import Redis

with BlockingClerk(sys.argv[2]) as clerk, Redis(host=sys.argv[2]) as r, r.pubsub() as messages:
    messages.subscribe("news")
    messages.get_message(timeout=30)
    clerk.transaction().put("n", 1).rpush("jobs", "one").publish("news", "out").run()
    watched = r.transaction(lambda pipe: (pipe.get("n"), pipe.multi(), pipe.incr("n")), "n")
    print(watched, clerk.blpop("jobs"), r.blpop("jobs", 0.1), messages.get_message(timeout=30)["data"])
"""


def run_the_program(clients: Path, server: str) -> None:
    words = [sys.executable, "-P", "-c", PROGRAM, clients, server]
    done = subprocess.run(words, capture_output=True, text=True, timeout=100)
    assert (done.stderr, done.stdout) == ("", "[2] (b'jobs', b'one') None b'out'\n")


def test_the_clients_of_the_last_release_work_with_todays_node_and_proxy(tmp_path):
    clients = sources(LAST, tmp_path)
    with LocalCluster(1) as cluster, local_proxy(cluster.servers) as proxy:
        run_the_program(clients, cluster.servers[0])
        run_the_program(clients, f"127.0.0.1:{proxy.port}")


@pytest.mark.extra
def test_the_proxy_of_the_last_release_works_with_todays_node(tmp_path):
    python = python_of(sources(LAST, tmp_path))
    assert subprocess.check_output([*python, "-m", "balsadb", "--version"], text=True).split()[1] == LAST
    with LocalCluster(1) as cluster, local_proxy(cluster.servers, python=python) as proxy:
        port = int(cluster.servers[0].rpartition(":")[2])
        for name, text in CONVERSATIONS.items():
            commands = text.split(";")
            assert converse(proxy.port, commands, False) == converse(port, commands, False), name
        with Wire(proxy.port) as proxied, Wire(port) as direct:
            for key, reply in ("k", b"*-1\r\n"), ("other", b"*1\r\n+OK\r\n"):
                proxied.ask("WATCH k")
                direct.ask_all(f"SET {key} v", f"DEL {key}")
                assert proxied.ask_all("MULTI", "SET done yes", "EXEC")[-1] == reply
        with (
            Redis("127.0.0.1", proxy.port) as client,
            pytest.raises(redis.ResponseError, match="or a BalsaDB proxy of"),
        ):
            client.ping()


@pytest.mark.extra
def test_todays_clients_and_proxy_work_with_a_node_of_the_last_release(tmp_path):
    command = serve_of(sources(LAST, tmp_path))
    with LocalCluster(1, command=command) as cluster, local_proxy(cluster.servers) as proxy:
        run_the_program(Path(balsadb.__file__).parents[1], cluster.servers[0])
        port = int(cluster.servers[0].rpartition(":")[2])
        for name, text in CONVERSATIONS.items():
            commands = text.split(";")
            expected = converse(port, commands, True)
            assert converse(proxy.port, commands, True) == expected, name
            assert converse(proxy.port, commands, False) == expected, name


@pytest.mark.extra
def test_a_subscriber_that_leaves_a_node_of_0_7_0_is_disconnected(tmp_path):
    with (
        LocalCluster(1, command=serve_of(sources("0.7.0", tmp_path))) as cluster,
        Redis(host=cluster.servers[0]) as client,
        client.pubsub() as messages,
    ):
        messages.subscribe("news")
        assert messages.get_message(timeout=30)["type"] == "subscribe"
        client.publish("news", "heard")
        assert messages.get_message(timeout=30)["data"] == b"heard"
        messages.connection._shut_down()
        client.publish("news", "missed")
        with pytest.raises(redis.ConnectionError):
            messages.get_message(timeout=30)
