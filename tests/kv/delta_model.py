"""A `CachedStore` over any base, beside plain dicts that say what it must hold."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.expiry_index import make_expiry_entry, split_expiry_entry
from balsadb.kv.store.key_encoding import NAMED
from balsadb.kv.store.merge import merged_last_key
from balsadb.kv.store.metadata import STATE_VERSION, StateMetadata
from balsadb.kv.store.records import Record, deadline_of
from kv.conftest import write

HINTS = st.builds(make_expiry_entry, st.integers(0, 12), st.sampled_from([b"", b"a", b"b"]))
KEYS = st.integers(0, 11).map(lambda number: b"key-%02d" % number)
VALUES = st.binary(max_size=6) | st.just(b"x" * 700)
CACHE_BYTES = st.sampled_from([0, 500, 2_000, 1_000_000])


def metadata(index: int, **changes: Any) -> StateMetadata:
    """Metadata as a machine at `index` would make it."""
    fields: dict[str, Any] = {
        "version": STATE_VERSION,
        "index": index,
        "term": 1,
        "log_time_ms": 1000 * index,
        "members": (1, 2, 3),
        "configuration": b"",
        "origins": ((1, 1, index),),
        "digests": (),
    }
    return StateMetadata(**(fields | changes))


def in_memory(store: CachedStore) -> dict[bytes, Any]:
    """Return all records that a store has in memory, with None for keys known to be absent."""
    found = records(cell for part in store.table.shards for cell in part.items())
    assert len(found) == store.table.count == sum(map(len, store.table.shards))
    assert store.table.absent == sum(cell is None for shard in store.table.shards for cell in shard.values())
    return found


def records(cells: Iterable[tuple[bytes, Cell | None]]) -> dict[bytes, Any]:
    """Return what is in cells now."""
    return {key: None if cell is None else cell.record() for key, cell in cells}


def cells(records: Mapping[bytes, Record | None]) -> dict[bytes, Cell | None]:
    """Return records as the changes of a checkpoint hold them."""
    return {
        key: None if record is None else Cell(record[0], record[1], record[2], deadline_of(record), 1)
        for key, record in records.items()
    }


# Preconditions are not lambdas, because Hypothesis 6.100 parses the source of a lambda at every step.
def has_read_ahead(model: DeltaModel) -> bool:
    return model.ahead is not None


def has_room_for_a_checkpoint(model: DeltaModel) -> bool:
    return len(model.store.checkpoints) < 3


def has_a_checkpoint(model: DeltaModel) -> bool:
    return bool(model.store.checkpoints)


def has_written(model: DeltaModel) -> bool:
    return bool(model.written)


class DeltaModel(RuleBasedStateMachine):
    """Any history of changes, looks, checkpoints and new starts."""

    new_base: Callable[[], Any]
    """Makes an empty base that is written by batches."""

    @initialize(cache_bytes=CACHE_BYTES)
    def begin(self, cache_bytes: int) -> None:
        self.cache_bytes = cache_bytes
        self.base = type(self).new_base()
        self.store = CachedStore(self.base, 0, cache_bytes)
        self.model: dict[bytes, Any] = {}
        """What the store must hold."""
        self.hints: set[bytes] = set()
        """The hints it must hold."""
        self.frozen: list[tuple[dict[bytes, Any], set[bytes]]] = []
        """What it held at each checkpoint that is not written."""
        self.written_hints: set[bytes] = set()
        self.written: dict[bytes, Any] = {}
        """What the base must hold."""
        self.revision = 0
        self.ahead: Any = None
        """Keys, their records in the base, and how much was forgotten by then."""

    @rule(key=KEYS, value=VALUES, deadline=st.sampled_from([0, 0, 7]))
    def put_without_a_look(self, key: bytes, value: bytes, deadline: int = 0) -> None:
        self.revision += 1
        revision = (value, self.revision, 0)
        self.model[key] = (*revision, deadline) if deadline else revision
        self.store.put(key, self.model[key])

    @rule(key=KEYS)
    def get(self, key: bytes) -> None:
        assert self.store.get(key) == self.model.get(key)

    @rule(key=KEYS)
    def remove_what_a_look_has_found(self, key: bytes) -> None:
        found = self.store.get(key)
        assert (found is None) == (key not in self.model)
        if found is not None:
            self.store.remove(key)
            del self.model[key]

    @rule(key=KEYS, value=VALUES)
    def set_and_remove_without_a_look_between(self, key: bytes, value: bytes) -> None:
        self.put_without_a_look(key, value)
        self.store.remove(key)
        del self.model[key]

    @rule()
    def clear(self) -> None:
        self.store.clear()
        self.model.clear()
        self.hints.clear()
        assert self.store.table.complete

    @rule(hint=HINTS, present=st.booleans())
    def set_or_drop_a_hint(self, hint: bytes, present: bool) -> None:
        self.store.set_expiry_entry(hint, present)
        (self.hints.add if present else self.hints.discard)(hint)

    @rule()
    def look_at_all_hints(self) -> None:
        assert list(self.store.deadlines) == sorted(self.hints)

    @rule(start=HINTS | st.just(b""), count=st.integers(1, 4))
    def look_at_some_hints(self, start: bytes, count: int) -> None:
        assert self.store.deadlines.slice(start, count) == sorted(h for h in self.hints if h >= start)[:count]

    @rule(now=st.integers(0, 12), limit=st.integers(1, 3))
    def ask_what_is_due(self, now: int, limit: int) -> None:
        due = sorted(hint for hint in self.hints if split_expiry_entry(hint)[0] <= now)
        assert self.store.deadlines.due(now, limit) == due[:limit]

    @invariant()
    def no_deadline_is_earlier_than_the_next_one(self) -> None:
        if getattr(self, "store", None) is not None:
            next_ms = self.store.deadlines.next_ms
            assert (next_ms is None) <= (not self.hints)
            assert all(split_expiry_entry(hint)[0] >= next_ms for hint in self.hints)

    @rule(start=KEYS | st.just(b""), count=st.integers(1, 5))
    def look_at_a_slice(self, start: bytes, count: int) -> None:
        found, then = self.store.slice(start, count)
        assert len(found) <= count
        there = sorted(key for key in self.model if key >= start and (then is None or key < then))
        assert found == [(key, deadline_of(self.model[key])) for key in there]
        assert then is None or then > start or found

    @rule()
    def ask_for_the_last_key(self) -> None:
        last = merged_last_key(self.store.buffer, self.store.base, NAMED)
        assert not self.model or (last is not None and last >= max(self.model))

    @rule(keys=st.lists(KEYS, unique=True, max_size=4))
    def begin_to_read_ahead(self, keys: list[bytes]) -> None:
        """As a worker thread does it (rule R5): what it finds may be old when it comes."""
        self.ahead = (keys, self.base.get_many(keys), self.store.cache.evictions)

    @precondition(has_read_ahead)
    @rule()
    def take_what_was_read_ahead(self) -> None:
        self.store.prefetched(*self.ahead)
        self.ahead = None

    @rule(key=KEYS)
    def ask_what_is_in_memory(self, key: bytes) -> None:
        if self.store.table.complete:
            assert self.store.is_resident(key)
        elif self.store.is_resident(key):
            assert in_memory(self.store)[key] == self.model.get(key)

    @rule()
    def count_all(self) -> None:
        assert len(self.store) == len(self.model)

    @rule()
    def scan(self) -> None:
        assert list(self.store.sorted_items()) == sorted(self.model.items())
        assert list(self.store) == sorted(self.model)

    @precondition(has_room_for_a_checkpoint)
    @rule()
    def freeze(self) -> None:
        changed = len(self.store.buffer.changes)
        checkpoint = self.store.freeze(metadata(self.revision))
        assert (len(checkpoint.changes), len(self.store.buffer.changes), self.store.buffer.changed_bytes) == (
            changed,
            0,
            0,
        )
        self.frozen.append((dict(self.model), set(self.hints)))

    @precondition(has_a_checkpoint)
    @rule()
    def count_a_slice(self) -> None:
        self.store.key_count.count(self.store.checkpoints[0])

    @precondition(has_a_checkpoint)
    @rule()
    def write_the_oldest_checkpoint(self) -> None:
        store, checkpoint = self.store, self.store.checkpoints[0]
        while store.key_count.count(checkpoint):
            pass
        write(self.base, checkpoint)
        store.written(checkpoint)
        self.written, self.written_hints = self.frozen.pop(0)
        assert self.base.expiry_entries(b"", 1_000) == sorted(self.written_hints)
        assert checkpoint.metadata.keys == len(self.written)
        assert list(self.base.sorted_items()) == sorted(self.written.items())

    @precondition(has_written)
    @rule()
    def start_again_from_the_base(self) -> None:
        """What was not written is gone, and nothing else (rule C4)."""
        self.store.restore(self.base, len(self.written))
        self.frozen = []
        self.ahead = None  # a replica takes nothing that it asked for before an install
        self.model, self.hints = dict(self.written), set(self.written_hints)
        assert (
            len(self.store.buffer.changes),
            self.store.buffer.changed_bytes,
            len(self.store.checkpoints),
        ) == (0, 0, 0)

    @invariant()
    def what_is_kept_in_memory_without_need_is_bounded(self) -> None:
        store = getattr(self, "store", None)
        if store is not None:
            assert store.cache._queued_bytes <= self.cache_bytes or store.buffer.pending_clears
            needed = {key for checkpoint in store.checkpoints for key in checkpoint.changes} | set(
                store.buffer.changes
            )
            kept = {key for group in store.cache._queue for key in group.cells} | set(
                store.cache._reading.cells
            )
            assert set(in_memory(store)) <= needed | kept
