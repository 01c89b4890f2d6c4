"""The sorted set in short lists holds what a plain set does."""

from __future__ import annotations

import random

from balsadb.kv.store import sorted_bytes
from balsadb.kv.store.expiry_index import ExpiryIndex, make_expiry_entry
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.sorted_bytes import SortedBytes


def test_it_agrees_with_a_set_while_it_grows_and_shrinks(monkeypatch):
    monkeypatch.setattr(sorted_bytes, "CHUNK_MAX", 4)
    draw, ours, model = random.Random(1), SortedBytes(), set()
    for step in range(20_000):
        item = b"%02d" % draw.randrange(60)
        if draw.random() < (0.8 if step // 500 % 2 else 0.03):
            assert ours.add(item) == (item not in model)
            model.add(item)
        else:
            ours.discard(item)
            model.discard(item)
        items = sorted(model)
        if len(items) > 1 and draw.random() < 0.01:
            keep = draw.randrange(1, len(items))
            assert ours.cut(keep) == items[keep]
            model, items = set(items[:keep]), items[:keep]
        assert ours.count == len(items)
        assert ours.before(item, 7) == [other for other in items if other < item][:7]
        assert not items or ours.first == items[0]


def test_hints_that_come_and_go_between_two_checkpoints_are_in_neither():
    deadlines = ExpiryIndex(MemoryBackend())
    deadlines.set(make_expiry_entry(1, b"key"))
    deadlines.freeze()
    for moment in range(2, 100):
        deadlines.drop(make_expiry_entry(moment - 1, b"key"))
        deadlines.set(make_expiry_entry(moment, b"key"))
    assert deadlines.freeze() == {make_expiry_entry(1, b"key"): False, make_expiry_entry(99, b"key"): True}
