"""Rule R5 for collections: the pages that a command needs are found before it runs, level by level."""

from __future__ import annotations

import random

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from balsadb.replica.applying.prefetch import ROUNDS_MAX
from kv.conftest import at_level


@pytest.fixture(scope="module")
def base() -> MemoryBackend:
    """Hold a hash and a sorted set of three levels, and a list."""
    machine, base = at_level(StateMachine([1])), MemoryBackend()
    fields = [word for number in range(20_000) for word in (b"f%07d" % number, b"value")]
    scores = [word for number in range(20_000) for word in (b"%d" % (number % 977), b"m%07d" % number)]
    commands = [
        [b"HSET", b"h", *fields],
        [b"ZADD", b"z", *scores],
        [b"RPUSH", b"l", *[b"%d" % number for number in range(20_000)]],
    ]
    machine.apply_commands(1, 1, 1, encode_batch(1, 1, 1, commands))
    checkpoint = machine.freeze()
    while machine.store.key_count.count(checkpoint):
        pass
    batch = base.batch()
    for _ in checkpoint.build(batch):
        pass
    base.write(batch)
    return base


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "HGET h f0012345",
        "HSET h f0012345 new",
        "HSET h f0012345x new",
        "HDEL h f0000001",
        "ZRANK z m0011111",
        "ZADD z 5 m0011111",
        "ZRANGE z 9000 9010",
        "LINDEX l 10000",
        "LSET l 15000 x",
        "LPOP l",
        "RPOP l",
        "RPOP l 200",
        "RPUSH l x y",
        "LRANGE l 5000 5100",
        "HDEL h f0000001 f0010000",
        "ZADD z 5 m0011111 700 new 900 m0000001",
        "ZADD z XX 5 m0011111",
        "ZREM z m0011111 m0000005",
        "ZSCORE z m0011111",
        "ONCE nosuch 1 1 HSET h f0012345 new",
    ],
)
def test_after_some_rounds_nothing_is_read_while_the_command_runs(base, command):
    machine = StateMachine([1], base.copy(), decode_metadata(base.data))
    argv = [word.encode() for word in command.split()]
    rounds = 0
    while names := machine.cold.of_reads([argv]):
        rounds += 1
        assert rounds < ROUNDS_MAX, names
        store = machine.store
        store.prefetched(names, machine.store.base.get_many(names), store.cache.evictions)
    assert rounds >= 3
    read: list[bytes] = []
    get = machine.store.base.get
    machine.store.base.get = lambda name, *how: (read.append(name), get(name, *how))[1]
    machine.apply_commands(2, 1, 2, encode_batch(1, 1, 2, [argv]))
    assert read == []


@pytest.mark.parametrize("command", ["LINDEX l", "LRANGE l", "ZRANGE z", "HGET h", "ZADD z", "LSET l"])
def test_a_command_with_too_few_words_needs_no_page(base, command):
    machine = StateMachine([1], base.copy(), decode_metadata(base.data))
    argv = command.encode().split()
    machine.read([b"TYPE", argv[1]])
    assert machine.cold.of_reads([argv]) == []


def test_pages_of_many_elements_are_read_together(base):
    """Not one after the other: there are only so many rounds."""
    fields = [b"f%07d" % number for number in range(0, 20_000, 500)]
    machine = StateMachine([1], base.copy(), decode_metadata(base.data))
    rounds = []
    while names := machine.cold.of_reads([[b"HMGET", b"h", *fields]]):
        rounds.append(len(set(names)))
        store = machine.store
        store.prefetched(names, machine.store.base.get_many(names), store.cache.evictions)
    assert len(rounds) <= 3
    assert rounds[-1] == len(fields)


def test_a_small_memory_changes_nothing_but_speed(base):
    draw = random.Random(4)
    small = StateMachine([1], base.copy(), decode_metadata(base.data), cache_bytes_max=20_000)
    large = StateMachine([1], base.copy(), decode_metadata(base.data))
    for index in range(2, 150):
        commands = [
            [b"HSET", b"h", b"f%07d" % draw.randrange(25_000), b"%d" % index],
            [b"ZADD", b"z", b"%d" % draw.randrange(1000), b"m%07d" % draw.randrange(25_000)],
            [b"ZREM", b"z", b"m%07d" % draw.randrange(25_000)],
            [b"LPOP", b"l"],
            [b"RPUSH", b"l", b"%d" % index],
        ]
        payload = encode_batch(1, 1, index, commands)
        outcomes = [machine.apply_commands(index, 1, index, payload).replies for machine in (small, large)]
        assert outcomes[0] == outcomes[1]
    assert small.digest() == large.digest()


def test_a_script_that_is_only_tried_out_is_not_kept(base):
    """Its entry may refuse it, and then the nodes that had to read pages first would know one more script."""
    machine = StateMachine([1], base.copy(), decode_metadata(base.data))
    before = machine.digest()
    argv = [b"EVAL", b"return redis.call('HGET', KEYS[1], 'f0000001')", b"1", b"h"]
    while names := machine.cold.of_reads([argv]):
        machine.store.prefetched(names, machine.store.base.get_many(names), machine.store.cache.evictions)
    assert machine.digest() == before
    assert len(machine._space.state.scripts) == 0
