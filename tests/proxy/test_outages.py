"""Clients that give up, leave and resend while their cluster is down."""

import socket
import threading
import time

import pytest
import redis

from balsadb.proxy.policy import LINGER_SECONDS
from balsadb.testing import LocalCluster
from kit.waiting import wait_until
from local_proxy import local_proxy
from proxy.wire import Wire

pytestmark = [pytest.mark.slow, pytest.mark.extra]


@pytest.fixture
def node():
    with LocalCluster(1) as cluster:
        yield cluster


def test_the_resend_of_a_write_that_may_have_run_is_not_run(node):
    batches = [["INCR a"], ["INCR b", "INCR b"], ["MULTI", "INCR c", "EXEC"]]
    with local_proxy(node.servers) as proxy:
        wires = [Wire(proxy.port) for _ in batches]
        for wire, batch in zip(wires, batches, strict=True):
            wire.ask_all(*batch)
        node.pause(1)
        for wire, batch in zip(wires, batches, strict=True):
            wire.send(*batch)
        wait_until(lambda: proxy.metric("commands_total") == 12)
        time.sleep(0.6)
        for wire, batch in zip(wires, batches, strict=True):
            wire.socket.close()
            with Wire(proxy.port) as again:
                assert again.ask_all(*batch)[-1].startswith(b"-UNKNOWN a client has just given up")
        node.resume(1)
        wait_until(lambda: proxy.metric("clients") == 0)
        assert proxy.metric("refused_resends_total") == 4
        with redis.Redis("127.0.0.1", proxy.port) as client:
            assert client.incr("a") in (2, 3)
            assert client.incr("b") in (3, 4, 5)
            assert client.incr("c") in (2, 3)


def test_the_resend_guard_can_be_turned_off(node):
    with local_proxy(node.servers, "--no-resend-guard") as proxy, Wire(proxy.port) as first:
        first.ask("INCR n")
        node.pause(1)
        first.send("INCR n")
        wait_until(lambda: proxy.metric("commands_total") == 2)
        time.sleep(0.6)
        first.socket.close()
        with Wire(proxy.port) as second:
            second.send("INCR n")
            wait_until(lambda: proxy.metric("commands_total") == 3)
            node.resume(1)
            assert second.read() in (b":2\r\n", b":3\r\n")


def test_a_patient_client_sees_a_pause(node):
    with local_proxy(node.servers) as proxy, Wire(proxy.port) as wire:
        assert wire.ask("INCR n") == b":1\r\n"
        node.pause(1)
        threading.Timer(LINGER_SECONDS + 0.5, node.resume, [1]).start()
        assert wire.ask("INCR n") == b":2\r\n"


def test_the_commands_of_a_client_that_has_left_are_not_sent_later(node):
    with local_proxy(node.servers) as proxy:
        node.kill()
        for batch in ["INCR a"], ["GET b", "KEYS *", "INCR b"], ["SELECT 0", "INCR c"], ["INCR d"] * 3000:
            with Wire(proxy.port) as wire:
                wire.send(*batch)
        wait_until(lambda: proxy.metric("commands_total") > 1000)
        time.sleep(LINGER_SECONDS + 0.5)
        node.start()
        wait_until(lambda: proxy.metric("clients") == 0)
        with Wire(proxy.port) as wire:
            wire.send("DBSIZE", "INCR a")
            wire.socket.shutdown(socket.SHUT_WR)
            assert [wire.read(), wire.read(), wire.read()] == [b":0\r\n", b":1\r\n", b""]


def test_set_up_and_blocking_commands_get_connection_errors(node):
    with local_proxy(node.servers, "--timeout", "0.3") as proxy:
        node.kill()
        for command, reply in [
            ("INCR n", b"-CLUSTERDOWN"),
            ("BLPOP jobs 0.1", b""),
            ("XREAD BLOCK 100 STREAMS events $", b""),
            ("HELLO 3", b"-LOADING"),
            ("SUBSCRIBE news", b"-LOADING"),
            ("PING", b"-LOADING"),
            ("INCR n", b"-CLUSTERDOWN"),
        ]:
            with Wire(proxy.port) as wire:
                assert wire.ask(command).split(b" ")[0] == reply
