"""Starts the writeback of RocksDB's compaction output early, while the files grow.

WAL syncs queue behind other disk writes. RocksDB leaves an output file in the page cache until it is complete
(8 MiB) and then syncs it. RocksDB's remedy, `bytes_per_sync`, has no effect in the Python binding
(rocksdict), which is built without `sync_file_range(2)`. On a cloud VM, a WAL sync that queued behind such a
file took 12 ms instead of 0.2 ms.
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
"""Size of RocksDB's file write buffer. The disk writes this much in a fraction of a millisecond."""
REST_SECONDS: Final = 0.005
"""Interval between checks of the file sizes."""
FOLLOWED_MAX: Final = 4
"""Maximum number of files to watch, keeping the newest. RocksDB writes only one or two at a time."""
WRITE: Final = 2
"""SYNC_FILE_RANGE_WRITE: start writeback without waiting, and keep the pages cached."""


def sync_file_range() -> Callable[[int, int, int, int], int] | None:
    """Return libc's `sync_file_range`, or None if the system lacks it. Calling it releases the GIL."""
    call = getattr(ctypes.CDLL(None), "sync_file_range", None) if sys.platform == "linux" else None
    if call is not None:
        call.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)
    return call


class Writeback:
    """A thread that starts the writeback of a directory's new files while they are being written."""

    def __init__(self, directory: str, suffix: str, is_compacting: Callable[[], bool]) -> None:
        """The thread calls `is_compacting` to learn whether a compaction or flush is still active."""
        self._directory = directory
        self._suffix = suffix
        self._is_compacting = is_compacting
        self._call = sync_file_range()
        self._closing = False
        self._changed = 0
        self._known: set[str] = set()
        self._new_names()
        # The semaphore starts at 1, so that the thread also covers a compaction that RocksDB resumes at
        # startup.
        self._asked = threading.Semaphore()
        self._thread = threading.Thread(target=self._run, name="writeback", daemon=True)
        self._thread.start()

    def look(self) -> None:
        """Wake the thread, because a compaction or flush may have started."""
        self._asked.release()

    def close(self) -> None:
        """Stop the thread."""
        self._closing = True
        self._asked.release()
        self._thread.join()

    def _run(self) -> None:
        while self._asked.acquire() and not self._closing and self._call is not None:
            # Ignore errors: if early writeback fails, RocksDB's own sync still writes the whole file.
            with contextlib.suppress(OSError):
                self._follow(self._call)

    def _follow(self, hand_over: Callable[[int, int, int, int], int]) -> None:
        """Start the writeback of newly written bytes until compaction ends."""
        followed: dict[int, int] = {}
        """Bytes already submitted for writeback, by descriptor, oldest file first."""
        try:
            while not self._closing and self._is_compacting():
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
        """Return the files created since the last call. An unchanged directory is not listed again."""
        changed = os.stat(self._directory).st_mtime_ns
        if changed == self._changed:
            return set()
        self._changed = changed
        names = {name for name in os.listdir(self._directory) if name.endswith(self._suffix)}
        new = names - self._known
        self._known = names
        return new
