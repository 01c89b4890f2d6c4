"""Clients that half-close or give up, and a proxy that stops, at exact moments of an outage."""

from math import inf

import pytest

from balsadb.client.core.call import Call
from balsadb.client.core.spread.whole import Whole, limit_sending
from balsadb.client.protocol.encoding import NOTHING, Kind
from proxy.model_proxy import LAG_SECONDS, TIMEOUT, ModelProxy
from proxy.wire import encoded

QUEUED_WRITE = "SCAN 0", "INCRBY n 1"


@pytest.fixture(params=[inf, TIMEOUT], ids=["default", "with a timeout"])
def proxy(request):
    return ModelProxy(timeout=request.param)


@pytest.fixture(params=[inf, TIMEOUT], ids=["default", "with a timeout"])
def writer(proxy):
    """A client whose own connection has a session."""
    program = proxy.connect()
    program.ask("SET a 1", "SET b 1")
    return program


def leave_in_outage(proxy, program, data):
    proxy.node.is_down = True
    program.client.feed(data)
    proxy.run(0.6)
    program.client.end()


def test_a_client_that_half_closes_in_a_failover_gets_all_replies(proxy):
    program = proxy.connect()
    leave_in_outage(proxy, program, encoded(*QUEUED_WRITE))
    proxy.run(1)
    proxy.node.is_down = False
    assert program.read().endswith(b":1\r\n")


def test_what_is_queued_behind_a_late_reply_is_dropped_once_its_client_has_given_up(proxy):
    program = proxy.connect()
    program.ask(*QUEUED_WRITE)
    proxy.node.is_slow = True
    assert not program.ask("SCAN 0", "INCRBY n 1", "SCAN 0", "INCRBY n 1", seconds=1)
    program.client.end()
    proxy.node.is_slow = False
    proxy.node.is_down = True
    proxy.run(5)
    proxy.node.is_down = False
    proxy.run(5)
    assert proxy.node.data[b"n"] == b"1"
    assert program.client.is_closed


@pytest.mark.parametrize("later", [["QUIT"], ["PING"] * 8], ids=["goodbye", "steady traffic"])
@pytest.mark.parametrize("command", ["INCRBY n 1", "BLPOP jobs 0"])
def test_further_input_does_not_hide_that_a_client_has_waited(proxy, writer, command, later):
    proxy.node.data[b"jobs"] = b"job"
    proxy.node.is_slow = True
    writer.client.feed(encoded(command))
    for one in later:
        proxy.run(0.8 / len(later))
        writer.client.feed(encoded(one))
    writer.client.end()
    proxy.node.is_slow = False
    assert proxy.connect().ask("INCRBY n 1", seconds=8)
    assert (proxy.node.data[b"n"], proxy.node.data.get(b"jobs")) == (b"1", b"job")


@pytest.mark.parametrize("last", ["RESET", "HEARTBEAT", "MULTI"])
def test_the_writes_of_a_finished_pipeline_are_forgotten(proxy, writer, last):
    assert writer.ask("INCRBY n 1", last).count(b"\r\n") == 2
    leave_in_outage(proxy, writer, encoded("GET a"))
    proxy.node.is_down = False
    assert proxy.connect().ask("INCRBY n 1", seconds=2) == b":2\r\n"


@pytest.mark.parametrize("is_write_answered", [False, True])
def test_a_stopping_proxy_answers_an_open_transaction_behind_a_write(proxy, writer, is_write_answered):
    proxy.node.is_slow = True
    replies = writer.ask("INCRBY n 1", "MULTI", "INCRBY m 1", seconds=0.5 + LAG_SECONDS * is_write_answered)
    writer.client.fail_writes()
    first, *rest = (replies + writer.read(0.1)).splitlines()
    assert first.startswith(b":1" if is_write_answered else b"-UNKNOWN")
    assert [reply.split()[0] for reply in rest] == [b"-CLUSTERDOWN"] * 2


def test_a_waiting_client_tries_less_often_in_a_long_outage(proxy):
    proxy.node.is_down = True
    proxy.connect().ask("GET a", seconds=5)
    before = proxy.clients.upstreams.moves
    proxy.run(20)
    assert 15 <= proxy.clients.upstreams.moves - before <= 40


def test_a_limit_on_sending_reaches_the_parts_of_a_divided_call():
    call, *parts = (Call(NOTHING, Kind.READ, TIMEOUT) for _ in range(3))
    limit_sending(Whole(call, parts, list).call, 3.0)
    assert [part.send_by for part in parts] == [3.0, 3.0]


def test_a_failed_set_up_shortens_no_other():
    proxy = ModelProxy(timeout=TIMEOUT)
    first, second = proxy.connect(), proxy.connect()
    proxy.node.is_down = True
    assert first.ask("CLIENT SETNAME a", seconds=TIMEOUT + 1).startswith(b"-LOADING")
    assert not second.ask("CLIENT SETNAME b", seconds=TIMEOUT - 1)


@pytest.mark.parametrize(("cut", "pause"), [(0, 0), (20, 0.5)])
def test_a_stopping_proxy_takes_the_rest_of_a_pipeline(proxy, cut, pause):
    program = proxy.connect()
    command = encoded("INCRBY n 1")
    program.client.feed(command + command[:cut])
    program.client.stop_when_idle()
    proxy.run(pause)
    program.client.feed(command[cut:])
    assert program.read() == b":1\r\n:2\r\n"
    assert program.client.is_closed


@pytest.mark.parametrize("rest", [[], ["SET a x"], [f"SET a {'x' * 5000}"]], ids=["one", "two", "large"])
def test_a_stopping_proxy_delays_no_reply(proxy, rest):
    """A client with a short timeout would send the write to the next proxy."""
    program = proxy.connect()
    program.client.feed(encoded("INCRBY n 1", *rest))
    program.client.stop_when_idle()
    assert program.read(0.05) == b":1\r\n" + b"+OK\r\n" * len(rest)
    assert program.client.is_closed


@pytest.mark.parametrize("rest", [["INCRBY m 1"], ["MULTI", "INCRBY m 1", "EXEC"], ["INCRBY m 1"] * 5000])
@pytest.mark.parametrize("pause", [0, 3])
def test_a_stopping_proxy_answers_all_commands_behind_a_write(proxy, rest, pause):
    program = proxy.connect()
    program.ask("INCRBY n 1", "SCAN 0")
    proxy.node.is_slow = True
    assert not program.ask("INCRBY n 1", "SCAN 0", *rest)
    program.client.stop()
    program.client.refuse_queued()
    proxy.run(pause)
    program.client.fail_writes()
    received = program.read(5)
    assert received.startswith(b":2" if pause else b"-UNKNOWN")
    assert received.count(b"-CLUSTERDOWN") == len(rest) + (not pause)
    assert b"m" not in proxy.node.data
    assert program.client.is_closed


@pytest.mark.parametrize("commands", [["INCRBY n 1"], ["INCRBY n 1"] * 2, ["MULTI", "INCRBY n 1", "EXEC"]])
@pytest.mark.parametrize("is_sent", [False, True])
def test_a_stopping_proxy_leaves_only_unsent_writes_to_be_resent(proxy, commands, is_sent):
    program = proxy.connect()
    program.ask(*commands)
    proxy.node.is_slow = True
    proxy.node.is_down = not is_sent
    assert not program.ask(*commands)
    program.client.fail_writes()
    assert program.read(0).count(b"-UNKNOWN") == is_sent * commands.count("INCRBY n 1")
    assert program.client.is_closed == is_sent
    assert not program.read(5)


@pytest.mark.parametrize(("first", "errors"), [("INCRBY n 1", 2), ("BLPOP jobs 0", 2), ("GET a", 0)])
def test_a_stopping_proxy_answers_a_blocking_command_behind_a_write(proxy, first, errors):
    proxy.node.data[b"jobs"] = b"job"
    program = proxy.connect()
    program.client.feed(encoded(first, "BLPOP none 0", "INCRBY m 1"))
    program.client.stop_when_idle()
    assert program.read().count(b"-CLUSTERDOWN") == errors
    assert b"m" not in proxy.node.data
    assert program.client.is_closed


def test_a_worker_that_blocks_after_the_reply_to_its_write_gets_no_error(proxy):
    program = proxy.connect()
    assert program.ask("INCRBY n 1", f"SET a {'x' * 5000}", seconds=0.1) == b":1\r\n+OK\r\n"
    program.client.feed(encoded("BLPOP none 0"))
    program.client.stop_when_idle()
    assert not program.read()
    assert program.client.is_closed
