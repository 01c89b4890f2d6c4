"""Clients that resend a write, although the proxy has not seen them give up on it."""

import select
import signal
import socket
import struct
import tempfile
import threading
import time

import pytest
import redis

from balsadb.client.failover.resends import WAITED_SECONDS
from balsadb.proxy.server import FAILOVER_SECONDS
from local_proxy import local_proxy
from proxy.wire import Wire, eventually

pytestmark = [pytest.mark.slow, pytest.mark.extra]

PIPELINES = {
    "write": ["INCR n"],
    "pipeline": ["INCR n", "SCAN 0", "GET n"],
    "transaction": ["MULTI", "INCR n", "EXEC"],
}
GOODBYE = pytest.param(
    "QUIT", marks=pytest.mark.skipif(not hasattr(select, "POLLRDHUP"), reason="Linux only")
)


@pytest.fixture(scope="module")
def proxy(cluster):
    """Not the shared one, where these tests' departures would affect other tests."""
    with local_proxy(cluster.servers) as proxy:
        yield proxy


@pytest.fixture(scope="module", params=["TCP", "Unix socket"])
def address(request, cluster, proxy):
    if request.param == "TCP":
        yield proxy.port
        return
    with tempfile.TemporaryDirectory() as directory:
        path = f"{directory}/socket"
        with local_proxy(cluster.servers, "--listen", path):
            yield path


@pytest.fixture
def node(node_port):
    """A connection to the node, whose writes are paused."""
    with Wire(node_port) as wire:
        wire.ask("CLIENT PAUSE 600000 WRITE")
        yield wire
        wire.ask("CLIENT UNPAUSE")


def answer_late(node, address, seconds=WAITED_SECONDS):
    """Let the node run the write that it holds back."""
    with Wire(address) as other:
        other.ask("PING")  # the proxy has then read the earlier write
    time.sleep(seconds)
    node.ask("CLIENT UNPAUSE")


@pytest.mark.parametrize("shuts_down", [False, True])
@pytest.mark.parametrize("pipeline", ["write", "transaction"])
def test_a_write_whose_late_reply_was_not_read_does_not_run_again(address, node, pipeline, shuts_down):
    commands = PIPELINES[pipeline]
    with Wire(address) as first:
        first.send(*commands)
        answer_late(node, address, WAITED_SECONDS if shuts_down else FAILOVER_SECONDS)
        eventually(lambda: b":1\r\n" in first.socket.recv(100, socket.MSG_PEEK))
        if shuts_down:
            first.socket.shutdown(socket.SHUT_RDWR)
            time.sleep(0.05)  # the proxy sees the end of the input before the reset
    with Wire(address) as second:
        assert second.ask_all(*commands)[-1].startswith(b"-UNKNOWN")
        assert node.ask("GET n") == b"$1\r\n1\r\n"
        assert second.ask_all(*commands)[-1].endswith(b":2\r\n")


@pytest.mark.parametrize("pipeline", PIPELINES)
def test_a_client_that_has_read_its_late_reply_stops_no_write(address, node, pipeline):
    commands = PIPELINES[pipeline]
    with Wire(address) as first:
        first.send(*commands)
        answer_late(node, address)
        assert all(first.read() for _ in commands)
        first.socket.shutdown(socket.SHUT_RDWR)
    with Wire(address) as second:
        second.ask_all(*commands)
    assert node.ask("GET n") == b"$1\r\n2\r\n"


@pytest.mark.parametrize("end", ["shutdown", "close", "read"])
@pytest.mark.parametrize("last", ["QUIT", "MULTI"])
def test_a_pipeline_may_end_in_a_command_that_the_proxy_answers_itself(address, node, last, end):
    commands = ["INCR n", last]
    with Wire(address) as first:
        first.send(*commands)
        answer_late(node, address, FAILOVER_SECONDS if end == "close" else WAITED_SECONDS)
        eventually(lambda: first.socket.recv(200, socket.MSG_PEEK).count(b"\r\n") == 2)
        if end == "read":
            assert all(first.read() for _ in commands)
        if end != "close":
            first.socket.shutdown(socket.SHUT_RDWR)
            time.sleep(0.05)
    with Wire(address) as second:
        assert second.ask_all(*commands)[0].startswith(b":2" if end == "read" else b"-UNKNOWN")


def test_a_late_reply_before_quit_is_followed_by_the_end_of_the_connection(address, node):
    with Wire(address) as client:
        client.send("INCR n", "QUIT")
        answer_late(node, address)
        assert [client.read() for _ in range(3)] == [b":1\r\n", b"+OK\r\n", b""]


def test_a_client_that_always_closes_with_a_reset_stops_no_write_in_a_failover(proxy, node):
    with Wire(proxy.port) as first:
        first.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        began = time.monotonic()
        first.send("INCR n")
        answer_late(node, proxy.port)
        assert first.read() == b":1\r\n"
        if time.monotonic() >= began + FAILOVER_SECONDS:
            pytest.skip("this machine is too busy for a reply within the time of a failover")
    with Wire(proxy.port) as second:
        assert second.ask("INCR n") == b":2\r\n"


def test_a_client_that_half_closes_after_a_late_reply_is_closed(address, node):
    with Wire(address) as client:
        client.send("INCR n")
        answer_late(node, address)
        assert client.read() == b":1\r\n"
        client.socket.shutdown(socket.SHUT_WR)
        assert client.read() == b""


@pytest.mark.parametrize("pipeline", PIPELINES)
def test_redis_py_does_not_repeat_a_write_if_it_is_slow_to_disconnect(proxy, node, monkeypatch, pipeline):
    """On a busy machine, the reply can arrive between the timeout and the disconnect."""
    commands = PIPELINES[pipeline]
    disconnect = redis.Connection.disconnect

    def disconnect_late(connection, *arguments, **options):
        if connection.socket_timeout == 0.5:
            connection.socket_timeout = 60
            connection._sock.settimeout(60)
            answer_late(node, proxy.port)
            eventually(lambda: connection._sock.recv(100, socket.MSG_PEEK).endswith(b"1\r\n"))
        disconnect(connection, *arguments, **options)

    retry = redis.retry.Retry(redis.backoff.NoBackoff(), 1)
    options = {"socket_timeout": 60, "retry": retry, "retry_on_error": [redis.TimeoutError]}
    with redis.Redis("127.0.0.1", proxy.port, **options) as client:
        client.ping()
        [connection] = client.connection_pool._available_connections
        connection.socket_timeout = 0.5
        connection._sock.settimeout(0.5)
        monkeypatch.setattr(redis.Connection, "disconnect", disconnect_late)
        batch = client.pipeline(transaction=pipeline == "transaction")
        for command in [one for one in commands if " " in one]:
            batch.execute_command(*command.split())
        with pytest.raises(redis.ResponseError, match="UNKNOWN"):
            batch.execute()
    assert node.ask("GET n") == b"$1\r\n1\r\n"


def test_a_write_that_timed_out_in_a_stalled_proxy_does_not_run_again(proxy, node):
    node.ask("CLIENT UNPAUSE")
    retry = redis.retry.Retry(redis.backoff.NoBackoff(), 60)
    options = {"socket_timeout": 1, "retry": retry, "retry_on_error": [redis.TimeoutError]}
    with redis.Redis("127.0.0.1", proxy.port, client_name="stalled", **options) as client:
        client.set("n", 0)
        proxy.process.send_signal(signal.SIGSTOP)
        threading.Timer(1.5, proxy.process.send_signal, [signal.SIGCONT]).start()
        with pytest.raises(redis.ResponseError, match="UNKNOWN"):
            client.incr("n")
    eventually(lambda: node.ask("GET n") == b"$1\r\n1\r\n")


def test_the_time_of_a_stall_counts_for_a_client_that_closes_without_a_shutdown(proxy, node):
    node.ask("CLIENT UNPAUSE")
    with Wire(proxy.port) as first:
        first.ask("PING")
        proxy.process.send_signal(signal.SIGSTOP)
        try:
            time.sleep(0.1)
            first.send("INCR n")
            time.sleep(FAILOVER_SECONDS)
        finally:
            proxy.process.send_signal(signal.SIGCONT)
        assert first.socket.recv(100, socket.MSG_PEEK) == b":1\r\n"
    with Wire(proxy.port) as second:
        assert second.ask("INCR n").startswith(b"-UNKNOWN")


@pytest.mark.parametrize("end", ["close", "reset", "Unix socket", "none", GOODBYE])
@pytest.mark.parametrize(("push", "pop"), [("RPUSH jobs a", "BLPOP"), ("ZADD jobs 1 a", "BZPOPMIN")])
def test_a_stalled_proxy_puts_back_what_was_popped_for_a_client_that_left_meanwhile(
    cluster, node, push, pop, end
):
    """The proxy finds the node's reply before the end of the client's input."""
    node.ask("CLIENT UNPAUSE")
    with tempfile.TemporaryDirectory() as directory:
        path = f"{directory}/socket" if end == "Unix socket" else None
        with (
            local_proxy(cluster.servers, *(["--listen", path] if path else [])) as proxy,
            Wire(path or proxy.port) as client,
        ):
            client.send(f"{pop} jobs 0")
            eventually(lambda: b"blocked_clients:1" in node.ask("INFO clients"))
            proxy.process.send_signal(signal.SIGSTOP)
            try:
                time.sleep(WAITED_SECONDS)
                node.ask(push)
                eventually(lambda: node.ask("EXISTS jobs") == b":0\r\n")
                if end == "reset":
                    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                if end == "QUIT":
                    client.send("QUIT")
                if end != "none":
                    client.socket.close()
            finally:
                proxy.process.send_signal(signal.SIGCONT)
            if end == "none":
                assert b"$1\r\na\r\n" in client.read()
                assert node.ask("EXISTS jobs") == b":0\r\n"
            else:
                eventually(lambda: node.ask("EXISTS jobs") == b":1\r\n")
