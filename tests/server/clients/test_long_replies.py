"""A connection sends a long reply as its client reads, and receives commands of any allowed size."""

from __future__ import annotations

import pytest

from balsadb.protocol.errors import ViewClosed
from balsadb.protocol.reply import Streamed
from balsadb.resp.decode import encode_command
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.net import memory_limit, scheduler
from server.client_rig import Rig

CHUNK = [b"x" * 100] * 1_000


def test_a_streamed_reply_is_produced_as_the_client_reads_and_keeps_its_place():
    rig, numbers = Rig(), iter(range(100))
    connection, transport = rig.connect()
    connection.data_received(b"GET a\r\nLRANGE l 0 -1\r\nPING\r\nGET b\r\n")
    replies = [b"a", Streamed([], 100_000, (CHUNK for _ in numbers)), b"b"]
    rig.turn(lambda request, at: replies[at])
    for _ in range(5):
        rig.registry.flush()
    assert numbers.__length_hint__() > 95
    while connection.awaits_answers:
        transport.read_all()
        rig.registry.flush()
    assert transport.sent == b"$1\r\na\r\n" + encode_reply(CHUNK * 100, False) + b"+PONG\r\n$1\r\nb\r\n"


def test_beyond_the_memory_limit_an_unfinished_command_gets_an_error_and_keeps_its_connection(monkeypatch):
    monkeypatch.setattr(memory_limit, "BUFFERED_BYTES_MAX", 100_000)
    rig, command = Rig(), encode_command([b"SET", b"k", bytes(200_000)])
    clients = [rig.connect() for _ in range(3)]
    for data in command[:10_000], command[10_000:-10], command[-10:]:
        for connection, _ in clients:
            connection.data_received(data)
    rig.answer(b"done")
    assert sorted(bytes(transport.sent[:9]) for _, transport in clients) == [b"$4\r\ndone\r"] * 2 + [
        b"-TRYAGAIN"
    ]
    assert not any(transport.closed for _, transport in clients)


@pytest.mark.parametrize(("stored", "element"), [(1_000_000, 100_000), (0, 1_000_000)], ids=["keys", "range"])
def test_unread_streamed_replies_count_towards_the_memory_limit(monkeypatch, stored, element):
    monkeypatch.setattr(memory_limit, "BUFFERED_BYTES_MAX", 2_000_000)
    rig = Rig()
    clients = [rig.connect() for _ in range(6)]
    for connection, _ in clients:
        connection.data_received(b"KEYS *\r\n")
        rig.answer(Streamed([], 2, ([bytes(element)] for _ in range(2)), stored))
        rig.registry.flush()
    assert [transport.closed for _, transport in clients] == [True] * 3 + [False] * 3


def test_a_streamed_reply_of_short_elements_is_produced_a_chunk_at_a_time(monkeypatch):
    monkeypatch.setattr(scheduler, "TURN_OUTPUT_SECONDS_MAX", 0.0)
    rig, numbers, chunk = Rig(), iter(range(100)), [b"12345"] * 1_000
    connection, transport = rig.connect()
    connection.data_received(b"LRANGE l 0 -1\r\n")
    rig.answer(Streamed([], 100_000, (chunk for _ in numbers)))
    assert numbers.__length_hint__() >= 98
    for _ in range(100):
        transport.read_all()
        rig.registry.flush()
    assert transport.sent == encode_reply(chunk * 100, False)


def test_a_client_whose_read_view_is_closed_is_dropped_with_a_reason(capfd):
    def chunks():
        yield CHUNK
        raise ViewClosed("a snapshot has replaced the state")

    rig = Rig()
    connection, transport = rig.connect()
    connection.data_received(b"LRANGE l 0 -1\r\n")
    rig.answer(Streamed([], 2_000, chunks()))
    transport.read_all()
    rig.registry.flush()
    assert transport.closed
    (line,) = capfd.readouterr().err.splitlines()
    assert "event=client-closed" in line
    assert "a snapshot has replaced the state" in line
