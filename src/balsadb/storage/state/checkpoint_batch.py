"""A checkpoint as a list of RocksDB write batches, kept small because writing each holds the GIL.

The event loop builds the batches a little at a time, and a worker thread writes them atomically
(`StateStore.write`, rule C1).

Keys on disk begin with a byte that says what they are:

    c<...>   a large value, under the RocksDB key of its record. These sort first, so no scan runs into them
    cf       the end of the large values
    d<key>   a record of database 0: revision, expiry time if there is one, value
    e<name>  a record of another database, or a page of a collection: its storage key without the prefix
             (`kv.store.key_encoding`)
    m        the state metadata
    p<id>    a part of a large request (`kv.state.parts`)
    s<id>    a session
    x<entry> an expiry index entry, with an empty value: the expiry time (big endian), then the key
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rocksdict import WriteBatch

from balsadb.kv.store.key_encoding import FIRST_OTHER, NAMED, Range, quoted, unquoted

LARGE_VALUE: Final = b"c"
LARGE_VALUES_END: Final = b"cf"
"""An empty entry behind the large values of each SST file. Without it, RocksDB reads the last value of every
file for a seek to the first record, and for a step back from a file's first record."""
RECORD: Final = b"d"
NAMED_RECORD: Final = b"e"
RECORDS_END: Final = b"f"
METADATA: Final = b"m"
REQUEST_PART: Final = b"p"
REQUEST_PARTS_END: Final = b"q"
SESSION: Final = b"s"
SESSIONS_END: Final = b"t"
EXPIRY: Final = b"x"
EXPIRY_END: Final = b"y"

PART_BYTES: Final = 32 * 1024
"""Target size of one write batch, which RocksDB writes within a tenth of a millisecond."""
CHANGE_BYTES: Final = 64
"""Estimated overhead of one put or delete, added to its value's length when sizing a batch."""


def stored_key(name: bytes) -> bytes:
    """Return the RocksDB key for a storage key (`kv.store.key_encoding`). The mapping preserves order."""
    if name < FIRST_OTHER:
        return RECORD + name
    return NAMED_RECORD + name[len(NAMED) :] if name >= NAMED else RECORD + unquoted(name)


def value_key(name: bytes) -> bytes:
    """Return the RocksDB key of the separate value of a storage key."""
    return LARGE_VALUE + stored_key(name)


def stored_name(key: bytes) -> bytes:
    """Return a record's storage key, given its RocksDB key."""
    return NAMED + key[1:] if key.startswith(NAMED_RECORD) else quoted(key[1:])


class CheckpointBatch:
    """The content of one checkpoint."""

    __slots__ = ("_has_values", "_into", "_left", "kept", "longest", "parts", "size")

    def __init__(self) -> None:
        """Start an empty checkpoint."""
        self.parts: list[WriteBatch] = []
        """The write batches, in the order in which they must be written."""
        self.kept: list[bytes] = []
        """The storage keys of `keep_value`."""
        self.size = 0
        """Approximate total size in bytes."""
        self.longest = 0
        """Bytes of the longest change, if that is longer than `PART_BYTES`."""
        self._has_values = False
        self._begin_part()

    def _begin_part(self) -> None:
        self._into = WriteBatch(raw_mode=True)
        self._left = PART_BYTES
        self.parts.append(self._into)

    def _count(self, size: int) -> None:
        size += CHANGE_BYTES
        self.size += size
        self._left -= size
        if self._left <= 0:  # always true after a long change
            self.longest = max(self.longest, size)
            self._begin_part()

    def clear(self) -> None:
        """Delete all records and the expiry index.

        Call this before adding other changes to the checkpoint, or it would delete those too.
        """
        self._into.delete_range(RECORD, RECORDS_END)
        self._into.delete_range(EXPIRY, EXPIRY_END)

    def put(self, key: bytes, record: bytes) -> None:
        """Set a key to an encoded record."""
        self._into[stored_key(key)] = record
        self._count(len(record))

    def put_large(self, key: bytes, stub: bytes, value: bytes) -> None:
        """Set a key to an encoded record with a stub, and store its value separately."""
        self.end_values()
        # Both are in one write batch, so that a reader sees both or neither. The value comes last, since
        # adding anything after it would make the batch grow and copy it.
        self._into[stored_key(key)] = stub
        self._into[value_key(key)] = value
        self._count(len(stub) + len(value))

    def end_values(self) -> None:
        """Add `LARGE_VALUES_END`, which every checkpoint with a large value needs."""
        if not self._has_values:
            self._has_values = True
            self._into[LARGE_VALUES_END] = b""

    def keep_value(self, key: bytes) -> None:
        """Store separately the value that a key had before this batch, if that is still in its record."""
        self.kept.append(key)

    def remove_value(self, key: bytes) -> None:
        """Delete a key's separate value if it has one."""
        del self._into[value_key(key)]
        self._count(0)

    def drop_values(self, names: Range) -> None:
        """Delete the separate values of a range of storage keys, including those added so far."""
        self._into.delete_range(value_key(names[0]), value_key(names[1]))

    def remove(self, key: bytes) -> None:
        """Delete a key, whether or not it exists."""
        del self._into[stored_key(key)]
        self._count(0)

    def metadata(self, data: bytes) -> None:
        """Replace the state metadata."""
        self._into[METADATA] = data
        self._count(len(data))

    def set_part(self, id: bytes, part: bytes | None) -> None:
        """Store a part of a large request, or delete it if `part` is None."""
        if part is None:
            del self._into[REQUEST_PART + id]
        else:
            self._into[REQUEST_PART + id] = part
        self._count(len(part or b""))

    def put_session(self, id: bytes, data: bytes) -> None:
        """Store an encoded client session under its id."""
        self._into[SESSION + id] = data
        self._count(len(data))

    def remove_session(self, id: bytes) -> None:
        """Delete a session, whether or not it exists."""
        del self._into[SESSION + id]
        self._count(0)

    def set_expiry_entry(self, entry: bytes, present: bool) -> None:
        """Add an expiry index entry, or delete it whether or not it exists."""
        if present:
            self._into[EXPIRY + entry] = b""
        else:
            del self._into[EXPIRY + entry]
        self._count(0)

    def drop(self, ranges: Sequence[Range]) -> None:
        """Delete ranges of storage keys.

        Call this after adding the checkpoint's other changes, so that it overrides those in the ranges.
        """
        for first, end in ranges:
            self._into.delete_range(stored_key(first), stored_key(end))
