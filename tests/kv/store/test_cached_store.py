"""Keys in memory in front of keys on disk: the same answers as one dict, whatever is where."""

from __future__ import annotations

import pytest
from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test

from balsadb.errors import InvariantError
from balsadb.kv.store import expiry_index, key_count, read_cache
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.records import encode_record
from kv.conftest import write
from kv.delta_model import DeltaModel, in_memory, metadata, records


class Watched(MemoryBackend):
    """A base that notes every look at it."""

    def __init__(self) -> None:
        super().__init__()
        self.looks: list[bytes] = []

    def get(self, key, is_whole=True, /):
        self.looks.append(key)
        return super().get(key, is_whole)

    def get_deadlines(self, keys):
        self.looks += keys
        return super().get_deadlines(keys)


def written(store, base) -> None:
    """Bring everything to the base."""
    checkpoint = store.freeze(metadata(1))
    while store.key_count.count(checkpoint):
        pass
    write(base, checkpoint)
    store.written(checkpoint)


@pytest.fixture
def base():
    return Watched()


def store_over(base, cache_bytes: int = 1_000_000, **records: bytes) -> CachedStore:
    """A store that starts on a base with these records and nothing in memory."""
    maker = CachedStore(base, 0, 0)
    for key, value in records.items():
        maker.put(key.encode(), (value, 1, 0))
    written(maker, base)
    base.looks.clear()
    return CachedStore(base, len(records), cache_bytes)


@pytest.fixture
def small_generations(monkeypatch):
    """What was read is forgotten in groups of a few records."""
    monkeypatch.setattr(read_cache, "READ_GROUP_BYTES", 700)
    monkeypatch.setattr(expiry_index, "NEAR_MAX", 4)
    monkeypatch.setattr(expiry_index, "REFILL_ENTRIES", 2)


@pytest.mark.oracle
@pytest.mark.slow
@pytest.mark.usefixtures("small_generations")
def test_any_history_is_answered_as_by_one_dict():
    class OverMemory(DeltaModel):
        new_base = MemoryBackend

    run_state_machine_as_test(
        OverMemory, settings=settings(max_examples=60, stateful_step_count=40, deadline=None)
    )


def test_what_is_overwritten_is_not_looked_up(base):
    """Rule C1: no read before a blind SET."""
    store = store_over(base, a=b"old")
    store.put(b"a", (b"new", 2, 0))
    store.put(b"b", (b"new", 2, 1))
    assert base.looks == []
    assert store.get(b"a") == (b"new", 2, 0)
    assert base.looks == []
    assert len(store) == 2
    assert base.looks == [b"a", b"b"]


def test_keys_set_blindly_are_counted_when_their_checkpoint_is_built_and_every_later_checkpoint_learns_of_it(
    base,
):
    store = store_over(base, a=b"1", b=b"2")
    store.put(b"a", (b"x", 2, 0))
    first = store.freeze(metadata(2))
    store.put(b"c", (b"y", 3, 0))
    second = store.freeze(metadata(3))
    store.put(b"b", (b"z", 4, 0))
    assert not store.key_count.count(first)
    assert (first.metadata.keys, second.metadata.keys) == (2, 3)
    assert not store.key_count.count(second)
    assert (first.metadata.keys, second.metadata.keys) == (2, 3)
    assert len(store) == 3


def test_counting_goes_by_slices(base, monkeypatch):
    monkeypatch.setattr(key_count, "COUNTED_KEYS", 2)
    store = store_over(base, a=b"1", b=b"2", c=b"3")
    for key in (b"a", b"b", b"c", b"d", b"e"):
        store.put(key, (b"x", 2, 0))
    checkpoint = store.freeze(metadata(2))
    looks = []
    while store.key_count.count(checkpoint):
        looks.append(len(base.looks))
    assert looks == [2, 4]
    assert checkpoint.metadata.keys == 5


def test_a_key_is_read_from_the_base_once(base):
    store = store_over(base, a=b"1")
    assert [store.get(key) for key in (b"a", b"a", b"none", b"none")] == [(b"1", 1, 0)] * 2 + [None] * 2
    assert base.looks == [b"a", b"none"]


def test_what_a_written_checkpoint_changed_stays_in_memory_as_long_as_it_fits(base):
    store = CachedStore(base, 0, 1_000_000)
    store.put(b"a", (b"1", 1, 0))
    store.put(b"b", (b"2", 1, 1))
    store.remove(b"b")
    written(store, base)
    base.looks.clear()
    assert (store.get(b"a"), store.get(b"b")) == ((b"1", 1, 0), None)
    assert base.looks == []


def test_a_few_keys_that_are_overwritten_for_ever_never_have_to_leave_memory(base):
    """Their former records fill it, which are of no use."""
    keys = [b"%d" % number for number in range(100)]
    store = CachedStore(base, 0, 5 * len(keys) * read_cache.RECORD_MEMORY_BYTES)
    for round in range(30):
        for position, key in enumerate(keys):
            store.put(key, (b"%d" % round, round, position))
        written(store, base)
        while store.cache.trim():
            pass
        assert store.cache._queued_keys <= read_cache.STALE_FACTOR * len(keys)
    assert store.table.complete
    store.remove(keys[0])
    base.looks.clear()
    assert [store.get(key) for key in keys] == [None, *((b"29", 29, position) for position in range(1, 100))]
    assert base.looks == []


def test_short_lived_keys_do_not_push_the_others_out_of_memory(base):
    store = CachedStore(base, 0, 500 * read_cache.RECORD_MEMORY_BYTES)
    store.put(b"lasting", (b"v", 0, 0))
    for round in range(30):
        for position in range(100):
            store.put(key := b"%d:%d" % (round, position), (b"v", round, position))
            store.remove(key)
        written(store, base)
        while store.cache.trim():
            pass
    base.looks.clear()
    assert (store.get(b"lasting"), store.get(b"0:0"), base.looks) == ((b"v", 0, 0), None, [])
    assert store.table.count == 1


def test_large_values_that_are_read_make_room_by_as_much_as_they_take(base):
    """A thousand small records left for each: with values of a megabyte memory grew to a gigabyte."""
    store = store_over(base, 5_000_000, key=b"1")
    for number in range(20_000):
        store.put(b"%d" % number, (b"", number, 0))
    written(store, base)
    for number in range(20):
        base.records[b"large-%d" % number] = encode_record((b"x" * 1_000_000, 1, 0))
        store.get(b"large-%d" % number)
        held = sum(len(record[0]) + read_cache.RECORD_MEMORY_BYTES for record in in_memory(store).values())
        assert held < 6_100_000


def test_without_room_a_written_checkpoint_is_forgotten_but_what_changed_since_is_not(base):
    store = CachedStore(base, 0, 0)
    store.put(b"a", (b"1", 1, 0))
    store.put(b"b", (b"1", 1, 1))
    first = store.freeze(metadata(1))
    store.put(b"a", (b"2", 2, 0))
    while store.key_count.count(first):
        pass
    write(base, first)
    store.written(first)
    base.looks.clear()
    assert (store.get(b"a"), store.get(b"b")) == ((b"2", 2, 0), (b"1", 1, 1))
    assert base.looks == [b"b"]


def test_what_lies_in_a_frozen_checkpoint_is_never_forgotten(base, monkeypatch):
    """The base does not have it yet: a look there would answer with the past."""
    monkeypatch.setattr(read_cache, "READ_GROUP_BYTES", 1)
    store = store_over(base, cache_bytes=0, a=b"old", b=b"old")
    store.put(b"a", (b"new", 2, 0))
    store.freeze(metadata(2))
    assert store.get(b"b") == (b"old", 1, 0)  # its generation pushes out whatever may go
    assert store.get(b"a") == (b"new", 2, 0)


@pytest.mark.parametrize("frozen", [False, True])
def test_a_removal_that_is_not_written_is_not_forgotten_with_an_earlier_one(base, monkeypatch, frozen):
    """Removals look alike; the base has the key, and a look there would bring it back."""
    monkeypatch.setattr(read_cache, "READ_GROUP_BYTES", 1)
    store = store_over(base, cache_bytes=700, k=b"old")
    assert store.get(b"k") is not None
    store.remove(b"k")
    written(store, base)
    store.put(b"k", (b"new", 2, 0))
    written(store, base)
    store.remove(b"k")
    if frozen:
        store.freeze(metadata(3))
    for number in range(9):  # groups that push out whatever may go
        assert store.get(b"other-%d" % number) is None
    assert store.get(b"k") is None
    assert len(store) == 0


def forgetful_store(base) -> CachedStore:
    """A store that keeps nothing in memory that is written, and remembers a key or two of what it had."""
    return CachedStore(base, 0, 0)


def test_a_key_that_had_to_leave_memory_is_set_again_without_a_look_at_the_disk(base):
    store = forgetful_store(base)
    store.put(b"k", (b"1", 1, 0))
    written(store, base)
    assert not store.is_resident(b"k")
    base.looks.clear()
    store.put(b"k", (b"2", 2, 0))
    written(store, base)
    assert (len(store), base.looks) == (1, [])


def test_a_key_that_a_start_applied_again_is_marked_when_it_leaves_memory(base):
    store = forgetful_store(base)
    store.catch_up(True)
    store.put(b"k", (b"1", 1, 0))
    written(store, base)
    store.put(b"k", (b"2", 2, 0))
    store.catch_up(False)
    written(store, base)
    assert not store.is_resident(b"k")
    base.looks.clear()
    store.put(b"k", (b"3", 3, 0))
    written(store, base)
    assert (len(store), base.looks) == (1, [])


def test_a_key_that_was_removed_before_it_left_memory_counts_as_new_when_it_is_set_again(base):
    store = forgetful_store(base)
    for number in (1, 3):
        store.put(b"k", (b"1", number, 0))
        written(store, base)
        store.get(b"k")
        store.remove(b"k")
        written(store, base)
        assert len(store) == 0
    store.put(b"k", (b"1", 5, 0))
    written(store, base)
    assert len(store) == 1


def test_nothing_is_known_to_be_on_disk_after_everything_was_cleared_or_replaced(base):
    store = forgetful_store(base)
    store.put(b"k", (b"1", 1, 0))
    written(store, base)
    store.clear()
    store.put(b"other", (b"1", 2, 0))
    written(store, base)
    store.put(b"k", (b"2", 3, 0))
    assert len(store) == 2
    written(store, base)
    another = Watched()
    store_over(another, x=b"1")
    store.restore(another, 1)
    store.put(b"k", (b"3", 4, 0))
    assert len(store) == 2


def test_a_frozen_checkpoint_does_not_change_any_more(base):
    store = CachedStore(base, 0, 1_000)
    store.put(b"a", (b"1", 1, 0))
    checkpoint = store.freeze(metadata(1))
    store.put(b"a", (b"2", 2, 0))
    store.put(b"b", (b"2", 2, 1))
    assert (checkpoint.index, records(checkpoint.changes.items())) == (1, {b"a": (b"1", 1, 0)})


def test_a_record_stays_as_it_was_read_when_its_key_is_set_again(base):
    """`GETSET` answers with the former one."""
    store = CachedStore(base, 0, 1_000)
    store.put(b"a", (b"1", 1, 0))
    former = store.get(b"a")
    store.put(b"a", (b"2", 2, 0, 99))
    assert (former, store.get(b"a")) == ((b"1", 1, 0), (b"2", 2, 0, 99))


def test_a_key_that_is_set_again_and_again_takes_one_place_until_the_next_checkpoint(base):
    store = CachedStore(base, 0, 1_000)
    store.put(b"a", (b"1", 1, 0))
    first = store.table.shard(b"a")[b"a"]
    store.put(b"a", (b"2", 2, 0))
    assert store.table.shard(b"a")[b"a"] is store.buffer.changes[b"a"] is first
    store.freeze(metadata(1))
    store.put(b"a", (b"3", 3, 0))
    assert store.table.shard(b"a")[b"a"] is store.buffer.changes[b"a"] is not first


def test_the_size_of_a_checkpoint_counts_every_write_to_it(base):
    store = CachedStore(base, 0, 1_000)
    for _ in range(3):
        store.put(b"key", (b"value", 1, 0))
    assert store.buffer.changed_bytes == 24
    store.remove(b"key")
    assert store.buffer.changed_bytes == 27
    assert store.freeze(metadata(1)).size == 27


def test_only_the_oldest_checkpoint_is_written_next(base):
    store = CachedStore(base, 0, 1_000)
    store.freeze(metadata(1))
    second = store.freeze(metadata(2))
    with pytest.raises(InvariantError, match="the checkpoint at 2 is written and is not the oldest"):
        store.written(second)


def test_another_base_takes_the_place_of_everything(base):
    """Rule C4: pending checkpoint, delta and cache of the old state are discarded."""
    store = store_over(base, a=b"1")
    store.put(b"b", (b"2", 2, 0))
    store.freeze(metadata(2))
    store.put(b"c", (b"3", 3, 0))
    assert store.get(b"a") is not None
    other = Watched()
    store_over(other, z=b"26")
    store.restore(other, 1)
    assert (len(store), len(store.buffer.changes), store.buffer.changed_bytes, list(store.checkpoints)) == (
        1,
        0,
        0,
        [],
    )
    assert list(store.sorted_items()) == [(b"z", (b"26", 1, 0))]
    assert [store.get(key) for key in (b"a", b"b", b"c")] == [None] * 3
    assert store.get(b"z") == (b"26", 1, 0)


def test_a_record_that_was_read_before_a_newer_one_was_forgotten_is_not_believed(base):
    """Rule R5: a worker is slow; meanwhile the key gets a new record, which is written and forgotten."""
    store = store_over(base, 0, k=b"old")
    before, read = store.cache.evictions, base.get_many([b"k"])
    store.put(b"k", (b"new", 2, 0))
    written(store, base)
    while store.cache.trim():
        pass
    store.prefetched([b"k"], read, before)
    assert store.get(b"k") == (b"new", 2, 0)


def test_what_was_read_ahead_does_not_push_out_what_is_newer_than_its_own_rest(base):
    """The second of the two keys is forgotten while the first, which is large, is taken."""
    store = store_over(base, large=b"x" * read_cache.READ_GROUP_BYTES, key=b"old")
    keys, before = [b"large", b"key"], store.cache.evictions
    read = base.get_many(keys)
    store.put(b"key", (b"new", 2, 0))
    written(store, base)
    store.cache.bytes_max = 10_000
    store.prefetched(keys, read, before)
    assert not store.cache._queue
    assert store.get(b"key") == (b"new", 2, 0)


def test_what_was_read_before_the_base_knew_that_all_keys_were_taken_away_is_not_taken(base):
    store = store_over(base, key=b"old")
    store.clear()
    store.prefetched([b"key"], base.get_many([b"key"]), store.cache.evictions)
    assert store.get(b"key") is None


def test_an_absence_found_long_ago_does_not_hide_that_the_key_was_removed_lately(base, monkeypatch):
    """Both are None, so the old one takes the new one with it, in the middle of its group."""
    monkeypatch.setattr(read_cache, "SLICE_KEYS", 2)
    store = store_over(base, 0, a=b"a", b=b"b", c=b"c")
    assert store.get(b"key") is None
    store.put(b"key", (b"old", 2, 0))
    written(store, base)
    assert not store.is_resident(b"key")
    for key in (b"a", b"b"):
        store.get(key)
    with monkeypatch.context() as patch:
        patch.setattr(
            read_cache, "READ_GROUP_BYTES", store.cache._reading.size + read_cache.RECORD_MEMORY_BYTES + 2
        )
        store.get(b"c")
    assert set(store.cache._draining.cells) == {b"key", b"a"}
    read, before = base.get_many([b"key"]), store.cache.evictions
    store.put(b"key", (b"new", 3, 0))
    store.remove(b"key")
    written(store, base)
    store.prefetched([b"key"], read, before)
    assert store.get(b"key") is None
    assert len(store) == 3
