"""Builds a long string from many parts, without one long join at the end."""

from __future__ import annotations

from typing import Final

from balsadb.lua.runtime.run import Run

_PARTS_MAX: Final = 4_096
"""Parts are joined in groups of this many, since the cost of a join grows with their number."""


class TextBuilder:
    """Builds a string piece by piece. The caller must charge the script's steps for that work."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._parts: list[bytes] = []
        self._groups: list[bytes] = []
        self._size = 0

    def add(self, part: bytes) -> None:
        """Append bytes to the string being built."""
        self._parts.append(part)
        self._size += len(part)
        if len(self._parts) >= _PARTS_MAX:
            self._groups.append(self._join())
            self._parts = []

    def text(self) -> bytes:
        """Return the whole string."""
        last = self._join()
        return b"".join([*self._groups, last]) if self._groups else last

    def _join(self) -> bytes:
        self._run.check_string(self._size)
        return b"".join(self._parts)
