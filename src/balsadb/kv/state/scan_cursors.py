"""SCAN cursors: maps the numbers that clients see to positions in key order.

A position is a key, of any length. A cursor stays below 2^53, because JavaScript clients keep it as a double:

    1 | the first 3 bytes of the position, 24 bits | a hash of the position, 28 bits

In a spread database, a scan visits the shards in the order of their slots. From the second on, a cursor is:

    0 1 | the shard's first slot, 14 bits | the first byte of the position | a hash, 28 bits | 1

Every node also keeps a bounded table of the cursors that it issued, with their full positions. For an unknown
cursor (issued by another node, or evicted) the scan resumes at the 3-byte prefix, which never sorts after the
position. So keys may be returned twice, as in Redis, but none is skipped.

So that such restarts can't go on for ever, the cursors count them until the scan has left the prefix at which
it restarted. After `RESTARTS_MAX`, an unknown cursor is an error. While they count, the two forms are:

    0 0 | the first 20 bits of the position | the restarts, 3 bits | a hash, 28 bits
    0 1 | the shard's first slot | the first byte | a hash, 25 bits | the restarts, 3 bits | 0

A node of 0.7.0 reads no prefix from these that sorts after the position.

Cursors that have already been used are evicted first. So even a long scan needs only one table entry, and
does not evict the cursors of other scans, which would then repeat keys.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from typing import Final

from balsadb.protocol.command_slots import CURSOR_SLOT_SHIFT, SLOT_CURSOR, first_cursor, slot_of_cursor
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.reply import ErrorReply

CURSORS_MAX: Final = 65_536
"""Number of cursors of unfinished scans that a node remembers. The oldest are evicted."""
SPENT_MAX: Final = 1_024
"""Number of used cursors that a node remembers, for clients that repeat a call."""
POSITIONS_BYTES_MAX: Final = 16 * 1024 * 1024
"""Limit on the total size of the keys that a node remembers for its cursors."""
CURSOR_MAX: Final = 2**64 - 1
"""The greatest cursor that a client may send."""
RESTARTS_MAX: Final = 7
"""How often a scan may restart at the same prefix."""
SCAN_IS_STUCK: Final = ErrorReply(
    b"ERR the scan keeps reaching nodes that don't know its cursor; send all of its calls to one node"
)
_MARK: Final = 1 << 52
_PREFIX_BYTES: Final = 3
_HASH_BITS: Final = 28
_RESTART_BITS: Final = 3
_DROPPED_BITS: Final = 4
"""The bits of the prefix for which a cursor with restarts has no room."""
_SLOT_HASH_BITS: Final = CURSOR_SLOT_SHIFT - 8


def _prefix_of(position: bytes) -> int:
    return int.from_bytes(position[:_PREFIX_BYTES].ljust(_PREFIX_BYTES, b"\0"), "big")


def _pack(prefix: int, slot: int, restarts: int, hashed: int) -> int:
    if slot:  # the low bits are never 0, as they are in the shard's first cursor
        low = (hashed << _RESTART_BITS | restarts) << 1 if restarts else hashed | 1
        return first_cursor(slot) | prefix >> 16 << _SLOT_HASH_BITS | low % (1 << _SLOT_HASH_BITS)
    high = prefix >> _DROPPED_BITS << _RESTART_BITS | restarts if restarts else _MARK >> _HASH_BITS | prefix
    return high << _HASH_BITS | hashed % (1 << _HASH_BITS)


def _unpack(cursor: int) -> tuple[int, int, int]:
    """Return the start and end of the 3-byte prefixes that a cursor stands for, and its restarts."""
    restarts, width = 0, 1
    if cursor < SLOT_CURSOR:
        high, restarts = divmod(cursor >> _HASH_BITS, 1 << _RESTART_BITS)
        prefix, width = high << _DROPPED_BITS, 1 << _DROPPED_BITS
    elif cursor < _MARK:
        prefix, width = (cursor >> _SLOT_HASH_BITS) % 256 << 16, 1 << 16
        restarts = 0 if cursor % 2 else (cursor >> 1) % (1 << _RESTART_BITS)
    else:
        prefix = (cursor >> _HASH_BITS) % (1 << 8 * _PREFIX_BYTES)
    return prefix, prefix + width, restarts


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

    def cursor(self, position: bytes, slot: int = 0, previous: int = 0) -> int:
        """Return the cursor that resumes a scan at the key `position`; never 0, which ends a scan.

        `previous` is the cursor from which the scan has got there. Raises CommandFailed if it has restarted
        too often without leaving a prefix.
        """
        positions = self._positions
        prefix = _prefix_of(position)
        restarts = self._restarts(previous) if prefix < _unpack(previous)[1] else 0
        hashed = int.from_bytes(hashlib.blake2b(position, digest_size=8).digest(), "big")
        while True:
            cursor = _pack(prefix, slot, restarts, hashed)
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

    def _restarts(self, cursor: int) -> int:
        """Return a scan's restarts, including the one that a cursor causes here. Raises CommandFailed."""
        is_exact = cursor in self._positions or cursor == first_cursor(slot_of_cursor(cursor))
        restarts = _unpack(cursor)[2] + (0 if is_exact else 1)
        if restarts > RESTARTS_MAX:
            raise CommandFailed(SCAN_IS_STUCK)
        return restarts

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
        # A key shorter than the prefix was padded with zero bytes. Strip them, so that the result does not
        # sort after that key.
        return _unpack(cursor)[0].to_bytes(_PREFIX_BYTES, "big").rstrip(b"\0")
