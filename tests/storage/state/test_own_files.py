"""RocksDB's `LOG` and manifest stay bounded, however many checkpoints there are."""

from __future__ import annotations

import contextlib
import os

import pytest

from balsadb.kv.store.metadata import encode_metadata
from balsadb.kv.store.records import encode_record
from balsadb.storage.state import links, rocksdb
from balsadb.storage.state.rocksdb import StateStore
from kv.delta_model import metadata

pytestmark = [pytest.mark.slow, pytest.mark.patches]


def checkpoint(store: StateStore, index: int) -> None:
    batch = store.batch()
    batch.put(b"key", encode_record((b"%d" % index, index, 0)))
    batch.metadata(encode_metadata(metadata(index)))
    store.write(batch)


@pytest.mark.parametrize(
    ("limit", "size", "files"),
    [("INFO_LOG_BYTES_MAX", 50_000, "LOG*"), ("MANIFEST_BYTES_MAX", 4_000, "MANIFEST-*")],
)
def test_a_file_is_replaced_at_its_limit(tmp_path, monkeypatch, limit, size, files):
    monkeypatch.setattr(rocksdb, limit, size)
    with contextlib.closing(StateStore(str(tmp_path))) as store:
        for index in range(1, 101):
            checkpoint(store, index)
    assert 0 < sum(file.stat().st_size for file in tmp_path.glob(files)) < 2.5 * size
    with contextlib.closing(StateStore(str(tmp_path))) as store:
        assert store.metadata == metadata(100)


def test_a_copy_follows_a_manifest_that_is_replaced_meanwhile(tmp_path, monkeypatch):
    monkeypatch.setattr(rocksdb, "MANIFEST_BYTES_MAX", 1)
    source, target, read, gone = tmp_path / "state", tmp_path / "copy", links._read, []

    def read_late(path: str) -> bytes:
        if "MANIFEST" in path and not gone:
            checkpoint(store, 2)
            store.close()  # waits until the old manifest is deleted
            gone.append(not os.path.exists(path))
        return read(path)

    store = StateStore(str(source))
    checkpoint(store, 1)
    monkeypatch.setattr(links, "_read", read_late)
    target.mkdir()
    links.link_state(str(source), str(target), os.link)
    assert gone == [True]
    with contextlib.closing(StateStore(str(target), read_only=True)) as copy:
        assert copy.metadata == metadata(2)
