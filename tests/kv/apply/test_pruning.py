"""The expiry index follows the live keys, alike on all replicas, and no key or field loses its entry."""

from __future__ import annotations

import dataclasses
import random

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.state.steps import VISIT_WORK
from balsadb.kv.store.expiry_index import make_expiry_entry, split_expiry_entry
from balsadb.kv.store.key_encoding import generation_of, is_key, pages_of
from balsadb.kv.store.records import VALUE, deadline_of
from balsadb.kv.types.hashes import Hash, has_deadlines
from balsadb.protocol.limits import Limits
from fuzz.commands.machines import LIMITS, Machines
from fuzz.commands.steps import START_MS, Do, Step
from kv.apply.test_expiring_keys import Timed
from kv.conftest import words
from tiers import few

REWIND, PRUNE = "RAFT.STEP REWIND 1", "RAFT.STEP PRUNE 1"
WRITES = (
    "SET {key} v",
    "SET {key} v PXAT {at}",
    "SET {key} {long} PXAT {at}",
    "MSET {key} v {other} v",
    "PEXPIREAT {key} {at}",
    "PEXPIREAT {key} {at}",
    "PERSIST {key}",
    "DEL {key}",
    "RENAME {key} {other}",
    "COPY {key} {other} REPLACE",
    "MOVE {key} 1",
    "EVAL redis.call('SET',KEYS[1],'v') 1 {key}",
)
OF_HASHES = "HSETEX {key} PXAT {at} FIELDS 1 {other} {long}", "HSETEX {key} PXAT {at} FIELDS 1 {other} v"
RARE = "FLUSHDB", "FLUSHALL", "SWAPDB 0 1", "CONFIG.SET maxmemory 1gb", "CONFIG.SET maxmemory 0"


def entries(machine: StateMachine) -> list[bytes]:
    return list(machine.store.deadlines)


def needed(machine: StateMachine) -> set[bytes]:
    """Return the entries at the expiry time of each key, and of each hash's first field."""
    found, space = set(), machine._reader
    for name, record in list(machine.store.sorted_items()):
        if is_key(name):
            space.select(machine.databases.find(generation_of(name)))
            field_ms = Hash(space, record[VALUE]).next_deadline if has_deadlines(record[VALUE]) else 0
            found |= {make_expiry_entry(ms, name) for ms in (deadline_of(record), field_ms) if ms}
    space.select(0)
    return found


def run_pass(timed: Timed) -> None:
    timed.do(REWIND)
    while timed.machine.databases.unpruned is not None:
        assert isinstance(timed.do(PRUNE), int)


@pytest.mark.parametrize(("level", "left"), [(7, 2), (NEWEST, 0)])
@pytest.mark.parametrize("cause", ["CONFIG.SET maxmemory 1gb", "RPUSH list item", "SWAPDB 0 1"])
def test_a_write_that_reads_the_old_record_deletes_its_entry(cause, level, left):
    timed = Timed(level)
    timed.batch(cause, "SET a v EX 100", "SET b v EX 100", "SET a v", "MSET b v")
    assert len(entries(timed.machine)) == left


def test_a_blind_write_stays_blind():
    timed = Timed()
    timed.do("SET k v EX 100")
    timed.restart()
    timed.do("SET k v")
    assert timed.machine.store.base_reads == 0


def test_keys_and_fields_expire_on_time_after_a_pass():
    timed = Timed()
    timed.batch("SET k v PX 10", "PEXPIRE k 30", "HSET h a 1 b 2 c 3", "PEXPIRE h 60")
    timed.batch(*[f"HPEXPIRE h {ms} FIELDS 1 {field}" for ms, field in [(20, "a"), (40, "a"), (50, "b")]])
    run_pass(timed)
    times = [split_expiry_entry(entry)[0] - timed.time_ms for entry in entries(timed.machine)]
    assert times == [30, 40, 60]
    stored = []
    for _ in range(6):
        timed.clock(10)
        stored.append([getattr(record[VALUE], "count", 0) for record in timed.data().values()][:1])
        stored[-1].append(len(timed.machine))
    assert stored == [[3, 2], [3, 2], [3, 1], [2, 1], [1, 1], [0]]


def test_a_step_is_bounded_and_its_keys_are_prefetched():
    timed = Timed()
    timed.batch(*[f"SET k{number} v EX 100" for number in range(9)])
    timed.batch(*[f"SET k{number} v" for number in range(9)], REWIND)
    for left in 6, 3, 0:
        timed.restart()
        timed.machine.scale_limits(Limits(step_work=3 * VISIT_WORK))
        store = timed.machine.store
        store.load(timed.machine.cold.of_reads([words(PRUNE)]))
        reads = store.base_reads
        timed.do(PRUNE)
        assert (len(entries(timed.machine)), store.base_reads) == (left, reads)


def test_a_damaged_hash_does_not_stop_a_pass():
    timed = Timed()
    timed.batch(*[f"HSETEX h EX 100 FIELDS 1 f{number} v" for number in range(200)], "SET k v EX 200")
    first, end = pages_of(0, timed.data()[b"h"][VALUE].collection_id)
    for name in timed.data():
        if first <= name < end:
            timed.machine.store.remove(name)
    run_pass(timed)
    assert [split_expiry_entry(entry)[1] for entry in entries(timed.machine)] == [[b"k"]]


def test_the_structural_check_finds_an_entry_that_is_not_counted():
    timed = Timed()
    timed.do("SET k v EX 100")
    assert timed.machine.statistics.flaws() == []
    timed.machine.store.set_expiry_entry(make_expiry_entry(2**40, b"gone"), True)
    [flaw] = timed.machine.statistics.flaws()
    assert flaw.problem == "2 expiry index entries are stored, and 1 are counted"


@pytest.mark.oracle
@pytest.mark.slow
@pytest.mark.parametrize("seed", few(range(100), 8))
def test_passes_among_random_writes(seed):
    """`Machines` compares a warm and a cold replica, and checks the structure after each entry."""
    rng, time_ms = random.Random(seed), START_MS
    machines = Machines(dataclasses.replace(LIMITS, step_work=rng.choice((1, 3)) * VISIT_WORK))
    warm, writes = machines.warm, WRITES + OF_HASHES * (seed % 2)

    def do(*lines: str, database: int = 0) -> None:
        commands = tuple([line.encode("latin-1").split() for line in lines])
        machines.run(Step(Do.ENTRY, commands, database, time_ms, prefetch=rng.random() < 0.5))

    def draw() -> str:
        key, other = rng.choices(["a", "b", "c", "d", "e", "f", "\xff", "\xff\x01"], k=2)
        at = time_ms // 10 * 10 + rng.randrange(1, 12) * 10
        line = rng.choice(RARE if rng.random() < 0.01 else writes)
        return line.format(key=key, other=other, at=at, long="v" * 40)

    do(f"RAFT.LEVEL {7}")
    for turn in range(400):
        time_ms += rng.choice((0, 0, 1, 4))
        if turn == 50:
            do(f"RAFT.LEVEL {NEWEST}")
        do(*[draw() for _ in range(rng.randint(1, 4))], database=rng.choice((0, 0, 1)))
        do(rng.choice((REWIND, PRUNE, PRUNE, PRUNE, "RAFT.STEP EXPIRE 1", "RAFT.STEP MEASURE 1")))
        if rng.random() < 0.2:
            machines.run(Step(rng.choice((Do.FREEZE, Do.WRITE, Do.WRITE, Do.RESTART, Do.AUDIT)), ([],)))
        stored = entries(warm)
        assert stored == entries(machines.cold)
        for entry in needed(warm):
            assert any(one[8:] == entry[8:] and one <= entry for one in stored), entry
        if turn % 100 == 99:
            for _ in range(2):  # the first pass may have begun before the last writes
                do(REWIND)
                while warm.databases.unpruned is not None:
                    do(PRUNE)
            assert set(entries(warm)) == needed(warm)
