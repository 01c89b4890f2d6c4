"""Input that was read from a client but not parsed yet."""

from __future__ import annotations

from collections import deque
from typing import Final

PIECE_BYTES: Final = 16 * 1024
"""Short chunks are joined up to this length, so that input arriving byte by byte does not cost one object per
byte."""


class InputBuffer:
    """A FIFO queue of bytes. No byte is copied more than twice."""

    __slots__ = ("_at", "_pieces", "length")

    def __init__(self) -> None:
        self.length = 0
        """Bytes in the buffer."""
        self._pieces: deque[bytes] = deque()
        self._at = 0
        """Read offset in the first chunk."""

    def add(self, data: bytes) -> None:
        """Append a chunk."""
        if not data:
            return
        self.length += len(data)
        pieces = self._pieces
        if len(pieces) > 1 and len(pieces[-1]) + len(data) <= PIECE_BYTES:
            pieces[-1] += data
        else:
            pieces.append(data)

    def cut(self, size: int) -> bytes:
        """Remove and return up to `size` bytes from the front: at least one, unless the buffer is empty."""
        if not self._pieces:
            return b""
        first, at = self._pieces[0], self._at
        data = first[at : at + size]
        self.length -= len(data)
        self._at = at + len(data)
        if self._at == len(first):
            self._pieces.popleft()
            self._at = 0
        return data

    def clear(self) -> None:
        """Empty the buffer."""
        self._pieces.clear()
        self.length = self._at = 0

    def joined(self) -> bytes:
        """Return the whole content without removing it."""
        return b"".join(self._pieces)[self._at :]
