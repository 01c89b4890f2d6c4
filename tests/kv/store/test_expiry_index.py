"""The expiry index finds every entry in order, at a cost in proportion to their number."""

from __future__ import annotations

import pytest

from balsadb.kv.store.expiry_index import NEAR_MAX, ExpiryIndex, make_expiry_entry
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.sorted_bytes import SortedBytes


@pytest.mark.patches
def test_unwritten_entries_beyond_the_horizon_are_loaded_once(monkeypatch):
    index = ExpiryIndex(MemoryBackend())
    entries = [make_expiry_entry(2 * number + 1, b"key") for number in range(2 * NEAR_MAX)]
    for entry in entries:
        index.set(entry)
    index.freeze()
    loaded, add = [], SortedBytes.add
    monkeypatch.setattr(SortedBytes, "add", lambda self, item: loaded.append(item) or add(self, item))
    found = []
    while due := index.due(10**6, 1_000):
        found += due
        for entry in due:
            index.drop(entry)
        if len(found) == 20_000:  # these changes come after the first refill
            index.drop(entries.pop(30_000))
            entries.append(make_expiry_entry(62_000, b"key"))
            index.set(entries[-1])
    assert found == sorted(entries)
    assert len(loaded) == len(set(loaded))
