"""The files in which a node keeps what it has derived from search indexes (`kv.state.search_cache`).

They are a cache: they are never synced, and no failure to read or write one is an error.
"""

from __future__ import annotations

import os
import re
import struct
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from time import monotonic
from typing import Final

from balsadb.util import crc32c

SWEEP_SECONDS: Final = 10.0
"""Interval between two searches for the files of dropped indexes."""
_RECORD_BYTES_MAX: Final = 64 * 1024 * 1024
_SPARE_SHARE: Final = 8
"""A file may take one part in this many of the disk's spare space."""
_HEADER: Final = struct.Struct("<II")
"""A record's length, and the CRC-32C of all records up to its end."""
_NAME: Final = re.compile(r"((?:[0-9a-f]{2})+)-[0-9]+")
_TEMPORARY: Final = "new.tmp"


class SearchDirectory:
    """One thread writes and deletes the files, in the order of the calls."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._thread = ThreadPoolExecutor(1, "balsadb-search-files")
        self._spare = 0
        self._next_sweep = monotonic() + SWEEP_SECONDS
        self._roots: dict[str, bytes] = {}
        """For each file, the storage key of its index's root page."""
        self._waiting: dict[str, Iterable[bytes]] = {}
        """The latest records of each file that is yet to be written."""
        with suppress(OSError):
            for name in os.listdir(path):
                if match := _NAME.fullmatch(name):
                    self._roots[name] = bytes.fromhex(match[1])
                else:
                    self._remove(name)

    def close(self) -> None:
        """Finish the writes, and accept no more."""
        self._spare = 0
        self._thread.shutdown()

    def read(self, root: bytes, field: int) -> list[bytes]:
        """Return a file's records; none if it is missing or damaged. Any thread may call this."""
        records = []
        checksum = 0
        try:
            with open(f"{self._path}/{root.hex()}-{field}", "rb") as file:
                while header := file.read(_HEADER.size):
                    size, expected = _HEADER.unpack(header)
                    record = file.read(min(size, _RECORD_BYTES_MAX))
                    checksum = crc32c.value(record, checksum)
                    if not record or (len(record), checksum) != (size, expected):
                        return []
                    records.append(record)
        except OSError, struct.error:
            return []
        return records

    def write(self, root: bytes, field: int, size: int, records: Iterable[bytes]) -> None:
        """Have the thread replace a file by about `size` bytes, if the disk has room."""
        if size * _SPARE_SHARE < self._spare:
            self._spare -= size
            name = f"{root.hex()}-{field}"
            self._roots[name] = root
            self._waiting[name] = records
            self._thread.submit(self._write, name)

    def limit(self, spare: int, get_many: Callable[[list[bytes]], Sequence[object]]) -> None:
        """Delete all files if no space is spare, and else those whose index is not in the stored state."""
        self._spare = spare
        if not self._roots or (spare and monotonic() < self._next_sweep):
            return
        self._next_sweep = monotonic() + SWEEP_SECONDS
        for name, root in list(self._roots.items()):
            if not spare or get_many([root])[0] is None:
                del self._roots[name]
                self._waiting.pop(name, None)
                self._thread.submit(self._remove, name)

    def _write(self, name: str) -> None:
        if (records := self._waiting.pop(name, None)) is None:
            return
        checksum = 0
        with suppress(OSError):
            with suppress(FileExistsError):
                os.mkdir(self._path, 0o700)
            with open(f"{self._path}/{_TEMPORARY}", "wb") as file:
                for record in records:
                    checksum = crc32c.value(record, checksum)
                    file.write(_HEADER.pack(len(record), checksum) + record)
            os.replace(file.name, f"{self._path}/{name}")
        self._remove(_TEMPORARY)

    def _remove(self, name: str) -> None:
        with suppress(OSError):
            os.remove(f"{self._path}/{name}")
