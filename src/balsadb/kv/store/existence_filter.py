"""An in-memory fingerprint table of what is known about keys on disk.

Writing a key that is not cached leaves the key count uncertain until a disk lookup shows whether the key
existed, and that lookup is the most expensive part of the write. But most such keys were written earlier and
then evicted. This table remembers that those keys exist, in 8 bytes each. A key with a TTL or a large value
is discarded when it leaves the cache, so overwriting a known key ends no TTL and frees no separate value.

Under a memory limit, a write needs the old record's header (`kv.store.headers`), and so does an
eviction. The table then holds strings with their headers, in 32 bytes each. As far as there is room, it also
remembers deleted keys, because applications often write an evicted key again.

False negatives are harmless, because the disk is asked instead. False positives are not, because all replicas
must reach the same state. So the fingerprint is a hash for which no client can find a collision: 64 bits of
SipHash over a secret and the key. A lookup compares one bucket, so its chance of error is below 1 in 10^17.
"""

from __future__ import annotations

import struct
import sys
from collections.abc import Callable
from hashlib import blake2s
from mmap import mmap
from typing import Final
from zlib import crc32

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.edited_string import EditedString
from balsadb.kv.store.record_table import MISSING
from balsadb.kv.store.stubs import StringLength

FINGERPRINT_BYTES: Final = 8
BUCKET_BYTES: Final = 8 * FINGERPRINT_BYTES
"""Eight fingerprints, which fill one CPU cache line. A full bucket forgets one for each new key."""
HEADER_BUCKET_BYTES: Final = 32 * FINGERPRINT_BYTES
"""With headers, buckets are larger and overflow less often: a whole entry waits for one key's disk read."""

_FREE: Final = bytes(FINGERPRINT_BYTES)
_HAS_SIPHASH: Final = sys.hash_info.width == 64 and sys.hash_info.algorithm.startswith("siphash")
_MISSING: Final = MISSING  # local aliases: mypyc would look up imported names and methods on every use
_crc32: Final = crc32
_pack_hash: Final = struct.Struct("<q").pack
_HEADER: Final = struct.Struct("<IIQQ")
"""A string's length, position, log index and expiry time."""
_pack_header: Final = _HEADER.pack_into
_unpack_header: Final = _HEADER.unpack_from
_HEADER_BYTES: Final = 24
_HEADER_FACTOR: Final = _HEADER_BYTES // FINGERPRINT_BYTES
_DELETED_SIZE: Final = 0xFFFFFFFF
_DELETED: Final = _HEADER.pack(_DELETED_SIZE, _DELETED_SIZE, 0, 0)
"""The header of a deleted key."""


class ExistenceFilter:
    """A bounded-size set of keys that exist on disk, or of their headers. When it is full, it forgets some.

    A key's entry is valid only while the key is not in the `RecordTable`. `ReadCache` updates the entry when
    it evicts a changed key.
    """

    __slots__ = (
        "_buckets",
        "_bytes_max",
        "_is_empty",
        "_search",
        "_secret",
        "_stride",
        "_table",
        "_width",
        "has_headers",
    )

    def __init__(self, bytes_max: int, secret: bytes = b"") -> None:
        """Use up to `bytes_max` bytes of memory, but at least one bucket.

        Without a `secret` of 16 random bytes, an attacker with enough CPUs could find keys that share a
        fingerprint.
        """
        self._secret = secret or bytes(16)  # `hash(b"")` is 0, which marks a free place
        self._bytes_max = bytes_max
        self._allocate(False)

    def clear(self, has_headers: bool = False) -> None:
        """Remove all keys from the filter, and choose whether it keeps headers from now on."""
        if not self._is_empty or has_headers != self.has_headers:
            self._allocate(has_headers)

    def _allocate(self, has_headers: bool) -> None:
        self.has_headers = has_headers
        """If True, keys are added by `put` only, and each bucket is followed by its headers."""
        self._width = HEADER_BUCKET_BYTES if has_headers else BUCKET_BYTES
        self._stride = self._width * (1 + _HEADER_FACTOR) if has_headers else self._width
        self._buckets = max(1, self._bytes_max // self._stride)
        # mmap, not a bytearray, so that the OS allocates only the pages that are written.
        self._table = mmap(-1, self._buckets * self._stride)
        self._search: Callable[[bytes, int, int], int] = self._table.find
        self._is_empty = True

    def __contains__(self, key: bytes) -> bool:
        """Tell whether a key is known to exist. False means unknown, not absent."""
        if not self.has_headers:
            return self._lookup(key) >= 0
        cell = self.header(key)
        return cell is not None and cell is not _MISSING

    def add(self, key: bytes) -> bool:
        """Add a key, unless the filter has headers; tell whether it was already there.

        The key must be on disk, or get there before it is evicted from the read cache.
        """
        if self.has_headers:
            return key in self
        bucket, fingerprint = self._bucket(key), self._fingerprint(key)
        if self._find(fingerprint, bucket) >= 0:
            return True
        place = self._find(_FREE, bucket)
        self._take(self._victim(key) if place < 0 else place, fingerprint)
        return False

    def put(self, key: bytes, cell: Cell | None) -> None:
        """Store a string's header, or with None that the key is deleted. A collection's key is discarded."""
        if cell is not None and not isinstance(cell.value, (bytes, EditedString)):
            self.discard(key)
            return
        bucket, fingerprint = self._bucket(key), self._fingerprint(key)
        place = self._find(fingerprint, bucket)
        if place < 0:
            place = self._spare_place(bucket)
            if place < 0 and cell is None:
                return
            place = self._victim(key) if place < 0 else place
            self._take(place, fingerprint)
        at = self._header_offset(place)
        if cell is None:
            self._table[at : at + _HEADER_BYTES] = _DELETED
        else:
            _pack_header(self._table, at, len(cell.value), cell.position, cell.index, cell.deadline_ms)

    def header(self, key: bytes) -> Cell | None:
        """Return what `put` has stored for a key; `MISSING` if that is unknown."""
        place = self._lookup(key) if self.has_headers else -1
        if place < 0:
            return _MISSING
        size, position, index, deadline_ms = _unpack_header(self._table, self._header_offset(place))
        return None if size == _DELETED_SIZE else Cell(StringLength(size), index, position, deadline_ms, 0)

    def discard(self, key: bytes) -> None:
        """Forget a key."""
        place = self._lookup(key)
        if place >= 0:
            self._table[place : place + FINGERPRINT_BYTES] = _FREE

    def _header_offset(self, place: int) -> int:
        within = place % HEADER_BUCKET_BYTES
        return place - within + HEADER_BUCKET_BYTES + within * _HEADER_FACTOR

    def _lookup(self, key: bytes) -> int:
        """Return the table offset of a key's fingerprint; -1 if it is not there."""
        return -1 if self._is_empty else self._find(self._fingerprint(key), self._bucket(key))

    def _bucket(self, key: bytes) -> int:
        """Return the offset of a key's bucket. It is the same in every process, so simulations repeat."""
        number: int = _crc32(key)
        return number % self._buckets * self._stride

    def _fingerprint(self, key: bytes) -> bytes:
        if _HAS_SIPHASH:
            return _pack_hash(hash(self._secret + key))  # CPython's `hash` of bytes is SipHash
        return blake2s(self._secret + key, digest_size=FINGERPRINT_BYTES).digest()

    def _spare_place(self, bucket: int) -> int:
        """Return the table offset of a bucket's free place or else of a deleted key; -1 if it has neither."""
        place = self._find(_FREE, bucket)
        if place >= 0:
            return place
        headers = bucket + self._width
        at = self._search(_DELETED, headers, bucket + self._stride)
        # A match that straddles two headers can only make the filter forget a key.
        return -1 if at < 0 else bucket + (at - headers) // _HEADER_BYTES * FINGERPRINT_BYTES

    def _victim(self, key: bytes) -> int:
        """Return the table offset of the fingerprint that a key replaces if its bucket is full."""
        return self._bucket(key) + (crc32(key) >> 24) * FINGERPRINT_BYTES % self._width

    def _take(self, place: int, fingerprint: bytes) -> None:
        self._table[place : place + FINGERPRINT_BYTES] = fingerprint
        self._is_empty = False

    def _find(self, fingerprint: bytes, bucket: int) -> int:
        """Return the table offset of a fingerprint in a bucket; -1 if it is not there."""
        end = bucket + self._width
        place = self._search(fingerprint, bucket, end)
        while place % FINGERPRINT_BYTES and place > 0:
            # A match that straddles two fingerprints is a coincidence, so keep searching. Otherwise `discard`
            # could miss the real fingerprint, and a deleted key would still count as existing.
            place = self._search(fingerprint, place + 1, end)
        return place
