"""A newcomer's files: killed at any step, it restarts with its parent's data or its child's (rule D3)."""

import itertools
import os
import shutil

import pytest
from msgspec.structs import replace

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.store.metadata import encode_metadata
from balsadb.storage.directory.datadir import DataDirectory
from balsadb.storage.directory.opening import open_log
from balsadb.storage.directory.split import PreparedSplit
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.rocksdb import StateDirectory, StateStore
from balsadb.storage.wal.log import WalOptions

PARENT = replace(StateMachine([1]).freeze().metadata, index=7, term=2, configuration=b"parent")


class Killed(BaseException):
    pass


class DyingFiles(OsFiles):
    """Dies before a rename."""

    def __init__(self, renames):
        super().__init__()
        self.left = renames

    def rename(self, old, new):
        self.left -= 1
        if self.left < 0:
            raise Killed
        super().rename(old, new)


def start(path, files, step=lambda split, store: None):
    """Open a directory as a node does, take a step, and return the configurations in use and prepared."""
    directory = DataDirectory.open(path, files, 4, "")
    try:
        current = StateDirectory(files, directory.state_path).current()
        store = StateStore(current.path)
        try:
            if store.metadata is None:
                batch = store.batch()
                batch.metadata(encode_metadata(PARENT))
                store.write(batch)
            options = WalOptions(segment_bytes=65_536)
            wal, log = open_log(
                files, directory.wal_path, directory.meta.store_id, options, store.metadata, 7
            )
            wal.close()
            assert log.last_index == 7
            split = PreparedSplit(directory, files)
            step(split, store)
            prepared = split.read()
            return store.metadata.configuration, prepared and prepared.configuration
        finally:
            store.close()
    finally:
        directory.close()


def prepare(split, store):
    split.make(store, lambda parent: replace(parent, configuration=b"child"))


@pytest.mark.slow
def test_a_kill_at_any_step_leaves_one_of_three_states_and_they_come_in_order(tmp_path):
    first, outcomes = str(tmp_path / "first"), []
    start(first, OsFiles())
    for renames in itertools.count():
        path, files = shutil.copytree(first, str(tmp_path / str(renames))), DyingFiles(renames)
        try:
            start(path, files, lambda split, store: (prepare(split, store), split.choose()))
            start(path, files)
            break
        except Killed:
            outcomes.append(start(path, OsFiles()))
            assert not {"split.tmp", "split-won", "split-old"} & set(os.listdir(path))
    expected = [(b"parent", None), (b"parent", b"child"), (b"child", None)]
    assert [outcome for outcome, _ in itertools.groupby(outcomes)] == expected


def test_a_copy_can_be_declined_or_discarded(tmp_path):
    path = str(tmp_path)
    assert start(path, OsFiles(), lambda split, store: split.make(store, lambda _: None)) == (b"parent", None)
    assert start(path, OsFiles(), prepare) == (b"parent", b"child")
    assert start(path, OsFiles(), lambda split, _: split.discard()) == (b"parent", None)
