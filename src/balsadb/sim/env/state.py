"""The state on a simulated machine's disk: what RocksDB promises of it, and no more (rule C1).

A checkpoint that was written is durable. Of one that was being written when the process ended all
is there, or nothing.
"""

from __future__ import annotations

import os.path
import random
from collections.abc import Callable
from typing import NoReturn

from balsadb.errors import DataError, StorageError
from balsadb.kv.store.memory_backend import MemoryBackend, MemoryBatch
from balsadb.kv.store.metadata import StateMetadata, decode_bookkeeping
from balsadb.raft.types import Index
from balsadb.sim.env.disk import Disk

BEHIND = 0.02
"""Probability that it is so far behind with merging that the next checkpoint has to wait."""
FIRST = "1"
"""The name of a machine's first state."""


class SimulatedStore:
    """An open state, in the place of `storage.state.rocksdb.StateStore`."""

    def __init__(self, state: SimulatedState, base: MemoryBackend) -> None:
        self.base = base
        self.get, self.get_many, self.count_present = base.get, base.get_many, base.count_present
        self.slice, self.last_key, self.hints = base.slice, base.last_key, base.hints
        self.sorted_items, self.sessions, self.batch = base.sorted_items, base.sessions, base.batch
        self._state = state

    @property
    def bookkeeping(self) -> StateMetadata | None:
        """The bookkeeping of the newest written checkpoint."""
        return decode_bookkeeping(self.base.data) if self.base.data else None

    @property
    def is_behind(self) -> bool:
        """Tell whether the next checkpoint should wait."""
        return self._state.rng.random() < BEHIND

    def write(self, batch: MemoryBatch) -> int:
        """Write a checkpoint, durably; return its bytes. Raises StorageError as the disk does."""
        self._state.write(self.base, batch)
        return sum(len(record or b"") for _, record in batch.changes)

    def close(self) -> None:
        """Let go of it; what is still asked of it fails."""
        vars(self).update(dict.fromkeys(("get", "get_many", "count_present", "slice", "hints"), _closed))


def _closed(*_: object) -> NoReturn:
    raise StorageError("the state is closed")


class SimulatedState:
    """The states of one machine, of which one counts, in the place of
    `storage.state.rocksdb.StateDirectory`."""

    def __init__(
        self,
        disk: Disk,
        rng: random.Random,
        written: Callable[[Index], None],
        replaced: Callable[[StateMetadata], None],
    ) -> None:
        """`written` is told the index of each checkpoint that is durable, `replaced` what a received state
        holds."""
        self.disk = disk
        self.rng = rng
        self.states = {FIRST: MemoryBackend()}
        """By their names, with those that don't count yet, or any more."""
        self.installed: Index = 0
        """Index of the state when it was received; 0 when it grew here."""
        self.unsynced: set[str] = set()
        """Received states whose files may not be on the disk."""
        self.aside: MemoryBackend | None = None
        """The newest state that was replaced because it had diverged."""
        self._damaged = False
        self._current = FIRST
        self._written = written
        self._replaced = replaced
        self._under_way: tuple[MemoryBackend, MemoryBatch] | None = None
        """A checkpoint that may be on disk, or not."""

    @property
    def base(self) -> MemoryBackend:
        """What counts."""
        return self.states[self._current]

    @property
    def bookkeeping(self) -> StateMetadata | None:
        """The bookkeeping of the newest durable checkpoint. Raises DataError as opening the state does."""
        if self._damaged:
            raise DataError("state", None, "a power loss took what was never synced", "")
        return decode_bookkeeping(self.base.data) if self.base.data else None

    def write(self, base: MemoryBackend, batch: MemoryBatch) -> None:
        """Write a checkpoint, durably."""
        self.disk.step("write", "state", grows=True)
        self._under_way = base, batch
        self.disk.step("sync", "state")
        self._under_way = None
        base.write(batch)
        if base is self.base:
            self._written(decode_bookkeeping(batch.data).index)

    def open(self, path: str = "") -> SimulatedStore:
        """Open a state, or else the one that counts."""
        return SimulatedStore(self, self.states[os.path.basename(path) or self._current])

    def fresh(self) -> str:
        """Return a path for a new state."""
        return f"state/{max(map(int, self.states)) + 1}"

    def switch(self, name: str, installed: Index) -> None:
        """Let another state count from now on, durably (rule C4)."""
        self.disk.step("rename", "state")
        self._current, self.installed = name, installed
        assert self.bookkeeping is not None
        self._replaced(self.bookkeeping)

    def set_aside(self, store: SimulatedStore, index: Index) -> str:
        """Keep a state that has diverged."""
        self.disk.step("create", "diverged", grows=True)
        self.aside = store.base.copy()
        return f"diverged/{index}"

    def clean(self) -> None:
        """Remove the states that don't count any more, or never did."""
        self.states = {self._current: self.base}

    def lose(self) -> None:
        """Forget everything, as when the directory was removed."""
        self.states, self._current, self.installed = {FIRST: MemoryBackend()}, FIRST, 0

    def power_loss(self) -> None:
        """Damage the state that counts if its files were never synced."""
        self._damaged = self._damaged or self._current in self.unsynced

    def process_ended(self) -> None:
        """Let the checkpoint that was being written be there, or not."""
        checkpoint, self._under_way = self._under_way, None
        if checkpoint is not None and self.rng.random() < 0.5:
            base, batch = checkpoint
            base.write(batch)
