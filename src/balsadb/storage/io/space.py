"""Giving the space of removed files back bit by bit.

Many disks are told which blocks are free, as soon as they are (the mount option `discard`, usual on rented
machines), and do nothing else meanwhile: 90 ms for a file of 64 MiB, for which every sync of the log waits.
But an open file keeps its blocks when its name is removed, and then they can be freed in pieces. What another
process reads meanwhile, by `open_whole`, stays as it is.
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
"""Bytes that are freed at a time, which takes the disk about a millisecond."""
REST_SECONDS: Final = 0.005
"""Pause after it."""
LOOK_SECONDS: Final = 1.0
"""How often it is looked for files that were removed."""


def remove_gently(files: Files, path: str) -> None:
    """Remove a file durably, then free its space. In a worker thread. Raises StorageError."""
    file = files.open(path)
    try:
        files.remove(path)
        # Before the first byte goes: after a crash the name may be back, and the file must be whole then.
        files.sync_directory(os.path.dirname(path))
        if file.descriptor is not None:
            _free(file.descriptor)
    finally:
        file.close()


def open_whole(path: str) -> BinaryIO:
    """Open a file for reading that a node may remove: it keeps its content until it is closed.

    Raises FileNotFoundError when it is gone, or on its way.
    """
    file = open(path, "rb")  # noqa: SIM115 - the caller closes it
    gone = False
    try:
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        gone = True
    except OSError:
        pass  # a file system without locks
    if gone or not os.fstat(file.fileno()).st_nlink:
        file.close()
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
    return file


def _free(descriptor: int, hurry: threading.Event | None = None) -> None:
    """Free the space of a file that has no name and no reader any more. Any other is left as it is."""
    with contextlib.suppress(OSError):  # then closing it frees the rest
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
    """Frees the space of files that RocksDB removes from a directory when it has merged them.

    It has them open, too. RocksDB removes a file when it has no reader any more; copies by hard links keep it
    whole, since it has another name then.
    """

    def __init__(self, directory: str, suffix: str, files_max: int) -> None:
        """Begin to watch. Of more than `files_max` files the space of some is freed at once, as usual."""
        self._directory = directory
        self._suffix = suffix
        self._files_max = files_max
        self._open: dict[str, int] = {}
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="space", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Watch no longer; what is not freed yet is freed at once."""
        self._closing.set()
        self._thread.join()

    @property
    def names(self) -> list[str]:
        """Names of the files that are open."""
        return list(self._open)

    def _run(self) -> None:
        while not self._closing.wait(LOOK_SECONDS):
            with contextlib.suppress(OSError, StorageError):  # no descriptor is left, for example
                self._look()
        while self._open:
            os.close(self._open.popitem()[1])

    def _look(self) -> None:
        names = {name for name in os.listdir(self._directory) if name.endswith(self._suffix)}
        gone = self._open.keys() - names
        if gone:
            OsFiles().sync_directory(self._directory)  # as above
        for name in gone:
            descriptor = self._open.pop(name)
            try:
                _free(descriptor, self._closing)
            finally:
                os.close(descriptor)
        for name in names - self._open.keys():
            if len(self._open) >= self._files_max:
                break
            with contextlib.suppress(FileNotFoundError):
                self._open[name] = os.open(f"{self._directory}/{name}", os.O_WRONLY | os.O_CLOEXEC)
