"""Frees the space of deleted files gradually.

With the `discard` mount option, common in the cloud, freeing blocks stalls the disk: 90 ms for a 64 MiB file,
during which every WAL sync waits. An open file keeps its blocks after it is unlinked, so it can be truncated
in small steps instead. A file that another process has opened with `open_whole` is left intact.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import threading
from typing import BinaryIO, Final

from balsadb.errors import StorageError
from balsadb.storage.io.files import Files, OsFiles

STEP_BYTES: Final = 1024 * 1024
"""Bytes freed per truncation step; one step takes the disk about a millisecond."""
REST_SECONDS: Final = 0.005
"""Pause after each truncation step."""
LOOK_SECONDS: Final = 1.0
"""Interval between scans for deleted files."""


def remove_gently(files: Files, path: str, at_once: bool = False) -> None:
    """Unlink a file durably, then truncate it in steps, so that freeing it delays no other file's sync.

    With `at_once` the steps are left out. Runs in a worker thread. Raises StorageError.
    """
    file = files.open(path)
    try:
        files.remove(path)
        # Sync before truncating: otherwise a crash could bring back the name with a truncated file.
        files.sync_directory(os.path.dirname(path))
        if file.descriptor is not None and not at_once:
            _free(file.descriptor)
    finally:
        file.close()


def open_whole(path: str) -> BinaryIO:
    """Open a file for reading, with a shared lock that keeps a node from truncating it.

    Raises FileNotFoundError if the file is deleted or being deleted.
    """
    file = open(path, "rb")  # noqa: SIM115 - the caller closes it
    gone = False
    try:
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        gone = True
    except OSError:
        pass  # the file system does not support locks; read without one
    if gone or not os.fstat(file.fileno()).st_nlink:
        file.close()
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
    return file


def _free(descriptor: int, hurry: threading.Event | None = None) -> None:
    """Truncate a deleted file in steps, unless it still has a hard link or a reader has locked it."""
    with contextlib.suppress(OSError):  # on any error, closing the file frees the remaining space
        status = os.fstat(descriptor)
        if status.st_nlink:
            return
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        hurry = hurry or threading.Event()
        for length in range(status.st_size - STEP_BYTES, 0, -STEP_BYTES):
            if hurry.wait(REST_SECONDS):
                return
            os.ftruncate(descriptor, length)


class SpaceKeeper:
    """Gradually frees the space of files that RocksDB deletes after a compaction.

    The keeper holds each file open, so that deleting the file frees nothing yet, and then truncates it in
    steps. That is safe because RocksDB deletes only files that it no longer reads, and a file that a snapshot
    still hard-links is not truncated.
    """

    def __init__(self, directory: str, suffix: str, files_max: int) -> None:
        """Start a thread that holds open the files in `directory` whose names end in `suffix`.

        It holds at most `files_max`; the space of any others is freed at once when they are deleted.
        """
        self._directory = directory
        self._suffix = suffix
        self._files_max = files_max
        self._open: dict[str, int] = {}
        self._closing = False
        self._hurry = threading.Event()
        """Set while no file is to be held."""
        self._woken = threading.Event()
        self._thread = threading.Thread(target=self._run, name="space", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop the thread and close all held files, which frees the space of the deleted ones at once."""
        self._closing = True
        self._hurry.set()
        self._woken.set()
        self._thread.join()

    def hurry(self, wanted: bool) -> None:
        """Hold no files while `wanted`, so that deleting one frees its space at once."""
        if not wanted:
            self._hurry.clear()
        elif not self._hurry.is_set():
            self._hurry.set()
            self._woken.set()

    @property
    def names(self) -> list[str]:
        """Names of the files that the keeper holds open."""
        return list(self._open)

    def _run(self) -> None:
        while not self._closing:
            self._woken.wait(LOOK_SECONDS)
            self._woken.clear()
            if self._hurry.is_set():
                self._let_go()
                continue
            # After an error, such as too many open files, try again at the next scan.
            with contextlib.suppress(OSError, StorageError):
                self._look()
        self._let_go()

    def _let_go(self) -> None:
        while self._open:
            os.close(self._open.popitem()[1])

    def _look(self) -> None:
        names = {name for name in os.listdir(self._directory) if name.endswith(self._suffix)}
        gone = self._open.keys() - names
        if gone:
            # Sync the deletions before truncating, or a crash could bring back a truncated file.
            OsFiles().sync_directory(self._directory)
        for name in gone:
            descriptor = self._open.pop(name)
            try:
                _free(descriptor, self._hurry)
            finally:
                os.close(descriptor)
        for name in names - self._open.keys():
            if len(self._open) >= self._files_max:
                break
            with contextlib.suppress(FileNotFoundError):
                self._open[name] = os.open(f"{self._directory}/{name}", os.O_WRONLY | os.O_CLOEXEC)
