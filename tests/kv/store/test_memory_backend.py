"""What is special about the base in memory; what it shares with RocksDB is in
`storage/state/test_rocksdb.py`."""

from __future__ import annotations

from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import encode_metadata
from balsadb.kv.store.records import encode_record
from kv.delta_model import metadata


def test_a_copy_changes_apart_from_its_original():
    base = MemoryBackend()
    batch = base.batch()
    batch.put(b"a", encode_record((b"1", 1, 0)))
    batch.metadata(encode_metadata(metadata(1)))
    base.write(batch)
    copy = base.copy()
    later = copy.batch()
    later.remove(b"a")
    later.metadata(encode_metadata(metadata(2)))
    copy.write(later)
    assert (base.get(b"a"), copy.get(b"a")) == ((b"1", 1, 0), None)
    assert (base.data, copy.data) == (
        encode_metadata(metadata(1)),
        encode_metadata(metadata(2)),
    )


def test_a_batch_changes_nothing_before_it_is_written():
    base = MemoryBackend()
    batch = base.batch()
    batch.put(b"a", encode_record((b"1", 1, 0)))
    assert base.get(b"a") is None
