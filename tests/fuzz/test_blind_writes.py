"""Random commands on strings alone, which are what lets a machine skip the disk (`kv.store.key_count`)."""

import random

import pytest

from balsadb.kv.apply.eviction import EVICT, MEASURE
from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from fuzz.commands.machines import Machines
from fuzz.commands.steps import START_MS, Do, Step

COMMON = [
    *["SET {a} {value}"] * 6,
    *["SET {a} {value} PX {ms}"] * 3,
    "SET {a} {value} KEEPTTL",
    "MSET {a} {value} {b} {value}",
    "PEXPIRE {a} {ms}",
    "PERSIST {a}",
    "DEL {a}",
    "RENAME {a} {b}",
    "GET {a}",
    "STRLEN {a}",
    "PTTL {a}",
    "EXEC 2; SET {a} {value}; SET {b} {value} PX {ms}",
    EVICT.decode() + " 1000000 {a} {b}",
]
RARE = [
    "DBSIZE",
    "EXEC 2; SET {a} {value} PX {ms}; DBSIZE",
    "FLUSHALL",
    "FLUSHDB",
    "MOVE {a} 1",
    "SWAPDB 0 1",
    "RPUSH {a} {value}",
    CONFIG_SET.decode() + " maxmemory 2kb maxmemory-policy allkeys-lru",
    *[CONFIG_SET.decode() + " maxmemory 0"] * 2,
    *[MEASURE.decode()] * 4,
]


def commands(rng):
    template = rng.choice(RARE if rng.random() < 0.05 else COMMON)
    a, b = rng.sample(range(20), 2)
    line = template.format(a=a, b=b, value="v" * rng.choice((1, 300)), ms=rng.choice((50, 10**6)))
    return [command.encode().split() for command in line.split("; ")]


@pytest.mark.parametrize("seed", range(8))
def test_a_machine_with_a_tiny_cache_counts_like_one_that_has_all_in_memory(seed):
    rng, machines = random.Random(seed), Machines()
    machines.run(Step(Do.ENTRY, ([RAISE_LEVEL, b"4"],)))
    for number in range(300):
        entry = [argv for _ in range(rng.choice((1, 4))) for argv in commands(rng)]
        machines.run(Step(Do.ENTRY, tuple(entry), 0, START_MS + number, prefetch=rng.random() < 0.5))
        do = rng.choices((None, Do.FREEZE, Do.WRITE, Do.RESTART, Do.AUDIT), (30, 3, 6, 1, 1))[0]
        if do is not None:
            machines.run(Step(do, ([],)))
    machines.run(Step(Do.RECOUNT))
    assert machines.warm.digest() == machines.cold.digest()
