"""Input that was read from a client and waits for its turn."""

from __future__ import annotations

from collections import deque
from typing import Final

PIECE_BYTES: Final = 16 * 1024
"""Short pieces are put together up to this length: bytes that come one by one take no more memory so."""


class InputBuffer:
    """A run of bytes that grows at its end and is taken from its front. No byte is moved more than twice."""

    __slots__ = ("_at", "_pieces", "length")

    def __init__(self) -> None:
        self.length = 0
        """Bytes that wait."""
        self._pieces: deque[bytes] = deque()
        self._at = 0
        """Where in the first piece to go on."""

    def add(self, data: bytes) -> None:
        """Take what comes next."""
        if not data:
            return
        self.length += len(data)
        pieces = self._pieces
        if len(pieces) > 1 and len(pieces[-1]) + len(data) <= PIECE_BYTES:
            pieces[-1] += data
        else:
            pieces.append(data)

    def cut(self, size: int) -> bytes:
        """Return up to `size` bytes from the front, at least one if there is any, and forget them."""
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
        """Forget everything."""
        self._pieces.clear()
        self.length = self._at = 0

    def joined(self) -> bytes:
        """Return everything that waits."""
        return b"".join(self._pieces)[self._at :]
