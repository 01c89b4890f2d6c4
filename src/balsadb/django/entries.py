"""The values that a local cache holds, bounded in bytes."""

from __future__ import annotations

import os
import weakref
from collections import OrderedDict
from collections.abc import Iterable
from threading import RLock
from typing import Final, NamedTuple

ENTRY_BYTES: Final = 280
"""The memory of an entry, on top of its key and value."""


class Entry(NamedTuple):
    """What the cluster has replied for a key."""

    value: bytes | None
    """Still serialized, so that no two callers share an object. None if the key does not exist."""
    expires_at: float


class Entries:
    """The entries of one local cache, for all threads. The least recently used ones make room."""

    def __init__(self, bytes_max: int) -> None:
        self.pid = os.getpid()
        self.bytes = 0
        self._bytes_max = bytes_max
        self._lock = RLock()  # never held during I/O
        self._entries: OrderedDict[bytes, Entry] = OrderedDict()
        self._expected: set[bytes] = set()
        _of_process.add(weakref.ref(self, _of_process.discard))

    def find(self, keys: Iterable[bytes], now: float) -> dict[bytes, bytes | None]:
        """Return the values of the keys that have an entry which has not expired."""
        found = {}
        with self._lock:
            for key in keys:
                entry = self._entries.get(key)
                if entry is not None and now < entry.expires_at:
                    self._entries.move_to_end(key)
                    found[key] = entry.value
        return found

    def expect(self, keys: list[bytes]) -> None:
        """Note that keys are about to be read. One that is dropped meanwhile is not stored."""
        with self._lock:
            self.drop(keys)
            self._expected = set(keys)

    def store(self, key: bytes, entry: Entry) -> None:
        """Keep the entry of a key that is still expected, if it fits."""
        size = _size(key, entry)
        with self._lock:
            if key in self._expected and size <= self._bytes_max:
                self._expected.remove(key)
                while self.bytes + size > self._bytes_max:
                    self.bytes -= _size(*self._entries.popitem(last=False))
                self._entries[key] = entry
                self.bytes += size

    def drop(self, keys: Iterable[bytes] | None) -> None:
        """Forget keys that may have changed; all keys for None."""
        with self._lock:
            if keys is None:
                self._expected.clear()
                self._entries.clear()
                self.bytes = 0
            for key in keys or ():
                self._expected.discard(key)
                if (entry := self._entries.pop(key, None)) is not None:
                    self.bytes -= _size(key, entry)


_of_process: Final[set[weakref.ref[Entries]]] = set()


def drop_everywhere(keys: list[bytes] | None) -> None:
    """Forget keys in all local caches of this process, since several may be of one database."""
    for reference in _of_process.copy():
        entries = reference()
        if entries is not None and entries.pid == os.getpid():
            entries.drop(keys)


def _size(key: bytes, entry: Entry) -> int:
    return ENTRY_BYTES + len(key) + len(entry.value or b"")
