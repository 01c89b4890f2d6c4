"""The interface that the node's store shares with the overlay, which buffers a transaction's writes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.pages import Page, Value
from balsadb.kv.store.records import Record

if TYPE_CHECKING:
    from mypy_extensions import i64


class Records:
    """Records by storage key (`kv.store.key_encoding`).

    A base class rather than a protocol, so that code compiled with mypyc calls its methods without a lookup
    by name.
    """

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, or None."""
        raise NotImplementedError

    def value(self, key: bytes) -> Value | None:
        """Return the value of a key, or None."""
        raise NotImplementedError

    def cell(self, key: bytes) -> Cell | None:
        """Return a key's `Cell` (its mutable record), or None.

        The caller must not modify the cell, or keep it across a write.
        """
        raise NotImplementedError

    def peek(self, key: bytes) -> Cell | None:
        """Like `cell`, but the value may be replaced by a placeholder (`kv.store.headers`)."""
        raise NotImplementedError

    def shallow(self, key: bytes) -> Cell | None:
        """Like `cell`, but a large value may be replaced by its stub (`kv.store.stubs`)."""
        raise NotImplementedError

    def set_deadline(self, key: bytes, index: i64, position: i64, deadline_ms: i64) -> None:
        """Set the revision and expiry time of a key with a large value, without moving the value."""
        raise NotImplementedError

    def write(self, key: bytes, value: Value, index: i64, position: i64, deadline_ms: i64) -> None:
        """Set the record of a key. A `deadline_ms` of 0 means no expiry."""
        raise NotImplementedError

    def remove(self, key: bytes) -> None:
        """Delete a key, which must exist."""
        raise NotImplementedError

    def own(self, name: bytes, index: i64, position: i64) -> Page:
        """Return an existing record's page for in-place modification, and set the record's revision."""
        raise NotImplementedError

    def drop(self, ranges: list[Range], count: int) -> None:
        """Delete storage key ranges, with `count` records in total. The keys must never be used again."""
        raise NotImplementedError

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` storage keys from `start` on, as (key, expiry time), and the key to resume at.

        The expiry time is 0 for a key without one.
        """
        raise NotImplementedError

    def set_expiry_entry(self, entry: bytes, present: bool) -> None:
        """Add an entry to the expiry index if `present`, or else delete it."""
        raise NotImplementedError

    def clear(self) -> None:
        """Delete all keys."""
        raise NotImplementedError

    def __len__(self) -> int:
        """Return the number of records, including pages."""
        raise NotImplementedError
