"""Writes the first state of an abandoned shard, empty or from a backup (`directory/first_state.py`)."""

from __future__ import annotations

import os.path
import shutil
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final, NamedTuple

from msgspec.structs import replace

from balsadb.errors import StorageError, UsageError
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.store.metadata import StateMetadata, encode_metadata
from balsadb.storage.backup.file import Summary
from balsadb.storage.backup.restore import check_room, fill, hand_over, has_records, metadata_of
from balsadb.storage.directory.datadir import FIRST_STATE, FIRST_STATE_TEMPORARY, check_name, check_ours
from balsadb.storage.directory.first_state import with_data
from balsadb.storage.io.files import Files, InUseError, Lock
from balsadb.storage.state.rocksdb import StateDirectory, StateStore, make_durable

LOCK_SECONDS: Final = 2.0
"""How long to wait for the directory, which a starting node locks for a moment to try its disk."""
PAUSE_SECONDS: Final = 0.05


class Source(NamedTuple):
    """A verified backup."""

    path: str
    summary: Summary
    seconds: float
    """The network timeout, if it is in a bucket."""


def check_target(files: Files, directory: str, source: Source | None) -> None:
    """Raise unless a first state can be written into a data directory."""
    check_name(directory)
    if not os.path.isdir(directory):
        raise UsageError(f"{directory} does not exist; start the shard's node, or restart its service")
    if {"META", "group-0"} & set(files.list(directory)):
        raise UsageError(
            f"{directory} has the data of a node. Run balsadb recover on it. If it is damaged, move it away, "
            "and restart the node or its service"
        )
    check_ours(directory, files)
    check_room(directory, 0 if source is None else source.summary.length)


class FirstState:
    """A first state that is being written. No node sees it before `publish`."""

    def __init__(self, files: Files, directory: str, source: Source | None) -> None:
        """Copy the backup's records, which is the slow part and the likeliest to fail."""
        self._files = files
        self._directory = directory
        self._states = StateDirectory(files, f"{directory}/{FIRST_STATE_TEMPORARY}/state")
        files.make_directories(self._states.path)
        self._path = self._states.fresh()
        self._backup = None
        if source is not None:
            self._backup = metadata_of(source.summary.info, ())
            checksum = fill(self._path, source.path, source.summary, self._backup, source.seconds)
            if not has_records(self._path, checksum):
                raise StorageError(f"{directory}: what was written is not what is there; check the disk")

    def publish(self, first: StateMetadata, settings: ClusterSettings) -> None:
        """Complete the state with what home has logged and its settings, and hand it to the node."""
        directory = self._directory
        if self._backup is not None:
            first = with_data(first, self._backup)
        first = replace(first, settings=settings.changed)
        with closing(StateStore(self._path)) as store:
            batch = store.batch()
            batch.metadata(encode_metadata(first))
            store.write(batch)
        make_durable(self._files, self._path)
        self._states.switch(os.path.basename(self._path), first.index)
        hand_over(directory, FIRST_STATE_TEMPORARY)
        shutil.rmtree(f"{directory}/{FIRST_STATE}", ignore_errors=True)
        self._files.rename(f"{directory}/{FIRST_STATE_TEMPORARY}", f"{directory}/{FIRST_STATE}")
        self._files.sync_directory(directory)


@contextmanager
def writing_first_state(files: Files, directory: str, source: Source | None) -> Iterator[FirstState]:
    """Lock a data directory, and yield an unfinished first state in it. Delete it unless it is published."""
    work = f"{directory}/{FIRST_STATE_TEMPORARY}"
    with closing(_lock(files, directory)):
        hand_over(directory, "LOCK")
        shutil.rmtree(work, ignore_errors=True)
        check_target(files, directory, source)
        try:
            yield FirstState(files, directory, source)
        finally:
            shutil.rmtree(work, ignore_errors=True)


def _lock(files: Files, directory: str) -> Lock:
    deadline = time.monotonic() + LOCK_SECONDS
    while True:
        try:
            return files.lock(f"{directory}/LOCK")
        except InUseError:
            if time.monotonic() >= deadline:
                raise
        time.sleep(PAUSE_SECONDS)
