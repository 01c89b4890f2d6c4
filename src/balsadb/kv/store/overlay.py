"""Buffers the writes of a transaction or script until it commits."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from balsadb.errors import InvariantError
from balsadb.kv.protocol.features import Features
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import Range, is_page
from balsadb.kv.store.pages import Collection, Page, Value
from balsadb.kv.store.records import Record
from balsadb.kv.store.stubs import is_stub
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import OVER_BUDGET, CommandFailed
from balsadb.protocol.limits import Limits

if TYPE_CHECKING:
    from mypy_extensions import i64

STRING_BYTES: Final = 320
COLLECTION_BYTES: Final = 1_024
"""What a written key counts towards a script's memory, besides its name and value."""
_EXPIRY_BYTES: Final = 96
_PAGE_COPIES: Final = 2
"""A changed page takes up to this many times its `size`, with spare room in its lists and its patch."""
_COUNTED_RECORDS: Final = 256
"""The memory of changed records is added up this many at a time, so a small transaction pays nothing."""
_BORROWED: Final = -1
"""The `Cell.epoch` of a key that has only a new expiry time. Its value is the base's, or a stub."""


class OverlayStore(Records):
    """One transaction's writes on top of a store, to be merged into it or discarded as a whole."""

    def __init__(self, base: Records, features: Features | None = None) -> None:
        self._base = base
        self._changes: dict[bytes, Cell | None] = {}
        """The transaction's writes; None for a deleted key. Pages in here are private copies."""
        self._dropped: list[tuple[list[Range], int]] = []
        """The transaction's range deletions, each with its record count."""
        self._expiry_changes: dict[bytes, bool] = {}
        """Expiry index entries that the transaction added (True) or deleted (False)."""
        self._cleared = False
        """True if the transaction deleted all keys; `_changes` then holds only later writes."""
        self._grown = 0
        """Net change in the number of keys."""
        self.strings = self.collections = 0
        """The numbers of keys that the transaction has written, which count towards a script's memory."""
        self._features = features
        """With these, a change raises CommandFailed once the records exceed `Limits.buffered_bytes`. The
        command is then half done, so the transaction must be discarded."""
        self._counted: i64 = 0
        self._counted_bytes = 0
        """The memory of the first `_counted` changes, each as of the time when it was counted."""
        self._last_key: bytes | None = None
        self._last: Cell | None = None
        self._last_is_own = False
        """With `_last_key` and `_last`, a cache of the last lookup, since commands look up the same key
        repeatedly. True if the cached cell is one of the transaction's own writes."""

    def cell(self, key: bytes) -> Cell | None:
        """Return a key's `Cell` (its mutable record), or None."""
        if key is not self._last_key:
            is_own = len(self._changes) > 0 and key in self._changes
            cell = self._changes[key] if is_own else self._behind(key)
            if is_own and cell is not None and cell.epoch == _BORROWED and is_stub(cell.value):
                whole = self._behind(key)
                assert whole is not None
                cell.value = whole.joined()
            self._last = cell
            self._last_key, self._last_is_own = key, is_own
        return self._last

    def peek(self, key: bytes) -> Cell | None:
        """Like `cell`, but the value may be replaced by a placeholder (`kv.store.headers`)."""
        if key is self._last_key:
            return self._last
        return (
            self._changes[key] if len(self._changes) > 0 and key in self._changes else self._peek_behind(key)
        )

    def shallow(self, key: bytes) -> Cell | None:
        """Like `cell`, but a large value may be replaced by its stub."""
        if key in self._changes:
            return self._changes[key]
        return None if self._cleared else self._shallow_behind(key)

    def _shallow_behind(self, key: bytes) -> Cell | None:
        return self._base.shallow(key)

    def _behind(self, key: bytes) -> Cell | None:
        return None if self._cleared else self._base.cell(key)

    def _peek_behind(self, key: bytes) -> Cell | None:
        return None if self._cleared else self._base.peek(key)

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, or None."""
        cell = self.cell(key)
        return None if cell is None else cell.record()

    def value(self, key: bytes) -> Value | None:
        """Return the value of a key, or None."""
        cell = self.cell(key)
        return None if cell is None else cell.joined()

    def write(self, key: bytes, value: Value, index: i64, position: i64, deadline_ms: i64) -> None:
        """Set the record of a key."""
        cell = self.peek(key)
        if cell is not None and (self._last_is_own if key is self._last_key else key in self._changes):
            cell.value, cell.index, cell.position, cell.deadline_ms = value, index, position, deadline_ms
            cell.epoch = 0
            return
        if cell is None:
            self._grown += 1
        self._change(key, Cell(value, index, position, deadline_ms, 0))

    def set_deadline(self, key: bytes, index: i64, position: i64, deadline_ms: i64) -> None:
        """Set the revision and expiry time of a key with a large value, without moving the value."""
        cell = self.shallow(key)
        assert cell is not None
        is_written = key in self._changes
        if not is_written and isinstance(cell.value, Collection):
            self.collections += 1
        elif not is_written:
            self.strings += 1
        epoch = cell.epoch if is_written else _BORROWED
        self._changes[key] = Cell(cell.joined(), index, position, deadline_ms, epoch)
        self._last_key = None

    @property
    def is_full(self) -> bool:
        """Tell whether the changed records take too much memory."""
        return self._features is not None and self._counted_bytes > self._features.limits.buffered_bytes

    def _count_changes(self) -> None:
        for key in islice(reversed(self._changes), len(self._changes) - self._counted):
            self._counted_bytes += _record_bytes(key, self._changes[key], 1)
        self._counted = len(self._changes)
        if self.is_full:
            raise CommandFailed(OVER_BUDGET)

    def _change(self, key: bytes, cell: Cell | None) -> None:
        if len(self._changes) >= self._counted + _COUNTED_RECORDS:
            self._count_changes()
        if cell is not None and not is_page(key):
            if isinstance(cell.value, Page):
                self.collections += 1
            else:
                self.strings += 1
        self._changes[key] = self._last = cell
        self._last_key, self._last_is_own = key, True

    def remove(self, key: bytes) -> None:
        """Delete a key, which must exist."""
        self._grown -= 1
        self._change(key, None)

    def own(self, name: bytes, index: i64, position: i64) -> Page:
        """Return the overlay's own copy of the existing page `name`, which may be modified in place."""
        cell = self.cell(name)
        page = None if cell is None else cell.value
        if cell is None or not isinstance(page, Page):
            raise InvariantError(f"no page {name!r} to be changed")
        if self._last_is_own:
            if cell.epoch == _BORROWED:
                page = page.copy()
                cell.value = page
                cell.epoch = 0
            cell.index, cell.position = index, position
            return page
        page = page.copy()
        self._change(name, Cell(page, index, position, cell.deadline_ms, 0))
        return page

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` (storage key, expiry time) pairs from `start` on, and where to resume."""
        found, upper = ([], None) if self._cleared else self._base.slice(start, count)
        names = dict(found)
        for name, cell in self._changes.items():
            if name >= start and (upper is None or name < upper):
                if cell is None:
                    names.pop(name, None)
                else:
                    names[name] = cell.deadline_ms
        some = sorted(names)
        then = some[count] if len(some) > count else upper
        return [(name, names[name]) for name in some[:count]], then

    def drop(self, ranges: list[Range], count: int) -> None:
        """Delete storage key ranges that hold `count` records. No key in them may be written again."""
        self._dropped.append((ranges, count))
        self._grown -= count

    def set_expiry_entry(self, entry: bytes, present: bool) -> None:
        """Add an entry to the expiry index if `present`, or else delete it."""
        self._expiry_changes[entry] = present

    def clear(self) -> None:
        """Delete all keys."""
        self.discard()
        self._cleared = True

    def __len__(self) -> int:
        """Return the number of records, including pages."""
        return self._grown if self._cleared else max(0, len(self._base) + self._grown)

    def held_bytes(self, meter: WorkMeter) -> int:
        """Return an estimate of the buffered writes' memory, the same on all replicas."""
        size = STRING_BYTES * len(self._dropped)
        for key, cell in self._changes.items():
            meter.add(1)
            size += _record_bytes(key, cell, _PAGE_COPIES)
        for entry in self._expiry_changes:
            meter.add(1)
            size += _EXPIRY_BYTES + len(entry)
        return size

    def merge(self, meter: WorkMeter) -> None:
        """Apply the buffered writes to the underlying store."""
        base = self._base
        if self._cleared:
            base.clear()
        for key, cell in self._changes.items():
            meter.add(1)
            if cell is not None and cell.epoch == _BORROWED:
                base.set_deadline(key, cell.index, cell.position, cell.deadline_ms)
            elif cell is not None:
                base.write(key, cell.value, cell.index, cell.position, cell.deadline_ms)
            elif base.peek(key) is not None:
                base.remove(key)
        for ranges, count in self._dropped:
            base.drop(ranges, count)
        if len(self._expiry_changes) > 0:
            for entry, present in self._expiry_changes.items():
                meter.add(1)
                base.set_expiry_entry(entry, present)

    def discard(self) -> None:
        """Reset the overlay for the next transaction, whether or not it was merged."""
        self._changes.clear()
        self.strings = self.collections = self._counted_bytes = 0
        self._counted = 0
        self._expiry_changes.clear()
        if self._dropped:
            self._dropped = []
        self._cleared, self._grown, self._last_key, self._last = False, 0, None, None


def exceeded_bytes(records: Records, limits: Limits) -> int:
    """Return the limit to name in the error when a transaction or script has changed too much."""
    is_full = isinstance(records, OverlayStore) and records.is_full
    return limits.buffered_bytes if is_full else limits.change_bytes


def _record_bytes(key: bytes, cell: Cell | None, page_copies: int) -> int:
    if cell is None:
        return STRING_BYTES + len(key)
    if is_page(key) or isinstance(cell.value, Collection):
        return COLLECTION_BYTES + len(key) + page_copies * len(cell.value)
    return STRING_BYTES + len(key) + len(cell.value)
