"""The data that a newcomer prepares at a fence, and how it replaces the node's own (rules D2, D3).

    split.tmp/    being made
    split/        complete and synced: a log and a state, like `group-0/`
    split-won/    the split is decided; the next start makes this `group-0/`
    split-old/    the former `group-0/`, being deleted

Each step is one rename, so a node that is killed restarts as a learner or as a member of the new shard.
"""

from __future__ import annotations

import os.path
import shutil
from collections.abc import Callable

from balsadb.kv.store.metadata import StateMetadata, encode_metadata
from balsadb.storage.directory.datadir import SPLIT, SPLIT_TEMPORARY, SPLIT_WON, DataDirectory
from balsadb.storage.directory.opening import open_log
from balsadb.storage.io.files import Files
from balsadb.storage.state.rocksdb import StateDirectory, StateStore, make_durable
from balsadb.storage.wal.log import WalOptions

FIRST_SEGMENT_BYTES = 1024 * 1024
"""The first segment of the log is small, since clients wait while it is filled with zeros."""


class PreparedSplit:
    """The methods block, and raise LocalFault."""

    def __init__(self, directory: DataDirectory, files: Files) -> None:
        self._directory = directory
        self._files = files
        self._path = f"{directory.path}/{SPLIT}"
        self._work = f"{directory.path}/{SPLIT_TEMPORARY}"

    def read(self) -> StateMetadata | None:
        """Return the metadata of the prepared state, if there is one."""
        shutil.rmtree(self._work, ignore_errors=True)
        if not self._files.exists(self._path):
            return None
        store = StateStore(StateDirectory(self._files, f"{self._path}/state").current().path, read_only=True)
        try:
            return store.metadata
        finally:
            store.close()

    def make(
        self, store: StateStore, rewrite: Callable[[StateMetadata], StateMetadata | None]
    ) -> StateMetadata | None:
        """Prepare a copy of `store` by hard links. Return its new metadata; None if `rewrite` gives none."""
        files, states = self._files, StateDirectory(self._files, f"{self._work}/state")
        try:
            files.make_directories(states.path)
            path = states.fresh()
            store.copy_to(path).close()
            child = _rewrite(path, rewrite)
            if child is not None:
                make_durable(files, path)
                states.switch(os.path.basename(path), child.index)
                options, store_id = (
                    WalOptions(segment_bytes=FIRST_SEGMENT_BYTES),
                    self._directory.meta.store_id,
                )
                open_log(files, f"{self._work}/wal", store_id, options, child, child.index)[0].close()
                self._rename(self._work, self._path)
            return child
        finally:
            shutil.rmtree(self._work, ignore_errors=True)

    def discard(self) -> None:
        """Delete the prepared data."""
        self._rename(self._path, self._work)
        shutil.rmtree(self._work, ignore_errors=True)

    def choose(self) -> None:
        """Make the next start use the prepared data (`DataDirectory.open`)."""
        self._rename(self._path, f"{self._directory.path}/{SPLIT_WON}")

    def _rename(self, old: str, new: str) -> None:
        self._files.rename(old, new)
        self._files.sync_directory(self._directory.path)


def _rewrite(path: str, rewrite: Callable[[StateMetadata], StateMetadata | None]) -> StateMetadata | None:
    copy = StateStore(path, paused=True)
    try:
        parent = copy.metadata
        child = None if parent is None else rewrite(parent)
        if child is not None:
            batch = copy.batch()
            batch.metadata(encode_metadata(child))
            copy.write(batch)
        return child
    finally:
        copy.close()
