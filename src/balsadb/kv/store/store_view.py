"""The records of a node as they were at one moment, for one long read (rule R6).

A view has a snapshot of the disk, and a shallow copy of the changes that were not on disk then. It shares
their cells with the node, which gives it a copy before it modifies one (`cached_store._preserve`).
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.records import INDEX, POSITION, VALUE, Record, deadline_of, with_value
from balsadb.kv.store.stubs import is_stub
from balsadb.kv.store.work_meter import UNIT_BYTES

CACHE_BYTES: Final = 1024 * 1024
"""The size of a view's own cache. It needs to hold little more than a B+-tree's inner pages."""
WARMING_BYTES: Final = 4 * 1024 * 1024
"""What a view loads first also enters the node's cache. More would let one scan evict everything."""
_COPIED_SHARE: Final = 8
"""The copy of a page shares its items, and takes about one part in this many of its size."""


def _copied(cell: Cell | None) -> Record | None:
    if cell is None:
        return None
    return cell.stored() if is_stub(cell.value) else cell.copy().stored()


class StoreView(CachedStore):
    """Can only be read. It must be closed."""

    def __init__(self, live: CachedStore) -> None:
        """Open a view between two commands. A checkpoint may be partly on disk: the copy hides its keys."""
        base = MemoryBackend() if live.buffer.pending_clears else live.base.view()
        super().__init__(base, live.key_count.estimate, CACHE_BYTES)
        self.table.complete = False
        self.disk = live.disk
        for layer in live.buffer.layers():
            self.buffer.changes.update(layer.changes)
        self.buffer.blind = live.buffer.blind.union(*[checkpoint.blind for checkpoint in live.checkpoints])
        self.loaded_bytes = 0
        """The size of all records that were read."""
        self.may_warm = False
        """True while the node's cache may be changed."""
        self.due: list[bytes] | None = None
        """The due entries of the node's expiry index when the view was opened, if they were asked for."""
        self._live = live
        self._live_changes = live.buffer.changes
        live.views.append(self.buffer.changes)

    def peek(self, key: bytes) -> Cell | None:
        """Like `shallow`."""
        return self.shallow(key)

    def load(self, keys: list[bytes]) -> None:
        """Do nothing, since a snapshot is read key by key anyway."""

    def _fetch(self, key: bytes, is_whole: bool = True) -> Cell | None:
        if key in self.buffer.changes:
            record = _copied(self.buffer.changes[key])
            if is_whole and record is not None and is_stub(record[VALUE]):
                stored = self._read(key)
                assert stored is not None
                record = with_value(record, stored[VALUE])
        elif self._may_ask_node(key):
            left = self._live.meter.left
            record = _copied(self._live.cell(key) if is_whole else self._live.shallow(key))
            self.meter.left -= left - self._live.meter.left  # a disk read is this view's work
            self._live.meter.left = left
        else:
            record = self._read(key, is_whole)
        if record is not None and is_stub(record[VALUE]):
            self.meter.add(1)
            return Cell(record[VALUE], record[INDEX], record[POSITION], deadline_of(record), 0)
        size = 0 if record is None else len(record[VALUE])
        self.loaded_bytes += size
        self.meter.add(1 + size // UNIT_BYTES)
        return self.cache.add(key, record)

    def _may_ask_node(self, key: bytes) -> bool:
        # The node begins a new dict at each checkpoint, FLUSHALL, rollback and snapshot.
        is_unchanged = self._live.buffer.changes is self._live_changes and key not in self._live_changes
        may_load = self.may_warm and self.loaded_bytes < WARMING_BYTES
        return is_unchanged and (may_load or self._live.is_resident(key))

    def keep_only(self, names: Range) -> int:
        """Keep a range of pages readable after `close`, and nothing else. Return the memory that it takes."""
        kept: dict[bytes, Cell | None] = {}
        size = 0
        for name in [name for name in self.buffer.changes if names[0] <= name < names[1]]:
            self.meter.add(1)
            cell = self.buffer.changes[name]
            if cell is not None:
                kept[name] = cell.copy()
                size += len(cell.value) // _COPIED_SHARE
        self.close()
        self.buffer.changes.update(kept)
        return size

    def close(self) -> None:
        """Stop sharing cells with the node. The snapshot is released when this object is freed."""
        others = [changes for changes in self._live.views if changes is not self.buffer.changes]
        if len(others) < len(self._live.views):
            self._live.views = others
            self.buffer.reset()
        self.may_warm = False
