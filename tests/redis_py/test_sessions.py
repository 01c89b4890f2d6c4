"""The commands that open and renew a session, which the program has not sent, never disturb its calls."""

from __future__ import annotations

import asyncio
import gc
import re
import threading
import time
from functools import partial

import pytest
import redis
import uvloop

from balsadb.client.core.call import ClerkOptions
from balsadb.client.protocol.encoding import encode
from balsadb.redis import Redis, failover, sockets
from balsadb.redis import asyncio as twin
from balsadb.testing import LocalCluster
from kit.relay import Relay
from kit.waiting import wait_until

pytestmark = pytest.mark.slow

SESSION = re.compile(rb"\*\d\r\n\$7\r\nSESSION\r\n\$\d\r\n(OPEN|KEEPALIVE)\r\n(?:\$\d+\r\n\S+\r\n)+")
TAG = re.compile(rb"\*6\r\n\$16\r\n([0-9a-f]{16})\r\n")


class Refusing(Relay):
    """A relay that makes the server answer the next SESSION commands with the errors in `errors`."""

    def __init__(self, server):
        super().__init__(server)
        self.errors = {b"OPEN": [], b"KEEPALIVE": []}
        self.tag = b""
        """That of the newest connection, which makes a script's error look like the node's own."""

    def on_request(self, link, data):
        if found := TAG.search(data):
            self.tag = found[1]
        return SESSION.sub(self.replace, data)

    on_reply = on_request

    def replace(self, found):
        errors = self.errors[found[1]]
        if not errors:
            return found[0]
        return encode("EVAL_RO", "return {err=ARGV[1]}", 0, b"%b %b" % (self.tag, errors.pop(0).encode()))


@pytest.fixture(scope="module")
def relay():
    with LocalCluster(nodes=1) as cluster:
        cluster.wait_ready()
        with Refusing(cluster.servers[0]) as between:
            yield between


@pytest.fixture(autouse=True)
def without_discovery(monkeypatch):
    """Keep the clients from learning the server's own address, and so from bypassing the relay."""
    monkeypatch.setattr(sockets, "ClerkOptions", partial(ClerkOptions, discover=False, prefer_leader=False))


TRANSIENT = ["TRYAGAIN the leader has changed", "CLUSTERDOWN no leader", "UNKNOWN the leader is gone"]


@pytest.mark.parametrize("error", TRANSIENT)
def test_a_session_is_opened_again(relay, error):
    relay.errors[b"OPEN"] = [error]
    with Redis(host=relay.address) as client:
        assert client.incr(f"opened {error}") == 1
    assert relay.errors[b"OPEN"] == []


def test_a_session_is_opened_again_with_asyncio(relay):
    async def write():
        async with twin.Redis(host=relay.address) as client:
            return await client.incr("opened with asyncio")

    relay.errors[b"OPEN"] = list(TRANSIENT)
    assert asyncio.run(write()) == 1
    assert relay.errors[b"OPEN"] == []


def test_a_refused_session_fails_the_write_with_the_reason(relay):
    relay.errors[b"OPEN"] = ["ERR too many sessions"]
    with Redis(host=relay.address) as client:
        with pytest.raises(redis.ResponseError, match="too many sessions"):
            client.incr("refused")
        assert client.incr("refused") == 1


def make_renewal_due(monkeypatch):
    for module in failover, sockets:
        monkeypatch.setattr(module, "monotonic", lambda: time.monotonic() + 30)


@pytest.mark.parametrize("pooled", [True, False])
@pytest.mark.parametrize("error", [*TRANSIENT, "SESSIONEXPIRED no such session"])
def test_a_failed_renewal_fails_no_call(relay, monkeypatch, error, pooled):
    key = f"renewed {error} {pooled}"
    with Redis(host=relay.address, single_connection_client=not pooled) as client:
        assert client.incr(key) == 1
        relay.errors[b"KEEPALIVE"] = [error]
        make_renewal_due(monkeypatch)
        assert [client.get(key), client.incr(key), client.get(key)] == [b"1", 2, b"2"]
    assert relay.errors[b"KEEPALIVE"] == []


def test_the_unread_reply_to_a_renewal_does_not_end_a_pooled_connection(relay, monkeypatch):
    with Redis(host=relay.address) as client:
        client.set("kept", 1)
        before = client.client_id()
        make_renewal_due(monkeypatch)
        client.get("kept")
        time.sleep(0.2)  # lets the reply arrive
        assert client.client_id() == before


def test_a_change_of_state_waits_for_a_renewal(relay, monkeypatch):
    with Redis(host=relay.address, single_connection_client=True) as client:
        client.set("in database 0", 1)
        make_renewal_due(monkeypatch)
        assert client.exists("in database 0")
        assert client.select(3)
        assert not client.exists("in database 0")


@pytest.mark.extra
def test_a_write_after_a_long_rest_outlasts_a_frozen_node(monkeypatch):
    monkeypatch.setattr(sockets, "ClerkOptions", partial(ClerkOptions, session_ttl=4.0))
    with LocalCluster(nodes=1) as cluster, Redis(host=cluster.servers[0], socket_timeout=30) as client:
        assert client.incr("rested") == 1
        time.sleep(3.0)
        cluster.pause(1)
        threading.Timer(2.0, cluster.resume, [1]).start()
        assert client.incr("rested") == 2


def session_of(connection):
    return connection._conversation.driver.core._main.keeper.session.id


def is_alive(relay, session):
    with redis.Redis.from_url(f"redis://{relay.address}") as other:
        try:
            return bool(other.execute_command("SESSION", "INFO", session))
        except redis.ResponseError as error:
            return "SESSIONEXPIRED" not in str(error)


def write_and_close(relay):
    with Redis(host=relay.address, socket_timeout=600) as client:
        client.incr("visits")
        return session_of(*client.connection_pool._available_connections)


def write_and_drop(relay):
    client = Redis(host=relay.address, socket_timeout=600)
    client.incr("visits")
    return session_of(*client.connection_pool._available_connections)


def write_and_close_with_asyncio(relay):
    async def write():
        async with twin.Redis(host=relay.address, socket_timeout=600) as client:
            await client.incr("visits")
            return session_of(*client.connection_pool._available_connections)

    return asyncio.run(write())


@pytest.mark.parametrize("visit", [write_and_close, write_and_drop, write_and_close_with_asyncio])
def test_a_long_session_ends_with_its_client(relay, visit):
    session = visit(relay)
    assert session.startswith(b"evictable:")
    gc.collect()
    wait_until(lambda: not is_alive(relay, session), 30, "the session is closed")


@pytest.mark.parametrize(("timeout", "count"), [(5, 1), (30, 1), (31, 3), (600, 3)])
def test_a_closed_connection_writes_again_and_keeps_only_a_short_session(relay, timeout, count):
    sessions = set()
    with Redis(host=relay.address, socket_timeout=timeout) as client:
        for number in 1, 2, 3:
            assert client.incr(f"reopened {timeout}") == number
            sessions.add(session_of(*client.connection_pool._available_connections))
            client.connection_pool.disconnect()
    assert len(sessions) == count


def test_a_forked_child_leaves_a_long_session_to_its_parent(relay, monkeypatch):
    with Redis(host=relay.address, socket_timeout=600) as client:
        client.incr("forked")
        [connection] = client.connection_pool._available_connections
        session = session_of(connection)
        monkeypatch.setattr(connection._conversation.driver, "pid", -1)
        connection.disconnect()
        assert session_of(connection) == session
        assert is_alive(relay, session)


def test_an_unsent_close_does_not_open_the_circuit_breaker(relay, monkeypatch):
    monkeypatch.setattr(sockets, "ClerkOptions", partial(sockets.ClerkOptions, close_timeout=0.001))
    with Redis(host=relay.address, socket_timeout=600, circuit_breaker=True) as client:
        assert client.incr("unsent") == 1
        with monkeypatch.context() as patch:
            patch.setattr(sockets.Driver, "_send", lambda driver, now: time.sleep(0.01))
            client.close()
        assert client.incr("unsent") == 2


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_connection_can_be_closed_after_its_event_loop_has_ended(relay):
    client = twin.Redis(host=relay.address, socket_timeout=600)

    async def reconnect():
        [connection] = client.connection_pool._available_connections
        await connection.disconnect(nowait=True)
        async with client:
            return await client.incr("loops")

    assert uvloop.run(client.incr("loops")) == 1
    assert uvloop.run(reconnect()) == 2
