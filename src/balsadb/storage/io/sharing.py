"""Counts the processes that divide the free space of one file system among them.

Each holds a read lock on one random byte of the file system's top directory, and counts the locks there. That
needs no file, no write permission and no network, and the kernel drops the lock of a process that dies.
Processes that see the file system through different mount points, as containers do, don't find each other.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import secrets
import struct
import sys
from pathlib import Path
from typing import Final

FIRST_BYTE: Final = 0xBA15ADB << 32
BYTES: Final = 1 << 32
"""The range of the locks, far from those that another program would use."""
SHARERS_MAX: Final = 256

_FLOCK: Final = struct.Struct("hhqqi0q")
"""Linux's `struct flock`: type, whence, start, length and process id."""


def top_directory(path: str) -> str:
    """Return the highest readable directory that contains `path` and is on its file system."""
    top = start = Path(path).resolve()
    with contextlib.suppress(OSError):
        for parent in start.parents:
            if parent.stat().st_dev != start.stat().st_dev:
                break
            if os.access(parent, os.R_OK):
                top = parent
    return str(top)


class DiskShare:
    """One process's part of a file system. Where directories can't be locked, it is the whole."""

    def __init__(self, top: str, first_byte: int = FIRST_BYTE) -> None:
        """Only processes with the same `first_byte` count each other."""
        self._top = top
        self._first_byte = first_byte
        self._descriptor: int | None = None
        self.sharers = 1
        """The number of processes at the last `look`, including this one."""

    def look(self, takes_part: bool) -> None:
        """Count the processes that take part. One that does not is not counted, and counts no others."""
        if not takes_part or sys.platform != "linux":
            self.close()
            return
        with contextlib.suppress(OSError):
            if self._descriptor is None:
                self._descriptor = _enter(self._top, self._first_byte)
            self.sharers = 1 + _count_others(self._descriptor, self._first_byte)

    def close(self) -> None:
        """Stop taking part."""
        if self._descriptor is not None:
            os.close(self._descriptor)
        self._descriptor, self.sharers = None, 1


def _enter(top: str, first_byte: int) -> int:
    descriptor = os.open(top, os.O_RDONLY)
    try:
        # An ordinary POSIX lock would end whenever this process closes the directory elsewhere.
        lock = _FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, first_byte + secrets.randbelow(BYTES), 1, 0)
        fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, lock)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _count_others(descriptor: int, first_byte: int) -> int:
    """The kernel names one lock of a range at a time, so ask again on both sides of it."""
    count, ranges = 0, [(first_byte, first_byte + BYTES)]
    while ranges and count < SHARERS_MAX - 1:
        begin, end = ranges.pop()
        asked = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, begin, end - begin, 0)
        kind, _, start, length, _ = _FLOCK.unpack(fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, asked))
        if kind != fcntl.F_UNLCK and length == 1:
            count += 1
            ranges += [(low, high) for low, high in ((begin, start), (start + 1, end)) if low < high]
    return count
