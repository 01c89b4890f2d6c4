"""Long strings are changed piece by piece, and every command still sees a plain string."""

from __future__ import annotations

import random
import tracemalloc

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.edited_string import PIECE_BYTES, EditedString, edited, part_of
from kv.apply.test_machine_checkpoints import write_all
from kv.conftest import Fed

LONG = bytes(range(256)) * 4_096
EDITS = ["SETBIT s 7 1", "APPEND s tail", "SETRANGE s 500000 middle", "BITFIELD s INCRBY i64 131070 -1"]


def holding(level: int = NEWEST) -> Fed:
    fed = Fed(level)
    fed.do([b"SET", b"s", LONG])
    return fed


@pytest.mark.parametrize("seed", range(5))
def test_edits_equal_those_of_a_bytearray_and_leave_earlier_versions_alone(seed):
    draw = random.Random(seed)

    def near_an_edge() -> int:
        return max(0, draw.randrange(5) * PIECE_BYTES + draw.randint(-2, 2))

    value = draw.randbytes(near_an_edge())
    model, versions = bytearray(value), []
    for _ in range(12):
        offset, data = near_an_edge(), draw.randbytes(draw.choice([0, 1, 3, near_an_edge()]))
        value = edited(value, offset, data)
        model += bytes(max(0, offset - len(model)))
        model[offset : offset + len(data)] = data
        versions.append((value, bytes(model)))
    for value, expected in versions:
        first, behind = near_an_edge(), near_an_edge()
        assert (len(value), part_of(value, 0, 2**40)) == (len(expected), expected)
        assert part_of(value, first, behind) == expected[first:behind]


@pytest.mark.parametrize("wrapper", [[], ["EXEC 8"]])
def test_nothing_copies_the_whole_string(wrapper):
    fed = holding()
    tracemalloc.start()
    try:
        fed.batch(*wrapper, *EDITS, "GETBIT s 7", "STRLEN s", "GETRANGE s -4 -1", "BITCOUNT s")
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < len(LONG) / 3


def test_a_checkpoint_has_the_string_as_it_was_when_it_was_made():
    fed = holding()
    base = fed.machine.store.base
    fed.do("APPEND s one")
    fed.machine.freeze()
    fed.do("APPEND s two")
    write_all(fed.machine, base)
    assert base.get(b"s")[0] == LONG + b"one"
    assert fed.read("GET s") == LONG + b"onetwo"


@pytest.mark.parametrize("level", [4, NEWEST])
def test_a_checkpoint_keeps_no_second_copy_of_sparse_bitmaps(level):
    fed = Fed(level)
    base = fed.machine.store.base
    fed.batch("EXEC 8", *[f"SETBIT s{number} {8 * len(LONG) - 1} 1" for number in range(8)])
    fed.machine.freeze()
    write_all(fed.machine, base)
    assert isinstance(fed.machine.store.known(b"s0"), EditedString)
    assert base.get(b"s0")[0] == fed.read("GET s0") == bytes(len(LONG) - 1) + b"\1"
    assert fed.batch("SETBIT s1 0 1", "BITCOUNT s1") == [0, 2]


def test_edits_count_once_towards_a_checkpoint():
    fed = holding()
    fed.batch(*EDITS * 10)
    assert len(LONG) < fed.machine.changed_bytes < len(LONG) + 1_000


@pytest.mark.parametrize(
    "commands",
    [
        ["GET s"],
        ["MGET s"],
        ["DUMP s"],
        ["TYPE s", "OBJECT ENCODING s", "MEMORY USAGE s", "LPUSH s x", "INCR s"],
        ["RENAME s t", "GET t"],
        ["COPY s t", "SETBIT t 9 1", "GET s"],
        ["EXPIRE s 100", "APPEND s more", "TTL s", "GET s"],
        ["SET s short KEEPTTL GET", "GET s"],
        ["BITOP NOT t s", "GET t", "BITPOS t 0 3", "BITCOUNT t 5 -5 BIT"],
        [[b"EVAL", b"redis.call('append', 's', '!') return redis.call('get', 's')", b"0"]],
        [[b"EVAL", b"redis.call('append', 's', '!') error('undone')", b"0"], "GET s"],
    ],
)
def test_commands_answer_as_for_a_plain_string(commands):
    pieces, whole = holding(), holding()
    pieces.batch(*EDITS)
    assert isinstance(pieces.machine.store.known(b"s"), EditedString)
    older = holding(3)
    older.batch(*EDITS)
    whole.do([b"SET", b"s", older.machine.store.known(b"s")])
    assert pieces.batch(*commands) == whole.batch(*commands)


def test_the_checksum_covers_an_edit_but_not_whether_a_read_has_joined_the_string():
    def checksum(last: str, reads: bool) -> int:
        fed = holding()
        fed.batch(*EDITS)
        if reads:
            fed.read("GET s")
        fed.do(last)
        return fed.machine.checksum

    assert checksum("APPEND s a", False) == checksum("APPEND s a", True) != checksum("APPEND s b", False)


@pytest.mark.parametrize("command", ["BITCOUNT s", "BITPOS zeros 1", "BITOP XOR t s s"])
def test_a_pass_over_a_long_string_can_be_suspended(command):
    fed, calls = holding(), []
    fed.do(f"SETBIT zeros {8 * len(LONG)} 0")
    fed.machine.meter.on_interval = lambda: calls.append(1)
    fed.do(command)
    assert len(calls) >= 8
