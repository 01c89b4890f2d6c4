"""The `END` file: a durable lower bound for the end of the log (rule W5).

If the newest segment is deleted, or the newest writes read back as zeros, the log looks valid but shorter.
The node would start with an older log and an older vote than it had. So a lower bound for the end of the log
is kept in a separate file, `END`, and a log that ends before the bound is corrupt. The bound is raised

* before the first batch of a new segment is written, so that no segment can vanish unnoticed;
* soon after each write, asynchronously: a few times a second at most;
* at a clean stop, so that nothing can be lost unnoticed while a node is down.

The bound is never ahead of what is durable. The file has two sectors, which are written alternately, so that
a torn write leaves the previous bound intact.
"""

from __future__ import annotations

import struct
import threading
from collections.abc import Sequence

import msgspec

from balsadb.errors import DataError, StorageError
from balsadb.storage.io.files import File, Files
from balsadb.storage.wal.records import SECTOR_BYTES
from balsadb.storage.wal.recovery import REPLACE, RESTORE, Replay
from balsadb.storage.wal.segments import SegmentName
from balsadb.util import crc32c

NAME = "END"
FORMAT_VERSION = 1
MAGIC = b"BALSAEND"
FILE_BYTES = 2 * SECTOR_BYTES

_BODY = struct.Struct("<8sI16sQQQQ")
_CHECKSUM = struct.Struct("<I")


class LogEnd(msgspec.Struct, frozen=True, gc=False):
    """A lower bound for the end of a log."""

    sequence: int = 0
    """Sequence number of the newest segment known to have existed; 0 before the first."""
    batch: int = 0
    """Sequence number of the newest write batch that is known to be durable."""
    lost: int = 0
    """Index of an entry that this node acknowledged and then lost, as detected by a leader; normally 0.

    If it is not 0, the node refuses to start.
    """

    def joined(self, other: LogEnd) -> LogEnd:
        """Return a `LogEnd` with the greater value of each field of this one and `other`."""
        return LogEnd(
            max(self.sequence, other.sequence), max(self.batch, other.batch), max(self.lost, other.lost)
        )


def encode_end(store_id: bytes, number: int, end: LogEnd) -> bytes:
    """Encode one of the two sectors of `END`. The sector with the higher `number` is the newer one."""
    body = _BODY.pack(MAGIC, FORMAT_VERSION, store_id, number, end.sequence, end.batch, end.lost)
    return (body + _CHECKSUM.pack(crc32c.value(body))).ljust(SECTOR_BYTES, b"\0")


def decode_end(path: str, data: bytes, store_id: bytes) -> tuple[int, LogEnd]:
    """Return the write counter and the bound in the newer valid sector of `END`. Raises DataError."""
    if len(data) != FILE_BYTES:
        raise DataError(path, min(len(data), FILE_BYTES), f"the file has {len(data)} bytes", REPLACE)
    found = [_decode_sector(path, data[at : at + SECTOR_BYTES]) for at in (0, SECTOR_BYTES)]
    sound = [sector for sector in found if sector is not None]
    if not sound:
        raise DataError(path, 0, "neither of its two sectors is sound", REPLACE)
    number, owner, end = max(sound, key=lambda sector: sector[0])
    if owner != store_id:
        problem = f"the file belongs to store {owner.hex()}, this directory is {store_id.hex()}"
        raise DataError(path, 0, problem, "Put the log and META of the same node together again")
    return number, end


def _decode_sector(path: str, sector: bytes) -> tuple[int, bytes, LogEnd] | None:
    magic, version, owner, number, sequence, batch, lost = _BODY.unpack_from(sector)
    (checksum,) = _CHECKSUM.unpack_from(sector, _BODY.size)
    if magic != MAGIC or crc32c.value(sector[: _BODY.size]) != checksum:
        return None
    if version > FORMAT_VERSION:
        problem = f"it has format version {version}, and this program knows {FORMAT_VERSION}"
        raise DataError(path, 8, problem, "Start the version of BalsaDB that wrote it")
    return number, owner, LogEnd(sequence, batch, lost)


def check_present(directory: str, end: LogEnd | None, names: Sequence[SegmentName]) -> None:
    """Raise DataError if the newest segment or `END` is missing, or if `END` records a lost entry."""
    if end is None:
        if names:
            raise DataError(f"{directory}/{NAME}", None, "the file is missing beside a log", RESTORE)
        return
    if end.lost:
        problem = f"entry {end.lost} was acknowledged by this node, and it has lost it"
        raise DataError(f"{directory}/{NAME}", None, problem, REPLACE)
    newest = names[-1].sequence if names else 0
    if newest < end.sequence:
        problem = f"segment {end.sequence}, in which the log went on, is missing"
        raise DataError(directory, None, problem, RESTORE)


def check_reached(path: str, end: LogEnd | None, replay: Replay) -> None:
    """Raise DataError if the replayed log ends before the bound `end`. `path` is the newest segment."""
    if end is not None and replay.batch < end.batch:
        problem = f"the log ends with batch {replay.batch}, and batch {end.batch} was on disk"
        raise DataError(path, replay.end, problem, REPLACE)


class EndFile:
    """The file `END` of an open log. Its methods may be called from any thread."""

    def __init__(self, files: Files, directory: str, store_id: bytes) -> None:
        """Read the `END` file if it exists. Raises DataError if it is corrupt."""
        self._files = files
        self._directory = directory
        self._path = f"{directory}/{NAME}"
        self._store_id = store_id
        self._lock = threading.Lock()
        self._closed = False
        self._file: File | None = None
        self._number = 0
        self.end: LogEnd | None = None
        """The durable lower bound for the log's end; None if the `END` file does not exist."""
        if files.exists(self._path):
            self._file = files.open(self._path)
            try:
                data = self._file.read(FILE_BYTES + 1, 0)
                self._number, self.end = decode_end(self._path, data, store_id)
            except BaseException:
                self.close()
                raise

    def note(self, end: LogEnd) -> None:
        """Durably record that the WAL reaches at least `end`; may create the file. Raises StorageError."""
        with self._lock:
            if self._closed:
                raise StorageError(f"{self._path}: the log was closed before its end was noted")
            end = end.joined(self.end or LogEnd())
            if end == self.end:
                return
            self._number += 1
            sector = encode_end(self._store_id, self._number, end)
            if self._file is None:
                self._file = self._make(sector)
            else:
                self._file.write([sector], self._number % 2 * SECTOR_BYTES)
                self._file.sync()
            self.end = end

    def close(self) -> None:
        """Close the file, after a write in progress has finished."""
        with self._lock:
            self._closed = True
            if self._file is not None:
                self._file.close()
                self._file = None

    def _make(self, sector: bytes) -> File:
        temporary = f"{self._path}.tmp"
        file = self._files.open(temporary, create=True)
        try:
            file.write([sector, sector], 0)
            file.sync()
            self._files.rename(temporary, self._path)
            self._files.sync_directory(self._directory)
        except BaseException:
            file.close()
            raise
        return file
