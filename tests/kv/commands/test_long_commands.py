"""Commands on many elements: they can be suspended throughout (rule B4), and keep few effects in memory."""

from __future__ import annotations

import sys
from collections.abc import Callable

import pytest

from balsadb.kv.commands.streams import entries as streams
from balsadb.kv.rdb.content import Elements
from balsadb.kv.rdb.dumping import dump
from balsadb.kv.rdb.payload import seal, write_length
from balsadb.kv.store.database_view import CHECKSUM_ITEMS_MAX
from balsadb.kv.store.pages import LIST
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import OK, ErrorReply
from kv.commands.test_backlogs import Machine

SIZE = 20_000
"""More elements than one run of a sort has."""


def names(count: int) -> list[bytes]:
    return [b"%d" % (number * 7_919 % count) for number in range(count)]


def filled(kinds: str, size: int = SIZE) -> Machine:
    """Return a machine with a key for each letter: set, list, sorted set (z), hash and stream (x)."""
    machine, some = Machine(4), names(size)
    pairs = [word for name in some for word in (name[-2:], name)]
    for kind in kinds:
        if kind == "x":
            machine.batch(*[f"XADD x {number + 1} f v" for number in range(size)])
            machine.batch("XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >")
        else:
            command = {"s": b"SADD", "l": b"RPUSH", "z": b"ZADD", "h": b"HSET"}[kind]
            words = some if kind in "sl" else pairs if kind == "z" else pairs[::-1]
            machine.do([command, kind.encode(), *words])
    return machine


def longest_stretch(machine: Machine, run: Callable[[], object]) -> int:
    """Return the most lines of Python that run between two points at which a command can be suspended."""
    stretches = [0]

    def trace(*_):
        stretches[-1] += 1
        return trace

    machine.machine._space.meter.on_interval = lambda: stretches.append(0)
    former = sys.gettrace()
    sys.settrace(trace)
    try:
        run()
    finally:
        sys.settrace(former)
    return max(stretches)


@pytest.mark.long
@pytest.mark.patches
@pytest.mark.parametrize(
    ("kind", "command"),
    [
        *[("s", one) for one in ("SUNIONSTORE d s s", "SPOP s {most}", "SRANDMEMBER s -{size}")],
        *[("l", one) for one in ("SORT l DESC STORE d", "SORT l ALPHA GET # GET #", "DUMP l", "BLPOP * 1")],
        *[("z", one) for one in ("ZUNIONSTORE d 2 z z", "ZDIFF 1 z", "ZRANGESTORE d z 0 -1", "RESTORE z")],
        *[("z", one) for one in ("ZMPOP 1 z MAX COUNT {size}", "ZADD d *", "ZRANGE z 0 -1")],
        *[("h", one) for one in ("HRANDFIELD h {size} WITHVALUES", "HKEYS h", "HMGET none *", "RESTORE h")],
        *[("x", one) for one in ("XINFO STREAM x FULL COUNT 0", "XACK x g *", "XRANGE x - +", "RESTORE x")],
    ],
)
def test_the_work_between_two_suspensions_does_not_grow_with_the_size(kind, command):
    def stretch(size: int) -> int:
        machine = filled(kind, size)
        words = command.format(size=size, most=size * 3 // 4).encode().split()
        argv = [one for word in words for one in (names(size) if word == b"*" else [word])]
        if argv[0] == b"RESTORE":
            argv = [b"RESTORE", b"d", b"0", machine.do([b"DUMP", argv[1]])]
        space = machine.machine._space
        return longest_stretch(machine, lambda: space.inside(space, argv, ErrorReply(b"ERR refused")))

    assert stretch(18_000) < 1.3 * stretch(9_000)


@pytest.mark.slow
def test_sorted_set_algebra_on_more_than_one_run():
    machine = filled("sz")
    scores = {name: float(name[-2:]) for name in names(SIZE)}
    expected = sorted([(name, 3.0 - score) for name, score in scores.items()], key=lambda pair: pair[::-1])
    assert machine.do("ZUNION 2 z s WEIGHTS -1 3 WITHSCORES").pairs == expected
    assert machine.do("ZUNIONSTORE d 2 z s WEIGHTS -1 3") == SIZE
    assert machine.do("ZRANGE d 0 -1 WITHSCORES").pairs == expected
    assert machine.do("ZRANGE d - + BYLEX") == machine.do("SUNION s s").items == sorted(scores)


@pytest.mark.slow
@pytest.mark.parametrize("count", [5_000, 15_000])
def test_a_large_sample_is_distinct_and_spread_evenly(count):
    machine = filled("s")
    popped = set(machine.do(f"SPOP s {count}").items)
    assert (len(popped), machine.do("SCARD s")) == (count, SIZE - count)
    ordered = sorted(names(SIZE))
    for start in range(0, SIZE, SIZE // 4):
        quarter = ordered[start : start + SIZE // 4]
        assert len(popped.intersection(quarter)) == pytest.approx(count / 4, rel=0.1)


@pytest.mark.slow
def test_removing_nearly_all_members_keeps_the_others_as_they_were(pages_read):
    machine = filled("z")
    machine.batch("ZADD z -0 ! inf last", "PEXPIRE z 100000")
    pages_read.clear()
    assert machine.do("ZREMRANGEBYRANK z 1 -2") == SIZE
    assert len(pages_read) < 100
    assert repr(machine.do("ZMSCORE z ! last 5")) == "[-0.0, inf, None]"
    assert machine.do("ZRANGE z 0 -1") == [b"!", b"last"]
    assert machine.do("PTTL z") > 0
    assert len(machine.machine.store) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "command", "reply"),
    [
        ("l", "LREM l -1 {last}", 1),
        ("l", "LPOS l {last} RANK -1", 1_999),
        ("x", "XPENDING x g (1998-0 + 0", []),
        ("x", "XPENDING x g - + 1", [[b"1-0", b"c", 1, 1]]),
    ],
)
def test_a_search_stops_at_its_last_match(kind, command, reply):
    machine = filled(kind, 2_000)
    machine.machine._space.looked = 0
    assert machine.do(command.format(last=names(2_000)[-1].decode())) == reply
    assert machine.machine._space.looked < 10


def test_idle_pending_entries_are_found_behind_many_others():
    machine = filled("x", 1_100)
    machine.do("XCLAIM x g c 0 1024 1025 1100 TIME -9000")
    for consumer in ("", "c"):
        found = machine.do(f"XPENDING x g IDLE 5000 - + 9 {consumer}")
        assert [entry[0] for entry in found] == [b"1024-0", b"1025-0", b"1100-0"]


@pytest.mark.parametrize("command", ["SADD s {}", "RPUSH l {}", "MSET {}", "EXEC 1;HSET h {}"])
def test_effects_stay_few_and_their_checksum_covers_the_first(command):
    def checksum(first: str) -> int:
        machine = Machine(4)
        space, lengths = machine.machine._space, [0]
        space.meter.on_interval = lambda: lengths.append(len((space._inner or space).checksum_input))
        machine.batch(*command.format(" ".join([first, *map(str, range(2_499))])).split(";"))
        assert max(lengths) <= CHECKSUM_ITEMS_MAX
        return machine.machine.checksum

    assert checksum("a") == checksum("a") != checksum("b")


def test_a_stream_s_metadata_is_covered_after_a_fold():
    def checksum(read: int) -> int:
        machine = Machine(4)
        machine.batch("XADD x 1 f v", "XGROUP CREATE x g 0")
        space = machine.machine._space
        stream = streams.own(space, b"x")
        space.fold_checksum_input()
        stream.groups[0].entries_read = read
        machine.do("PING")
        return machine.machine.checksum

    assert checksum(1) != checksum(2)


@pytest.mark.slow
def test_restore_takes_more_elements_from_level_4_on():
    restore = [b"RESTORE", b"l", b"0", dump(Elements(LIST, [b"x"] * 131_073))]
    assert Machine(3).do(restore).text.startswith(b"ERR RESTORE would have to look at more than 131072")
    assert Machine(4).do(restore) == OK


def test_restore_limits_compact_and_compressed_values_too():
    machine = Machine(4)
    machine.machine._space.features.limits = Limits(items=2, value_bytes=100)
    intset = b"\x02\0\0\0\x03\0\0\0\x01\0\x02\0\x03\0"
    payload = seal(b"\x0b" + write_length(len(intset)) + intset, 9)
    assert machine.do([b"RESTORE", b"s", b"0", payload]).text.startswith(b"ERR RESTORE would have to look at")
    for size, reply in (101, ErrorReply(b"ERR Bad data format")), (100, OK):
        compressed = b"\xc3\x05" + write_length(size) + b"\0x\xe0" + bytes([size - 10, 0])
        assert machine.do([b"RESTORE", b"l", b"0", seal(b"\x01\x01" + compressed, 9)]) == reply


@pytest.mark.patches
def test_options_are_not_repeated_without_end(monkeypatch):
    monkeypatch.setattr("balsadb.kv.commands.options.OPTIONS_MAX", 2)
    assert Machine(4).do("ZRANGE z 0 1 REV REV") == []
    assert Machine(4).do("ZRANGE z 0 1 REV REV REV").text == b"ERR syntax error"


def test_the_digest_of_a_few_long_values_is_suspended_between_and_within_them():
    machine, pauses = Machine(4), []
    for key in b"a", b"b":
        machine.do([b"SET", key, bytes(4 << 20)])
    whole = machine.machine.digest()
    assert machine.machine.digest(WorkMeter(lambda: pauses.append(None))) == whole
    assert len(pauses) >= 2 * 16
