"""What takes long for a large checkpoint is done a slice at a time, or elsewhere."""

from __future__ import annotations

import gc

from hypothesis import given
from hypothesis import strategies as st

from balsadb.kv.store import cached_store, lazy_free, read_cache, record_table
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.checkpoint import SLICE_KEYS, Checkpoint
from balsadb.kv.store.expiry_index import make_expiry_entry
from balsadb.kv.store.key_count import COUNTED_KEYS
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import STATE_VERSION, StateMetadata
from kv.delta_model import in_memory

KEYS = 5 * SLICE_KEYS


def metadata(index: int) -> StateMetadata:
    return StateMetadata(STATE_VERSION, index, 1, 0, (1,), b"", (), ())


def set_keys(store: CachedStore, revision: int) -> None:
    for number in range(KEYS):
        store.put(b"key:%d" % number, (b"v", revision, 0))


def write(store: CachedStore, base: MemoryBackend, checkpoint: Checkpoint) -> None:
    batch = base.batch()
    for _ in checkpoint.build(batch):
        pass
    base.write(batch)
    store.written(checkpoint)


def known(store: CachedStore) -> int:
    """Number of keys whose record is in memory."""
    return sum(store.is_resident(b"key:%d" % number) for number in range(KEYS))


def test_a_large_checkpoint_is_forgotten_a_slice_at_a_time():
    base = MemoryBackend()
    store = CachedStore(base, 0, 0)
    set_keys(store, 1)
    write(store, base, store.freeze(metadata(1)))
    left = [known(store)]
    while store.cache.trim():
        left.append(known(store))
    assert left == [KEYS - SLICE_KEYS * (slices + 1) for slices in range(len(left))]
    assert known(store) == 0
    assert store.get(b"key:7") == (b"v", 1, 0)


def test_what_changes_while_a_checkpoint_is_being_forgotten_stays():
    base = MemoryBackend()
    store = CachedStore(base, 0, 0)
    set_keys(store, 1)
    write(store, base, store.freeze(metadata(1)))
    set_keys(store, 2)
    while store.cache.trim():
        pass
    assert known(store) == KEYS
    assert store.get(b"key:7") == (b"v", 2, 0)


def test_a_new_base_is_not_mixed_with_what_was_still_to_be_forgotten():
    base = MemoryBackend()
    store = CachedStore(base, 0, 0)
    set_keys(store, 1)
    write(store, base, store.freeze(metadata(1)))
    store.restore(MemoryBackend(), 0)
    set_keys(store, 2)
    while store.cache.trim():
        pass
    assert known(store) == KEYS


def overwritten_blindly() -> tuple[CachedStore, Checkpoint, MemoryBackend]:
    """A store that has overwritten all keys of its base without a look, in a checkpoint that is to be
    counted."""
    base = MemoryBackend()
    before = CachedStore(base, 0, 0)
    set_keys(before, 1)
    write(before, base, before.freeze(metadata(1)))
    store = CachedStore(base, KEYS, 0)
    set_keys(store, 2)
    return store, store.freeze(metadata(2)), base


def test_keys_that_were_looked_up_elsewhere_are_counted_once():
    store, checkpoint, base = overwritten_blindly()
    slices = 0
    while keys := store.key_count.uncounted(checkpoint):
        store.key_count.counted(checkpoint, keys, base.get_deadlines(keys))
        slices += 1
    assert slices == KEYS // COUNTED_KEYS
    assert checkpoint.metadata.keys == len(store) == KEYS


def test_keys_that_were_counted_meanwhile_are_not_counted_again():
    store, checkpoint, base = overwritten_blindly()
    keys = store.key_count.uncounted(checkpoint)
    deadlines = base.get_deadlines(keys)
    assert len(store) == KEYS
    store.key_count.counted(checkpoint, keys, deadlines)
    assert checkpoint.metadata.keys == len(store) == KEYS


def test_reading_alone_keeps_memory_within_the_bound():
    """No client writes and no checkpoint is made, so nothing but the reads themselves makes room."""
    base = MemoryBackend()
    before = CachedStore(base, 0, 0)
    keys = [b"key:%d" % number for number in range(16 * SLICE_KEYS)]
    for key in keys:
        before.put(key, (b"v", 1, 0))
    write(before, base, before.freeze(metadata(1)))
    store = CachedStore(base, len(keys), 0)
    for start in range(0, len(keys), 4 * SLICE_KEYS):
        some = keys[start : start + 4 * SLICE_KEYS]
        store.prefetched(some, base.get_many(some), store.cache.evictions)
        assert sum(map(store.is_resident, keys)) <= SLICE_KEYS
    for key in keys:
        store.get(key)
    assert sum(map(store.is_resident, keys)) <= SLICE_KEYS


def hint_all(store: CachedStore) -> None:
    store.set_expiry_entry(make_expiry_entry(5, b"key:1"), True)


def test_all_keys_are_removed_by_a_mark_and_those_on_disk_with_the_next_checkpoint():
    """Rule S5: no loop over the keys, in memory or on disk."""
    base = MemoryBackend()
    store = CachedStore(base, 0, 0)
    set_keys(store, 1)
    hint_all(store)
    write(store, base, store.freeze(metadata(1)))
    store.clear()
    store.put(b"after", (b"v", 2, 0))
    assert (len(store.buffer.changes), len(store), store.get(b"key:7")) == (1, 1, None)
    checkpoint = store.freeze(metadata(2))
    assert (len(checkpoint.changes), len(checkpoint.expiry_changes), checkpoint.cleared) == (1, 0, True)
    write(store, base, checkpoint)
    assert list(base.records) == [b"after"]
    assert base.expiry_index == set()
    assert checkpoint.metadata.keys == 1
    while store.cache.trim():
        pass
    assert store.get(b"key:7") is None


def test_keys_that_a_checkpoint_counts_late_don_t_count_after_all_were_removed():
    """The checkpoint before counts for itself, and the one with the mark begins with nothing."""
    store, checkpoint, base = overwritten_blindly()
    store.clear()
    store.put(b"after", (b"v", 3, 0))
    later = store.freeze(metadata(3))
    while keys := store.key_count.uncounted(checkpoint):
        store.key_count.counted(checkpoint, keys, base.get_deadlines(keys))
    assert (checkpoint.metadata.keys, later.metadata.keys, len(store)) == (KEYS, 1, 1)
    write(store, base, checkpoint)
    assert store.get(b"key:7") is None
    write(store, base, later)
    assert len(base.records) == 1


def test_memory_grows_in_small_steps_however_much_there_is(monkeypatch):
    """A dict of three million keys stood still for longer than an election timeout when it grew."""
    monkeypatch.setattr(record_table, "SHARD_KEYS", 32)
    keys = [b"key:%d" % number for number in range(32_000)]
    store = CachedStore(MemoryBackend(), 0, len(keys) * read_cache.RECORD_MEMORY_BYTES)
    for number, key in enumerate(keys, 1):
        store.put(key, (b"", number, 0))
    assert len(in_memory(store)) == len(keys)
    assert max(map(len, store.table.shards)) < 3 * record_table.SHARD_KEYS


def test_what_another_base_has_replaced_leaves_memory_in_slices(monkeypatch):
    monkeypatch.setattr(record_table, "SHARD_KEYS", 32)
    monkeypatch.setattr(lazy_free, "WHOLE_KEYS", 64)
    store = CachedStore(MemoryBackend(), 0, 1_000_000)
    for number in range(3 * SLICE_KEYS):
        store.put(b"%d" % number, (b"", number, 0))
    store.restore(MemoryBackend(), 0)
    assert not in_memory(store)
    slices = 1
    while store.cache.trim():
        slices += 1
    assert slices >= 6  # each key is in memory and among the changes
    assert not store.discarded.groups


def test_a_flush_replaces_a_bounded_number_of_parts_however_large_memory_is():
    store = CachedStore(MemoryBackend(), 0, 64 * 2**30)
    for number in range(3 * record_table.SHARDS_MAX):
        store.put(b"%d" % number, (b"", number, 0))
    store.clear()
    assert len(store.discarded.groups) <= record_table.SHARDS_MAX + 1


def test_a_thousand_times_nothing_leaves_nothing_behind():
    """One entry may hold thousands of FLUSHALLs, and each made all of memory anew."""
    store = CachedStore(MemoryBackend(), 0, 1_000_000)
    store.put(b"a", (b"", 1, 0))
    for _ in range(1_000):
        store.clear()
    assert store.discarded.keys == 2  # in memory and among the changes
    assert len(store.discarded.groups) == 2


def test_repeated_clearing_of_all_keys_has_to_wait_for_memory(monkeypatch):
    monkeypatch.setattr(cached_store, "CHANGES_ABOUT", 100)
    store = CachedStore(MemoryBackend(), 0, 0)
    for turn in range(1, 4):
        for number in range(100):
            store.put(b"%d" % number, (b"", turn, number))
        store.clear()
        assert store.discarded.leaving == (turn < 3)
    while store.cache.trim():
        pass
    assert (store.discarded.keys, store.discarded.leaving) == (0, False)


def test_the_collector_of_garbage_knows_all_of_memory_before_there_is_a_record():
    """Else a server can't tell it to spare what is there, and a million records would be searched."""
    store = CachedStore(MemoryBackend(), 0, 1_000_000)
    assert all(map(gc.is_tracked, store.table.shards))
    store.put(b"a", (b"", 1, 0))
    store.clear()
    assert all(map(gc.is_tracked, store.table.shards))


def test_a_slice_is_short_work_when_the_keys_of_a_checkpoint_have_changed_again():
    looks = []

    class Counted(dict):
        def __getitem__(self, key):
            looks.append(key)
            return super().__getitem__(key)

    store = CachedStore(MemoryBackend(), 0, 1 << 20)
    set_keys(store, 1)
    checkpoint = store.freeze(metadata(1))
    checkpoint.layer.changes = Counted(checkpoint.changes)
    set_keys(store, 2)
    assert len(store.slice(b"", 10)[0]) == 10
    assert len(looks) == 11


CHANGES = st.tuples(st.sampled_from(["set", "set", "remove", "freeze", "write", "scan"]), st.integers(0, 15))


@given(st.lists(CHANGES, min_size=20, max_size=120), st.integers(1, 4))
def test_slices_have_the_newest_of_each_key_through_all_checkpoints(changes, count):
    base = MemoryBackend()
    store = CachedStore(base, 0, 1 << 20)
    deadlines: dict[bytes, int] = {}
    for index, (change, number) in enumerate([*changes, ("scan", 0)], 1):
        key = b"%02d" % number
        if change == "set":
            store.put(key, (b"v", index, 0, index))
            deadlines[key] = index
        elif change == "remove" and deadlines.pop(key, None):
            store.remove(key)
        elif change == "freeze":
            store.freeze(metadata(index))
        elif change == "write" and store.checkpoints:
            write(store, base, store.checkpoints[0])
        elif change == "scan":
            found, then = [], key
            while then is not None:
                some, then = store.slice(then, count)
                assert len(some) <= count
                found += some
            assert found == sorted(item for item in deadlines.items() if item[0] >= key)
