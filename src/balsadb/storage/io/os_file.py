"""An open file of the real file system, as the log uses it."""

from __future__ import annotations

import errno
import fcntl
import os
import sys
from collections.abc import Sequence
from typing import Final

from balsadb.errors import StorageError
from balsadb.storage.io.failures import failure

IOV_MAX: Final = 1024
"""Maximum number of buffers in one `pwritev` call, on both Linux and macOS (rule W4)."""

_UNSUPPORTED: Final = (errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS)
"""The errors of a file system that does not support preallocation."""


class OsFile:
    """A `files.File` backed by a file descriptor."""

    def __init__(self, path: str, descriptor: int) -> None:
        self._path = path
        self._descriptor = descriptor

    def write(self, buffers: Sequence[bytes], offset: int) -> None:
        """Write all buffers one after another at `offset`. A short write is a failed one (rule W4)."""
        if len(buffers) > IOV_MAX:
            buffers = [b"".join(buffers)]
        expected = sum([len(buffer) for buffer in buffers])
        try:
            written = os.pwritev(self._descriptor, buffers, offset)
        except OSError as error:
            raise failure("write", self._path, error) from error
        if written != expected:
            try:
                # A short write reports no errno. Write one more byte to get the error, usually ENOSPC.
                os.pwrite(self._descriptor, b"\0", offset + written)
            except OSError as error:
                raise failure("write", self._path, error) from error
            raise StorageError(f"{self._path}: wrote {written} of {expected} bytes at offset {offset}")

    def reserve(self, length: int) -> bool:
        """Preallocate `length` bytes; unwritten ones read as zeros.

        Returns False if the system does not support it; the caller must then write zeros.
        """
        if sys.platform != "linux":
            return False
        try:
            os.posix_fallocate(self._descriptor, 0, length)
        except OSError as error:
            if error.errno in _UNSUPPORTED:
                return False
            raise failure("reserve", self._path, error) from error
        return True

    def read(self, length: int, offset: int) -> bytes:
        """Read up to `length` bytes at `offset`; fewer only at the end of the file."""
        pieces = []
        try:
            while length > 0 and (piece := os.pread(self._descriptor, length, offset)):
                pieces.append(piece)
                length -= len(piece)
                offset += len(piece)
        except OSError as error:
            raise failure("read", self._path, error) from error
        return b"".join(pieces) if len(pieces) != 1 else pieces[0]

    def sync(self) -> None:
        """Make what was written, and the file's length, durable."""
        try:
            if sys.platform == "darwin":  # on macOS, fsync leaves the data in the drive's cache
                fcntl.fcntl(self._descriptor, fcntl.F_FULLFSYNC)
            else:
                os.fdatasync(self._descriptor)
        except OSError as error:
            raise failure("sync", self._path, error) from error

    @property
    def size(self) -> int:
        """Length in bytes."""
        return os.fstat(self._descriptor).st_size

    @property
    def descriptor(self) -> int | None:
        """The file's descriptor on Linux, None elsewhere."""
        return self._descriptor if sys.platform == "linux" else None

    def close(self) -> None:
        """Close the file; nothing is synced by this."""
        os.close(self._descriptor)
