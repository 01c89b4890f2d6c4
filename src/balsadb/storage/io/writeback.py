"""Writeback: giving what RocksDB merges to the disk bit by bit, while it grows.

The log's syncs wait behind whatever else the disk has to write. RocksDB leaves a merged file to the system
until it is whole, 8 MiB, and syncs it then; its own setting against that (`bytes_per_sync`) has no effect in
rocksdict, which is built without `sync_file_range(2)`. On a rented machine every sync of the log that met
such a file took 12 ms instead of a fifth of one.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Final

HANDED_BYTES: Final = 256 * 1024
"""Bytes that are handed to the disk at a time, which takes it a fraction of a millisecond."""
REST_SECONDS: Final = 0.005
"""Pause between two looks at what has grown."""
FOLLOWED_MAX: Final = 4
"""Files that are followed at a time, the newest ones: RocksDB writes one or two."""
WRITE: Final = 2
"""SYNC_FILE_RANGE_WRITE: begin to write, wait for nothing, and keep it all in memory."""


def sync_file_range() -> Callable[[int, int, int, int], int] | None:
    """Return the system call, which gives Python's lock away; None where there is none."""
    call = getattr(ctypes.CDLL(None), "sync_file_range", None) if sys.platform == "linux" else None
    if call is not None:
        call.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)
    return call


class Writeback:
    """A thread that hands new files of a directory to the disk while they are written."""

    def __init__(self, directory: str, suffix: str, is_merging: Callable[[], bool]) -> None:
        """`is_merging` is asked in that thread whether there is still something to wait for."""
        self._directory = directory
        self._suffix = suffix
        self._is_merging = is_merging
        self._call = sync_file_range()
        self._closing = False
        self._changed = 0
        self._known: set[str] = set()
        self._new_names()
        self._asked = threading.Semaphore()  # a merging may go on where the last process ended
        self._thread = threading.Thread(target=self._run, name="writeback", daemon=True)
        self._thread.start()

    def look(self) -> None:
        """Look whether something is merged now."""
        self._asked.release()

    def close(self) -> None:
        """Look at nothing any more."""
        self._closing = True
        self._asked.release()
        self._thread.join()

    def _run(self) -> None:
        while self._asked.acquire() and not self._closing and self._call is not None:
            with contextlib.suppress(OSError):  # a hint: without it the disk gets everything at once
                self._follow(self._call)

    def _follow(self, hand_over: Callable[[int, int, int, int], int]) -> None:
        """Hand over what grows, until nothing is merged any more."""
        followed: dict[int, int] = {}
        """Bytes that were handed over, by descriptor, oldest file first."""
        try:
            while not self._closing and self._is_merging():
                for descriptor, handed in followed.items():
                    size = os.fstat(descriptor).st_size
                    if size > handed:
                        hand_over(descriptor, handed, size - handed, WRITE)
                        followed[descriptor] = size
                for name in self._new_names():
                    followed[os.open(f"{self._directory}/{name}", os.O_WRONLY | os.O_CLOEXEC)] = 0
                    if len(followed) > FOLLOWED_MAX:
                        oldest = next(iter(followed))
                        del followed[oldest]
                        os.close(oldest)
                time.sleep(REST_SECONDS)
        finally:
            for descriptor in followed:
                os.close(descriptor)

    def _new_names(self) -> set[str]:
        """Return the files that have come since the last call. A directory as it was is not read again."""
        changed = os.stat(self._directory).st_mtime_ns
        if changed == self._changed:
            return set()
        self._changed = changed
        names = {name for name in os.listdir(self._directory) if name.endswith(self._suffix)}
        new = names - self._known
        self._known = names
        return new
