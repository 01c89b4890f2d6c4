"""SCAN cursors: maps the numbers that clients see to positions in key order.

A position is a key, of any length. A cursor stays below 2^53, because JavaScript clients keep it as a double:

    1 | the first 3 bytes of the position, 24 bits | a hash of the position, 28 bits

In a spread database, a scan visits the shards in the order of their slots. From the second on, a cursor is:

    0 1 | the shard's first slot, 14 bits | the first byte of the position | a hash of the position, 29 bits

Every node also keeps a bounded table of the cursors that it issued, with their full positions. For an unknown
cursor (issued by another node, or evicted) the scan resumes at the 3-byte prefix, which never sorts after the
position. So keys may be returned twice, as in Redis, but none is skipped.

Cursors that have already been used are evicted first. So even a long scan needs only one table entry, and
does not evict the cursors of other scans, which would then repeat keys.

BalsaDB 0.1.0 issues a 24-bit prefix and a 39-bit hash without the leading 1. Its cursors are recognized by
their magnitude, except for positions that start with a zero byte followed by a byte from 16 to 63.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from typing import Final

from balsadb.kv.protocol.command_slots import CURSOR_SLOT_SHIFT, SLOT_CURSOR, first_cursor

CURSORS_MAX: Final = 65_536
"""Number of cursors of unfinished scans that a node remembers. The oldest are evicted."""
SPENT_MAX: Final = 1_024
"""Number of used cursors that a node remembers, for clients that repeat a call."""
POSITIONS_BYTES_MAX: Final = 16 * 1024 * 1024
"""Limit on the total size of the keys that a node remembers for its cursors."""
CURSOR_MAX: Final = 2**64 - 1
"""The greatest cursor that a client may send."""
_MARK: Final = 1 << 52
_PREFIX_BYTES: Final = 3
_HASH_BITS: Final = 28
_FORMER_HASH_BITS: Final = 39
_SLOT_HASH_BITS: Final = CURSOR_SLOT_SHIFT - 8


class Cursors:
    """The cursors that a node has issued. Not replicated, because SCAN never goes through the log."""

    __slots__ = ("_bytes", "_open", "_positions", "_spent")

    def __init__(self) -> None:
        self._positions: dict[int, bytes] = {}
        """For each cursor, the key at which its scan resumes."""
        self._open: OrderedDict[int, int] = OrderedDict()
        """For each cursor, the number of scans that have yet to continue from it; oldest first."""
        self._spent: OrderedDict[int, None] = OrderedDict()
        """Used cursors that no scan still needs, oldest first. Kept in case a client repeats a call."""
        self._bytes = 0

    def cursor(self, position: bytes, slot: int = 0) -> int:
        """Return the cursor that resumes a scan at the key `position`; never 0, which ends a scan."""
        positions = self._positions
        prefix = int.from_bytes(position[:_PREFIX_BYTES].ljust(_PREFIX_BYTES, b"\0"), "big")
        hashed = int.from_bytes(hashlib.blake2b(position, digest_size=8).digest(), "big")
        while True:
            cursor = _MARK | prefix << _HASH_BITS | hashed % (1 << _HASH_BITS)
            if slot:  # the hash is odd, so that this is not the shard's first cursor
                byte = prefix >> 8 * (_PREFIX_BYTES - 1)
                cursor = first_cursor(slot) | byte << _SLOT_HASH_BITS | hashed % (1 << _SLOT_HASH_BITS) | 1
            if positions.get(cursor, position) == position:
                break
            # Hash collision: this cursor already stands for another key. Using it for both would skip keys
            # or make a scan loop forever.
            hashed += 1
        if cursor not in positions:
            positions[cursor] = position
            self._bytes += len(position)
        self._spent.pop(cursor, None)
        self._open[cursor] = self._open.pop(cursor, 0) + 1
        while len(self._open) > CURSORS_MAX:
            self._forget(self._open.popitem(last=False)[0])
        while self._bytes > POSITIONS_BYTES_MAX:
            self._forget(
                self._spent.popitem(last=False)[0] if self._spent else self._open.popitem(last=False)[0]
            )
        return cursor

    def resume(self, cursor: int) -> bytes:
        """Return the key at which a cursor resumes, and note that one scan has moved past the cursor."""
        scans = self._open.get(cursor, 0)
        if scans > 1:
            self._open[cursor] = scans - 1
        elif scans:
            del self._open[cursor]
            self._spent[cursor] = None
            if len(self._spent) > SPENT_MAX:
                self._forget(self._spent.popitem(last=False)[0])
        return self.position(cursor) if cursor else b""

    def _forget(self, cursor: int) -> None:
        self._bytes -= len(self._positions.pop(cursor))

    def position(self, cursor: int) -> bytes:
        """Return the key at which a cursor resumes its scan."""
        position = self._positions.get(cursor)
        if position is not None:
            return position
        if SLOT_CURSOR <= cursor < 2 * SLOT_CURSOR:
            return bytes([(cursor >> _SLOT_HASH_BITS) % 256]).rstrip(b"\0")
        hash_bits = _HASH_BITS if _MARK <= cursor < 2 * _MARK else _FORMER_HASH_BITS
        prefix = (cursor >> hash_bits) % (1 << 8 * _PREFIX_BYTES)
        # A key shorter than the prefix was padded with zero bytes. Strip them, so that the result does not
        # sort after that key.
        return prefix.to_bytes(_PREFIX_BYTES, "big").rstrip(b"\0")
