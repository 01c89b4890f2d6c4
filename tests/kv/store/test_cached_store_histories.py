"""Long random histories of a `CachedStore` with hardly any memory, where a worker's answers come late."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest

from balsadb.kv.store import read_cache
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.existence_filter import ExistenceFilter
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.record_table import MISSING
from kv.conftest import write
from kv.delta_model import in_memory, metadata

STEPS = 500


def header(record: Any) -> Any:
    return record and (len(record[0]), *record[1:])


class History:
    """One store beside a dict, as a server uses it: checkpoints and reads ahead in worker threads."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        choice = self.random.choice
        self.base = MemoryBackend()
        self.store = CachedStore(
            self.base, 0, choice([600, 1_500, 3_000]), ExistenceFilter(choice([0, 128, 4_096]))
        )
        self.keys = [b"%d" % number for number in range(choice([4, 12, 40]))]
        self.clears = choice([0, 0, 1])
        self.model: dict[bytes, Any] = {}
        self.frozen: list[dict[bytes, Any]] = []
        """What the model was at each checkpoint that is not written."""
        self.revision = 0
        self.ahead: Any = None
        self.counting: Any = None
        self.seen: Counter[str] = Counter()

    def run(self) -> None:
        steps = [self.put] * 25 + [self.get] * 7 + [self.remove] * 10 + [self.put_and_remove] * 5
        steps += (
            [self.clear] * self.clears + [self.store.cache.trim] * 7 + [self.freeze] * 8 + [self.count] * 16
        )
        steps += [self.write] * 8 + [self.read_ahead] * 4 + [self.change_what_is_being_read] * 3
        steps += [self.count_all, self.catch_up, *[self.peek] * 4]
        steps += [self.choose_filter] * self.random.choice([0, 1])
        for _ in range(STEPS):
            self.random.choice(steps)()
            self.check()
        self.count_all()

    def key(self) -> bytes:
        return self.random.choice(self.keys)

    def put(self, key: bytes = b"") -> None:
        key = key or self.key()
        self.revision += 1
        if not self.store.is_resident(key):
            self.seen["marked" if key in self.store._on_disk else "blind"] += 1
        self.model[key] = (b"v" * self.random.choice([1, 50, 900]), self.revision, 0)
        if self.random.random() < 0.3:
            self.model[key] += (self.revision + 1_000,)
        self.store.put(key, self.model[key])

    def get(self) -> bytes:
        key = self.key()
        assert self.store.get(key) == self.model.get(key)
        return key

    def peek(self) -> bytes:
        key = self.key()
        self.seen["header"] += not self.store.is_resident(key) and self.store.has_header(key)
        cell = self.store.peek(key)
        assert header(cell and cell.stored()) == header(self.model.get(key))
        return key

    def remove(self) -> None:
        key = self.random.choice([self.get, self.peek])()
        if key in self.model:
            self.store.remove(key)
            del self.model[key]

    def put_and_remove(self) -> None:
        key = self.key()
        self.store.put(key, (b"v", self.revision, 0))
        self.store.remove(key)
        self.model.pop(key, None)

    def clear(self) -> None:
        self.store.clear()
        self.model.clear()

    def freeze(self) -> None:
        if len(self.store.checkpoints) < 4:
            self.store.freeze(metadata(self.revision))
            self.frozen.append(dict(self.model))

    def count(self) -> None:
        """A worker counts some keys of the oldest checkpoint, and tells later."""
        if self.counting is not None:
            self.store.key_count.counted(*self.counting)
            self.counting = None
        elif self.frozen and (keys := self.store.key_count.uncounted(self.store.checkpoints[0])):
            self.counting = (self.store.checkpoints[0], keys, self.base.get_deadlines(keys))

    def write(self) -> None:
        if not self.frozen or self.counting is not None:
            return
        checkpoint, held = self.store.checkpoints[0], self.frozen.pop(0)
        while self.store.key_count.count(checkpoint):
            pass
        write(self.base, checkpoint)
        self.store.written(checkpoint)
        assert checkpoint.metadata.keys == len(held)
        assert dict(self.base.sorted_items()) == held

    def read_ahead(self) -> None:
        """A worker reads keys that are not in memory, and brings them later (rule R5)."""
        if self.ahead is not None:
            self.store.prefetched(*self.ahead)
            self.ahead = None
        elif not self.store.table.complete:
            cold = [key for key in self.keys if not self.store.is_resident(key)]
            keys = self.random.sample(cold, min(len(cold), self.random.choice([1, 12])))
            self.ahead = (keys, self.base.get_many(keys), self.store.cache.evictions)

    def change_what_is_being_read(self) -> None:
        """A key gets a new record, which is written, while a worker has the old one."""
        if self.ahead is None or not self.ahead[0]:
            return
        self.put(self.random.choice(self.ahead[0]))
        self.freeze()
        while self.frozen and self.counting is None:
            self.write()

    def choose_filter(self) -> None:
        self.store.keep_headers(self.random.random() < 0.85)

    def catch_up(self) -> None:
        self.store.catch_up(not self.store.catching_up)

    def count_all(self) -> None:
        assert len(self.store) == len(self.model)

    def check(self) -> None:
        store, model = self.store, self.model
        self.seen["leaving"] += bool(store.cache._draining.cells)
        for key, record in in_memory(store).items():
            assert record == model.get(key)
        for key in self.keys:
            if store.is_resident(key):
                continue
            if (cell := store._on_disk.header(key)) is not MISSING:
                self.seen["deleted"] += cell is None
                assert header(cell and cell.stored()) == header(model.get(key))
            elif key in store._on_disk:
                assert key in self.base.records
                assert len(model[key]) == 3, "a key with a TTL has a fingerprint and no header"


@pytest.mark.long
def test_memory_and_marks_are_right_after_every_step_of_random_histories(monkeypatch):
    monkeypatch.setattr(read_cache, "SLICE_KEYS", 5)
    monkeypatch.setattr(read_cache, "RECORD_MEMORY_BYTES", 100)
    seen: Counter[str] = Counter()
    for seed in range(300):
        monkeypatch.setattr(read_cache, "READ_GROUP_BYTES", random.Random(seed).choice([1, 300, 1_000]))
        history = History(seed)
        history.run()
        seen += history.seen
    assert min(seen[what] for what in ("marked", "blind", "leaving", "header", "deleted")) > 300
