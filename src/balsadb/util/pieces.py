"""A long run of bytes that comes in pieces.

A `bytearray` that grows is moved to a greater place again and again. With sixty clients that send large
values at once, one piece in a hundred takes over 3 ms that way, and all clients wait. Here nothing moves
until all has come.
"""

from __future__ import annotations

from typing import Final

SMALL_BYTES: Final = 4096
"""Smaller pieces are put together first: bytes that come one by one take no more memory than others."""


class Pieces:
    """What has come of something, in its order."""

    __slots__ = ("_parts", "_small", "length")

    def __init__(self) -> None:
        self.length = 0
        """Bytes that have come."""
        self._parts: list[bytes] = []
        self._small = bytearray()
        """What comes behind the parts."""

    def add(self, piece: bytes) -> None:
        """Take what comes next."""
        self.length += len(piece)
        small = self._small
        if len(piece) < SMALL_BYTES:
            small += piece
            if len(small) < SMALL_BYTES:
                return
            piece = b""
        if small:
            self._parts.append(bytes(small))
            self._small = bytearray()
        if piece:
            self._parts.append(piece)

    def joined(self) -> bytes:
        """Return everything."""
        return b"".join([*self._parts, self._small])
