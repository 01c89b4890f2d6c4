"""Names and creates the segment files of the log.

A segment is a file of fixed length that is filled with zeros before it is used. That makes syncs cheaper,
because overwriting existing blocks needs no file system metadata update. The file is created under a
temporary name, synced, given its header, synced and renamed, and then its directory is synced. So a file with
a segment's name is always complete (rule W3).

Zero-filling doubles the bytes written. So when writes are large, or the log is waiting for the file, the file
is only preallocated. Preallocated space also reads as zeros.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from typing import NamedTuple

from balsadb.errors import StorageError
from balsadb.storage.io.files import File, Files
from balsadb.storage.wal.records import SegmentHeader

FILL_BYTES = 1 << 18
"""Zeros are written and synced in steps of this size, so that WAL syncs never queue for long."""

_NAME = re.compile(r"(\d{10})-(\d{20})\.wal")
_SUFFIX = ".wal"
_TEMPORARY_SUFFIX = ".tmp"
_SPARE = "spare" + _TEMPORARY_SUFFIX
_URGENT = "segment" + _TEMPORARY_SUFFIX
_ZEROS = bytes(FILL_BYTES)


class SegmentName(NamedTuple):
    """The fields of a segment's file name. Sorts by sequence number."""

    sequence: int
    first_index: int

    def __str__(self) -> str:
        return f"{self.sequence:010d}-{self.first_index:020d}{_SUFFIX}"


def is_segment(name: str) -> bool:
    """Tell whether a file name has the suffix of a segment."""
    return name.endswith(_SUFFIX)


def is_temporary(name: str) -> bool:
    """Tell whether a file name is that of a temporary file, such as an unfinished segment."""
    return name.endswith(_TEMPORARY_SUFFIX)


def parse_name(name: str) -> SegmentName | None:
    """Parse a segment's file name; None if it is malformed."""
    match = _NAME.fullmatch(name)
    return None if match is None else SegmentName(int(match[1]), int(match[2]))


def write_zeros(file: File, start: int, stop: int) -> None:
    """Write zeros in [start, stop), unsynced."""
    for at in range(start, stop, FILL_BYTES):
        file.write([_ZEROS[: stop - at]], at)


class SegmentMaker:
    """Creates segments, and keeps one spare file ready. Its methods may be called from any thread."""

    def __init__(self, files: Files, directory: str) -> None:
        self._files = files
        self._directory = directory
        self._lock = threading.Lock()
        """Held while the next segment's file is being filled with zeros, so that `make` waits for it."""
        self._spare: tuple[File, int] | None = None
        self._hurry = False
        """True while the log waits for the file that is being made."""
        self._closed = False

    @property
    def has_spare(self) -> bool:
        """Tell whether a spare file is ready."""
        return self._spare is not None

    def prepare(
        self, length: int, rest: Callable[[float], None] | None = None, large_writes: bool = False
    ) -> None:
        """Create a spare file of `length` bytes, unless there is one. Raises StorageError.

        The file is filled with zeros, or only preallocated if `large_writes` is set. After each step `rest`
        is called with the fraction that is filled, and may sleep to throttle the work.
        """
        with self._lock:
            if self._spare is None and not self._closed:
                self._spare = self._fill(_SPARE, length, rest, large_writes), length

    def make(self, header: SegmentHeader, bytes_min: int, bytes_wanted: int) -> tuple[File, str, int]:
        """Durably create a segment, using the spare file if it has at least `bytes_min` bytes.

        `header.length` is replaced by the file's length. Returns the open file, its path and its length.
        Raises StorageError.
        """
        self._hurry = True
        with self._lock:
            if self._spare is not None and self._spare[1] >= bytes_min:
                (file, length), self._spare = self._spare, None
                temporary = _SPARE
            else:
                temporary, length = _URGENT, max(bytes_min, bytes_wanted)
                file = self._fill(temporary, length)
            self._hurry = False
            header = header._replace(length=length)
            path = self._path(str(SegmentName(header.sequence, header.first_index)))
            file.write([header.encode()], 0)
            file.sync()
            self._files.rename(self._path(temporary), path)
            self._files.sync_directory(self._directory)
            return file, path, length

    def close(self) -> None:
        """Stop creating segments, and abandon one that is being filled. The next start removes its file."""
        self._closed = True
        with self._lock:
            if self._spare is not None:
                self._spare[0].close()
                self._spare = None

    def _fill(
        self,
        name: str,
        length: int,
        rest: Callable[[float], None] | None = None,
        large_writes: bool = False,
    ) -> File:
        file = self._files.open(self._path(name), create=True)
        try:
            for at in range(0, length, FILL_BYTES):
                if self._closed:
                    raise StorageError(f"{self._path(name)}: the log was closed while the file was made")
                if (large_writes or self._hurry) and file.reserve(length):
                    file.sync()
                    break
                write_zeros(file, at, min(at + FILL_BYTES, length))
                file.sync()
                if rest is not None and not self._hurry:
                    rest(min(1.0, (at + FILL_BYTES) / length))
        except BaseException:
            file.close()
            raise
        return file

    def _path(self, name: str) -> str:
        return f"{self._directory}/{name}"
