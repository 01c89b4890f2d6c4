"""An in-memory fingerprint table of keys that are known to exist on disk.

Writing a key that is not cached leaves the key count uncertain until a disk lookup shows whether the key
existed, and that lookup is the most expensive part of the write. But most such keys were written earlier and
then evicted. This table remembers that those keys exist, in 8 bytes each. A key with a TTL is discarded
when it leaves the cache, so that overwriting a known key ends no TTL.

Under a memory limit, a write needs the old record's header (`kv.store.headers`), and so does an
eviction. The table then holds strings only, each with its header, in 32 bytes.

False negatives are harmless, because the disk is asked instead. False positives are not, because all replicas
must reach the same state. So the fingerprint is a hash for which no client can find a collision: BLAKE2 of a
secret and the key. One part of the hash selects the bucket and another is stored, so the chance of any
collision among ten million keys is 1 in 10^11.
"""

from __future__ import annotations

import struct
from hashlib import blake2s
from mmap import mmap
from typing import Final

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.edited_string import EditedString
from balsadb.kv.store.headers import StringLength

FINGERPRINT_BYTES: Final = 8
BUCKET_BYTES: Final = 8 * FINGERPRINT_BYTES
"""A bucket holds eight fingerprints and fills one CPU cache line. A full bucket evicts one at random."""

_FREE: Final = bytes(FINGERPRINT_BYTES)
_DIGEST: Final = struct.Struct(f"<I{FINGERPRINT_BYTES}s")
_HEADER: Final = struct.Struct("<IIQQ")
"""A string's length, position, log index and expiry time."""
_HEADER_FACTOR: Final = _HEADER.size // FINGERPRINT_BYTES


class ExistenceFilter:
    """A bounded-size set of keys that exist on disk. When it is full, it forgets some keys."""

    __slots__ = ("_begin", "_buckets", "_bytes_max", "_is_empty", "_table", "has_headers")

    def __init__(self, bytes_max: int, secret: bytes = b"") -> None:
        """Use up to `bytes_max` bytes of memory, but at least one bucket.

        Without a `secret` of 16 random bytes, an attacker with enough CPUs could find keys that share a
        fingerprint.
        """
        self._begin = blake2s(secret, digest_size=_DIGEST.size)
        """A hash object that has already hashed the secret. Copying it is faster than creating a new one."""
        self._bytes_max = bytes_max
        self._allocate(False)

    def clear(self, has_headers: bool = False) -> None:
        """Remove all keys from the filter, and choose whether it keeps headers from now on."""
        if not self._is_empty or has_headers != self.has_headers:
            self._allocate(has_headers)

    def _allocate(self, has_headers: bool) -> None:
        self.has_headers = has_headers
        """If True, keys are added by `put` only, and their headers lie behind the last bucket."""
        size = BUCKET_BYTES * (1 + _HEADER_FACTOR) if has_headers else BUCKET_BYTES
        self._buckets = max(1, self._bytes_max // size)
        # mmap, not a bytearray, so that the OS allocates only the pages that are written. The extra byte is
        # needed because before Python 3.11.4 `find` reads one byte past the end (gh-105235), which can cause
        # a segmentation fault.
        self._table = mmap(-1, self._buckets * size + 1)
        self._is_empty = True

    def __contains__(self, key: bytes) -> bool:
        """Tell whether a key is known to exist. False means unknown, not absent."""
        return self._lookup(key) >= 0

    def add(self, key: bytes) -> bool:
        """Add a key, unless the filter has headers; tell whether it was already there.

        The key must be on disk, or get there before it is evicted from the read cache.
        """
        if self.has_headers:
            return self._lookup(key) >= 0
        start, fingerprint = self._place(key)
        if self._find(fingerprint, start) >= 0:
            return True
        self._insert(fingerprint, start)
        return False

    def put(self, key: bytes, cell: Cell) -> None:
        """Store the header of a key's record on disk if it is a string, and else discard the key."""
        value = cell.value
        if not isinstance(value, bytes) and not isinstance(value, EditedString):
            self.discard(key)
            return
        start, fingerprint = self._place(key)
        place = self._find(fingerprint, start)
        if place < 0:
            place = self._insert(fingerprint, start)
        at = self._header_offset(place)
        _HEADER.pack_into(self._table, at, len(value), cell.position, cell.index, cell.deadline_ms)

    def header(self, key: bytes) -> Cell | None:
        """Return the header that `put` has stored for a key; None if it is unknown."""
        place = self._lookup(key) if self.has_headers else -1
        if place < 0:
            return None
        size, position, index, deadline_ms = _HEADER.unpack_from(self._table, self._header_offset(place))
        return Cell(StringLength(size), index, position, deadline_ms, 0)

    def discard(self, key: bytes) -> None:
        """Forget a key."""
        place = self._lookup(key)
        if place >= 0:
            self._table[place : place + FINGERPRINT_BYTES] = _FREE

    def _header_offset(self, place: int) -> int:
        return self._buckets * BUCKET_BYTES + place * _HEADER_FACTOR

    def _lookup(self, key: bytes) -> int:
        """Return the table offset of a key's fingerprint; -1 if it is not there."""
        if self._is_empty:
            return -1
        start, fingerprint = self._place(key)
        return self._find(fingerprint, start)

    def _place(self, key: bytes) -> tuple[int, bytes]:
        """Return the offset of a key's bucket, and its fingerprint."""
        whole = self._begin.copy()
        whole.update(key)
        number: int
        number, fingerprint = _DIGEST.unpack(whole.digest())
        return number % self._buckets * BUCKET_BYTES, fingerprint

    def _insert(self, fingerprint: bytes, bucket: int) -> int:
        """Add a new fingerprint to a bucket, and return its table offset."""
        place = self._find(_FREE, bucket)
        if place < 0:
            place = bucket + fingerprint[0] * FINGERPRINT_BYTES % BUCKET_BYTES
        self._table[place : place + FINGERPRINT_BYTES] = fingerprint
        self._is_empty = False
        return place

    def _find(self, fingerprint: bytes, bucket: int) -> int:
        """Return the table offset of a fingerprint in a bucket; -1 if it is not there."""
        table, end = self._table, bucket + BUCKET_BYTES
        place = table.find(fingerprint, bucket, end)
        while place % FINGERPRINT_BYTES and place > 0:
            # A match that straddles two fingerprints is a coincidence, so keep searching. Otherwise `discard`
            # could miss the real fingerprint, and a deleted key would still count as existing.
            place = table.find(fingerprint, place + 1, end)
        return place
