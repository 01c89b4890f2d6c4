"""A scan that belongs to a revision: it leaves out the keys that `watch` has from that revision on.

Servers keep no old keys. So behind each part of a scan the Clerk reads the changes up to that moment, and
gives the keys of the part that are not among them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final

from balsadb.client import operations
from balsadb.client.encoding import Kind, Word, command, to_bytes
from balsadb.client.operations import Operation
from balsadb.errors import CommandError

_SPECIAL: Final = re.compile(rb"[*?\[\\]")
"""What ends the beginning that all keys of a pattern have."""
_MORE: Final = 1
"""In the place of a cursor: the scan goes on."""
_UPROOTED: Final = "COMPACTED a database was emptied or exchanged since revision {}: take a new revision"

Part = tuple[int, Iterable[Any]]


class ScanAt:
    """Returns one operation after the other, as a `Scan` wants them."""

    def __init__(self, match: Word | None, count: int, revision: int) -> None:
        self._match = match
        self._count = count
        self._prefix = b"" if match is None else _SPECIAL.split(to_bytes(match), maxsplit=1)[0]
        self._revision = revision
        self._changed: set[bytes] = set()
        self._reached = revision
        """The keys that have changed behind the revision, and up to which one they are known."""
        self._cursor = 0
        self._keys: Iterable[bytes] | None = None
        """Of the newest part, until they are given."""
        self._read_at: int | None = None
        """A revision that has all changes from before they were read."""

    def __call__(self, _: int) -> Operation[Part]:
        """Return the next operation."""
        if self._keys is None:
            part = operations.scan(self._cursor, self._match, self._count)
            return Operation(part.command, lambda reply: self._take_keys(*part.read(reply)))
        if self._read_at is None:
            return Operation(command(Kind.READ, b"CHANGES", self._prefix, b"$"), self._take_revision)
        return Operation(command(Kind.READ, b"CHANGES", self._prefix, self._reached), self._take_changes)

    def _take_keys(self, cursor: int, keys: Iterable[bytes]) -> Part:
        self._cursor, self._keys = cursor, keys
        return _MORE, ()

    def _take_revision(self, reply: Any) -> Part:
        self._read_at = reply[0]
        return _MORE, ()

    def _take_changes(self, reply: Any) -> Part:
        assert self._keys is not None
        assert self._read_at is not None
        self._reached, changes = reply
        for _, key, *_ in changes:
            if key is None:
                raise CommandError(_UPROOTED.format(self._revision))
            self._changed.add(key)
        if self._reached < self._read_at:
            return _MORE, ()
        unchanged = [key for key in self._keys if key not in self._changed]
        self._keys = self._read_at = None
        return _MORE if self._cursor else 0, unchanged
