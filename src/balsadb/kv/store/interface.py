"""Records by name, as commands see them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.pages import Page, Value
from balsadb.kv.store.records import Record

if TYPE_CHECKING:
    from mypy_extensions import i64


class Records:
    """What commands need: records by their names (`kv.store.key_encoding`), which are keys or begin with FF.

    A base class and no protocol, so that compiled code does not look its methods up by name.
    """

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, or None."""
        raise NotImplementedError

    def value(self, key: bytes) -> Value | None:
        """Return the value of a key, or None."""
        raise NotImplementedError

    def cell(self, key: bytes) -> Cell | None:
        """Return where the record of a key is, or None. It must not be changed, nor kept beyond a change."""
        raise NotImplementedError

    def peek(self, key: bytes) -> Cell | None:
        """Like `cell`, but it may hold a header (`kv.store.headers`): no long value comes into memory for
        it."""
        raise NotImplementedError

    def write(self, key: bytes, value: Value, index: i64, position: i64, deadline_ms: i64) -> None:
        """Set the record of a key; a deadline of 0 is none."""
        raise NotImplementedError

    def remove(self, key: bytes) -> None:
        """Take a key away that is present."""
        raise NotImplementedError

    def own(self, name: bytes, index: i64, position: i64) -> Page:
        """Return the page of a record that is there, to be changed in place by the command at a position."""
        raise NotImplementedError

    def drop(self, ranges: list[Range], count: int) -> None:
        """Take away all `count` records in ranges of names that are no longer used."""
        raise NotImplementedError

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` names from `start` on, each with its deadline or 0, and where to go on."""
        raise NotImplementedError

    def hint(self, hint: bytes, present: bool) -> None:
        """Set or drop a hint at when a key is due."""
        raise NotImplementedError

    def clear(self) -> None:
        """Take all keys away."""
        raise NotImplementedError

    def __len__(self) -> int:
        """Return the number of keys."""
        raise NotImplementedError
