"""What the change of one element costs, and the removal of all, however many elements there are.

Counted in bytes and records and not in seconds, so that it is the same on every machine.
"""

from __future__ import annotations

from functools import cache

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.store.checkpoint import SLICE_KEYS
from balsadb.kv.store.key_encoding import NAMED
from balsadb.kv.store.lazy_free import PAGE_WORK
from balsadb.kv.store.memory_backend import MemoryBackend, MemoryBatch
from balsadb.kv.store.metadata import decode_metadata
from balsadb.kv.types.btree import LEAF_ITEMS, NODE_BYTES

MANY = 100_000
VALUE = b"x" * 100


def member(number: int) -> bytes:
    return b"m:%012d" % number + b"x" * 86


def filled(kind: str, elements: int) -> list[bytes]:
    """Return the command that makes a collection."""
    match kind:
        case "hash":
            words = [word for number in range(elements) for word in (member(number), VALUE)]
            return [b"HSET", b"key", *words]
        case "list":
            return [b"RPUSH", b"key", *[VALUE] * elements]
        case "set":
            return [b"SADD", b"key", *map(member, range(elements))]
    return [b"ZADD", b"key", *[word for n in range(elements) for word in (b"%d" % n, member(n))]]


def write_checkpoint(machine: StateMachine, base: MemoryBackend) -> MemoryBatch:
    """Write what has changed, and return it."""
    checkpoint = machine.freeze()
    while machine.store.key_count.count(checkpoint):
        pass
    batch = base.batch()
    for _ in checkpoint.build(batch):
        pass
    base.write(batch)
    return batch


@cache
def stored(kind: str, elements: int) -> MemoryBackend:
    """Return a state on disk with one collection and another key."""
    machine, base = StateMachine([1]), MemoryBackend()
    commands = [[RAISE_LEVEL, b"%d" % 3], [b"SET", b"other", b"value"], filled(kind, elements)]
    assert machine.apply_commands(1, 1, 1, encode_batch(1, 1, 1, commands)).ran
    write_checkpoint(machine, base)
    return base


def opened(kind: str, elements: int) -> tuple[StateMachine, MemoryBackend]:
    base = stored(kind, elements).copy()
    return StateMachine([1], base, decode_metadata(base.data)), base


CHANGES = {
    "hash": [b"HSET", b"key", member(50), b"y" * 100],
    "list": [b"LSET", b"key", b"50", b"y" * 100],
    "set": [b"SADD", b"key", member(50) + b"y"],
    "sorted set": [b"ZADD", b"key", b"77", member(50)],
}
LEAVES = {"hash": 1, "list": 1, "set": 1, "sorted set": 3}
"""How many the change is about: of a sorted set one with the member, and those of both scores."""


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize("kind", CHANGES)
def test_one_changed_element_writes_patches_of_a_leaf_and_of_the_branches_above(kind: str) -> None:
    written = []
    payload = encode_batch(1, 1, 2, [CHANGES[kind]])
    assert len(payload) < 300, "the log has the command and no more"
    for elements in (100, MANY):
        machine, base = opened(kind, elements)
        assert machine.apply_commands(2, 1, 2, payload).ran
        batch = write_checkpoint(machine, base)
        written.append(sum(len(name) + len(data or b"") for name, data in batch.changes))
        # The key's own record, and on each of two levels a page, which may have been split.
        assert len(batch.changes) <= 1 + 2 * 2 * LEAVES[kind]
        assert all(len(data or b"") <= NODE_BYTES for _, data in batch.changes)
    assert written[1] <= written[0] + NODE_BYTES // 2, "a longer root, and a branch whose leaf was split"


@pytest.mark.slow
@pytest.mark.parametrize(
    "command", ["DEL key", "UNLINK key", "RENAME key new", "EXPIRE key 100", "SET key value", "FLUSHDB"]
)
def test_a_whole_collection_goes_in_a_few_steps(command: str) -> None:
    machine, base = opened("set", MANY)
    assert machine.apply_commands(2, 1, 2, encode_batch(1, 1, 2, [command.encode().split()])).ran
    assert len(machine.store.buffer.changes) <= 2
    batch = write_checkpoint(machine, base)
    assert len(batch.changes) <= 2
    assert batch.cleared or len(batch.dropped) <= 1
    pages = [name for name in base.records if name.startswith(NAMED)]
    assert bool(pages) == command.startswith(("RENAME", "EXPIRE"))


@pytest.mark.slow
def test_the_memory_of_a_flushed_collection_comes_back_in_small_steps() -> None:
    machine = StateMachine([1], cache_bytes_max=2**30)
    commands = [filled("set", MANY), [b"FLUSHDB"]]
    for index, command in enumerate(commands, 1):
        assert machine.apply_commands(index, 1, index, encode_batch(1, 1, index, [command])).ran
    store = machine.store
    steps = []
    more = True
    while more:
        before = store.discarded.keys
        more = store.cache.trim()
        steps.append(before - store.discarded.keys)
    assert sum(steps) > MANY // LEAF_ITEMS
    assert max(steps) <= SLICE_KEYS // PAGE_WORK + 1


def test_a_page_that_transactions_change_again_and_again_counts_once_towards_a_checkpoint() -> None:
    machine, _ = opened("list", 40)
    commands = [[b"EXEC", b"2"], [b"RPOP", b"key"], [b"LPUSH", b"key", VALUE]] * 100
    assert machine.apply_commands(2, 1, 2, encode_batch(1, 1, 2, commands)).replies == [[VALUE, 40]] * 100
    assert machine.changed_bytes < 2 * NODE_BYTES


def test_a_list_is_counted_right_after_many_elements_went_at_once() -> None:
    machine = StateMachine([1])
    words = [b"RPUSH key " + b" ".join(b"%d" % n for n in range(1_000)), b"LPOP key 100", b"RPOP key 10"]
    commands = [one.split() for one in (*words, b"LLEN key", b"LINDEX key 500")]
    assert machine.apply_commands(1, 1, 1, encode_batch(1, 1, 1, commands)).replies[-2:] == [890, b"600"]
