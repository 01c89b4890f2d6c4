"""A reply is lost after its command has run: the caller gets it nevertheless, and nothing runs twice."""

from __future__ import annotations

import select
import socket
import time
from asyncio import run
from functools import partial

import pytest
import redis

from balsadb.client import ClerkOptions
from balsadb.redis import Redis, asyncio, failover, sockets
from balsadb.testing import LocalCluster
from kit.relay import Relay
from kit.waiting import wait_until

pytestmark = pytest.mark.slow


class Forgetful(Relay):
    """Stands between clients and a server, and loses the answer to what has `losing` in it, once."""

    def __init__(self, server):
        super().__init__(server)
        self.losing = b""
        self.lost = 0
        self._unanswered = set()

    def on_request(self, link, data):
        if not self.losing or self.losing not in data:
            return data
        self.losing, self.lost = b"", self.lost + 1
        self._unanswered.add(link)
        link.far.sendall(data)
        link.near.shutdown(socket.SHUT_WR)
        return b""

    def on_reply(self, link, data):
        return b"" if link in self._unanswered else data


@pytest.fixture(scope="module")
def forgetful():
    with LocalCluster(nodes=1) as cluster:
        cluster.wait_ready()
        with Forgetful(cluster.servers[0]) as between:
            yield between


@pytest.fixture(autouse=True)
def without_discovery(monkeypatch):
    """Keep the clients from learning the server's own address, and so from bypassing `Forgetful`."""
    monkeypatch.setattr(sockets, "ClerkOptions", partial(ClerkOptions, discover=False, prefer_leader=False))


@pytest.fixture
def r(forgetful):
    with Redis(host=forgetful.address) as client:
        client.flushall()
        client.set("n", 0)
        client.rpush("queue", "one", "two")
        yield client


def pipeline(r):
    with r.pipeline(transaction=False) as pipe:
        return pipe.incr("n").get("n").incr("n").execute()


def transaction(r):
    with r.pipeline() as pipe:
        return pipe.incr("n").get("n").execute()


def script(r):
    return r.eval("return redis.call('INCR', KEYS[1])", 1, "n")


@pytest.mark.parametrize(
    ("lost", "call", "answer", "left"),
    [
        (b"INCRBY", lambda r: r.incr("n"), 1, (1, 2)),
        (b"INCRBY", pipeline, [1, b"1", 2], (2, 2)),
        (b"EXEC", transaction, [1, b"1"], (1, 2)),
        (b"EVAL", script, 1, (1, 2)),
        (b"BLPOP", lambda r: r.blpop("queue"), (b"queue", b"one"), (0, 1)),
        (b"GET", lambda r: r.get("n"), b"0", (0, 2)),
    ],
)
def test_a_lost_reply_comes_again(forgetful, r, lost, call, answer, left):
    before, forgetful.losing = forgetful.lost, lost
    assert call(r) == answer
    assert forgetful.lost == before + 1
    assert (int(r.get("n")), r.llen("queue")) == left


def watched(r, before_multi=lambda: None, before_exec=lambda: None):
    with r.pipeline() as pipe:
        pipe.watch("n")
        value = int(pipe.get("n"))
        before_multi()
        pipe.multi()
        pipe.set("n", value + 1)
        before_exec()
        return pipe.execute()


def test_a_watched_transaction_that_has_run_says_so(forgetful, r):
    assert watched(r, before_exec=lambda: setattr(forgetful, "losing", b"EXEC")) == [True]
    assert not forgetful.losing
    assert r.get("n") == b"1"


@pytest.fixture
def cut(forgetful, r):
    """Cut the connection that is in use."""

    def cut():
        forgetful.losing = b"PING"
        for connection in r.connection_pool._in_use_connections:
            connection.send_command("PING")
            connection.read_response()

    return cut


def test_a_watch_survives_the_loss_of_its_connection(r, cut):
    assert watched(r, before_multi=cut) == [True]
    assert r.get("n") == b"1"


def test_a_watch_that_is_lost_with_the_first_read_holds(forgetful, r):
    with r.pipeline() as pipe:
        pipe.watch("n")
        forgetful.losing = b"GET"
        assert pipe.get("n") == b"0"
        assert not forgetful.losing
        pipe.multi()
        assert pipe.incr("n").execute() == [1]


def test_a_change_that_came_while_a_watch_was_lost_lets_nothing_happen(r, cut):
    def change():
        r.incr("n")
        cut()

    with pytest.raises(redis.WatchError):
        watched(r, before_multi=change)
    assert r.get("n") == b"1"
    assert watched(r) == [True]  # the next one is not taken for the same
    assert transaction(r) == [3, b"3"]


def test_a_watch_of_what_was_not_read_survives_too(r, cut):
    with r.pipeline() as pipe:
        pipe.watch("n", "queue")
        cut()
        r.lpop("queue")
        pipe.multi()
        pipe.incr("n")
        with pytest.raises(redis.WatchError):
            pipe.execute()
    assert r.get("n") == b"0"


def test_an_answer_that_is_read_much_later_is_there(r, monkeypatch):
    """Celery does that, when a task is popped while another one runs."""
    command_name = ["BLPOP"] if redis.VERSION < (5, 3) else []  # required before 5.3, deprecated since
    connection = r.connection_pool.get_connection(*command_name)
    connection.send_command("BLPOP", "queue", 1)

    def unread():
        is_readable = select.select([connection._sock], [], [], 0)[0]
        return connection._sock.recv(65536, socket.MSG_PEEK) if is_readable else b""

    # A quick reply is read while sending.
    wait_until(lambda: connection._conversation._inbox.frames or b"one" in unread(), 300)
    for module in failover, sockets:
        monkeypatch.setattr(module, "monotonic", lambda: time.monotonic() + 3600)
    assert connection.read_response() == [b"queue", b"one"]
    assert r.llen("queue") == 1


@pytest.mark.long
def test_a_server_that_accepts_connections_and_says_nothing_is_passed_over(forgetful):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        host = "{}:{}".format(*silent.getsockname())
        servers = f"{host},{forgetful.address}"

        async def ask():
            async with asyncio.Redis(host=servers) as client:
                return await client.ping()

        with Redis(host=servers) as client:
            assert client.ping()
        assert run(ask())
