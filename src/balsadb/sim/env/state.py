"""The state store of a simulated machine, with exactly RocksDB's guarantees (rule C1).

A completed checkpoint is durable. One that a crash interrupted is either there in full or not at all.
"""

from __future__ import annotations

import os.path
import random
from collections.abc import Callable
from typing import NoReturn

from balsadb.errors import DataError, StorageError
from balsadb.kv.store.memory_backend import MemoryBackend, MemoryBatch
from balsadb.kv.store.metadata import StateMetadata, decode_metadata
from balsadb.raft.types import Index
from balsadb.sim.env.disk import Disk

BEHIND = 0.02
"""Probability that a store reports a RocksDB compaction backlog, which delays the next checkpoint."""
WAIT_CHANCES = (0.0, 0.02, 0.3, 1.0)
"""Choices for the probability that a read waits for a machine's disk. In between the extremes, its node
switches back and forth between prefetching and reading on demand (rule R5)."""
WAIT_S_MAX = 0.01
FIRST = "1"
"""The name of a machine's first state store."""


class ReadWaits:
    """The time for which reads have waited for a machine's disk."""

    def __init__(self, rng: random.Random) -> None:
        self.seconds = 0.0
        """Their total, which the machine adds to its clock for durations."""
        self._rng = rng
        self._chance = rng.choice(WAIT_CHANCES)

    def before[**P, T](self, read: Callable[P, T]) -> Callable[P, T]:
        """Return a read that may wait first."""

        def waiting(*arguments: P.args, **keywords: P.kwargs) -> T:
            if self._rng.random() < self._chance:
                self.seconds += self._rng.random() * WAIT_S_MAX
            return read(*arguments, **keywords)

        return waiting


class SimulatedStore:
    """An open state store, standing in for `storage.state.rocksdb.StateStore`."""

    def __init__(self, state: SimulatedState, base: MemoryBackend) -> None:
        self.base = base
        slow = state.waits.before
        self.get, self.get_many, self.get_deadlines = slow(base.get), slow(base.get_many), base.get_deadlines
        self.slice, self.last_key, self.expiry_entries = slow(base.slice), base.last_key, base.expiry_entries
        self.sorted_items, self.sessions, self.batch = base.sorted_items, base.sessions, base.batch
        self.parts, self.view, self.open_views = base.parts, base.view, 0
        self.count_orphans = base.count_orphans
        self.get_shallow = slow(base.get_shallow)
        self._state = state

    @property
    def metadata(self) -> StateMetadata | None:
        """The metadata of the latest written checkpoint."""
        return decode_metadata(self.base.data) if self.base.data else None

    @property
    def is_behind(self) -> bool:
        """Whether the simulated RocksDB has a compaction backlog, so that the next checkpoint should wait."""
        return self._state.rng.random() < BEHIND

    def write(self, batch: MemoryBatch) -> int:
        """Write a checkpoint durably and return its size in bytes. Raises StorageError on a disk fault."""
        self._state.write(self.base, batch)
        return sum(len(record or b"") for _, record in [*batch.changes, *batch.values])

    def close(self) -> None:
        """Close the store, so that further reads fail."""
        vars(self).update(
            dict.fromkeys(
                ("get", "get_many", "get_shallow", "get_deadlines", "slice", "expiry_entries"), _closed
            )
        )


def _closed(*_: object) -> NoReturn:
    raise StorageError("the state is closed")


class SimulatedState:
    """A machine's state stores, one of which is current. Stands in for
    `storage.state.rocksdb.StateDirectory`.
    """

    def __init__(
        self,
        disk: Disk,
        rng: random.Random,
        written: Callable[[Index], None],
        replaced: Callable[[StateMetadata], None],
    ) -> None:
        """`written` is called with the index of each durable checkpoint, and `replaced` with the metadata of
        each installed snapshot.
        """
        self.disk = disk
        self.rng = rng
        self.waits = ReadWaits(rng)
        self.states = {FIRST: MemoryBackend()}
        """All state stores by name: the current one, replaced ones, and snapshots not yet switched to."""
        self.installed: Index = 0
        """The index of the snapshot from which the current store was installed; 0 if it was built locally."""
        self.unsynced: set[str] = set()
        """The names of received snapshots whose files were not synced."""
        self.aside: MemoryBackend | None = None
        """A copy of the latest store that was replaced because it had diverged."""
        self._damaged = False
        self._current = FIRST
        self._written = written
        self._replaced = replaced
        self._in_progress: tuple[MemoryBackend, MemoryBatch] | None = None
        """The checkpoint being written, which a crash may or may not preserve."""

    @property
    def base(self) -> MemoryBackend:
        """The current store."""
        return self.states[self._current]

    @property
    def metadata(self) -> StateMetadata | None:
        """The metadata of the latest durable checkpoint. Raises DataError if the store is corrupt."""
        if self._damaged:
            raise DataError("state", None, "a power loss took what was never synced", "")
        return decode_metadata(self.base.data) if self.base.data else None

    def write(self, base: MemoryBackend, batch: MemoryBatch) -> None:
        """Write a checkpoint, durably."""
        self.disk.step("write", "state", grows=True)
        self._in_progress = base, batch
        self.disk.step("sync", "state")
        self._in_progress = None
        base.write(batch)
        if base is self.base:
            self._written(decode_metadata(batch.data).index)

    def open(self, path: str = "") -> SimulatedStore:
        """Open the store at `path`, or the current one by default."""
        return SimulatedStore(self, self.states[os.path.basename(path) or self._current])

    def fresh(self) -> str:
        """Return a path for a new store."""
        return f"state/{max(map(int, self.states)) + 1}"

    def switch(self, name: str, installed: Index) -> None:
        """Durably make another store the current one (rule C4)."""
        self.disk.step("rename", "state")
        self._current, self.installed = name, installed
        assert self.metadata is not None
        self._replaced(self.metadata)

    def set_aside(self, store: SimulatedStore, index: Index) -> str:
        """Keep a copy of a diverged store for inspection."""
        self.disk.step("create", "diverged", grows=True)
        self.aside = store.base.copy()
        return f"diverged/{index}"

    def clean(self) -> None:
        """Remove all stores except the current one."""
        self.states = {self._current: self.base}

    def lose(self) -> None:
        """Delete all state stores, as if the state directory had been removed."""
        self.states, self._current, self.installed = {FIRST: MemoryBackend()}, FIRST, 0

    def power_loss(self) -> None:
        """Corrupt the current store if its files were never synced."""
        self._damaged = self._damaged or self._current in self.unsynced

    def process_ended(self) -> None:
        """If the process ended while writing a checkpoint, decide at random whether it reached the disk."""
        checkpoint, self._in_progress = self._in_progress, None
        if checkpoint is not None and self.rng.random() < 0.5:
            base, batch = checkpoint
            base.write(batch)
