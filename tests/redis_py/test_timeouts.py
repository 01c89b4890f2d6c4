"""What `socket_timeout` covers, and the sessions that must outlast it."""

from __future__ import annotations

import re
import time

import pytest

from balsadb.client.core.session import DEFAULT_TTL, RENEWALS
from balsadb.redis import Connection, ConnectionPool, NotApplied, Redis, failover, sockets

pytestmark = pytest.mark.slow

OPEN = re.compile(rb"OPEN\r\n\$\d+\r\n\S+\r\n\$\d+\r\n(\d+)")


@pytest.fixture
def session_seconds(monkeypatch):
    """The TTLs of the sessions that are opened."""
    found = []
    write = Connection._write

    def noting(connection, data, seconds):
        found.extend(int(ms) / 1000 for ms in OPEN.findall(bytes(data)))
        return write(connection, data, seconds)

    monkeypatch.setattr(Connection, "_write", noting)
    return found


@pytest.mark.parametrize(("timeout", "ttl"), [(30, 60), (60, 180), (415, 1245), (86400, 1800)])
def test_a_long_timeout_gets_a_longer_session(url, session_seconds, timeout, ttl):
    with Redis.from_url(url, socket_timeout=timeout) as client:
        client.incr("n")
    assert session_seconds[-1] == ttl


def test_a_connection_takes_on_the_timeout_that_a_worker_gives_its_pool(url, session_seconds):
    with Redis.from_url(url) as client:
        client.incr("n")
        client.connection_pool.connection_kwargs["socket_timeout"] = 415
        client.ping()
        assert client.incr("n") == 2
    assert session_seconds[-1] == 1245


def test_connecting_uses_up_the_timeout_of_the_first_command_only(url, monkeypatch):
    skipped = []
    for module in failover, sockets:
        monkeypatch.setattr(module, "monotonic", lambda: time.monotonic() + sum(skipped))
    monkeypatch.setattr(sockets, "topologies", {})
    monkeypatch.setattr(failover, "ABSENCE", 1000)

    def log_in_slowly(connection):
        connection.on_connect()
        skipped[:] = [600]

    pool = ConnectionPool.from_url(url, socket_timeout=1000, redis_connect_func=log_in_slowly)
    connection = pool.make_connection()
    connection.connect()
    timeouts = []
    for _ in range(2):
        connection.send_command("BLPOP", "list", 0)
        timeouts.append(
            connection._conversation._commands.replies.due[0].call.deadline - failover.monotonic()
        )
        with Redis.from_url(url) as other:
            other.rpush("list", "x")
        assert connection.read_response() == [b"list", b"x"]
    connection.disconnect()
    assert timeouts == pytest.approx([400, 1000], abs=100)


def test_a_call_that_has_timed_out_awaits_no_login_for_the_renewal_of_its_session(cluster, url, monkeypatch):
    monkeypatch.setattr(sockets, "topologies", {})
    client = Redis.from_url(url, socket_timeout=2, single_connection_client=True)
    client.incr("n")
    conversation = client.connection._conversation
    conversation.leave_direct_path()
    driver = conversation.driver
    after_timeout = []
    dial = Connection._dial

    def noting(connection, address, seconds):
        after_timeout.append(conversation._commands.has_ended)
        return dial(connection, address, seconds)

    monkeypatch.setattr(Connection, "_dial", noting)
    driver.core.status.session.renewed_at -= DEFAULT_TTL / RENEWALS
    try:
        for node in cluster.nodes:
            cluster.pause(node)
        driver.cluster.fell_silent(driver.core.status.server, time.monotonic())  # the write awaits a login
        with pytest.raises(NotApplied):
            client.incr("n")
    finally:
        for node in cluster.nodes:
            cluster.resume(node)
        client.close()
    assert after_timeout
    assert not any(after_timeout)
