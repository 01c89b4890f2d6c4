"""Checkpoints write the changes of a page, and whatever reads the disk gets the page as it is in memory."""

from __future__ import annotations

import random
from collections import deque

import pytest

from balsadb.errors import LocalFault
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.store.cached_store import PATCHED_SHARE_BYTES, PATCHED_SHARE_MAX
from balsadb.kv.store.key_encoding import is_page, is_patch
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from balsadb.kv.store.pages import Leaf
from balsadb.kv.store.records import encode_record
from balsadb.kv.types.btree import NODE_BYTES
from balsadb.protocol.limits import LEGACY
from balsadb.storage.backup.file import verify_backup, write_backup
from balsadb.storage.state.checkpoint_batch import stored_key
from balsadb.storage.state.rocksdb import StateStore
from kv.commands.test_element_costs import VALUE, filled, member
from tiers import few

ELEMENTS = 4_000


def apply(machine: StateMachine, *commands: list[bytes]):
    index = machine.applied_index + 1
    return machine.apply_commands(index, 1, index, encode_batch(1, 1, index, list(commands))).replies


class Node:
    """A machine whose checkpoints are written step by step."""

    def __init__(self, base, cache_bytes: int) -> None:
        self.base, self.cache_bytes = base, cache_bytes
        self.machine = StateMachine([1], base, cache_bytes_max=cache_bytes)
        self.under_way: deque = deque()
        apply(self.machine, [RAISE_LEVEL, b"%d" % 3])

    def freeze(self) -> None:
        checkpoint, batch = self.machine.freeze(), self.base.batch()
        self.under_way.append((checkpoint, batch, checkpoint.build(batch)))

    def step(self) -> None:
        checkpoint, batch, slices = self.under_way[0]
        if not self.machine.store.key_count.count(checkpoint) and next(slices, batch) is batch:
            self.under_way.popleft()
            self.base.write(batch)
            self.machine.store.written(checkpoint)

    def write(self):
        """Bring everything to the disk, and return the last batch."""
        self.freeze()
        batch = self.under_way[-1][1]
        while self.under_way:
            self.step()
        return batch

    def restart(self) -> None:
        self.write()
        base = self.base
        metadata = decode_metadata(base.data) if isinstance(base, MemoryBackend) else base.metadata
        self.machine = StateMachine([1], base, metadata, self.cache_bytes)


def some_change(rng: random.Random) -> list[bytes]:
    number = b"%d" % rng.randrange(ELEMENTS)
    one, value = member(rng.randrange(2 * ELEMENTS)), rng.randbytes(rng.choice((0, 5, 100, 100, 3_000)))
    if rng.random() < 0.002:
        return rng.choice(([b"COPY", b"hash", b"copy", b"REPLACE"], [b"DEL", b"copy"]))
    return rng.choice(
        (
            [b"HSET", b"hash", one, value],
            [b"HSET", b"copy", one, value],
            [b"HDEL", b"hash", one],
            [b"HPEXPIRE", b"hash", b"50", b"FIELDS", b"1", one],
            [b"LSET", b"list", number, value],
            [b"LPUSH", b"list", value],
            [b"RPOP", b"list", b"3"],
            [b"SADD", b"set", one],
            [b"SREM", b"set", one],
            [b"ZADD", b"sorted set", number, one],
            [b"ZREMRANGEBYRANK", b"sorted set", number, b"%d" % (int(number) + rng.choice((2, 2, 70)))],
            [b"XADD", b"stream", b"*", b"field", value],
        )
    )


def run_beside_memory(base, seed: int, cache_bytes: int, entries: int) -> Node:
    """Apply the same entries to a node, and to a machine that makes no checkpoints."""
    rng, node, model = random.Random(seed), Node(base, cache_bytes), Node(MemoryBackend(), 2**30).machine
    for kind in ("hash", "list", "set", "sorted set"):
        name, _, *words = filled(kind, ELEMENTS)
        for machine in (node.machine, model):
            apply(machine, [name, kind.encode(), *words])
    for entry in range(1, entries + 1):
        commands = [some_change(rng) for _ in range(5)]
        if rng.random() < 0.2:
            commands.insert(0, [b"EXEC", b"3"])
        assert apply(node.machine, *commands) == apply(model, *commands)
        if rng.random() < 0.1 and len(node.under_way) < 2:
            node.freeze()
        if node.under_way and rng.random() < 0.6:
            node.step()
        if entry % 300 == 0:
            node.restart()
            assert node.machine.digest() == model.digest()
    return node


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "cache_bytes"), few([(0, 2**34), (2, 50_000), (1, 2**34), (3, 50_000)], 2))
def test_pages_come_back_from_the_disk_as_they_are_in_memory(seed: int, cache_bytes: int) -> None:
    node = run_beside_memory(MemoryBackend(), seed, cache_bytes, 900)
    patches = [name for name in node.base.records if is_patch(name)]
    assert len(patches) > 100
    assert all(name[:-1] in node.base.records for name in patches), "a patch goes with its page"


@pytest.mark.slow
def test_rocksdb_has_the_same_and_a_backup_gets_whole_pages(tmp_path) -> None:
    store = StateStore(str(tmp_path / "state"))
    try:
        node = run_beside_memory(store, 4, 50_000, 300)
        _, first_page = store.slice(b"", 10_000)
        assert any(is_patch(name) for name, _ in store.slice(first_page, 10_000)[0])
        records = [(stored_key(name), encode_record(one)) for name, one in node.machine.store.sorted_items()]
        assert list(store.raw_records()) == records
        assert len(records) == store.metadata.keys
    finally:
        store.close()


def with_hash(cache_bytes: int = 2**26, elements: int = ELEMENTS) -> Node:
    node = Node(MemoryBackend(), cache_bytes)
    apply(node.machine, filled("hash", elements))
    node.write()
    return node


@pytest.mark.parametrize("transaction", [[], [[b"EXEC", b"1"]]], ids=["alone", "in a transaction"])
def test_a_changed_element_writes_a_quarter_of_its_page_at_most_on_average(transaction) -> None:
    node = with_hash()
    sizes = []
    for _ in range(100):
        apply(node.machine, *transaction, [b"HSET", b"key", member(2_000), VALUE])
        sizes += [len(data) for name, data in node.write().changes if is_page(name) or is_patch(name)]
    assert len(sizes) == 100
    assert sizes[0] < 2 * len(VALUE)
    assert sum(sizes) / 100 < max(sizes) / 4


def test_pages_that_wait_for_a_checkpoint_take_the_place_of_others_in_memory() -> None:
    node = with_hash(PATCHED_SHARE_MAX * PATCHED_SHARE_BYTES)
    store = node.machine.store
    apply(node.machine, *[[b"HSET", b"key", member(n), VALUE] for n in range(0, ELEMENTS, 100)])
    assert store.buffer.changed_bytes < ELEMENTS // 100 * NODE_BYTES / 4
    store.cache.bytes_max = store.cache.cached_bytes + 1
    store.cache.trim()
    assert not store.table.complete


def test_pages_that_are_written_whole_count_in_full_towards_a_checkpoint() -> None:
    node = with_hash(PATCHED_SHARE_MAX * PATCHED_SHARE_BYTES)
    for value in (b"x" * 2_000, b"y" * 2_000):
        apply(node.machine, *[[b"HSET", b"key", member(n), value] for n in range(0, ELEMENTS, 100)])
        counted = node.machine.changed_bytes
        assert sum(len(data or b"") for _, data in node.write().changes) <= counted


@pytest.mark.parametrize("damage", [b"", b"\xc1", b"\x01", b"\x91\x93\x09\x00\x00", b"\x91\x93\x01\x7f\x00"])
def test_a_damaged_patch_stops_the_node_with_a_sentence(damage: bytes) -> None:
    node = with_hash()
    apply(node.machine, [b"HSET", b"key", member(50), VALUE])
    [(name, data)] = [change for change in node.write().changes if is_patch(change[0])]
    node.base.records[name] = data[:12] + damage
    with pytest.raises(LocalFault, match="the patch of a page"):
        node.base.get(name[:-1])


@pytest.mark.slow
@pytest.mark.parametrize("pattern", [b"*", b"a*", b"\xff*"])
@pytest.mark.parametrize("change", [[b"HSET", b"key", member(50), VALUE], [b"DEL", b"key"]])
def test_keys_costs_a_script_the_same_whatever_checkpoints_have_left_on_the_disk(pattern, change) -> None:
    results = []
    for writes in (True, False):
        node = Node(MemoryBackend(), 2**26)
        strings = [[b"SET", key, b""] for key in (b"a", b"ab", b"b", b"\xff", b"\xff\xff")]
        for commands in [filled("hash", ELEMENTS), *strings], [change]:
            apply(node.machine, *commands)
            if writes:
                node.write()
        replies = apply(node.machine, [b"EVAL", b"return redis.call('KEYS', ARGV[1])", b"0", pattern])
        results.append((replies, node.machine.state.scripts.take_steps()))
    assert results[0] == results[1]
    assert len(results[0][0][0]) >= 2
    assert results[0][1] < 150, "pages are no keys"


@pytest.mark.slow
def test_the_largest_elements_have_short_patches_and_come_through_a_backup(tmp_path) -> None:
    store = StateStore(str(tmp_path / "state"))
    try:
        node, word = Node(store, 2**26), b"z" * LEGACY.value_bytes
        apply(node.machine, [b"ZADD", b"alone", b"0", word], [b"HSET", b"key", b"a", b"", word, b""])
        node.write()
        apply(node.machine, *[[b"HSET", b"key", word, b"%d" % number] for number in range(3)])
        node.restart()
        assert node.machine.read([b"HGET", b"key", word]) == b"2"
        leaf = next(
            page for _, (page, *_) in store.sorted_items() if isinstance(page, Leaf) and word in page.keys
        )
        for _ in range(1_000):
            leaf.replace(0, b"")
        assert not leaf.patchable
        summary = write_backup(str(tmp_path / "backup"), store, created_ms=1)
    finally:
        store.close()
    assert verify_backup(str(tmp_path / "backup")) == summary
    longer = b"return redis.call('HSET', 'other', string.rep('z', %d), '')" % (LEGACY.value_bytes + 1)
    [refusal] = apply(Node(MemoryBackend(), 2**26).machine, [b"EVAL", longer, b"0"])
    assert b"exceeds maximum allowed size" in refusal.text
