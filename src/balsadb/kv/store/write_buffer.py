"""The changes that are not on disk yet: those since the last checkpoint, and the unwritten checkpoints."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from balsadb.errors import InvariantError
from balsadb.kv.protocol.features import Features
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.changed_keys import Layer
from balsadb.kv.store.checkpoint import Checkpoint, LargeChanges
from balsadb.kv.store.headers import HEADER_BYTES
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.metadata import StateMetadata

if TYPE_CHECKING:
    from mypy_extensions import i64


class WriteBuffer:
    """The changes for the next checkpoint, and the unwritten checkpoints.

    Their records are never evicted. Only a record with a stub is not in the `RecordTable`.
    """

    def __init__(self) -> None:
        self.features = Features()
        """Says which values are large. Shared with the keyspaces on this store."""
        self.checkpoints: deque[Checkpoint] = deque()
        """Checkpoints that are created but not yet written to disk, oldest first."""
        self.pinned_bytes = 0
        """Bytes of changed pages that must stay in memory until their patches are on disk. These bytes count
        towards the cache's budget, and not towards `changed_bytes` or `Checkpoint.size`."""
        self.pending_clears = 0
        """Number of unwritten checkpoints, including the next one, that delete all keys. While this is not 0,
        the disk's content is obsolete and must not be read, so the cache evicts nothing."""
        self.epoch: i64 = 0
        """Number of the next checkpoint. A cell with this epoch is in `changes` and may be overwritten."""
        self._start_epoch()

    def _start_epoch(self) -> None:
        self.epoch += 1
        self.changes: dict[bytes, Cell | None] = {}
        """The keys changed since the last checkpoint; None for a deleted key."""
        self._layer = Layer(self.changes)
        self.blind: set[bytes] = set()
        """Keys in `changes` that were counted as new without checking the disk (`kv.store.key_count`)."""
        self.unchecked_ttls: set[bytes] = set()
        """Keys in `changes` that were overwritten without knowing whether they had a TTL."""
        self.large = LargeChanges()
        self.changed_bytes = 0
        """Bytes of keys and values written since the last checkpoint."""
        self.longest_edited = 0
        """Length of the longest `EditedString` written since the last checkpoint. This part of
        `changed_bytes` triggers no checkpoint, or each small edit would write the whole string."""
        self.discarded_bytes = 0
        """The part of `changed_bytes` whose records a FLUSHALL has already queued in `LazyFree`."""
        self._epoch_pinned_bytes = 0
        """The part of `pinned_bytes` that belongs to the next checkpoint."""
        self.cleared = False
        """True if all keys were deleted since the last checkpoint."""
        self.dropped: list[Range] = []
        """Ranges of storage keys deleted since the last checkpoint."""
        self.dropped_records = 0
        """Number of records deleted by range or by `clear` since the last checkpoint."""
        self.needs_fingerprints = False
        """True if some keys in `changes` may not have been added to the `ExistenceFilter`."""

    def reset(self) -> None:
        """Discard all changes and checkpoints that are not on disk."""
        self.checkpoints.clear()
        self.pinned_bytes = self.pending_clears = 0
        self._start_epoch()

    def add_stub(self, key: bytes, cell: Cell) -> None:
        """Buffer a new revision and expiry time of a key whose large value stays on disk."""
        self.changes[key] = cell
        self.large.stubs[key] = cell
        self.changed_bytes += len(key) + HEADER_BYTES

    def stub(self, key: bytes) -> Cell | None:
        """Return the unwritten record of a key that is not in the `RecordTable`, if it has one."""
        found = self.large.stubs.get(key)
        if found is None:
            for checkpoint in self.checkpoints:
                found = checkpoint.large.stubs.get(key, found)
        return found

    def pin(self, size: int) -> None:
        """Move `size` bytes of a changed page from the next checkpoint's size to the cache's memory use.

        The whole page stays in memory, but the checkpoint may write only a patch.
        """
        self.changed_bytes -= size
        self._epoch_pinned_bytes += size
        self.pinned_bytes += size

    def clear(self) -> None:
        """Drop the buffered changes, and make the next checkpoint delete all keys."""
        self.changes, self.blind, self.unchecked_ttls, self.dropped = {}, set(), set(), []
        self._layer = Layer(self.changes)
        self.large = LargeChanges()
        self.pending_clears += not self.cleared
        self.cleared = self.needs_fingerprints = True

    def freeze(self, metadata: StateMetadata, expiry_changes: dict[bytes, bool]) -> Checkpoint:
        """Move the buffered changes into a new checkpoint, and queue it."""
        checkpoint = Checkpoint(
            metadata,
            self.changes,
            self.blind,
            self.changed_bytes,
            expiry_changes,
            self.cleared,
            self.needs_fingerprints,
            self.dropped,
        )
        checkpoint.layer, checkpoint.pinned_bytes = self._layer, self._epoch_pinned_bytes
        checkpoint.unchecked_ttls = self.unchecked_ttls
        checkpoint.large = self.large
        checkpoint.inline_bytes = self.features.inline_bytes
        self.checkpoints.append(checkpoint)
        self._start_epoch()
        return checkpoint

    def written(self, checkpoint: Checkpoint) -> None:
        """Remove the oldest checkpoint from the queue, now that it is on disk."""
        if not self.checkpoints or self.checkpoints[0] is not checkpoint:
            raise InvariantError(f"the checkpoint at {checkpoint.index} is written and is not the oldest")
        self.checkpoints.popleft()
        self.pinned_bytes -= checkpoint.pinned_bytes
        self.pending_clears -= checkpoint.cleared

    def layers(self) -> list[Layer]:
        """Return the changes not yet on disk, one layer per checkpoint, oldest first.

        Changes from before the last `clear`, which deletes all keys, are left out.
        """
        layers: list[Layer] = []
        for checkpoint in self.checkpoints:
            if checkpoint.cleared:
                layers.clear()
            layers.append(checkpoint.layer)
        return [self._layer] if self.cleared else [*layers, self._layer]

    def dropped_ranges(self) -> list[Range]:
        """Return the ranges of storage keys that are deleted but may still be on disk."""
        ranges: list[Range] = []
        for checkpoint in self.checkpoints:
            ranges = checkpoint.dropped if checkpoint.cleared else ranges + checkpoint.dropped
        return self.dropped if self.cleared else ranges + self.dropped
