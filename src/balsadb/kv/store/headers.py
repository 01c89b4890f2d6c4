"""Records without their values, for commands that only ask whether a key is there, what it is, or remove it.

A *header* is a record in which a small stand-in has taken the place of a long value. It knows revision,
deadline, type and length, and of a collection which pages it has. It is never written.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.pages import Collection, Page, Value
from balsadb.kv.store.records import Record, deadline_of
from balsadb.util.compiled import mypyc_attr

SHORT_BYTES_MAX: Final = 256
"""A record whose value is no longer is its own header."""
CACHED_BYTES_MAX: Final = 16 * 1024
"""A value up to this length is cached although only its header was asked for: it may be needed next."""
HEADERS_BYTES_MAX: Final = 16 * 1024 * 1024
"""Memory for the headers of records that are not in memory; the oldest half goes when it is full."""
HEADER_BYTES: Final = 400
"""What one of them takes besides its name."""


@mypyc_attr(acyclic=True)
class LongString(Page):
    """Stands for a string, of which it has the length."""

    __slots__ = ()

    def __init__(self, size: int) -> None:
        self.size = size
        self.patchable = False


def header_of(record: Record) -> Record:
    """Return the header of a record, or of a header."""
    value = record[0]
    if len(value) <= SHORT_BYTES_MAX:
        return record
    if len(record) == 3:
        return _stand_in(value), record[1], record[2]
    return _stand_in(value), record[1], record[2], deadline_of(record)


def _stand_in(value: Value) -> Value:
    if not isinstance(value, Collection):
        return LongString(len(value))
    empty = Collection(value.kind, [], value.size)
    empty.birth, empty.pages = value.birth, value.pages
    return empty


def is_header(record: Record) -> bool:
    """Tell whether a record lacks its value."""
    value = record[0]
    return isinstance(value, LongString) or (isinstance(value, Collection) and not value.roots)


class Headers:
    """The headers of some records that are on disk and not in memory."""

    __slots__ = ("bytes", "cells")

    def __init__(self) -> None:
        self.cells: dict[bytes, Cell] = {}
        """By name, the oldest first."""
        self.bytes = 0

    def add(self, name: bytes, record: Record) -> Cell:
        """Keep the header of a record, and return where it is."""
        self.discard(name)
        if self.bytes > HEADERS_BYTES_MAX:
            for oldest in list(self.cells)[: (len(self.cells) + 1) // 2]:
                self.discard(oldest)
        cell = self.cells[name] = Cell(header_of(record)[0], record[1], record[2], deadline_of(record), 0)
        self.bytes += HEADER_BYTES + len(name)
        return cell

    def discard(self, name: bytes) -> bool:
        """Forget a header; tell whether it was there."""
        if len(self.cells) == 0 or self.cells.pop(name, None) is None:
            return False
        self.bytes -= HEADER_BYTES + len(name)
        return True
