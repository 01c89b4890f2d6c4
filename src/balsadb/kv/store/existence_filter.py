"""Which keys are on disk, of those that were set before.

A key that is set without being in memory makes the number of keys uncertain until the disk has told whether
it was there, and that look is the dearest part of writing it. But most such keys were set before and had
to make room. This remembers of each, in 8 bytes, that it is there.

It is a cache and may forget anything: what it does not know, the disk tells. What it knows must be true,
since every replica has to come to the same number. So a key is remembered by a hash for which no client can
find two keys that share it: BLAKE2 of the key behind a secret. Half of it says where the other half stands,
so that of ten million keys there are two that share both once in 10^11 times.
"""

from __future__ import annotations

import struct
from hashlib import blake2s
from mmap import mmap
from typing import Final

MARK_BYTES: Final = 8
BUCKET_BYTES: Final = 8 * MARK_BYTES
"""A key may stand in one of eight places: a line of the processor's cache. When all are taken, the oldest is
forgotten."""

_HALVES: Final = struct.Struct(f"<Q{MARK_BYTES}s")


class ExistenceFilter:
    """A set of keys of bounded size, which forgets some when it is full."""

    __slots__ = ("_begin", "_buckets", "_table")

    def __init__(self, bytes_max: int, secret: bytes = b"") -> None:
        """Take up to `bytes_max` bytes of memory, and never less than a bucket.

        Without a `secret` of 16 random bytes an attacker with many processors could find keys that share a
        mark.
        """
        self._begin = blake2s(secret, digest_size=_HALVES.size)
        """What each hash begins with; to copy it is faster than to make another."""
        self._buckets = max(1, bytes_max // BUCKET_BYTES)
        self.clear()

    def clear(self) -> None:
        """Forget everything."""
        # Not a bytearray: here the system gives memory only where something is written. And a byte more than
        # is used, since `find` looks at the one behind its end before Python 3.11.4 (gh-105235), and a node
        # died of a segmentation fault when nothing was there.
        self._table = mmap(-1, self._buckets * BUCKET_BYTES + 1)

    def __contains__(self, key: bytes) -> bool:
        """Tell whether a key is known to be there; False says nothing."""
        bucket, mark = self._place(key)
        return self._find(mark, bucket) >= 0

    def add(self, key: bytes) -> bool:
        """Note that a key is there, or will be when it leaves memory; tell whether that was known."""
        bucket, mark = self._place(key)
        if self._find(mark, bucket) >= 0:
            return True
        end = bucket + BUCKET_BYTES
        self._table[bucket:end] = mark + self._table[bucket : end - MARK_BYTES]
        return False

    def discard(self, key: bytes) -> None:
        """Note that a key is not there any more."""
        bucket, mark = self._place(key)
        place = self._find(mark, bucket)
        if place >= 0:
            self._table[place : place + MARK_BYTES] = bytes(MARK_BYTES)

    def _place(self, key: bytes) -> tuple[int, bytes]:
        """Return where a key's bucket begins, and its mark."""
        whole = self._begin.copy()
        whole.update(key)
        number, mark = _HALVES.unpack(whole.digest())
        return number % self._buckets * BUCKET_BYTES, mark

    def _find(self, mark: bytes, bucket: int) -> int:
        """Return where in its bucket a mark stands, or -1."""
        table, end = self._table, bucket + BUCKET_BYTES
        place = table.find(mark, bucket, end)
        while place % MARK_BYTES and place > 0:
            # What begins in the middle of a mark is a coincidence, which must not hide the right one: that
            # would stay when its key goes.
            place = table.find(mark, place + 1, end)
        return place
