"""A buffer for large values that arrive in pieces.

A growing `bytearray` is reallocated and copied repeatedly. With sixty clients sending large values at once,
the p99 time to extend one exceeds 3 ms, which stalls all clients. This buffer copies only once, at the end.
"""

from __future__ import annotations

from typing import Final

SMALL_BYTES: Final = 4096
"""Pieces smaller than this are coalesced, so that input arriving byte by byte costs no extra memory."""


class Pieces:
    """A sequence of byte strings that is joined once, when complete."""

    __slots__ = ("_parts", "_small", "length")

    def __init__(self) -> None:
        self.length = 0
        """Total number of bytes added."""
        self._parts: list[bytes] = []
        self._small = bytearray()
        """Small pieces that follow `_parts` and are still being coalesced."""

    def add(self, piece: bytes) -> None:
        """Append a piece."""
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
        """Return all pieces as one byte string."""
        return b"".join([*self._parts, self._small])
