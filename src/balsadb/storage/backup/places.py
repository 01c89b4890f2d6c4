"""Where a cluster puts its backups: in a directory, or in S3-compatible storage.

In both, a new backup is read back before the oldest ones are deleted. In a directory, a backup gets its final
name only after that check; in a bucket, it is visible once uploaded, and is deleted if verification fails.
"""

from __future__ import annotations

import os
import re
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from typing import BinaryIO, Final, Protocol

from balsadb.errors import DataError, StorageError
from balsadb.storage.backup.bucket import Bucket, is_in_bucket
from balsadb.storage.backup.bucket_client import ANSWER_SECONDS_MAX
from balsadb.storage.backup.file import (
    SUFFIX,
    State,
    Summary,
    describe,
    open_backup,
    read_backup,
    write_backup,
    write_records,
)
from balsadb.storage.io.failures import READ_ONLY_REMEDY
from balsadb.storage.io.files import OsFiles, free_bytes
from balsadb.storage.io.writeback import REST_SECONDS, WRITE, sync_file_range

KEPT_FREE_SHARE: Final = 0.1
KEPT_FREE_BYTES_MAX: Final = 1024 * 1024 * 1024
"""A backup to the node's data disk leaves a tenth of that disk free, or this many bytes if that is less."""
ABANDONED_SECONDS: Final = 3_600
"""A partial file or upload that has been idle for this long is taken to be abandoned."""
EXPANSION_MAX: Final = 4
"""Assumed maximum ratio of a backup's size to the size of RocksDB's files, which compress key prefixes."""
CPU_SHARE: Final = 0.25
"""Share of one CPU that a backup may use. A low priority alone would let it use up the node's CPU quota."""
_DIFFERS: Final = "what was written is not what is there"


class Place(Protocol):
    """A backup destination: a directory or a bucket. All methods raise StorageError."""

    keeps_versions: bool
    """True once `put` has shown that the bucket is versioned, so that deleting frees no space."""

    def check(self, least_bytes: int, owner: str) -> None:
        """Check that a backup of `least_bytes` can be stored.

        `owner`, in the form `<cluster>-<node>`, identifies this node's partial files.
        """

    def names(self) -> list[str]:
        """Return the names of the files in the backup directory or bucket."""

    def path(self, name: str) -> str:
        """Return the path or URL of a file, for `open_backup`."""

    def open(self, name: str) -> BinaryIO:
        """Open a file for reading from its beginning to its end."""

    def put(self, name: str, store: State, created_ms: int, owner: str) -> Summary:
        """Write a backup of a state atomically."""

    def remove(self, name: str) -> None:
        """Remove a file. It is no error if another node has already removed it."""

    def remove_uploads(self, is_dead: Callable[[str], bool]) -> None:
        """Abort the multipart uploads that have long been idle, or for whose name `is_dead` is true."""


def find_place(where: str, seconds: float = ANSWER_SECONDS_MAX) -> Place:
    """Return the destination for a path or URL. Raises UsageError for a bad URL, or without boto3."""
    return BucketPlace(where, seconds) if is_in_bucket(where) else Directory(where)


class BucketPlace:
    """A backup destination below a prefix in a bucket."""

    def __init__(self, url: str, seconds: float, *, throttled: bool = True) -> None:
        """`seconds` is the network timeout."""
        self._bucket = Bucket(url, seconds)
        self._rest = Throttle().rest if throttled else None
        self.keeps_versions = False
        self.has, self.open = self._bucket.has, self._bucket.open

    def names(self) -> list[str]:
        """List only names with the backup suffix: inspecting other objects costs a round trip each."""
        return [name for name in self._bucket.names() if name.endswith(SUFFIX)]

    def path(self, name: str) -> str:
        return f"{self._bucket.url}/{name}"

    def check(self, least_bytes: int, owner: str) -> None:
        """Check that the bucket can be listed; its free space is unknown."""
        self.names()

    def put(self, name: str, store: State, created_ms: int, owner: str) -> Summary:
        upload = self._bucket.upload(name, EXPANSION_MAX * store.size())
        named = False
        try:
            summary = write_records(upload, store, describe(store, created_ms), self._rest)
            upload.flush()
            if self.has(name):
                raise StorageError(f"{self.path(name)} was made by someone else meanwhile")
            # Set `named` before completing the upload: the object may appear, and need deleting, even if the
            # response to `complete` is lost.
            named = True
            self.keeps_versions = upload.complete()
            self._verify(name, summary)
        except BaseException as error:
            upload.abort()
            if named:
                self._withdraw(name, error)
            raise
        return summary

    def _verify(self, name: str, summary: Summary) -> None:
        with suppress(DataError), self.open(name) as file:
            if read_backup(file, self._bucket.url, self._rest) == summary:
                return
        raise StorageError(f"{self._bucket.url}: {_DIFFERS}")

    def _withdraw(self, name: str, cause: BaseException) -> None:
        """Delete a backup from the bucket after its upload or verification has failed."""
        try:
            self._bucket.remove(name, hasty=True)
        except StorageError as error:
            if isinstance(cause, StorageError):
                raise StorageError(f"{cause}; {name} may be there unverified, so remove it") from error

    def remove(self, name: str) -> None:
        self._bucket.remove(name)

    def remove_uploads(self, is_dead: Callable[[str], bool]) -> None:
        self._bucket.abort_uploads(SUFFIX, is_dead, ABANDONED_SECONDS)


class Directory:
    """A backup destination in a directory, which several nodes may share."""

    def __init__(self, path: str) -> None:
        self._path = path
        self.keeps_versions = False

    def path(self, name: str) -> str:
        return os.path.join(self._path, name)

    def open(self, name: str) -> BinaryIO:
        return open_backup(self.path(name))

    def names(self) -> list[str]:
        try:
            with os.scandir(self._path) as entries:
                # List dangling symlinks with the backup suffix too: one may point to the newest backup, on a
                # disk that is not mounted.
                return [
                    entry.name
                    for entry in entries
                    if not entry.name.startswith(".")
                    and (not entry.is_dir() if entry.name.endswith(SUFFIX) else entry.is_file())
                ]
        except OSError as error:
            raise StorageError(f"{self._path}: could not read: {error.strerror or error}") from error

    def check(self, least_bytes: int, owner: str) -> None:
        path = self._path
        if not os.path.isdir(path):
            raise StorageError(f"{path} is no directory; make it, or mount it")
        if os.statvfs(path).f_flag & os.ST_RDONLY:
            raise StorageError(f"{path} is read-only; {READ_ONLY_REMEDY}")
        if not os.access(path, os.W_OK | os.X_OK):
            raise StorageError(f"{path} can't be written by this user")
        # Remove partial files before checking free space, since they may be what fills the disk.
        self._remove_parts(owner)
        if free_bytes(path) < least_bytes:
            raise StorageError(f"{path}: less is free than the {least_bytes:,} bytes of the last backup")

    def put(self, name: str, store: State, created_ms: int, owner: str) -> Summary:
        part = f"{self._path}/.{owner}-{os.getpid()}.part"
        try:
            pace = _Pace(self._path, store.path)
            summary = write_backup(part, store, created_ms, pace.after_block)
            with open_backup(part) as file:
                if read_backup(file, part, Throttle().rest) != summary:
                    raise StorageError(f"{self._path}: {_DIFFERS}; check the disk")
            os.rename(part, self.path(name))
            OsFiles().sync_directory(self._path)
        except (StorageError, DataError) as error:
            # The temporary file's name contains the pid; leave it out, so that repeated errors have the same
            # text.
            raise StorageError(str(error).replace(part, self._path)) from error
        finally:
            with suppress(OSError):
                os.unlink(part)
        return summary

    def remove(self, name: str) -> None:
        try:
            os.unlink(self.path(name))
        except FileNotFoundError:
            pass
        except OSError as error:
            raise StorageError(f"{self._path}: {error.strerror or error}") from error

    def remove_uploads(self, is_dead: Callable[[str], bool]) -> None:
        """Do nothing: a directory has no uploads, and `check` removes partial files."""

    def _remove_parts(self, owner: str) -> None:
        """Remove the partial files of killed processes.

        Another node's process can't be checked, so its file counts as abandoned after an idle hour.
        """
        cluster = owner.partition("-")[0]
        for name in os.listdir(self._path):
            path = self.path(name)
            if found := re.fullmatch(rf"\.({cluster}-\d+)-(\d+)\.part", name):
                dead = found[1] == owner and not _lives(int(found[2]))
                with suppress(OSError):
                    if dead or time.time() - os.stat(path).st_mtime > ABANDONED_SECONDS:
                        os.unlink(path)


class Throttle:
    """Limits this process to `CPU_SHARE` of one CPU."""

    def __init__(self) -> None:
        self._used = time.process_time()

    def rest(self) -> None:
        """Sleep in proportion to the CPU time used since the last call."""
        before, self._used = self._used, time.process_time()
        time.sleep(max(REST_SECONDS, (self._used - before) * (1 / CPU_SHARE - 1)))


class Reserve:
    """The space that a backup leaves free in a directory, if that is on the disk of the node's data."""

    def __init__(self, directory: str, data: str) -> None:
        usage = shutil.disk_usage(directory)
        shared = os.stat(directory).st_dev == os.stat(data).st_dev
        self._directory = directory
        self._kept_free = min(KEPT_FREE_BYTES_MAX, int(usage.total * KEPT_FREE_SHARE)) if shared else 0

    def check(self) -> None:
        """Raise StorageError if less is free."""
        if free_bytes(self._directory) < self._kept_free:
            raise StorageError(
                f"{self._directory}: less than {self._kept_free:,} bytes are left on the disk, "
                "which the node needs for its data"
            )


class _Pace:
    """Throttles a backup, starts the writeback of each block, and keeps disk space free for the node."""

    def __init__(self, directory: str, data: str) -> None:
        self._reserve = Reserve(directory, data)
        self._hand_over = sync_file_range()
        self._handed = 0
        self._throttle = Throttle()

    def after_block(self, file: BinaryIO) -> None:
        self._reserve.check()
        file.flush()
        end = file.tell()
        if self._hand_over is not None:
            self._hand_over(file.fileno(), self._handed, end - self._handed, WRITE)
        self._handed = end
        self._throttle.rest()


def _lives(process: int) -> bool:
    """Tell whether a process other than this one has the given pid.

    In a container, this process may have the same pid as a killed predecessor.
    """
    if process == os.getpid():
        return False
    try:
        os.kill(process, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        pass
    return True
