"""A set of keys whose memory is bounded."""

from __future__ import annotations

from typing import Final

BYTES_MAX: Final = 128 * 1024 * 1024
_ENTRY_BYTES: Final = 100
"""About what Python needs for an entry, besides the key."""


class KeySet:
    """Keys of several databases."""

    def __init__(self) -> None:
        self.by_database: dict[int, set[bytes]] = {}
        self._bytes = 0

    def add(self, database: int, key: bytes) -> bool:
        """Add a key; return False if there is no room for it."""
        if key not in self.by_database.get(database, ()):
            if self._bytes >= BYTES_MAX:
                return False
            self.by_database.setdefault(database, set()).add(key)
            self._bytes += len(key) + _ENTRY_BYTES
        return True
