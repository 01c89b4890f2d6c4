"""Keys expire by log time: at the same entry everywhere, a bounded number at a time (rules S5, S6)."""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from balsadb.kv.apply import active_expiry, cold_keys
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from kv.conftest import Fed, at_level, plain, words, write


class Timed(Fed):
    """A machine whose clock is in the hands of the test."""

    def __init__(self, level: int = NEWEST) -> None:
        super().__init__(level)
        self.time_ms = 1_000_000

    def apply(self, payload, reads=()):
        return self.machine.apply_commands(self.machine.applied_index + 1, 1, self.time_ms, payload, reads)

    def clock(self, later_ms: int = 0) -> None:
        """Apply a CLOCK entry."""
        self.time_ms += later_ms
        self.machine.apply_empty(self.machine.applied_index + 1, 1, self.time_ms)

    def expire_more(self) -> None:
        """Apply what a leader proposes while expired keys are left."""
        if self.machine.features.work_steps:
            self.do("RAFT.STEP EXPIRE 1")
        else:
            self.clock()

    def restart(self, cache_bytes: int = 1_000_000) -> None:
        """Go on from what is on the disk, everything being there."""
        base = self.machine.store.base
        self.machine.freeze()
        write_checkpoints(self.machine)
        self.machine = StateMachine([1, 2, 3], base, decode_metadata(base.data), cache_bytes)


def write_checkpoints(machine: StateMachine) -> None:
    store = machine.store
    while store.checkpoints:
        checkpoint = store.checkpoints[0]
        while store.key_count.count(checkpoint):
            pass
        write(store.base, checkpoint)
        store.written(checkpoint)


@pytest.fixture
def timed() -> Timed:
    return Timed()


def test_a_key_is_there_until_log_time_reaches_its_deadline(timed):
    assert timed.do("SET k v PX 100") == "+OK"
    timed.clock(99)
    assert timed.read("GET k") == b"v"
    timed.clock(1)
    assert timed.read("GET k") is None
    assert timed.read("DBSIZE") == 0


@pytest.mark.parametrize("key", [b"\xff", b"\xff\x00", b"\xff\x01", b"\xff\xffshort", b"\xff\x01" * 9])
def test_a_key_that_begins_like_a_storage_key_expires(timed, key):
    timed.propose([[b"SET", key, b"v", b"PX", b"100"]])
    timed.clock(100)
    assert timed.read("DBSIZE") == 0


def test_reads_neither_move_time_nor_remove_anything(timed):
    """Rule S6: the leader's clock is what TTL subtracts, and decides about nothing."""
    timed.do("SET k v PX 100")
    before = timed.machine.digest()
    timed.machine.tell_time(timed.time_ms + 50)
    assert timed.read("PTTL k") == 50
    timed.machine.tell_time(timed.time_ms + 5_000)
    assert timed.read("PTTL k") == 0
    assert timed.read("TTL k") == 0
    assert timed.read("GET k") == b"v"
    assert timed.read("EXISTS k") == 1
    assert timed.machine.digest() == before
    timed.machine.tell_time(0)
    assert timed.read("PTTL k") == 100


def test_what_is_due_is_gone_for_the_commands_of_the_same_entry(timed):
    timed.do("SET k v PX 100")
    timed.time_ms += 100
    assert timed.batch("GET k", "INCR k", "TTL k") == [None, 1, -1]


@pytest.mark.parametrize(
    ("command", "deadline"),
    [
        ("APPEND k x", 100), ("INCR n", 100), ("SETRANGE k 1 x", 100), ("INCRBYFLOAT n 0.5", 100),
        ("SET k x KEEPTTL", 100), ("GETEX k", 100), ("SET k x XX GET KEEPTTL", 100),
        ("SET k x IFEQ v KEEPTTL", 100),
        ("SET k x", -1), ("GETSET k x", -1), ("MSET k x", -1), ("PERSIST k", -1), ("GETEX k PERSIST", -1),
        ("SET k x IFEQ v", -1), ("SET k x IFEQ other", 100), ("SET k x NX", 100), ("EXPIRE k 1 NX", 100),
        ("PEXPIRE k 50 GT", 100), ("PEXPIRE k 50 LT", 50), ("PEXPIRE k 150 GT", 150), ("SET k v PX 70", 70),
        ("PSETEX k 30 v", 30), ("GETEX k PX 20", 20), ("SETEX k 1 v", 1_000), ("PEXPIRE k 5 XX", 5),
    ],
)  # fmt: skip
def test_what_becomes_of_a_deadline(timed, command, deadline):
    timed.do("SET k v PX 100")
    timed.do("SET n 5 PX 100")
    timed.do(command)
    key = command.split()[1]
    assert timed.read(f"PTTL {key}") == deadline
    timed.clock(deadline if deadline > 0 else 100)
    assert timed.read(f"EXISTS {key}") == (deadline < 0)


@pytest.mark.parametrize(
    "command",
    [
        "EXPIRE k 0",
        "EXPIRE k -1",
        "PEXPIREAT k 1",
        "EXPIREAT k -5",
        "SET k x PXAT 1",
        "GETEX k PXAT 1",
        "SET k x EXAT 1",
    ],
)
def test_a_deadline_that_has_passed_removes_the_key_at_once(timed, command):
    timed.do("SET k v")
    assert timed.do(command) in (1, "+OK", b"v")
    assert timed.read("EXISTS k") == timed.read("DBSIZE") == 0
    assert timed.machine.next_deadline_ms is None


@pytest.mark.parametrize("ahead_ms", [86_400_000, 30_450, -30_450])
@pytest.mark.parametrize("unit_ms", [1_000, 1])
def test_dates_are_true_time_where_log_time_is_ahead_of_it_or_behind(timed, ahead_ms, unit_ms):
    """Rule S6: what a client names is what it is told, and what decides; spans stay spans."""
    p = "P" if unit_ms == 1 else ""
    timed.do([b"RAFT.AHEAD", b"%d" % ahead_ms])
    timed.time_ms += 2 * abs(ahead_ms)
    true_ms = (timed.time_ms - ahead_ms) // 1_000 * 1_000 + 5_000
    date = true_ms // unit_ms
    timed.batch(
        f"SET a v {p or 'E'}XAT {date}", "SET b v EX 5", "SET c v", f"{p}EXPIREAT c {date}", "HSET d f v"
    )
    timed.batch("SET e v", f"GETEX e {p or 'E'}XAT {date}", f"H{p}EXPIREAT d {date} FIELDS 1 f")
    for key in "ace":
        assert timed.read(f"{p}EXPIRETIME {key}") == date
        assert timed.read(f"PTTL {key}") == true_ms + ahead_ms - timed.time_ms
    assert timed.read(f"H{p}EXPIRETIME d FIELDS 1 f") == [date]
    assert timed.read("PTTL b") == 5_000
    assert timed.batch("EXEC 2", "SET b w KEEPTTL", f"{p}EXPIRETIME a") == [["+OK", date]]
    timed.restart()
    assert timed.machine.state.ahead_ms == ahead_ms
    timed.clock(true_ms + ahead_ms - timed.time_ms - 1)
    assert timed.read("EXISTS a c e") + timed.read("HEXISTS d f") == 4
    timed.clock(1)
    assert timed.read("EXISTS a c e") + timed.read("HEXISTS d f") == 0


@pytest.mark.parametrize("ahead_ms", [86_400_000, -30_000])
def test_streams_and_scripts_tell_the_true_time(timed, ahead_ms):
    timed.do([b"RAFT.AHEAD", b"%d" % ahead_ms])
    timed.time_ms += 2 * abs(ahead_ms)
    true_ms = timed.time_ms - ahead_ms
    assert timed.do("XADD s * f v") == b"%d-0" % true_ms
    assert timed.do([b"EVAL", b"return redis.call('TIME')[1]", b"0"]) == b"%d" % (true_ms // 1_000)
    timed.batch("XGROUP CREATE s g 0", "XREADGROUP GROUP g a STREAMS s >")
    timed.do(f"XCLAIM s g b 0 {true_ms}-0 TIME {true_ms - 700}")
    assert timed.read("XPENDING s g - + 1")[0][2] == 700


def test_nothing_but_the_leader_says_how_far_log_time_is_ahead(timed):
    assert timed.batch("EXEC 1", "RAFT.AHEAD 5")[0][0].startswith("-ERR unknown command")
    assert timed.read("RAFT.AHEAD 5").startswith("-ERR unknown command")
    assert timed.machine.state.ahead_ms == 0


def test_a_key_keeps_its_deadline_under_a_new_name_and_the_old_deadline_of_the_name_is_void(timed):
    timed.do("SET a 1 PX 100")
    timed.do("SET b 2 PX 50")
    assert timed.do("RENAME a b") == "+OK"
    timed.clock(50)
    assert timed.read("GET b") == b"1"
    timed.clock(50)
    assert timed.read("GET b") is None
    assert timed.do("SET a 1 PX 100") == "+OK"
    timed.clock(100)
    assert timed.machine.next_deadline_ms is None


def test_an_overwritten_key_does_not_go_at_its_former_deadline(timed):
    """A blind write leaves the hint: it is checked when it is due (rule C1)."""
    timed.do("SET k v PX 100")
    timed.do("SET k w")
    assert timed.machine.next_deadline_ms == timed.time_ms + 100
    timed.clock(100)
    assert timed.read("GET k") == b"w"
    assert timed.machine.next_deadline_ms is None


@pytest.mark.parametrize("steps", [(100, 199, 1), (300,)])
def test_a_deadline_that_was_put_off_gets_its_hint_when_the_former_one_is_due(timed, steps):
    timed.do("SET k v PX 100")
    timed.batch("PEXPIRE k 200", "PEXPIRE k 300")
    assert len(list(timed.machine.store.deadlines)) == 1
    assert timed.machine.next_deadline_ms == timed.time_ms + 100
    for step in steps:
        assert timed.read("DBSIZE") == 1
        timed.clock(step)
    assert (timed.read("DBSIZE"), timed.machine.next_deadline_ms) == (0, None)


def test_a_hint_at_which_no_field_is_due_does_not_change_the_hash(timed):
    timed.batch("HSET h a 1 b 2", "HPEXPIRE h 900 FIELDS 1 a", "PEXPIRE h 100", "PEXPIRE h 5000")
    revision = timed.machine.store.get(b"h")[1:]
    timed.clock(100)
    assert timed.machine.store.get(b"h")[1:] == revision
    timed.clock(800)
    assert timed.machine.store.get(b"h")[0].count == 1


def test_beside_older_members_a_hint_moves_with_its_deadline():
    timed = Timed(0)
    timed.do("SET k v PX 100")
    timed.do("PEXPIRE k 300")
    assert timed.machine.next_deadline_ms == timed.time_ms + 300


@pytest.fixture
def few_per_entry(monkeypatch):
    monkeypatch.setattr(active_expiry, "EXPIRED_PER_ENTRY_MAX", 3)
    monkeypatch.setattr(cold_keys, "EXPIRED_PER_ENTRY_MAX", 3)


@pytest.mark.usefixtures("few_per_entry")
@pytest.mark.parametrize("level", [5, NEWEST])
def test_more_than_an_entry_removes_reads_as_absent_at_once_and_goes_with_the_next_ones(level):
    timed = Timed(level)
    timed.batch(*[f"SET k{number} v PX 10" for number in range(8)])
    timed.do("SET stays v PX 11")
    timed.clock(10)
    assert timed.read("DBSIZE") == 6
    assert [timed.read(f"EXISTS k{number}") for number in range(8)] == [0] * 8
    assert timed.read("MGET k7 stays") == [None, b"v"]
    assert timed.read("SCAN 0") == [b"0", [b"stays"]]
    assert timed.read("KEYS *") == [b"stays"]
    assert timed.read("DBSIZE") == 6
    assert timed.machine.next_deadline_ms <= timed.time_ms
    assert timed.batch("SET k7 new NX", "EXEC 2", "GET k6", "APPEND k6 x") == ["+OK", [None, 1]]
    timed.expire_more()
    timed.expire_more()
    assert timed.read("DBSIZE") == 3
    assert timed.machine.next_deadline_ms == timed.time_ms + 1
    assert timed.read("MGET k6 k7 stays") == [b"x", b"new", b"v"]


@pytest.mark.usefixtures("few_per_entry")
@pytest.mark.parametrize("cache_bytes", [0, 1_000_000])
def test_a_restart_keeps_what_is_due_when(timed, cache_bytes):
    timed.batch(*[f"SET k{number} v PX {10 + number}" for number in range(8)])
    timed.clock(14)
    timed.restart(cache_bytes)
    assert [timed.read(f"EXISTS k{number}") for number in range(8)] == [0] * 5 + [1] * 3
    timed.expire_more()
    assert timed.read("DBSIZE") == 3
    assert timed.machine.next_deadline_ms == timed.time_ms + 1
    timed.clock(100)
    assert timed.read("DBSIZE") == 0
    assert timed.machine.next_deadline_ms is None


def test_time_that_jumps_back_brings_nothing_back(timed):
    timed.do("SET k v PX 100")
    timed.clock(200)
    timed.clock(-150)
    assert timed.read("EXISTS k") == 0
    timed.do("SET k v PX 100")
    assert timed.read("PEXPIRETIME k") == 1_000_300


def test_expire_counts_as_a_change_of_the_key(timed):
    timed.do("SET k v")
    before = timed.data()[b"k"][1:3]
    timed.do("EXPIRE k 10")
    assert timed.data()[b"k"][1:3] > before


# ------------------------------------------------------------------- a model

KEYS = st.sampled_from(["a", "b", "c"])
TIMES = st.integers(1, 40)
STEPS = st.one_of(
    st.builds("SET {} v{}".format, KEYS, TIMES),
    st.builds("SET {} w PX {}".format, KEYS, TIMES),
    st.builds("SET {} x KEEPTTL".format, KEYS),
    st.builds("PEXPIRE {} {}".format, KEYS, TIMES),
    st.builds("PEXPIRE {} {} GT".format, KEYS, TIMES),
    st.builds("PERSIST {}".format, KEYS),
    st.builds("DEL {}".format, KEYS),
    st.builds("RENAME {} {}".format, KEYS, KEYS),
    st.builds("APPEND {} +".format, KEYS),
    st.just("FLUSHALL"),
    st.integers(0, 30),
    st.sampled_from(["freeze", "write", "restart"]),
)


class Model:
    """One dict of (value, deadline), looked through at every step."""

    def __init__(self) -> None:
        self.keys: dict[str, tuple[str, int]] = {}

    def run(self, command: str, now: int) -> None:
        name, *args = command.split()
        keys = self.keys
        key = args[0] if args else ""
        there = keys.get(key)
        match name:
            case "SET":
                until = now + int(args[3]) if args[2:3] == ["PX"] else 0
                keys[key] = args[1], there[1] if there and args[2:] == ["KEEPTTL"] else until
            case "PEXPIRE" if there:
                until = now + int(args[1])
                if len(args) == 2 or (there[1] and until > there[1]):
                    keys[key] = there[0], until
            case "PERSIST" if there:
                keys[key] = there[0], 0
            case "DEL":
                keys.pop(key, None)
            case "RENAME" if there:
                del keys[key]
                keys[args[1]] = there
            case "APPEND":
                keys[key] = (there[0] + "+", there[1]) if there else ("+", 0)
            case "FLUSHALL":
                keys.clear()

    def pass_time(self, now: int) -> None:
        self.keys = {key: it for key, it in self.keys.items() if not 0 < it[1] <= now}


@pytest.mark.oracle
@pytest.mark.slow
@settings(max_examples=300, deadline=None)
@given(st.lists(STEPS, max_size=40), st.sampled_from([0, 300, 1_000_000]))
def test_any_history_is_that_of_a_dict_that_looks_at_every_key(steps, cache_bytes):
    timed, model = Timed(), Model()
    timed.machine = at_level(StateMachine([1, 2, 3], MemoryBackend(), None, cache_bytes))
    for step in steps:
        if isinstance(step, int):
            timed.clock(step)
            model.pass_time(timed.time_ms)
        elif step == "freeze":
            timed.machine.freeze()
        elif step == "write":
            write_checkpoints(timed.machine)
        elif step == "restart":
            timed.restart(cache_bytes)
        else:
            timed.do(step)
            model.run(step, timed.time_ms)
        for key in "abc":
            value, until = model.keys.get(key, (None, 0))
            assert timed.read(f"GET {key}") == (None if value is None else value.encode())
            assert timed.read(f"PEXPIRETIME {key}") == (-2 if value is None else until or -1)
        assert timed.read("DBSIZE") == len(model.keys)
        deadlines = [until for _, until in model.keys.values() if until]
        assert not deadlines or timed.machine.next_deadline_ms <= min(deadlines)


@pytest.mark.usefixtures("few_per_entry")
@pytest.mark.parametrize("seed", range(10))
def test_machines_that_checkpoint_at_different_entries_hold_the_same_after_each(seed):
    """Also while more is due than an entry removes: which keys those are must not depend on memory."""
    draw = random.Random(seed)
    machines = [at_level(StateMachine([1], MemoryBackend(), None, cache)) for cache in (0, 500, 1_000_000)]
    time_ms = 0
    for index in range(1, 150):
        time_ms += draw.choice([0, 0, 5, 60])
        commands: list[Any] = []
        for _ in range(draw.randrange(6)):
            key = f"k{draw.randrange(30)}"
            commands.append(
                draw.choice(
                    [f"SET {key} v PX {draw.randrange(1, 90)}", f"SET {key} v", f"PEXPIRE {key} 9", "DBSIZE"]
                )
            )
        payload = encode_batch(1, 1, index, [words(command) for command in commands])
        replies = [
            [plain(reply) for reply in one.apply_commands(index, 1, time_ms, payload).replies]
            for one in machines
        ]
        assert replies[0] == replies[1] == replies[2]
        for one in machines[: draw.randrange(4)]:
            one.freeze()
            if draw.random() < 0.7:
                write_checkpoints(one)
        assert len({one.digest() for one in machines}) == 1


def test_a_hash_goes_with_its_last_field(fed):
    fed.do("HSET h f v")
    assert fed.do("HPEXPIRE h 500 FIELDS 1 f") == [1]
    assert fed.do("EXISTS h") == 0
    assert fed.data() == {}


def test_the_clock_of_a_read_does_not_reach_a_script_in_the_log(timed):
    timed.do("SET k v PX 5000")
    script = [b"return {redis.call('TIME')[1], redis.call('PTTL', 'k')}", b"0"]
    timed.machine.tell_time(timed.time_ms + 2_000)
    assert timed.read([b"EVAL_RO", *script]) == [b"1002", 3_000]
    assert timed.batch("EXEC 1", [b"EVAL_RO", *script]) == [[[b"1000", 5_000]]]


@pytest.mark.parametrize("draw", [b"math.random(1000)", b"redis.call('SRANDMEMBER', 's')"])
def test_a_script_that_only_reads_draws_anew_while_nothing_is_written(timed, draw):
    timed.do("SADD s a b c d e f g h")
    assert len({timed.read([b"EVAL_RO", b"return " + draw, b"0"]) for _ in range(20)}) > 3
