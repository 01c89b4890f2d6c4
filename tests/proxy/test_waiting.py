"""In an outage a command waits while its client stays connected, and nothing is kept of one that has left."""

from math import inf

import pytest

from balsadb.proxy.config import ProxyConfig
from balsadb.proxy.policy import DEPARTED_SECONDS
from balsadb.proxy.upstreams import OWN_SECONDS
from proxy.model_proxy import TIMEOUT, ModelProxy

SHARED_AND_DEDICATED = [["INCRBY n 1"], ["GET n"], ["INCRBY n 1", "INCRBY n 1"], ["SELECT 0", "INCRBY n 1"]]


def calls(proxy):
    """Return the number of calls that the proxy's connections keep in memory."""
    cores = [upstream.core for upstream in proxy.clients.upstreams.all]
    return sum(len(client.pending()) for core in cores for client in core._clients)


@pytest.mark.parametrize("commands", SHARED_AND_DEDICATED)
def test_a_command_waits_for_the_end_of_an_outage(commands):
    proxy = ModelProxy(timeout=ProxyConfig([], "").timeout)
    program = proxy.connect()
    proxy.node.is_down = True
    assert not program.ask(*commands, seconds=10 * TIMEOUT)
    proxy.node.is_down = False
    replies = program.read().splitlines()
    assert len(replies) == len(commands)
    assert not any(reply.startswith(b"-") for reply in replies)
    assert int(proxy.node.data.get(b"n", 0)) == commands.count("INCRBY n 1")


@pytest.mark.parametrize("first", ["INCRBY n 1", "HSET rq:worker:1 state idle"])
def test_a_chosen_timeout_applies_to_every_client(first):
    proxy = ModelProxy(timeout=TIMEOUT)
    program = proxy.connect()
    program.ask(first)
    proxy.node.is_down = True
    assert not program.ask("GET n", seconds=TIMEOUT - 1)
    assert program.read(2).startswith(b"-CLUSTERDOWN")


@pytest.mark.parametrize("timeout", [TIMEOUT, 45.0, 7200.0, inf])
def test_a_session_outlasts_the_timeout_or_a_day(timeout):
    proxy = ModelProxy(timeout=timeout)
    assert proxy.connect().ask("INCRBY n 1") == b":1\r\n"
    [session] = proxy.node.sessions.values()
    assert session.ttl_ms >= 1000 * min(2 * timeout, 24 * 3600)


@pytest.mark.parametrize("commands", [*SHARED_AND_DEDICATED, ["BLPOP jobs 0"]])
@pytest.mark.parametrize("ending", ["half-close", "close", "reset", "dropped"])
def test_the_calls_of_a_client_that_has_left_are_dropped_while_the_outage_lasts(commands, ending):
    proxy = ModelProxy()
    proxy.node.is_down = True
    program = proxy.connect()
    program.ask(*commands, seconds=0.1 if ending == "half-close" else 5)
    if ending == "dropped":
        program.client.close()
    else:
        program.client.end(is_gone=ending == "reset")
    proxy.run(DEPARTED_SECONDS + 1)
    assert program.client.is_closed
    assert calls(proxy) <= 1  # a shared connection may still want to open its session
    assert not any(upstream.client for upstream in proxy.clients.upstreams.all)
    proxy.node.is_down = False
    proxy.run(3)
    assert not proxy.node.data


def test_departed_clients_leave_nothing_on_a_shared_connection():
    proxy = ModelProxy()
    proxy.node.is_down = True
    patient = proxy.connect()
    patient.ask("INCRBY n 1")
    before = calls(proxy)
    for leave in (lambda client: client.end(), lambda client: client.close()) * 5:
        program = proxy.connect()
        program.ask("INCRBY n 1")
        leave(program.client)
    proxy.run(DEPARTED_SECONDS + 1)
    assert calls(proxy) == before
    proxy.node.is_down = False
    assert patient.read() == b":1\r\n"


def test_the_proxys_own_calls_do_not_pile_up_and_tell_why_nothing_answers():
    proxy = ModelProxy()
    upstreams = proxy.clients.upstreams

    def run(seconds):
        for _ in range(int(seconds)):
            upstreams.sweep()
            proxy.run(1)

    proxy.node.is_down = True
    run(10 * OWN_SECONDS)
    assert calls(proxy) <= 2
    assert "refused" in upstreams.trouble
    proxy.node.is_down = False
    run(2 * OWN_SECONDS)
    assert not upstreams.trouble
