"""Records by name, as commands see them, and the changes of a transaction in front of them."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

from balsadb.errors import InvariantError
from balsadb.kv.names import Range
from balsadb.kv.pages import Page, Value

if TYPE_CHECKING:
    from mypy_extensions import i64

Record: TypeAlias = tuple[Value, int, int] | tuple[Value, int, int, int]
"""A key's value with its revision: log index and position in the entry's batch of its last change.

A fourth number is the deadline: at which log time in milliseconds the key expires. Keys that don't expire do
without it, so that they take no more memory and time than if there were no expiry.
"""
StringRecord: TypeAlias = tuple[bytes, int, int] | tuple[bytes, int, int, int]
"""The record of a string."""


def deadline_of(record: Record) -> int:
    """Return when a record expires by log time; 0 for never."""
    return record[3] if len(record) == 4 else 0


class Records:
    """What commands need: records by their names (`kv.names`), which are keys or begin with FF.

    A base class and no protocol, so that compiled code does not look its methods up by name.
    """

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, or None."""
        raise NotImplementedError

    def value(self, key: bytes) -> Value | None:
        """Return the value of a key, or None."""
        raise NotImplementedError

    def put(self, key: bytes, record: Record) -> None:
        """Set the record of a key."""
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


class OverlayStore(Records):
    """The changes of one transaction in front of a store, to be merged into it or dropped as a whole."""

    def __init__(self, base: Records) -> None:
        self._base = base
        self._changes: dict[bytes, Record | None] = {}
        """What the transaction wrote; None for a key that it removed. Pages in here are its own."""
        self._dropped: list[tuple[list[Range], int]] = []
        """What it dropped."""
        self._hints: dict[bytes, bool] = {}
        """Hints that the transaction set or dropped."""
        self._cleared = False
        """True when the transaction took all keys away; the changes are those after that."""
        self._grown = 0
        """Keys that the transaction added, less those it removed."""
        self._last_key: bytes | None = None
        self._last: Record | None = None
        """The newest key with its record: commands look at theirs again and again."""

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, or None."""
        if key is not self._last_key:
            if key in self._changes:
                self._last = self._changes[key]
            else:
                self._last = None if self._cleared else self._base.get(key)
            self._last_key = key
        return self._last

    def value(self, key: bytes) -> Value | None:
        """Return the value of a key, or None."""
        record = self.get(key)
        return None if record is None else record[0]

    def put(self, key: bytes, record: Record) -> None:
        """Set the record of a key."""
        if self.value(key) is None:
            self._grown += 1
        self._change(key, record)

    def _change(self, key: bytes, record: Record | None) -> None:
        self._changes[key] = self._last = record
        self._last_key = key

    def remove(self, key: bytes) -> None:
        """Take a key away that is present."""
        self._grown -= 1
        self._change(key, None)

    def own(self, name: bytes, index: i64, position: i64) -> Page:
        """Return the page of a record that is there, to be changed in place."""
        record = self.get(name)
        page = None if record is None else record[0]
        if record is None or not isinstance(page, Page):
            raise InvariantError(f"no page {name!r} to be changed")
        if name not in self._changes:
            page = page.copy()
        elif record[1] == index and record[2] == position:
            return page
        self._change(
            name, (page, index, position, record[3]) if len(record) == 4 else (page, index, position)
        )
        return page

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` names from `start` on, each with its deadline or 0, and where to go on."""
        found, upper = ([], None) if self._cleared else self._base.slice(start, count)
        names = dict(found)
        for name, record in self._changes.items():
            if name >= start and (upper is None or name < upper):
                if record is None:
                    names.pop(name, None)
                else:
                    names[name] = deadline_of(record)
        some = sorted(names)
        then = some[count] if len(some) > count else upper
        return [(name, names[name]) for name in some[:count]], then

    def drop(self, ranges: list[Range], count: int) -> None:
        """Take away all `count` records in ranges of names that are no longer used."""
        self._dropped.append((ranges, count))
        self._grown -= count

    def hint(self, hint: bytes, present: bool) -> None:
        """Set or drop a hint at when a key is due."""
        self._hints[hint] = present

    def clear(self) -> None:
        """Take all keys away."""
        self._changes, self._hints, self._cleared, self._grown = {}, {}, True, 0
        self._dropped, self._last_key = [], None

    def __len__(self) -> int:
        """Return the number of keys."""
        return self._grown if self._cleared else len(self._base) + self._grown

    def merge(self) -> None:
        """Make the changes in the store behind."""
        base = self._base
        if self._cleared:
            base.clear()
        for key, record in self._changes.items():
            if record is not None:
                base.put(key, record)
            elif base.value(key) is not None:
                base.remove(key)
        for ranges, count in self._dropped:
            base.drop(ranges, count)
        for hint, present in self._hints.items():
            base.hint(hint, present)
