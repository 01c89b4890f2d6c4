"""Cursors of SCAN: numbers for clients, positions in the order of keys for us.

A position is a key, of any length. A cursor stays below 2^53, because JavaScript clients keep it as a double:

    1 | the first 3 bytes of the position, 24 bits | a hash of the position, 28 bits

and every node keeps a bounded table of the cursors that it has given out, with their whole positions. A node
that does not know a cursor (another one gave it out, or it was long ago) goes on at the 3 bytes, which is
never behind the position. So some keys may be returned once more, as Redis may do, and none is left out.

Version 0.1.0 gives out 24 and 39 bits without the 1 in front. Those are told apart by their size, but for
positions that begin with a zero byte and one of 32 to 63.
"""

from __future__ import annotations

import hashlib
from typing import Final

CURSORS_MAX: Final = 1_024
"""Cursors whose position a node remembers; of more, those that were used longest ago are forgotten."""
POSITIONS_BYTES_MAX: Final = 4 * 1024 * 1024
"""The same for the bytes of these positions."""
CURSOR_MAX: Final = 2**64 - 1
"""What clients may send at most."""
_MARK: Final = 1 << 52
_PREFIX_BYTES: Final = 3
_HASH_BITS: Final = 28
_FORMER_HASH_BITS: Final = 39


class Cursors:
    """The cursors that a node has given out. Not part of the state: SCAN is never in the log."""

    __slots__ = ("_bytes", "_positions")

    def __init__(self) -> None:
        self._positions: dict[int, bytes] = {}
        """By cursor, the one that was used longest ago first."""
        self._bytes = 0

    def cursor(self, position: bytes) -> int:
        """Return the cursor for a position; never 0, which begins and ends a scan."""
        positions = self._positions
        prefix = int.from_bytes(position[:_PREFIX_BYTES].ljust(_PREFIX_BYTES, b"\0"), "big")
        hashed = int.from_bytes(hashlib.blake2b(position, digest_size=8).digest(), "big")
        while True:
            cursor = _MARK | prefix << _HASH_BITS | hashed % (1 << _HASH_BITS)
            if positions.get(cursor, position) == position:
                break
            hashed += 1  # one cursor for two positions would leave out keys, or lead back for ever
        if positions.pop(cursor, None) is None:
            self._bytes += len(position)
        positions[cursor] = position
        while len(positions) > CURSORS_MAX or self._bytes > POSITIONS_BYTES_MAX:
            self._bytes -= len(positions.pop(next(iter(positions))))
        return cursor

    def position(self, cursor: int) -> bytes:
        """Return where a cursor goes on."""
        position = self._positions.pop(cursor, None)
        if position is not None:
            self._positions[cursor] = position
            return position
        hash_bits = _HASH_BITS if _MARK <= cursor < 2 * _MARK else _FORMER_HASH_BITS
        prefix = (cursor >> hash_bits) % (1 << 8 * _PREFIX_BYTES)
        # A position may be shorter than the prefix; then zeros were added, and without them it is not behind.
        return prefix.to_bytes(_PREFIX_BYTES, "big").rstrip(b"\0")
