"""What clients may make a node hold or do, alone and all together (bad inputs 16-19, 27-29)."""

from __future__ import annotations

import asyncio
from functools import lru_cache

import pytest

from balsadb.daemon import event_log
from balsadb.protocol.reply import OK
from balsadb.resp.decode import encode_command
from balsadb.server.clients.dispatch import command_group
from balsadb.server.clients.dispatch.command_group import names_of
from balsadb.server.clients.net import connection, memory_limit, scheduler, timeouts
from balsadb.server.clients.net.client_input import (
    DEFERRED_SLICE_BYTES,
    INPUT_SLICE_BYTES,
    SLICE_COMMANDS_MIN,
)
from balsadb.server.clients.net.flow_control import FULL_MS_MAX, STUCK_MS_MAX, UNSENT_BYTES_HIGH
from balsadb.server.clients.net.scheduler import TURN_COMMANDS_MAX, TURN_RESUMES_MAX
from server.client_rig import Rig

REFUSED = b"-ERR max number of clients reached\r\n"
PINGS = b"PING\r\n" * 10_000
"""Much more than one turn takes of a client that had to wait."""
MIB = 1024 * 1024


@pytest.fixture(autouse=True)
def time_enough(monkeypatch):
    """Bounds in time are for a node; here they would make a busy machine decide what happens."""
    monkeypatch.setattr(scheduler, "TURN_INPUT_SECONDS_MAX", 60.0)
    monkeypatch.setattr(scheduler, "TURN_OUTPUT_SECONDS_MAX", 60.0)
    monkeypatch.setattr(command_group, "LOCAL_NS_MAX", 10**12)


def exhaust(rig: Rig) -> None:
    """Let others have had this turn."""
    turns = rig.registry.scheduler
    turns.commands_processed = turns.commands_processed_max + TURN_COMMANDS_MAX


# ------------------------------------------------------------------------------ how many


def test_an_address_may_have_so_many_clients_and_another_one_as_many_again():
    rig = Rig(clients_per_address_max=2)
    first = [rig.connect("10.0.0.1") for _ in range(3)]
    assert [transport.closed for _, transport in first] == [False, False, True]
    assert first[2][1].sent == REFUSED
    assert not rig.connect("10.0.0.2")[1].closed


def test_a_client_that_left_makes_room_for_another_one_of_its_address():
    rig = Rig(clients_per_address_max=1)
    for _ in range(3):
        client, transport = rig.connect("10.0.0.1")
        assert not transport.closed
        refused, its = rig.connect("10.0.0.1")
        assert its.closed
        refused.connection_lost(None)  # it never counted, so its end changes nothing
        assert rig.connect("10.0.0.1")[1].closed
        client.connection_lost(None)


def test_clients_of_one_address_are_not_counted_unless_that_is_asked_for():
    rig = Rig()
    assert not any(rig.connect("10.0.0.1")[1].closed for _ in range(50))


# ------------------------------------------------------------------------------ for how long


def test_a_client_that_says_nothing_is_closed_after_the_time_that_was_set():
    rig = Rig(idle_ms_max=60_000)
    _, silent = rig.connect()
    talking, other = rig.connect()
    for second in range(4):
        rig.replica.wall_ms += 20_000
        talking.data_received(b"PING\r\n")
        rig.pass_time(20_000)
        assert silent.closed == (second == 3)
    rig.pass_time(20_000)
    assert not other.closed
    assert silent.closed


def test_a_client_that_waits_for_an_answer_is_not_idle():
    rig = Rig(idle_ms_max=1_000)
    client, transport = rig.connect()
    client.data_received(b"GET k\r\n")
    for _ in range(5):
        rig.pass_time(2_000)
    assert not transport.closed


def test_no_client_is_closed_for_being_idle_by_default():
    rig = Rig()
    _, transport = rig.connect()
    for _ in range(3):
        rig.pass_time(10**9)
    assert not transport.closed


def test_a_sweep_looks_only_at_clients_that_may_hold_something():
    """There may be ten thousand others."""
    rig = Rig()
    for _ in range(5):
        rig.connect()
    talking, begun = rig.connect(kernel_bytes=100)[0], rig.connect()[0]
    talking.data_received(b"PING\r\n")
    begun.data_received(b"*1\r\n")
    rig.registry.flush()
    looked_at = rig.registry.sweeper.to_check()
    assert set(looked_at) == {talking, begun}
    rig.registry.sweeper.sweep(looked_at)
    assert rig.registry.sweeper.to_check() == [begun]


def test_a_command_that_comes_byte_by_byte_is_given_up_although_something_always_comes():
    """27: slowloris."""
    rig = Rig()
    client, transport = rig.connect()
    for byte in b"*2\r\n$3\r\nGET\r\n$9\r\nabcdefgh":
        if transport.closed:
            break
        client.data_received(bytes([byte]))
        rig.pass_time(STUCK_MS_MAX // 10)
    assert transport.closed


def test_a_client_that_finishes_its_commands_slowly_is_kept():
    rig = Rig()
    client, transport = rig.connect()
    for _ in range(5):
        client.data_received(b"*1\r\n$4\r\nPI")
        rig.pass_time(STUCK_MS_MAX // 2)
        client.data_received(b"NG\r\n")
        rig.registry.flush()
        rig.pass_time(STUCK_MS_MAX)
    assert not transport.closed


def test_a_client_that_does_not_read_is_closed_and_one_that_reads_in_time_is_not():
    """17."""
    rig = Rig()
    (idle, its), (slow, other) = rig.connect(), rig.connect()
    for client in (idle, slow):
        client.data_received(b"GET k\r\n")
    rig.answer(bytes(UNSENT_BYTES_HIGH + 1))
    rig.pass_time(STUCK_MS_MAX // 2)
    other.read_all()
    rig.pass_time(STUCK_MS_MAX)
    assert its.closed
    assert not other.closed


# ------------------------------------------------------------------------------ how much


def test_a_little_that_thousands_do_not_read_counts_as_well(monkeypatch):
    """Each is far from the bound at which a client counts as one that does not read."""
    monkeypatch.setattr(memory_limit, "BUFFERED_BYTES_MAX", 10 * UNSENT_BYTES_HIGH // 2)
    rig = Rig()
    clients = [rig.connect() for _ in range(20)]
    for client, _ in clients:
        client.data_received(b"GET k\r\n")
    rig.answer(bytes(UNSENT_BYTES_HIGH // 2))
    assert not any(transport.closed for _, transport in clients)
    rig.pass_time(1_000)
    assert sum(transport.closed for _, transport in clients) == 11
    assert rig.registry.buffers.total_bytes <= memory_limit.BUFFERED_BYTES_MAX


def test_values_that_wait_unencoded_count_each_once(monkeypatch):
    """A client that asks for many values and reads none keeps them in memory."""
    monkeypatch.setattr(memory_limit, "BUFFERED_BYTES_MAX", 20 * MIB)
    rig = Rig()
    (same, its), (many, other) = rig.connect(), rig.connect()
    value = bytes(MIB)
    for client, reply in ((same, value), (many, lambda: bytes(MIB))):
        for _ in range(40):
            client.data_received(b"GET k\r\n")
        rig.answer(reply)
    assert not its.closed, "forty references to one value are one value"
    assert other.closed


def test_the_greatest_loses_its_command_and_the_others_stay(monkeypatch):
    monkeypatch.setattr(memory_limit, "BUFFERED_BYTES_MAX", MIB)
    monkeypatch.setattr(memory_limit, "LARGEST_FACTOR", 0)
    rig = Rig()
    small = [rig.connect() for _ in range(10)]
    for client, _ in small:
        client.data_received(b"*2\r\n$3\r\nGET\r\n$50000\r\n" + bytes(10_000))
    great, its = rig.connect()
    great.data_received(b"*2\r\n$3\r\nGET\r\n$7000000\r\n" + bytes(INPUT_SLICE_BYTES - 50))
    for _ in range(70):
        great.data_received(bytes(INPUT_SLICE_BYTES))
    assert great.buffered_bytes < 1_000
    assert all(client.buffered_bytes > 10_000 for client, _ in small)
    assert not its.closed
    assert rig.registry.buffers.total_bytes < 11 * 50_000


# ------------------------------------------------------------------------------ in which turn


@pytest.mark.slow
def test_a_turn_takes_so_many_commands_and_the_rest_has_its_turn_later():
    """Rule B1: the other servers are heard between turns."""
    rig = Rig()
    clients = [rig.connect(kernel_bytes=10**9) for _ in range(8)]
    for client, _ in clients:
        client.data_received(PINGS)
    slice_max = INPUT_SLICE_BYTES // 6 + 1
    slice_late_max = DEFERRED_SLICE_BYTES // 6 + 1
    taken = rig.registry.scheduler.commands_processed
    assert taken <= TURN_COMMANDS_MAX + slice_max
    turns = 0
    while not all(transport.reading for _, transport in clients):
        assert rig.wakes, "a client waits, and nothing brings the next turn"
        before, rig.wakes = rig.registry.scheduler.commands_processed, 0
        rig.registry.flush()
        assert rig.registry.scheduler.commands_processed - before <= TURN_COMMANDS_MAX + slice_late_max
        turns += 1
        assert turns < 10_000
    rig.registry.flush()
    for _, transport in clients:
        assert transport.sent == b"+PONG\r\n" * 10_000
    assert turns >= 8 * 10_000 // (TURN_COMMANDS_MAX + slice_max)


@pytest.mark.slow
@pytest.mark.parametrize(("data", "turns"), [(b"PING\r\n", 3), (b"PING\r\n" + b" " * 600, 5)])
def test_a_client_that_sends_little_is_not_kept_waiting_by_clients_that_send_much(data, turns):
    rig = Rig()
    flood = [rig.connect(kernel_bytes=10**9) for _ in range(40)]
    for client, _ in flood:
        client.data_received(PINGS)
    client, transport = rig.connect()
    client.data_received(data)
    for _ in range(turns):
        rig.registry.flush()
    assert transport.sent == b"+PONG\r\n"
    assert not any(its.reading for _, its in flood), "the flood is not over, and others were answered"
    assert not any(its.closed for _, its in flood)


@pytest.mark.slow
def test_every_client_that_waits_has_its_share_before_another_one_has_two():
    rig = Rig()
    clients = [rig.connect(kernel_bytes=10**9) for _ in range(30)]
    exhaust(rig)
    for client, _ in clients:
        client.data_received(PINGS)
    for _ in range(20):
        rig.registry.flush()
        shares = [len(transport.sent) for _, transport in clients]
        share = (DEFERRED_SLICE_BYTES // 6 + 1) * len(b"+PONG\r\n")
        assert max(shares) - min(shares) <= 2 * share


def test_a_crowd_of_pipelines_is_answered_in_few_writes():
    rig = Rig()
    clients = [rig.connect(kernel_bytes=10**9) for _ in range(200)]
    exhaust(rig)
    for client, _ in clients:
        client.data_received(b"ECHO %b\r\n" % (b"v" * 100) * 2 * SLICE_COMMANDS_MIN)
    rig.registry.flush()
    rig.registry.flush()
    answered = {transport.sent.count(b"$") for _, transport in clients} - {0}
    assert SLICE_COMMANDS_MIN <= min(answered) < 2 * SLICE_COMMANDS_MIN


def test_one_client_that_waits_alone_uses_all_of_its_turns():
    rig = Rig()
    client, transport = rig.connect(kernel_bytes=10**9)
    client.data_received(PINGS * 2)
    for _ in range(3):
        rig.registry.flush()
    assert transport.sent == b"+PONG\r\n" * 20_000


def test_input_that_takes_long_has_so_much_time_of_a_turn_and_the_rest_waits(monkeypatch):
    monkeypatch.setattr(scheduler, "TURN_INPUT_SECONDS_MAX", 0.0)
    rig = Rig()
    clients = [rig.connect(kernel_bytes=10**9) for _ in range(3)]
    for client, _ in clients:
        client.data_received(b"PING\r\n" * 4_000)
    assert rig.registry.scheduler.commands_processed == 0
    turns = 0
    while not all(transport.sent == b"+PONG\r\n" * 4_000 for _, transport in clients):
        assert rig.wakes, "a client waits, and nothing brings the next turn"
        rig.wakes = 0
        rig.registry.flush()
        turns += 1
    assert turns >= 3 * 4_000 * 6 // DEFERRED_SLICE_BYTES, "each turn takes one slice of one client"


def test_the_time_that_input_took_in_one_turn_is_no_part_of_the_next_one(monkeypatch):
    """Else what sixty tasks of one Clerk send together is now and then left for later."""
    monkeypatch.setattr(scheduler, "TURN_INPUT_SECONDS_MAX", 0.010)
    now = 1.0
    monkeypatch.setattr(scheduler, "perf_counter", lambda: now)
    rig = Rig()
    client, _ = rig.connect(kernel_bytes=10**9)
    for turn in range(1, 4):
        client.data_received(b"PING\r\n" * 4_000)
        assert rig.registry.scheduler.commands_processed == turn * 4_000
        rig.registry.flush()
        now += 1.0


def test_many_that_send_little_wait_for_the_next_turn_too():
    rig = Rig()
    clients = [rig.connect() for _ in range(3 * TURN_COMMANDS_MAX // 80)]
    for client, _ in clients:
        client.data_received(b"PING\r\n" * 80)
    assert rig.registry.scheduler.commands_processed <= 2 * TURN_COMMANDS_MAX + 80
    turns = 0
    while not all(transport.sent == b"+PONG\r\n" * 80 for _, transport in clients):
        rig.registry.flush()
        turns += 1
        assert turns < 1_000


def test_only_so_many_that_had_to_wait_are_read_again_in_one_turn():
    rig = Rig()
    clients = [rig.connect() for _ in range(3 * TURN_RESUMES_MAX)]
    exhaust(rig)
    for client, _ in clients:
        client.data_received(b"PING\r\n")
    assert not any(transport.reading for _, transport in clients)
    reading = []
    for _ in range(5):
        rig.registry.flush()
        reading.append(sum(transport.reading for _, transport in clients))
    assert reading[0] <= TURN_RESUMES_MAX
    assert reading[-1] == len(clients)
    assert all(b - a <= TURN_RESUMES_MAX for a, b in zip([0, *reading], reading, strict=False))
    rig.registry.flush()
    assert all(transport.sent == b"+PONG\r\n" for _, transport in clients)


@pytest.mark.parametrize("size", [1, 7, 1_000, INPUT_SLICE_BYTES, 10**6])
def test_what_waits_is_answered_in_order_also_when_input_ends_meanwhile(size, monkeypatch):
    monkeypatch.setattr(connection, "INPUT_SLICE_BYTES", 50)
    rig = Rig()
    client, transport = rig.connect(kernel_bytes=10**9)
    stream = b"".join(b"ECHO %d\r\n" % number for number in range(400)) + b"*1\r\n$-7\r\nPING\r\n"
    for at in range(0, len(stream), size):
        exhaust(rig)
        client.data_received(stream[at : at + size])
    client.eof_received()
    for _ in range(2_000):
        rig.registry.flush()
    echoes = b"".join(b"$%d\r\n%d\r\n" % (len(str(number)), number) for number in range(400))
    assert transport.sent == echoes + b"-ERR Protocol error: invalid bulk length\r\n"
    assert transport.closed


def test_a_client_that_waits_for_its_turn_and_does_not_read_keeps_no_turn_busy():
    rig = Rig()
    client, transport = rig.connect()
    client.data_received(b"GET k\r\n" * 10_000)
    rig.answer(bytes(100))
    assert transport.reading, "it may write on before it reads"
    for _ in range(3):
        rig.registry.flush()
    rig.wakes = 0
    for _ in range(10):
        rig.registry.flush()
    assert rig.wakes == 0, "it waits for its client, and the node spins"
    while transport.unread:
        transport.read_all()
        rig.registry.flush()
        rig.answer(bytes(100))
    assert transport.sent == (b"$100\r\n" + bytes(100) + b"\r\n") * 10_000
    assert transport.reading


def test_a_sweep_ends_in_time_although_most_clients_left_meanwhile(monkeypatch):
    """Else those that stay are not looked at for minutes, and those that left stay in memory."""
    monkeypatch.setattr(timeouts, "SWEEP_SECONDS", 0.0)
    rig = Rig()
    clients = [rig.connect()[0] for _ in range(1_000)]

    async def sweep() -> None:
        rig.registry.sweeper._sweep()
        for client in clients[1:]:
            client.connection_lost(None)
        for _ in range(timeouts.SWEEP_PARTS - 1):
            rig.registry.sweeper._sweep()
        assert not rig.registry.sweeper._to_sweep

    asyncio.run(sweep())


def test_memory_is_given_back_when_clients_hold_much_less_than_before(monkeypatch):
    given_back = []
    monkeypatch.setattr(timeouts, "give_back", lambda: given_back.append(1))
    rig = Rig()
    greedy, _ = rig.connect()

    async def sweep() -> None:
        rig.registry.sweeper._to_sweep = []
        rig.registry.sweeper._sweep()
        await asyncio.get_running_loop().shutdown_default_executor()

    greedy.data_received(b"*2\r\n$3\r\nGET\r\n$8000000\r\n" + bytes(7_000_000))
    monkeypatch.setattr(timeouts, "GIVE_BACK_BYTES", 6_000_000)
    asyncio.run(sweep())
    assert not given_back
    greedy.connection_lost(None)
    for _ in range(2):
        asyncio.run(sweep())
    assert len(given_back) == 1


# ------------------------------------------------------------------------------ one bad item


@pytest.fixture
def told(monkeypatch) -> list[str]:
    messages: list[str] = []
    monkeypatch.setattr(
        event_log.event_log, "say", lambda event, level, **fields: messages.append(str(fields))
    )
    return messages


def test_a_client_is_not_blamed_for_a_command_that_the_node_has_stopped_reading():
    rig = Rig()
    client, transport = rig.connect()
    client.data_received(b"KEYS *\r\nGET a\r\n*2\r\n$3\r\nGET\r\n$9\r\nhalf")
    client._flow.start_stuck_timer(client)
    for _ in range(2):
        rig.pass_time(STUCK_MS_MAX + 1)
    assert not transport.closed


def test_a_question_of_the_node_itself_does_not_end_the_look_at_its_clients(told):
    """Every log-in but that of `default` asks one, and every backup."""
    rig = Rig()
    client, transport = rig.connect()
    answers = []
    rig.registry.confirm(answers.append)
    rig.answer(0)
    assert answers == [None]
    client.data_received(b"*2\r\n$3\r\nGET\r\n$9\r\nhalf")
    for _ in range(2):
        rig.pass_time(STUCK_MS_MAX + 1)
    assert transport.closed
    assert all("did not finish a command" in message for message in told)


@pytest.mark.parametrize("step", ["_check", "flush", "run_slice"])
def test_a_client_at_which_the_node_fails_is_closed_and_all_others_are_served(told, monkeypatch, step):
    rig = Rig()
    clients = [rig.connect() for _ in range(4)]
    bad = clients[1][0]
    owner = timeouts.Sweeper if step == "_check" else type(bad)
    real = getattr(owner, step)

    def fail(*arguments) -> None:
        if bad in arguments:
            raise LookupError("a bug")
        real(*arguments)

    monkeypatch.setattr(owner, step, fail)
    exhaust(rig)
    for client, _ in clients:
        client.data_received(b"PING\r\n")
    for _ in range(4):
        rig.registry.flush()
    rig.pass_time(1)
    assert [transport.closed for _, transport in clients] == [False, True, False, False]
    assert [bytes(transport.sent) for _, transport in clients if not transport.closed] == [b"+PONG\r\n"] * 3
    assert len(told) == 1
    assert "LookupError: a bug" in told[0]


# ------------------------------------------------------------------------------ pipelines


class Pipeline:
    """A client that writes all of its commands before it reads, and then takes so much at a time."""

    def __init__(self, rig: Rig, commands: list[list[bytes]]) -> None:
        self.rig = rig
        self.client, self.transport = rig.connect(kernel_bytes=200_000)
        self.stream = b"".join(map(encode_command, commands))
        self.at = 0

    @property
    def written(self) -> bool:
        return self.at >= len(self.stream)

    def go_on(self) -> None:
        if self.transport.closed:
            return
        if self.written:
            self.transport.read(1_000_000)
        elif self.transport.reading:
            self.client.data_received(self.stream[self.at : self.at + 250_000])
            self.at += 250_000


names = lru_cache(64)(names_of)


def answer_all(rig: Rig, value: bytes) -> None:
    """Let a turn go by in which everything that was asked is answered."""
    rig.turn(lambda request, at: value if names(request)[at] == b"GET" else OK)


VALUE = bytes(5_000)
PAIRS = [[b"SET", b"k", VALUE], [b"GET", b"k"]]
REPLIES = b"+OK\r\n$5000\r\n%b\r\n" % VALUE


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commands", "replies"),
    [(PAIRS * 3_000, REPLIES * 3_000), ([[b"GET", b"k"]] * 60_000, REPLIES[5:] * 60_000)],
    ids=["pairs", "300 MB of replies"],
)
def test_a_client_may_write_a_whole_pipeline_before_it_reads(commands, replies):
    rig = Rig()
    pipeline = Pipeline(rig, commands)
    most = turns = 0
    while len(pipeline.transport.sent) < len(replies):
        pipeline.go_on()
        answer_all(rig, VALUE)
        most = max(most, rig.registry.buffers.total_bytes)
        turns += 1
        assert turns < 10_000
    assert pipeline.transport.sent == replies
    assert most <= memory_limit.PIPELINE_BYTES_MAX + MIB


@pytest.mark.slow
def test_pipelines_of_many_clients_wait_for_each_other():
    rig = Rig()
    pipelines = [Pipeline(rig, PAIRS * 2_400) for _ in range(12)]
    most = turns = 0
    while any(len(pipeline.transport.sent) < 2_400 * len(REPLIES) for pipeline in pipelines):
        for pipeline in pipelines:
            pipeline.go_on()
        answer_all(rig, VALUE)
        most = max(most, rig.registry.buffers.total_bytes)
        turns += 1
        assert turns < 10_000
    assert not any(pipeline.transport.closed for pipeline in pipelines)
    assert memory_limit.PIPELINES_BYTES_HIGH // 2 < most <= memory_limit.BUFFERED_BYTES_MAX


def test_a_pipeline_without_an_end_has_one(told):
    rig = Rig()
    pipeline = Pipeline(rig, PAIRS * 8_000)
    for _ in range(1_000):
        pipeline.go_on()
        answer_all(rig, VALUE)
    assert not pipeline.transport.reading
    assert not pipeline.written
    assert rig.registry.buffers.total_bytes <= memory_limit.PIPELINE_BYTES_MAX + MIB
    rig.pass_time(FULL_MS_MAX + 1)
    assert pipeline.transport.closed
    assert "it wrote commands and read no replies" in told[0]


def test_a_client_that_reads_slowly_is_not_one_that_does_not_read():
    rig = Rig()
    client, transport = rig.connect()
    client.data_received(b"GET k\r\n")
    rig.answer(bytes(10 * MIB))
    for _ in range(50):
        transport.read(100_000)
        rig.registry.flush()
        rig.pass_time(STUCK_MS_MAX - 1)
        assert not transport.closed
    rig.pass_time(STUCK_MS_MAX + 1)
    rig.pass_time(STUCK_MS_MAX + 1)
    assert transport.closed
