"""Writes an RDB file atomically, readable only by its owner.

The file is written under a temporary name and gets its header last, so no server can load the partial file
that a killed export leaves.
"""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import IO, Final

from balsadb.errors import UsageError
from balsadb.kv.rdb.checksum import checksum
from balsadb.kv.rdb.dumping import OLDEST_VERSION
from balsadb.kv.rdb.payload import VALKEY_VERSION, write_length, write_string
from balsadb.migration.files.input import CHUNK_BYTES
from balsadb.migration.files.rdb_reading import DATABASE, END, HEADER_BYTES, MILLISECONDS

UNFINISHED: Final = ".unfinished"


class Writer:
    """Appends records to an RDB file."""

    def __init__(self, file: IO[bytes]) -> None:
        self.version = OLDEST_VERSION
        """The oldest RDB version that supports everything added so far."""
        self._file = file
        self._database = -1
        file.write(bytes(HEADER_BYTES))

    def add_records(self, records: bytes, version: int) -> None:
        """Append records that are already encoded."""
        self.version = max(self.version, version)
        self._file.write(records)

    def add_key(self, database: int, key: bytes, date_ms: int, body: bytes, version: int) -> None:
        """Add a key with its type and value."""
        if database != self._database:
            self._database = database
            self._file.write(bytes([DATABASE]) + write_length(database))
        if date_ms > 0:
            self._file.write(bytes([MILLISECONDS]) + date_ms.to_bytes(8, "little"))
        self.add_records(body[:1] + write_string(key) + body[1:], version)

    def finish(self) -> None:
        """Write the EOF opcode, the checksum and the header, and fsync."""
        file, version = self._file, self.version
        header = b"VALKEY%03d" % version if version == VALKEY_VERSION else b"REDIS%04d" % version
        file.write(bytes([END]))
        file.seek(HEADER_BYTES)
        found = checksum(header)
        while chunk := file.read(CHUNK_BYTES):
            found = checksum(chunk, found)
        file.write(found.to_bytes(8, "little"))
        file.seek(0)
        file.write(header)
        file.flush()
        os.fsync(file.fileno())


@contextmanager
def new_file(path: str) -> Iterator[Writer]:
    """Yield a writer; rename the file into place on success, and delete it on an exception."""
    _refuse_existing(path)
    unfinished = path + UNFINISHED
    _remove_abandoned(unfinished)
    with open(unfinished, "x+b", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX)
            writer = Writer(file)
            yield writer
            writer.finish()
            _refuse_existing(path)
            os.rename(unfinished, path)
        except BaseException:
            with suppress(FileNotFoundError):
                os.unlink(unfinished)
            raise
    try:
        _sync_directory(os.path.dirname(path) or os.curdir)
    except OSError:
        os.unlink(path)
        raise


def _refuse_existing(path: str) -> None:
    if os.path.lexists(path):
        raise UsageError(f"{path} exists already; an export gets a new file")


def _remove_abandoned(unfinished: str) -> None:
    with suppress(FileNotFoundError), open(unfinished, "r+b") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise UsageError(f"another export is writing {unfinished}") from None
        os.unlink(unfinished)


def _sync_directory(path: str) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some network file systems can't sync a directory
            raise
    finally:
        os.close(descriptor)
