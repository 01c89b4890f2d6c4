"""One client connection: replies in order, and bounds on what one client can make the node do or hold."""

from __future__ import annotations

import gc

import pytest

from balsadb.protocol.reply import ErrorReply, NullArray
from balsadb.replica.requests.request import RequestKind
from balsadb.resp.parser import CommandParser
from balsadb.server.clients.dispatch import command_group
from balsadb.server.clients.net import memory_limit, scheduler
from balsadb.server.clients.net.connection import OUTPUT_BYTES_HIGH
from balsadb.server.clients.net.flow_control import UNANSWERED_BYTES_MAX
from balsadb.server.clients.net.memory_limit import BUFFERED_BYTES_MAX
from balsadb.server.clients.net.scheduler import HEAVY_HELD_BYTES_HIGH, HELD_BYTES_HIGH, LIGHT_HELD_BYTES_HIGH
from server.client_rig import Rig


@pytest.fixture(autouse=True)
def time_enough(monkeypatch):
    """Bounds in time are for a node; here they would make a busy machine decide what happens."""
    monkeypatch.setattr(scheduler, "TURN_INPUT_SECONDS_MAX", 60.0)
    monkeypatch.setattr(scheduler, "TURN_OUTPUT_SECONDS_MAX", 60.0)


@pytest.fixture
def server():
    return Rig(clients_max=10)


def test_replies_that_the_client_does_not_read_are_not_encoded(server):
    """Each is a reference to a value in the database; encoded they would be copies, one for every command."""
    connection, transport = server.connect()
    for _ in range(50):
        connection.data_received(b"GET big\r\n")
    big = bytes(OUTPUT_BYTES_HIGH // 2)
    server.answer(big)
    assert len(transport.sent) < 3 * OUTPUT_BYTES_HIGH
    for _ in range(50):
        transport.read_all()
        server.registry.flush()
    assert transport.sent == b"$%d\r\n%b\r\n" % (len(big), big) * 50


@pytest.mark.parametrize(
    ("held", "size", "is_read"),
    [(HELD_BYTES_HIGH, 10, True), (HELD_BYTES_HIGH, 10_000, False), (LIGHT_HELD_BYTES_HIGH, 10, False)],
)
def test_an_overloaded_node_goes_on_reading_from_light_clients_up_to_a_limit(server, held, size, is_read):
    connection, transport = server.connect()
    server.replica.requests.held_bytes = held + 1
    connection.data_received(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n" % size)
    connection.data_received(bytes(size) + b"\r\n")
    assert transport.reading == is_read


def test_a_client_that_had_to_wait_is_read_again_although_the_node_was_overloaded_when_it_was_answered(
    server,
):
    connection, transport = server.connect()
    for key in (b"a", b"b"):
        connection.data_received(b"*3\r\n$3\r\nSET\r\n$1\r\n%b\r\n$%d\r\n" % (key, UNANSWERED_BYTES_MAX))
        connection.data_received(bytes(UNANSWERED_BYTES_MAX) + b"\r\n")
    assert not transport.reading
    server.replica.requests.held_bytes = HELD_BYTES_HIGH + 1  # others fill the node
    server.answer(1)
    assert not transport.reading
    server.replica.requests.held_bytes = 0
    server.registry.flush()
    server.answer(1)  # the second one came while the client was not read, and has waited until now
    server.registry.flush()
    assert transport.reading


def test_reads_with_many_arguments_leave_room_for_other_requests(server):
    server.replica.long_reads.share.contend()
    server.replica.requests.held_bytes = HEAVY_HELD_BYTES_HIGH + 1
    for name, count in (b"EXISTS", 20_000), (b"UNLINK", 20_000), (b"EXISTS", 1):
        connection, _ = server.connect()
        connection.data_received(b"*%d\r\n$6\r\n%b\r\n" % (count + 1, name) + b"$1\r\nk\r\n" * count)

    def submitted():
        for _ in range(500):
            server.registry.flush()
        return sorted((one.commands[0][0], len(one.commands[0]) - 1) for one in server.requests)

    assert submitted() == [(b"EXISTS", 1), (b"UNLINK", 20_000)]
    server.replica.requests.held_bytes = 0
    assert (b"EXISTS", 20_000) in submitted()


def test_reads_with_many_arguments_are_finished_one_after_another_when_memory_is_tight(server):
    server.replica.long_reads.share.contend()
    server.registry.buffers.total_bytes = BUFFERED_BYTES_MAX - 8 * 2**20
    for _ in range(20):
        connection, _ = server.connect()
        connection.data_received(b"*20001\r\n$6\r\nEXISTS\r\n" + b"$1\r\nk\r\n" * 20_000)
    for _ in range(5_000):
        server.registry.flush()
    assert len(server.requests) == 20


def test_many_commands_that_the_node_answers_by_itself_take_many_turns(server, monkeypatch):
    """Else one piece of input keeps all other clients waiting for as long as it can ask for."""
    monkeypatch.setattr(command_group, "LOCAL_NS_MAX", 0)
    connection, transport = server.connect()
    connection.data_received(b"".join(b"ECHO %d\r\n" % number for number in range(20)))
    assert not transport.reading
    turns = 0
    while not transport.reading:
        turns += 1
        server.registry.flush()
    assert turns >= 9
    server.registry.flush()
    assert transport.sent == b"".join(b"$%d\r\n%d\r\n" % (len(str(n)), n) for n in range(20))


def test_what_follows_in_line_waits_for_the_answers_before_it(server, monkeypatch):
    monkeypatch.setattr(command_group, "LOCAL_NS_MAX", 0)
    connection, transport = server.connect()
    connection.data_received(b"PING\r\nGET a\r\nPING\r\nGET b\r\nPING\r\nPING\r\n*1\r\n$-5\r\n")
    connection.eof_received()
    for _ in range(10):
        server.registry.flush()
    assert len(server.requests) == 1
    while server.requests:
        server.answer(None)
        for _ in range(10):
            server.registry.flush()
    nil, pong, error = b"$-1\r\n", b"+PONG\r\n", b"-ERR Protocol error: invalid bulk length\r\n"
    assert transport.sent == pong + nil + pong + nil + pong + pong + error
    assert transport.closed


def test_the_end_of_input_closes_only_after_all_that_was_read(server, monkeypatch):
    monkeypatch.setattr(command_group, "LOCAL_NS_MAX", 0)
    connection, transport = server.connect()
    connection.data_received(b"PING\r\n" * 6)
    connection.eof_received()
    while not transport.closed:
        server.registry.flush()
    assert transport.sent == b"+PONG\r\n" * 6


def test_a_command_is_answered_in_the_protocol_that_was_spoken_when_it_was_sent(server):
    connection, transport = server.connect()
    connection.data_received(b"GET a\r\nHELLO 3\r\nGET b\r\nHELLO 2\r\nGET c\r\n")
    while server.requests:
        server.answer(None)
        server.registry.flush()
    assert transport.sent.startswith(b"$-1\r\n%7\r\n")
    assert b"\r\n_\r\n*14\r\n" in transport.sent
    assert transport.sent.endswith(b"\r\n$-1\r\n")


def test_readonly_says_nothing_about_what_was_sent_before_it(server):
    connection, transport = server.connect()
    connection.data_received(b"GET a\r\nREADONLY\r\nGET b\r\nREADWRITE\r\nGET c\r\n")
    kinds = []
    while server.requests:
        kinds += [request.kind for request in server.requests]
        server.answer(b"1")
        server.registry.flush()
    assert kinds == [RequestKind.READ, RequestKind.STALE_READ, RequestKind.READ]
    assert transport.sent == b"$1\r\n1\r\n+OK\r\n$1\r\n1\r\n+OK\r\n$1\r\n1\r\n"


def test_an_unfinished_command_is_not_measured_with_every_byte_of_it(server, monkeypatch):
    measured = []
    real = CommandParser.buffered_bytes.fget

    def measure(parser):
        measured.append(parser)
        return real(parser)

    monkeypatch.setattr(CommandParser, "buffered_bytes", property(measure))
    connection, _ = server.connect()
    for byte in b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n":
        connection.data_received(bytes([byte]))
    assert connection.stuck_since_ms
    assert len(measured) <= 2


def test_one_client_too_many_is_told_so_and_closed(server):
    for _ in range(10):
        server.connect()
    _, transport = server.connect()
    assert transport.sent == b"-ERR max number of clients reached\r\n"
    assert transport.closed


VALUE = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$200000\r\n%b\r\n" % bytes(200_000)


@pytest.mark.parametrize(
    ("data", "room"),
    [(VALUE[:150_000], 700_000), (b"MULTI\r\n" + VALUE, 900_000)],
    ids=["unfinished", "MULTI"],
)
def test_clients_together_buffer_no_more_than_the_node_has_room_for(server, monkeypatch, data, room):
    """Each stays within its own bounds, but there may be thousands of them."""
    monkeypatch.setattr(memory_limit, "BUFFERED_BYTES_MAX", room)
    monkeypatch.setattr(memory_limit, "LARGEST_FACTOR", 0)
    clients = [server.connect() for _ in range(3)]
    for connection, _ in clients:
        connection.data_received(data)
    greedy, transport = server.connect()
    greedy.data_received(b"MULTI\r\n" + VALUE)
    greedy.data_received(VALUE)
    assert transport.closed
    assert not any(other.closed for _, other in clients)
    greedy.connection_lost(None)
    for connection, _ in clients:
        connection.connection_lost(None)
    assert server.registry.buffers.total_bytes == 0


def test_replies_that_are_not_read_count_as_buffered(server, monkeypatch):
    monkeypatch.setattr(memory_limit, "BUFFERED_BYTES_MAX", 7 * OUTPUT_BYTES_HIGH)
    monkeypatch.setattr(memory_limit, "LARGEST_FACTOR", 0)
    readers = [server.connect() for _ in range(4)]
    for connection, _ in readers:
        connection.data_received(b"GET k\r\n")
    server.answer(bytes(2 * OUTPUT_BYTES_HIGH))
    closed = [transport.closed for _, transport in readers]
    assert sum(closed) == 2
    for _, transport in readers:
        if not transport.closed:
            for _ in range(3):
                transport.read_all()
                server.registry.flush()
    assert server.registry.buffers.total_bytes == 0


def test_addresses_are_shown_as_they_are_written(server):
    for host, shown in (("10.0.0.1", "10.0.0.1:5"), ("fe80::1%eth0", "[fe80::1%eth0]:5")):
        state = server.connect(host)[0].state
        assert (state.address, state.local_address) == (shown, shown)


def test_a_closed_client_keeps_no_buffer_until_the_next_collection_of_garbage(server):
    connection, _ = server.connect()
    connection.data_received(VALUE[:150_000])
    connection.connection_lost(None)
    assert connection._input.parser.buffered_bytes == 0


@pytest.mark.slow
def test_a_client_that_has_left_leaves_no_garbage(server):
    """A full collection of garbage looks at thousands of other clients."""

    def come_and_go():
        connection, transport = server.connect()
        connection.data_received(b"SET a 1\r\nMULTI\r\nGET a\r\nWATCH b\r\n")
        server.answer(1)
        connection.data_received(b"GET a\r\n")
        connection.connection_lost(None)
        server.answer(1)
        del transport.protocol

    come_and_go()
    while gc.collect():  # the finalizers of earlier tests' garbage can make more
        pass
    come_and_go()
    assert gc.collect() == 0


def test_a_client_with_long_replies_leaves_others_their_turn(server, monkeypatch):
    monkeypatch.setattr(scheduler, "TURN_OUTPUT_SECONDS_MAX", 0.0)
    long = [server.connect(kernel_bytes=2**30) for _ in range(3)]
    other, answered = server.connect()
    for connection, _ in long:
        connection.data_received(b"GET big\r\n" * 40)
    other.data_received(b"GET big\r\n")
    big = bytes(OUTPUT_BYTES_HIGH // 2)
    server.answer(big)
    reply = b"$%d\r\n%b\r\n" % (len(big), big)
    assert answered.sent == reply
    sent = [len(transport.sent) for _, transport in long]
    assert max(sent) <= 4 * len(reply)
    turns = 1
    while min(sent) < 40 * len(reply):
        server.registry.flush()
        sent = [len(transport.sent) for _, transport in long]
        assert max(sent) - min(sent) <= 4 * len(reply), "one after the other"
        turns += 1
    assert turns > 20
    assert all(transport.sent == reply * 40 for _, transport in long)


def test_what_follows_a_watch_waits_for_its_versions_whether_it_comes_with_it_or_later(server):
    """Rule S7: an EXEC must not leave without the conditions of a WATCH before it."""
    for together in (True, False):
        connection, transport = server.connect()
        pieces = [b"WATCH k\r\n", b"MULTI\r\nSET k 1\r\nEXEC\r\n"]
        for piece in [b"".join(pieces)] if together else pieces:
            connection.data_received(piece)
        [request] = server.requests
        assert request.commands == [[b"RAFT.VERSIONS", b"k"]]
        server.answer([b"5:1"])
        [request] = server.requests
        assert request.commands == [[b"EXEC", b"1", b"k", b"5:1"], [b"SET", b"k", b"1"]]
        server.answer(NullArray())
        assert bytes(transport.sent) == b"+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n"
        assert transport.reading


def test_a_watch_among_other_commands_is_answered_in_its_place(server):
    connection, transport = server.connect()
    connection.data_received(b"GET a\r\nPING\r\nWATCH k\r\nPING\r\nUNWATCH\r\n")
    server.answer([b"5:1"])
    server.registry.flush()
    assert bytes(transport.sent) == b"*1\r\n$3\r\n5:1\r\n+PONG\r\n+OK\r\n+PONG\r\n+OK\r\n"


def test_errors_count_under_the_command_that_they_answer(server):
    connection, transport = server.connect()
    connection.data_received(b"SET a 1\r\nGET a\r\nMULTI\r\nINCR b\r\nEXEC\r\nNONSENSE\r\n")
    server.answer(ErrorReply(b"CLUSTERDOWN no leader"))
    connection.data_received(b"GET a\r\n")
    server.answer(ErrorReply(b"TRYAGAIN later"))
    connection.data_received(b"GET a\r\n")
    server.answer(b"value")
    assert server.registry.counts.failed == {
        (b"SET", b"CLUSTERDOWN"): 1,
        (b"GET", b"CLUSTERDOWN"): 1,
        (b"EXEC", b"CLUSTERDOWN"): 1,
        (b"GET", b"TRYAGAIN"): 1,
        (b"unknown", b"ERR"): 1,
    }
    assert transport.sent.count(b"-CLUSTERDOWN") == 3
