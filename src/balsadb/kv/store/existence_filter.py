"""An in-memory fingerprint table of keys that are known to exist on disk.

Writing a key that is not cached leaves the key count uncertain until a disk lookup shows whether the key
existed, and that lookup is the most expensive part of the write. But most such keys were written earlier and
then evicted. This table remembers that those keys exist, in 8 bytes each.

False negatives are harmless, because the disk is asked instead. False positives are not, because all replicas
must reach the same key count. So the fingerprint is a hash for which no client can find a collision: BLAKE2
of a secret and the key. Half of the hash selects the bucket and the other half is stored, so the chance of
any collision among ten million keys is 1 in 10^11.
"""

from __future__ import annotations

import struct
from hashlib import blake2s
from mmap import mmap
from typing import Final

FINGERPRINT_BYTES: Final = 8
BUCKET_BYTES: Final = 8 * FINGERPRINT_BYTES
"""A bucket holds eight fingerprints and fills one CPU cache line. A full bucket evicts its oldest
fingerprint."""

_HALVES: Final = struct.Struct(f"<Q{FINGERPRINT_BYTES}s")


class ExistenceFilter:
    """A bounded-size set of keys that exist on disk. When it is full, it forgets some keys."""

    __slots__ = ("_begin", "_buckets", "_is_empty", "_table")

    def __init__(self, bytes_max: int, secret: bytes = b"") -> None:
        """Use up to `bytes_max` bytes of memory, but at least one bucket.

        Without a `secret` of 16 random bytes, an attacker with enough CPUs could find keys that share a
        fingerprint.
        """
        self._begin = blake2s(secret, digest_size=_HALVES.size)
        """A hash object that has already hashed the secret. Copying it is faster than creating a new one."""
        self._buckets = max(1, bytes_max // BUCKET_BYTES)
        self.clear()

    def clear(self) -> None:
        """Remove all keys from the filter."""
        # mmap, not a bytearray, so that the OS allocates only the pages that are written. The extra byte is
        # needed because before Python 3.11.4 `find` reads one byte past the end (gh-105235), which can cause
        # a segmentation fault.
        self._table = mmap(-1, self._buckets * BUCKET_BYTES + 1)
        self._is_empty = True

    def __contains__(self, key: bytes) -> bool:
        """Tell whether a key is known to exist. False means unknown, not absent."""
        bucket, fingerprint = self._place(key)
        return self._find(fingerprint, bucket) >= 0

    def add(self, key: bytes) -> bool:
        """Add a key to the filter; tell whether it was already there.

        The key must be on disk, or get there before it is evicted from the read cache.
        """
        bucket, fingerprint = self._place(key)
        if self._find(fingerprint, bucket) >= 0:
            return True
        end, self._is_empty = bucket + BUCKET_BYTES, False
        self._table[bucket:end] = fingerprint + self._table[bucket : end - FINGERPRINT_BYTES]
        return False

    def discard(self, key: bytes) -> None:
        """Record that a key no longer exists."""
        if self._is_empty:
            return
        bucket, fingerprint = self._place(key)
        place = self._find(fingerprint, bucket)
        if place >= 0:
            self._table[place : place + FINGERPRINT_BYTES] = bytes(FINGERPRINT_BYTES)

    def _place(self, key: bytes) -> tuple[int, bytes]:
        """Return the offset of a key's bucket, and its fingerprint."""
        whole = self._begin.copy()
        whole.update(key)
        number, fingerprint = _HALVES.unpack(whole.digest())
        return number % self._buckets * BUCKET_BYTES, fingerprint

    def _find(self, fingerprint: bytes, bucket: int) -> int:
        """Return the table offset of a fingerprint in a bucket; -1 if it is not there."""
        table, end = self._table, bucket + BUCKET_BYTES
        place = table.find(fingerprint, bucket, end)
        while place % FINGERPRINT_BYTES and place > 0:
            # A match that straddles two fingerprints is a coincidence, so keep searching. Otherwise `discard`
            # could miss the real fingerprint, and a deleted key would still count as existing.
            place = table.find(fingerprint, place + 1, end)
        return place
