"""Today's clients work with nodes of 0.4.0 and later releases, and their clients with today's nodes."""

from __future__ import annotations

import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest
import redis

import balsadb
from balsadb import BlockingClerk, ClerkOptions
from balsadb.kv.protocol.errors import SESSION_EXPIRED
from balsadb.redis import Redis
from balsadb.testing import LocalCluster
from compatibility.releases import LAST, python_of, serve_of, sources
from local_proxy import local_proxy
from proxy.test_isolation import COUNTING, blocked
from proxy.test_replies import CONVERSATIONS, converse
from proxy.wire import Wire

pytestmark = pytest.mark.slow
CHECKED_AT_EXEC = {"nested transaction", "aborted transaction"}
"""An older node reports the errors of queued commands only if the transaction is sent whole."""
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


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return sources("0.4.0", tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def older(release):
    """The address and port of an older node, and the port of today's proxy in front of it."""
    with LocalCluster(1, command=serve_of(release)) as cluster, local_proxy(cluster.servers) as proxy:
        yield cluster.servers[0], int(cluster.servers[0].rpartition(":")[2]), proxy.port


@pytest.fixture
def node(older):
    with Wire(older[1]) as wire:
        assert wire.ask_all("FLUSHALL", "CLERK HELLO")[1].startswith(b"-ERR unknown command")
        yield wire


def test_a_conversation_through_the_proxy_goes_as_with_an_older_node(older):
    for name, text in CONVERSATIONS.items():
        commands = text.split(";")
        expected = converse(older[1], commands, True)
        assert converse(older[2], commands, True) == expected, name
        assert name in CHECKED_AT_EXEC or converse(older[2], commands, False) == expected, name


@pytest.mark.parametrize("text", [b"SESSIONEXPIRED log in", b"UNKNOWN customer", SESSION_EXPIRED.text])
def test_a_script_runs_once_at_an_older_node(older, node, text):
    with Wire(older[2]) as wire:
        reply = wire.ask([b"EVAL", COUNTING, b"1", b"runs", text])
    assert reply.startswith(b"-UNKNOWN " if text == SESSION_EXPIRED.text else b"-" + text)
    assert node.ask("GET runs") == b"$1\r\n1\r\n"


def test_a_watch_that_an_older_node_has_lost_aborts_its_transaction(older, node):
    with Redis(host=older[0]) as client, client.pipeline() as pipe:
        pipe.watch("k")
        pipe.connection._shut_down()
        node.ask("SET k theirs")
        pipe.multi()
        with pytest.raises(redis.WatchError):
            pipe.set("k", "mine").execute()
    assert node.ask("GET k") == b"$6\r\ntheirs\r\n"


def test_a_wait_at_an_older_node_outlasts_its_session_and_ends_with_the_input(older, node):
    with BlockingClerk(older[0], options=ClerkOptions(session_ttl=1.5)) as clerk:
        pusher = threading.Timer(2.5, node.ask, ["RPUSH jobs one"])
        pusher.start()
        assert clerk.blpop("jobs") == (b"jobs", b"one")
        pusher.join()
    with Wire(older[2]) as wire:
        wire.send("BLPOP jobs 0")
        blocked(node, 1)
        wire.socket.shutdown(socket.SHUT_WR)
        assert list(iter(wire.read, b"")) == [b"*-1\r\n"]


def run_the_program(clients: Path, server: str) -> None:
    words = [sys.executable, "-P", "-c", PROGRAM, clients, server]
    done = subprocess.run(words, capture_output=True, text=True, timeout=100)
    assert (done.stderr, done.stdout) == ("", "[2] (b'jobs', b'one') None b'out'\n")


@pytest.mark.parametrize(
    "version",
    [pytest.param("0.4.0", marks=pytest.mark.extra), pytest.param("0.5.0", marks=pytest.mark.long), LAST],
)
def test_the_clients_of_the_release_work_with_todays_node(version, tmp_path):
    clients = sources(version, tmp_path)
    with LocalCluster(1) as cluster:
        run_the_program(clients, cluster.servers[0])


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


@pytest.mark.extra
@pytest.mark.parametrize("version", [pytest.param("0.5.0", marks=pytest.mark.long), LAST])
def test_todays_clients_and_proxy_work_with_a_node_of_the_release(version, tmp_path):
    command = serve_of(sources(version, tmp_path))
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
