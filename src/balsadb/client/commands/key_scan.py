"""Implements `scan`. With `at=revision` it omits the keys that changed after that revision.

`watch(since=revision)` reports the omitted keys. Servers keep no old versions, so after each SCAN page the
Clerk reads the change feed up to the present, and drops the changed keys from the page.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any, Final, Generic

from balsadb.client.commands.methods import Scan
from balsadb.client.front import Text
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Kind, Word, command, to_bytes
from balsadb.client.protocol.history import Pin
from balsadb.client.protocol.operations import Operation
from balsadb.client.protocol.revisions import Revisions
from balsadb.errors import CommandError

_SPECIAL: Final = re.compile(rb"[*?\[\\]")
"""Matches the special characters of a glob. A pattern's literal prefix ends at the first of them."""
_MORE: Final = 1
"""A dummy cursor that tells the caller to continue the scan."""
_DATABASE_REPLACED: Final = (
    "COMPACTED a database was emptied or exchanged since revision {}: take a new revision"
)

Part = tuple[int, Iterable[Any]]


class KeyScan(Generic[Text]):
    """The method that iterates over the keys."""

    _revisions: Revisions

    @Scan
    def scan(
        self, match: Word | None = None, count: int = 100, at: int | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Text]]]]:
        """Iterate over all keys, or those matching a pattern such as `user:*`, in pages of about `count`.

        Keys that exist throughout the scan are always yielded; others may or may not be, and a key may appear
        twice.

        `at` takes a revision from `revision()`. Then only keys unchanged since that revision are yielded, and
        `watch(since=at)` reports all others. If those changes are no longer retained, a `CommandError` with
        the code COMPACTED is raised.
        """
        if at is not None:
            return ScanAt(match, count, at, self._revisions.pin_for(at))
        return lambda cursor: operations.scan(cursor, match, count)


class ScanAt:
    """The state of one `scan(at=revision)`. Each call returns the next SCAN or CHANGES operation to run."""

    def __init__(self, match: Word | None, count: int, revision: int, pin: Pin) -> None:
        self._pin = pin
        self._match = match
        self._count = count
        self._prefix = b"" if match is None else _SPECIAL.split(to_bytes(match), maxsplit=1)[0]
        self._revision = revision
        self._changed: set[bytes] = set()
        self._reached = revision
        """The revision up to which the change feed has been read into `_changed`."""
        self._cursor = 0
        self._keys: Iterable[bytes] | None = None
        """The keys of the current page, until they are yielded."""
        self._read_at: int | None = None
        """The revision just after the current SCAN page was read. The change feed is read up to it."""

    def __call__(self, _: int) -> Operation[Part]:
        """Return the scan's next operation: SCAN for a page of keys, or CHANGES to find which changed."""
        return self._next().pinned(self._pin)

    def _next(self) -> Operation[Part]:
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
                raise CommandError(_DATABASE_REPLACED.format(self._revision))
            self._changed.add(key)
        if self._reached < self._read_at:
            return _MORE, ()
        unchanged = [key for key in self._keys if key not in self._changed]
        self._keys = self._read_at = None
        return _MORE if self._cursor else 0, unchanged
