"""SCAN returns what is there all the time, on any node, with bounded work; KEYS and RANDOMKEY."""

from __future__ import annotations

import random

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.keys import scans as key_scans
from balsadb.kv.state import scan_cursors
from balsadb.kv.state.scan_cursors import RESTARTS_MAX, SCAN_IS_STUCK, Cursors
from balsadb.kv.store.key_encoding import key_prefix
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.protocol.command_slots import first_cursor, slot_of_cursor
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import ErrorReply
from balsadb.protocol.wrappers import RUN_AS
from kv.apply.test_expiring_keys import Timed, write_checkpoints
from kv.conftest import at_level


def scan_all(asked, *words: bytes, count: bytes = b"3") -> list[bytes]:
    """Scan from 0 to 0; `asked` answers one call."""
    found: list[bytes] = []
    cursor = b"0"
    for _ in range(10_000):
        cursor, keys = asked([b"SCAN", cursor, b"COUNT", count, *words])
        found += keys
        if cursor == b"0":
            return found
    raise AssertionError("the scan does not end")


@pytest.fixture
def timed() -> Timed:
    return Timed()


def fill(timed: Timed, number: int, name: str = "key:%05d") -> list[bytes]:
    keys = [(name % n).encode() for n in range(number)]
    for start in range(0, number, 500):
        timed.batch(*[[b"SET", key, b"v"] for key in keys[start : start + 500]])
    return keys


def test_a_scan_in_peace_returns_every_key_once(timed):
    keys = fill(timed, 100)
    assert scan_all(timed.read) == keys
    assert scan_all(timed.read, count=b"1000000") == keys


def test_no_call_looks_at_more_keys_than_its_count_nor_than_the_bound(timed):
    fill(timed, 2_000)
    assert len(timed.read("SCAN 0")[1]) == 10
    assert len(timed.read("SCAN 0 COUNT 77")[1]) == 77
    assert len(timed.read("SCAN 0 COUNT 1000000")[1]) == key_scans.SCAN_KEYS_MAX
    assert timed.read("SCAN 0 MATCH nothing*")[1] == []


def test_long_keys_end_a_call_early(timed):
    timed.batch(*[[b"SET", b"%02d" % number * 10_000, b""] for number in range(20)])
    cursor, keys = timed.read(b"SCAN 0 COUNT 20".split())
    assert 0 < len(keys) < 5
    assert len(scan_all(timed.read)) == 20
    assert cursor != b"0"


def test_patterns_and_types_filter(timed):
    fill(timed, 30)
    assert scan_all(timed.read, b"MATCH", b"key:0001?") == [b"key:%05d" % n for n in range(10, 20)]
    assert len(scan_all(timed.read, b"TYPE", b"STRING")) == 30
    assert scan_all(timed.read, b"TYPE", b"list") == []


@pytest.mark.parametrize("kind", ["string", "hash", "list", "set", "zset", "stream"])
def test_a_scan_by_type_returns_the_keys_of_that_type_alone(fed, kind):
    fed.batch("SET string v", "HSET hash f v", "RPUSH list v", "SADD set v", "ZADD zset 1 v")
    fed.do("XADD stream * f v")
    assert scan_all(fed.read, b"TYPE", kind.encode()) == [kind.encode()]


@pytest.mark.parametrize(
    ("command", "reply"),
    [
        ("SCAN x", "-ERR invalid cursor"),
        ("SCAN -1", "-ERR invalid cursor"),
        ("SCAN 99999999999999999999", "-ERR invalid cursor"),
        ("SCAN 0 COUNT 0", "-ERR syntax error"),
        ("SCAN 0 COUNT x", "-ERR value is not an integer or out of range"),
        ("SCAN 0 MATCH", "-ERR syntax error"),
        ("SCAN 0 FOO 1", "-ERR syntax error"),
        ("SCAN 0 MATCH " + "x" * 257, "-ERR pattern exceeds maximum allowed size of 256 bytes"),
        ("KEYS " + "x" * 257, "-ERR pattern exceeds maximum allowed size of 256 bytes"),
    ],
)
def test_what_makes_no_sense_is_refused(timed, command, reply):
    assert timed.read(command) == reply


@pytest.mark.parametrize("command", ["SCAN 0", "KEYS *", "RAFT.RANDOMKEY 12345678"])
def test_what_depends_on_a_node_never_runs_from_the_log(timed, command):
    """Rule S4."""
    assert timed.do(command) == "-ERR command belongs to one node and can't go through the log"
    assert timed.do(command.lower().title()).startswith("-ERR command belongs to one node")


@pytest.mark.slow
@settings(max_examples=120, deadline=None)
@given(st.randoms(use_true_random=False), st.sampled_from([0, 400, 1_000_000]), st.integers(1, 7))
def test_what_is_there_all_the_time_is_returned_whatever_else_changes(
    draw: random.Random, cache_bytes, count
):
    timed = Timed()
    timed.machine = at_level(StateMachine([1, 2, 3], MemoryBackend(), None, cache_bytes))
    constant = {b"c%d" % number for number in range(draw.randrange(1, 25))}
    timed.batch(*[[b"SET", key, b"v"] for key in sorted(constant)])
    changing = [b"%c%d" % (draw.choice(b"bcd"), number) for number in range(100, 120)]
    ever = set(constant)
    found: set[bytes] = set()
    cursor = b"0"
    for _ in range(1_000):
        cursor, keys = timed.read([b"SCAN", cursor, b"COUNT", b"%d" % count])
        found.update(keys)
        if cursor == b"0":
            break
        key = draw.choice(changing)
        match draw.randrange(6):
            case 0:
                timed.do([b"DEL", key])
            case 1:
                timed.machine.freeze()
            case 2:
                write_checkpoints(timed.machine)
            case 3:
                timed.do([b"SET", draw.choice(sorted(constant)), b"w"])
            case _:
                timed.do([b"SET", key, b"v"])
                ever.add(key)
    assert cursor == b"0"
    assert constant <= found <= ever


def test_a_node_that_does_not_know_a_cursor_goes_on_before_it_and_not_behind(timed):
    keys = fill(timed, 40, "%02d:key")
    other = Timed()
    fill(other, 40, "%02d:key")
    machines = [timed, other]
    turns = iter(range(10_000))
    found = scan_all(lambda words: machines[next(turns) % 2].read(words), count=b"4")
    assert set(found) == set(keys)
    assert len(found) >= len(keys)


@given(st.lists(st.binary(max_size=6), max_size=20))
def test_an_unknown_cursor_never_leaves_out_a_key(positions):
    known, foreign = Cursors(), Cursors()
    for position in positions:
        cursor = known.cursor(position)
        assert 0 < cursor < 2**53, "JavaScript clients keep it as a double"
        assert known.position(cursor) == position
        assert foreign.position(cursor) <= position


@pytest.fixture(params=["SCAN", "HSCAN h", "SSCAN s", "ZSCAN z"])
def scanned(request, timed):
    """Return a function that scans 300 names with one prefix. `moves` says which calls reach a new node."""
    names = [b"session:%03d:%b" % (number, b"x" * 100) for number in range(300)]
    fills = {
        "SCAN": b"SET %b 1",
        "HSCAN h": b"HSET h %b 1",
        "SSCAN s": b"SADD s %b",
        "ZSCAN z": b"ZADD z 1 %b",
    }
    timed.batch(*[(fills[request.param] % name).split() for name in names])

    def run(moves) -> ErrorReply | None:
        cursor, found = b"0", set()
        for call in range(1_000):
            if moves(call):
                timed.machine.state.cursors.__init__()
            reply = timed.machine.read([*request.param.encode().split(), cursor, b"COUNT", b"10"])
            if isinstance(reply, ErrorReply):
                return reply
            cursor = reply[0]
            found.update(reply[1])
            if cursor == b"0":
                assert found >= set(names)
                return None
        raise AssertionError("the scan does not end")

    return run


@pytest.mark.parametrize("stay", [1, 2, 20])
def test_a_scan_that_no_node_can_finish_fails(scanned, stay):
    assert scanned(lambda call: call % stay == 0) is SCAN_IS_STUCK


def test_a_scan_survives_seven_failovers(scanned):
    assert scanned(lambda call: call in range(20, 160, 20)) is None


@pytest.mark.parametrize("slot", [0, 1, 16_383])
@given(st.lists(st.binary(max_size=4), min_size=1, max_size=RESTARTS_MAX + 1))
@example([b"same"] * (RESTARTS_MAX + 1))
def test_a_cursor_with_restarts_keeps_its_shard_and_leaves_out_no_key(slot, positions):
    cursor = first_cursor(slot)
    for position in positions:
        node = Cursors()
        cursor = node.cursor(position, slot, cursor)
        assert first_cursor(slot) < cursor < 2**53
        assert slot_of_cursor(cursor) == slot
        assert Cursors().position(cursor) <= node.position(cursor) == position
        if cursor < 2**51:
            assert (cursor >> 39).to_bytes(3, "big").rstrip(b"\0") <= position, "as 0.7.0 reads it"


@pytest.mark.parametrize("slot", [0, 1])
def test_restarts_count_only_until_the_scan_leaves_their_prefix(slot):
    cursor = first_cursor(slot)
    for position in [b"a"] * (RESTARTS_MAX + 1) + [b"b"] * (RESTARTS_MAX + 1):
        cursor = Cursors().cursor(position, slot, cursor)
    with pytest.raises(CommandFailed):
        Cursors().cursor(b"b", slot, cursor)


def test_two_positions_never_share_a_cursor(monkeypatch):
    monkeypatch.setattr(scan_cursors, "_HASH_BITS", 4)
    table = Cursors()
    positions = [b"key%d" % number for number in range(12)]
    given_out = {table.cursor(position): position for position in positions}
    assert len(given_out) == len(positions)
    assert [table.position(cursor) for cursor in given_out] == positions
    assert {table.cursor(position) for position in positions} == set(given_out)


def test_the_table_of_cursors_is_bounded_and_a_long_scan_evicts_no_other(monkeypatch):
    monkeypatch.setattr(scan_cursors, "CURSORS_MAX", 4)
    monkeypatch.setattr(scan_cursors, "SPENT_MAX", 2)
    table = Cursors()
    paused = table.cursor(b"position 0")
    for number in range(20):  # this scan passes the position of the paused one
        assert table.resume(table.cursor(b"position %d" % number)) == b"position %d" % number
    assert table.resume(paused) == b"position 0"
    for number in range(20):
        table.cursor(b"abandoned %d" % number)
    assert len(table._positions) == 4 + 2


def test_keys_answers_all_or_refuses(timed, monkeypatch):
    timed.machine._space.features.limits = Limits(items=50)
    keys = fill(timed, 50)
    assert timed.read("KEYS *") == keys
    assert timed.read("KEYS key:0000?") == keys[:10]
    fill(timed, 50, "other:%d")
    assert timed.read("KEYS *").startswith("-ERR KEYS would return more than")
    monkeypatch.setattr(key_scans, "VISITED_MAX", 50)
    assert timed.read("KEYS *x").startswith("-ERR KEYS would have to look at more than 50")
    assert timed.read("KEYS key:*") == keys
    assert timed.read("KEYS key:00001") == [b"key:00001"]


def test_a_random_key_is_one_of_the_keys_and_not_always_the_same(timed):
    assert timed.read([b"RAFT.RANDOMKEY", b"x" * 8]) is None
    keys = set(fill(timed, 50))
    draw = random.Random(1)
    drawn = {timed.read([b"RAFT.RANDOMKEY", draw.randbytes(8)]) for _ in range(300)}
    assert drawn <= keys
    assert len(drawn) > 10


def test_a_random_key_is_found_where_most_of_them_have_gone(timed):
    keys = fill(timed, 50)
    timed.restart(0)
    timed.do([b"DEL", *keys[1:]])
    assert timed.read([b"RAFT.RANDOMKEY", b"\xff" * 8]) == keys[0]
    timed.do("FLUSHALL")
    assert timed.read([b"RAFT.RANDOMKEY", b"\xff" * 8]) is None


def test_randomkey_returns_each_of_a_few_keys(fed):
    fed.batch("SET a 1", "SET zebra 1", "SET zebu 1")
    found = [fed.read([b"RAFT.RANDOMKEY", number.to_bytes(8, "big")]) for number in range(9)]
    assert [found.count(key) for key in (b"a", b"zebra", b"zebu")] == [3, 3, 3]


def test_a_scan_compares_few_keys_however_many_have_changed(timed):
    compared = 0

    class Counted(bytes):
        __hash__ = bytes.__hash__

        def __lt__(self, other):
            nonlocal compared
            compared += 1
            return bytes.__lt__(self, other)

        def __ge__(self, other):
            return not self < other

    keys = [b"key:%05d" % number for number in range(4_000)]
    for key in random.Random(1).sample(keys, len(keys)):
        timed.machine.store.put(Counted(key), (b"v", 1, 0))
    assert scan_all(timed.read, count=b"10") == keys
    assert 0 < compared < 30 * len(keys)


def test_keys_are_prefetched_from_the_database_that_is_scanned(timed):
    space = timed.machine._space
    asked = [RUN_AS, b"default", b"0", b"3"]
    prefix = key_prefix(space.databases.generations[3])
    assert key_scans.place([*asked, b"SCAN", b"0"], space) == (prefix, key_scans.SCAN_KEYS_MAX)
    assert key_scans.place([*asked, b"KEYS", b"a*"], space) == (prefix + b"a", key_scans.PREFETCHED_KEYS)
    assert key_scans.place([b"KEYS", b"a*"], space) == (b"a", key_scans.PREFETCHED_KEYS)


def calls_of(timed: Timed, head: str, options: str) -> list[list[bytes]]:
    """Scan from 0 to 0, and return what each call has found."""
    cursor, calls = b"0", []
    while not calls or cursor != b"0":
        cursor, found = timed.read(f"{head} {cursor.decode()} {options}")
        calls.append(found)
    return calls


@pytest.mark.parametrize("head", ["SCAN", "SSCAN set", "HSCAN hash", "ZSCAN zset"])
def test_a_filtering_scan_visits_many_keys_but_returns_no_more_than_its_count(timed, head):
    keys = fill(timed, 5_000)
    timed.batch(
        [b"SADD", b"set", *keys],
        [b"HSET", b"hash", *[word for key in keys for word in (key, b"v")]],
        [b"ZADD", b"zset", *[word for key in keys for word in (b"1", key)]],
    )
    bare = {"H": " NOVALUES", "Z": " NOSCORES"}.get(head[0], "")
    rare = calls_of(timed, head, f"MATCH *777{bare}")
    assert [key for call in rare for key in call] == keys[777::1000]
    assert 5 <= len(rare) <= 15
    common = calls_of(timed, head, f"MATCH *:0?5?? COUNT 7{bare}")
    assert [key for call in common for key in call] == [key for key in keys if key[6:7] == b"5"]
    assert max(map(len, common)) == 7


def test_a_scan_by_type_visits_many_keys_but_reads_no_more_than_its_count_from_disk(timed):
    fill(timed, 2_000)
    timed.batch([b"SADD", b"set", b"m"])
    assert calls_of(timed, "SCAN", "TYPE set") == [[], [], [], [b"set"]]
    timed.restart()
    before = timed.machine.store.base_reads
    assert timed.read("SCAN 0 TYPE set")[1] == []
    assert timed.machine.store.base_reads - before <= 11
