"""Records without their values, for commands that only check a key's existence or type, or delete it.

A *header* is a record whose value is replaced by a small placeholder. It keeps the revision, expiry time,
type and length, and for a collection the id, number and size of its pages.
The header of a large value is read from the disk as it is (`kv.store.stubs`).

Lengths are known without reading a large value. The exception is a hash with a single large field that has
had a TTL of its own: HLEN, EXPIRE, PERSIST, OBJECT and MEMORY USAGE read that field.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.pages import Collection, Value
from balsadb.kv.store.record_table import MISSING
from balsadb.kv.store.records import INDEX, POSITION, VALUE, Record, deadline_of, with_value
from balsadb.kv.store.stubs import StringLength, is_stub

SHORT_BYTES_MAX: Final = 256
"""A collection up to this size is not replaced by a placeholder, so its record serves as its own header."""
CACHED_BYTES_MAX: Final = 16 * 1024
"""A value up to this size is cached even if a command needs only the key's type or expiry time, since the
value may be read next."""
HEADERS_BYTES_MAX: Final = 16 * 1024 * 1024
"""Memory limit of the header cache. When it is exceeded, the older half is evicted."""
HEADER_BYTES: Final = 400
"""Memory overhead of a cached header, excluding its key."""
_MISSING: Final = MISSING  # mypyc would look up the imported name on every use


def header_of(record: Record) -> Record:
    """Return a record with a placeholder for its value. The input may already be a header."""
    value = record[VALUE]
    if isinstance(value, Collection) and value.size <= SHORT_BYTES_MAX:
        return record
    return record if is_stub(value) else with_value(record, _stand_in(value))


def _stand_in(value: Value) -> Value:
    if not isinstance(value, Collection):
        return StringLength(len(value))
    empty = Collection(value.kind, [], value.size)
    empty.collection_id, empty.pages, empty.item_bytes = value.collection_id, value.pages, value.item_bytes
    return empty


def is_header(record: Record) -> bool:
    """Tell whether a record has a placeholder instead of its value."""
    value = record[VALUE]
    return isinstance(value, StringLength) or (isinstance(value, Collection) and not value.roots)


class Headers:
    """A cache of headers (records without their values) for keys whose full record is only on disk."""

    __slots__ = ("bytes", "cells")

    def __init__(self) -> None:
        self.cells: dict[bytes, Cell | None] = {}
        """The cached headers by storage key, oldest first; None for a key that does not exist."""
        self.bytes = 0

    def add(self, name: bytes, record: Record) -> Cell:
        """Cache the header of a record, and return its cell."""
        value = header_of(record)[VALUE]
        header = Cell(value, record[INDEX], record[POSITION], deadline_of(record), 0)
        self.discard(name)
        self.put(name, header)
        return header

    def put(self, name: bytes, header: Cell | None) -> None:
        """Cache the header of a key that has none cached."""
        if self.bytes > HEADERS_BYTES_MAX:
            for oldest in list(self.cells)[: (len(self.cells) + 1) // 2]:
                self.discard(oldest)
        self.cells[name] = header
        self.bytes += HEADER_BYTES + len(name)

    def discard(self, name: bytes) -> Cell | None:
        """Evict a header and return it; `MISSING` if it was not cached."""
        header = _MISSING if len(self.cells) == 0 else self.cells.pop(name, _MISSING)
        if header is not _MISSING:
            self.bytes -= HEADER_BYTES + len(name)
        return header
