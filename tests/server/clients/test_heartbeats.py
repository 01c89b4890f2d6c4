"""HEARTBEAT: a connection that waits hears from its node, between whole replies; an idle one does not."""

from __future__ import annotations

import re
from types import SimpleNamespace

import pytest

from balsadb.kv.apply.permissions import Permissions
from balsadb.protocol.reply import OK
from balsadb.server.clients.net.connection import OUTPUT_BYTES_HIGH
from balsadb.server.clients.net.cut_off import PLAIN_SWEEPS
from server.client_rig import Rig


@pytest.fixture
def server():
    return Rig()


def connect(server, **options):
    """Return a connection with heartbeats, its transport with nothing sent, and the bytes of a heartbeat."""
    connection, transport = server.connect(**{"kernel_bytes": 1 << 30, **options})
    connection.data_received(b"HEARTBEAT\r\n")
    server.registry.flush()
    found = re.fullmatch(rb"\$\d+\r\n(HEARTBEAT [0-9a-f]{16})\r\n", bytes(transport.sent))
    transport.sent.clear()
    transport.read_all()
    return connection, transport, b"-%b\r\n" % found[1]


@pytest.mark.parametrize(
    "sent",
    [
        b"GET a\r\n",
        b"BLPOP a 0\r\n",
        b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1000000\r\nbegun",
        b"CLIENT PAUSE 100000\r\nSET a 1\r\n",
        b"SUBSCRIBE a\r\n",
        b"CLIENT TRACKING ON\r\n",
        b"MONITOR\r\n",
    ],
)
def test_a_connection_that_waits_gets_a_heartbeat_in_each_interval(server, sent):
    connection, transport, beat = connect(server)
    server.beat()
    assert not server.registry.heartbeats.connections()
    connection.data_received(sent)
    server.registry.flush()
    transport.sent.clear()
    server.beat()
    server.registry.heartbeats.sweep(server.replica.now_ms)
    server.beat()
    assert transport.sent == 2 * beat


def test_a_connection_that_is_not_read_gets_heartbeats(server):
    connection, transport, beat = connect(server)
    connection.throttle()
    server.beat()
    assert transport.sent == beat


def test_no_heartbeat_follows_the_last_reply(server):
    connection, transport, _ = connect(server)
    server.beat()
    connection.data_received(b"SET a 1\r\n")
    server.answer(OK)
    server.beat()
    assert transport.sent == b"+OK\r\n"


def test_no_heartbeat_precedes_the_reply_that_tells_its_text(server):
    connection, transport = server.connect(kernel_bytes=1 << 30)
    connection.data_received(b"SET a 1\r\n")
    connection.data_received(b"HEARTBEAT\r\nGET a\r\n")
    server.beat()
    assert not transport.sent


def test_heartbeats_begin_although_a_command_sent_with_the_request_for_them_is_slow(server):
    connection, transport = server.connect(kernel_bytes=1 << 30)
    connection.data_received(b"HEARTBEAT\r\nGET a\r\n")
    server.registry.flush()
    server.beat()
    assert len(server.requests) == 1
    assert re.fullmatch(rb"\$\d+\r\n(.*)\r\n-\1\r\n", bytes(transport.sent))


def test_no_heartbeat_lands_inside_a_reply(server):
    connection, transport, beat = connect(server)
    connection.data_received(b"LRANGE a 0 -1\r\nLRANGE a 0 -1\r\n")
    element = bytes(OUTPUT_BYTES_HIGH // 4)
    [request] = server.requests
    request.replies = [[element] * 20] * 2
    for _ in range(20):
        connection.flush()
        server.beat()
    reply = b"*20\r\n" + b"$%d\r\n%b\r\n" % (len(element), element) * 20
    assert bytes(transport.sent).replace(reply, b"").replace(beat, b"") == b""


def test_heartbeats_do_not_pile_up_for_a_client_that_does_not_read(server):
    connection, transport, beat = connect(server, kernel_bytes=0)
    connection.data_received(b"BLPOP a 0\r\n")
    for _ in range(5):
        server.beat()
    assert transport.sent == beat


def test_reset_turns_heartbeats_off(server):
    connection, transport, _ = connect(server)
    connection.data_received(b"RESET\r\n")
    connection.data_received(b"GET a\r\n")
    server.registry.flush()
    server.beat()
    assert transport.sent == b"+RESET\r\n"


def test_heartbeat_is_refused_in_a_transaction_and_hidden_from_monitors(server):
    monitor, seen = server.connect()
    monitor.data_received(b"MONITOR\r\n")
    connection, transport, _ = connect(server)
    assert seen.sent == b"+OK\r\n"
    connection.data_received(b"MULTI\r\nHEARTBEAT\r\n")
    server.registry.flush()
    assert b"not allowed inside a transaction" in transport.sent


def test_a_user_without_permissions_may_ask_for_heartbeats():
    assert Permissions(b"ada", [], []).refuse([b"heartbeat"], 0) is None


def test_a_command_that_the_node_had_no_memory_for_stops_the_later_ones(server):
    connection, _, _ = connect(server)
    connection.data_received(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100000\r\n" + bytes(50_000))
    assert connection.shed_command()
    connection.data_received(bytes(50_000) + b"\r\nSET b 1\r\n")
    for _ in range(3):
        server.registry.flush()
    [request] = server.requests
    assert (request.order.gapless, request.order.refused_from) == (True, 1)
    connection.connection_lost(None)
    assert request.order.gapless


@pytest.mark.parametrize("sent", [b"SUBSCRIBE a\r\n", b"CLIENT TRACKING ON\r\n"])
def test_a_node_that_is_cut_off_closes_listeners_with_heartbeats_first(server, sent):
    clients = [connect(server)[:2], server.connect(kernel_bytes=1 << 30), connect(server)[:2]]
    for connection, _ in clients[:2]:
        connection.data_received(sent)
    server.answer(None)

    def closed(**contact: bool) -> list[bool]:
        server.replica.contact = SimpleNamespace(**contact)
        server.registry.cut_off.sweep()
        server.registry.flush()
        return [transport.closed for _, transport in clients]

    assert closed(cut_off=False, cut_off_for_long=False) == [False, False, False]
    assert closed(cut_off=True, cut_off_for_long=False) == [True, False, False]
    assert closed(cut_off=True, cut_off_for_long=True) == [True, True, False]


def test_a_node_that_stays_cut_off_also_closes_clients_that_block_later(server):
    server.replica.contact = SimpleNamespace(cut_off=True, cut_off_for_long=True)
    server.replica.queues = SimpleNamespace(is_blocked=lambda _: True, unblock=lambda *_: True)
    server.registry.cut_off.sweep()
    connection, transport = server.connect()
    connection.data_received(b"BLPOP a 0\r\n")
    for _ in range(PLAIN_SWEEPS):
        server.registry.cut_off.sweep()
    assert transport.closed
