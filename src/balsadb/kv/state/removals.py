"""Versions for WATCH, and the bounded trace of removed keys that those of missing keys need (rule S7).

Removals are numbered. Each key hashes to two buckets, and its removal writes its number into both. A missing
key's version has the numbers in its buckets, so the key can't have come and gone while either is the same.
Removals of other keys abort a transaction only if they hit both buckets.

A flush or a swap removes keys without visiting them. Its number goes into a bucket of the database, which is
part of the version of every key there.
"""

from __future__ import annotations

from typing import Final

import msgspec

from balsadb.kv.store.cell import Cell
from balsadb.util import crc32c

_BITS: Final = 14
_HALF: Final = 1 << _BITS
"""A key has one bucket among the first so many, and one among the next. Those of the databases follow."""
_MISSING: Final = b"0"
_CRC: Final = crc32c.value
_DECODER: Final = msgspec.msgpack.Decoder(dict[int, int])


def _buckets(database: int, key: bytes) -> tuple[int, int]:
    hashed: int = _CRC(b"%c%b" % (database, key))
    return hashed & (_HALF - 1), _HALF + (hashed >> _BITS & (_HALF - 1))


class Removals:
    """The number of the latest removal in each bucket; replicated state from feature level 8 on."""

    __slots__ = ("_count", "_latest", "pending")

    def __init__(self, is_buffer: bool = False) -> None:
        self._latest: dict[int, int] = {}
        self._count = 0
        self.pending: list[tuple[int, int]] | None = [] if is_buffer else None
        """In a transaction: the buckets of its removals, which count only if it commits."""

    def note_key(self, database: int, key: bytes) -> None:
        """Record that a key is gone."""
        first, second = _buckets(database, key)
        self._note(first, second)

    def note_database(self, database: int) -> None:
        """Record that a database was flushed or swapped."""
        self._note(2 * _HALF + database, 2 * _HALF + database)

    def _note(self, first: int, second: int) -> None:
        if self.pending is not None:
            self.pending.append((first, second))
        else:
            self._count += 1
            self._latest[first] = self._latest[second] = self._count

    def take(self, inner: Removals) -> None:
        """Record the removals of a transaction that commits."""
        if inner.pending:
            for first, second in inner.pending:
                self._note(first, second)

    def discard(self) -> None:
        """Forget the removals of a transaction that has ended."""
        if self.pending:
            self.pending = []

    def version(self, database: int, key: bytes, cell: Cell | None, has_expired: bool) -> bytes:
        """Return a key's version. `cell` is its record, which may have expired without being removed yet."""
        replaced = self._latest.get(2 * _HALF + database, 0)
        if cell is not None:
            revision = b"%d:%d%b" % (cell.index, cell.position, b"x" if has_expired else b"")
            return b"%b/%d" % (revision, replaced) if replaced else revision
        if not self._count:
            return _MISSING
        first, second = _buckets(database, key)
        numbers = replaced, self._latest.get(first, 0), self._latest.get(second, 0)
        return b"0/%d/%d/%d" % numbers if any(numbers) else _MISSING

    def copy(self) -> Removals:
        """Return an instance that no later removal affects."""
        copy = Removals()
        copy._latest, copy._count = self._latest.copy(), self._count
        return copy

    def encode(self) -> bytes:
        """Return what `load` takes; empty before the first removal."""
        return msgspec.msgpack.encode(self._latest) if self._latest else b""

    def load(self, data: bytes) -> None:
        """Replace all buckets. Their order is kept, since it is part of the digest."""
        self._latest = _DECODER.decode(data) if data else {}
        self._count = max(self._latest.values(), default=0)


def is_unchanged(watched: bytes, current: bytes) -> bool:
    """Tell whether two versions of a key prove that it has not changed between them."""
    if watched == current:
        return True
    if not current.startswith(b"0/"):
        return False
    then, now = (b"0/0/0/0" if watched == _MISSING else watched).split(b"/", 3), current.split(b"/")
    return len(then) == len(now) and then[:2] == now[:2] and (then[2] == now[2] or then[3] == now[3])
