"""On a read view, long replies are streamed; elsewhere, a long read counts its work in advance (rule R6)."""

from __future__ import annotations

import pytest

from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.limits import CURRENT, Limits
from balsadb.protocol.reply import ErrorReply, Streamed
from kv.commands.test_backlogs import Machine

SIZE = 2_500
WHOLE = ["HGETALL h", "HKEYS h", "HVALS h", "SMEMBERS s", "LRANGE l 0 -1", "ZRANGE z 0 -1", "XRANGE x - +"]
PARTS = [
    "LRANGE l 70 -71",
    "ZRANGE z 3 -9 REV WITHSCORES",
    "ZREVRANGE z 0 0",
    "ZRANGEBYSCORE z 5 2000 WITHSCORES LIMIT 7 1500",
    "ZREVRANGEBYSCORE z 2000 5 LIMIT 7 1500",
    "ZREVRANGEBYLEX z + (m0100",
    "XREVRANGE x 2400 - COUNT 1300",
    "XRANGE x 17 + COUNT 1300",
    "KEYS *",
    "KEYS k*",
    "KEYS *7",
    "KEYS none*",
]
MOVED = ErrorReply(b"moved to a read view")


@pytest.fixture(scope="module")
def filled() -> Machine:
    machine = Machine(4)
    names = [f"m{number:04}" for number in range(SIZE)]
    machine.batch(
        "HSET h " + " ".join(f"{name} v{name}" for name in names),
        "ZADD z " + " ".join(f"{number} {name}" for number, name in enumerate(names)),
        "MSET " + " ".join(f"k{name} v" for name in names),
        "SADD s " + " ".join(names),
        "RPUSH l " + " ".join(names),
        *[f"XADD x {number + 1} f {name}" for number, name in enumerate(names)],
    )
    return machine


def read(machine: Machine, command: str, streams=False, limits=CURRENT, meter=None):
    if streams:
        view = machine.machine.open_view()
        view.space.features.limits = limits
        return view.read(command.encode().split(), 1)
    space = machine.machine._reader
    space.features.limits, space.meter = limits, meter or WorkMeter()
    return machine.machine.read(command.encode().split())


def items(reply) -> list:
    return reply if isinstance(reply, list) else reply.pairs if hasattr(reply, "pairs") else reply.items


def check_streamed(streamed, whole) -> list[int]:
    """Compare a streamed reply with one built in memory; return the lengths of its chunks."""
    assert isinstance(streamed, Streamed)
    chunks = list(streamed.chunks)
    assert {type(chunk) for chunk in [streamed.shape, *chunks]} == {type(whole)}
    assert [item for chunk in chunks for item in items(chunk)] == items(whole)
    assert (streamed.count, items(streamed.shape)) == (len(items(whole)), [])
    return [len(items(chunk)) for chunk in chunks]


@pytest.mark.slow
@pytest.mark.parametrize("command", WHOLE + PARTS)
def test_a_streamed_reply_equals_the_one_built_in_memory(filled, command):
    whole = read(filled, command)
    assert all(0 < length < 2_048 for length in check_streamed(read(filled, command, True), whole))


@pytest.mark.parametrize("command", WHOLE)
def test_a_streamed_reply_has_no_limit(filled, command):
    limits = Limits(items=50, reply_bytes=50)
    assert isinstance(read(filled, command, False, limits), ErrorReply)
    whole = read(filled, command)
    assert len(check_streamed(read(filled, command, True, limits), whole)) >= SIZE // 128


def test_an_empty_range_keeps_no_view(filled):
    assert read(filled, "LRANGE l 9000 9001", True) == []


def test_keys_on_a_view_is_limited_only_in_bytes(filled):
    assert read(filled, "KEYS k*", True, Limits(items=SIZE - 1)).count == SIZE
    assert read(filled, "KEYS k*", True, Limits(reply_bytes=SIZE)).text.startswith(b"ERR reply")


def test_large_elements_make_short_chunks():
    machine = Machine(4)
    machine.do([b"RPUSH", b"l", *[b"x" * 50_000] * 7])
    whole = read(machine, "LRANGE l 0 -1")
    assert check_streamed(read(machine, "LRANGE l 0 -1", True), whole) == [3, 3, 1]


@pytest.mark.parametrize("command", ["HGETALL h", "HKEYS h", "HVALS h"])
def test_expired_fields_are_neither_counted_nor_streamed(command):
    machine = Machine(4)
    machine.batch("HSET h a 1 b 2 c 3", "HPEXPIRE h 50 FIELDS 1 a", "HPEXPIRE h 5000 FIELDS 1 b")
    machine.machine._reader.pass_time(1_000, True)
    whole = read(machine, command)
    assert check_streamed(read(machine, command, True), whole) == [2]


@pytest.mark.parametrize("limits", [CURRENT, Limits(items=50)])
@pytest.mark.parametrize("command", [*WHOLE, "KEYS *"])
def test_a_long_read_is_aborted_before_it_reads_a_range_or_meets_a_limit(filled, command, limits, pages_read):
    def abort() -> None:
        raise CommandFailed(MOVED)

    pages_read.clear()
    assert read(filled, command, False, limits, WorkMeter(abort, SIZE // 4)) == MOVED
    assert len(pages_read) < 10


@pytest.mark.parametrize("command", WHOLE)
def test_an_item_is_half_a_unit_of_work(filled, command):
    meter = WorkMeter(None, 0)
    read(filled, command, meter=meter)
    assert 0.4 * SIZE < meter.units < 0.65 * SIZE
