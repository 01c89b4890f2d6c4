"""The file system interface of the storage layer.

The WAL and `META` access files only through `Files` and `File`, so that the simulator can substitute a disk
that loses unsynced bytes, tears writes, flips bits, fills up and fails to sync.

What the callers rely on, as POSIX gives it:

* bytes written are durable once `File.sync` has returned, and not a moment earlier;
* a new, renamed or removed name is durable once `Files.sync_directory` of its directory has returned;
* `rename` replaces its target as one step, and an open `File` stays that file under its new name.
"""

from __future__ import annotations

import errno
import fcntl
import os
import shutil
from collections.abc import Sequence
from typing import Final, Protocol

from balsadb.errors import UsageError
from balsadb.storage.io.failures import failure
from balsadb.storage.io.os_file import OsFile

UNKNOWN_FREE_BYTES: Final = 1 << 50
"""The free space of a file system that reports no size, such as ramfs and some FUSE file systems."""


class InUseError(UsageError):
    """Another process holds the lock of a directory."""


def free_bytes(path: str) -> int:
    """Return the space that an unprivileged process may still use on the file system of `path`."""
    volume = shutil.disk_usage(path)
    return volume.free if volume.total else UNKNOWN_FREE_BYTES


class File(Protocol):
    """An open file, read and written at absolute offsets."""

    def write(self, buffers: Sequence[bytes], offset: int) -> None:
        """Write all buffers one after another at `offset`. A short write is a failed one (rule W4)."""

    def reserve(self, length: int) -> bool:
        """Preallocate `length` bytes; unwritten ones read as zeros.

        Returns False if the system does not support it; the caller must then write zeros.
        """

    def read(self, length: int, offset: int) -> bytes:
        """Read up to `length` bytes at `offset`; fewer only at the end of the file."""

    def sync(self) -> None:
        """Make what was written, and the file's length, durable."""

    @property
    def size(self) -> int:
        """Length in bytes."""

    @property
    def descriptor(self) -> int | None:
        """The file descriptor, if this is a real file that `fdatasync` makes durable."""

    def close(self) -> None:
        """Close the file; nothing is synced by this."""


class Lock(Protocol):
    """An exclusive lock on a path, held until it is closed or the process exits."""

    def close(self) -> None:
        """Release the lock."""


class Files(Protocol):
    """The file system. Every method raises StorageError when it fails."""

    def open(self, path: str, *, create: bool = False) -> File:
        """Open a file for reading and writing; with `create` make an empty one, replacing what is there."""

    def exists(self, path: str) -> bool:
        """Tell whether there is a file or directory at `path`."""

    def list(self, directory: str) -> list[str]:
        """Return the names in a directory, sorted; none when the directory does not exist."""

    def make_directories(self, path: str) -> None:
        """Make a directory and its missing parents durably."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file atomically, replacing any file at `new`."""

    def remove(self, path: str) -> None:
        """Remove a file."""

    def sync_directory(self, path: str) -> None:
        """Sync a directory, which makes file creations, renames and removals in it durable."""

    def lock(self, path: str) -> Lock:
        """Lock a file exclusively, creating it. Raises InUseError if another process holds the lock."""


class OsFiles:
    """The real file system."""

    def open(self, path: str, *, create: bool = False) -> File:
        """Open a file for reading and writing; with `create` make an empty one, replacing what is there."""
        flags = os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT | os.O_TRUNC if create else 0)
        try:
            return OsFile(path, os.open(path, flags, 0o600))
        except OSError as error:
            raise failure("open", path, error) from error

    def exists(self, path: str) -> bool:
        """Tell whether there is a file or directory at `path`."""
        try:
            os.lstat(path)
        except FileNotFoundError, NotADirectoryError:
            return False
        except OSError as error:
            # After any other error the path may exist, and returning False could make the caller recreate it.
            raise failure("find out whether there is", path, error) from error
        return True

    def list(self, directory: str) -> list[str]:
        """Return the names in a directory, sorted; none when the directory does not exist."""
        try:
            return sorted(os.listdir(directory))
        except FileNotFoundError:
            return []
        except OSError as error:
            raise failure("list", directory, error) from error

    def make_directories(self, path: str) -> None:
        """Make a directory and its missing parents durably."""
        missing = []
        path = os.path.abspath(path)
        while not os.path.isdir(path):
            missing.append(path)
            path = os.path.dirname(path)
        # Sync the entry of the deepest existing directory too: the process that created that directory may
        # have been killed before it synced the parent.
        if os.access(os.path.dirname(path), os.W_OK):
            self.sync_directory(os.path.dirname(path))
        for directory in reversed(missing):
            try:
                os.mkdir(directory, 0o700)
            except OSError as error:
                if not os.path.isdir(directory):  # another node may have just made a common parent
                    raise failure("make", directory, error) from error
            self.sync_directory(os.path.dirname(directory))

    def rename(self, old: str, new: str) -> None:
        """Rename a file atomically, replacing any file at `new`."""
        try:
            os.rename(old, new)
        except OSError as error:
            raise failure("rename", old, error) from error

    def remove(self, path: str) -> None:
        """Remove a file."""
        try:
            os.unlink(path)
        except OSError as error:
            raise failure("remove", path, error) from error

    def sync_directory(self, path: str) -> None:
        """Sync a directory, which makes file creations, renames and removals in it durable."""
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
        except OSError as error:
            raise failure("sync", path, error) from error

    def lock(self, path: str) -> Lock:
        """Lock a file exclusively, creating it. Raises InUseError if another process holds the lock."""
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise failure("open", path, error) from error
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(descriptor)
            if error.errno in (errno.EAGAIN, errno.EACCES):
                raise InUseError(
                    f"another process uses {os.path.dirname(path)}; stop it, or choose another --data-dir"
                ) from error
            raise failure("lock", path, error) from error
        return _OsLock(descriptor)


class _OsLock:
    """An flock(2) lock, which the kernel releases however the process exits."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def close(self) -> None:
        """Release the lock. The file stays: removing it would let two processes lock two different files."""
        os.close(self._descriptor)
