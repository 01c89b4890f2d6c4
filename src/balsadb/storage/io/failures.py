"""Translates errors of the OS and of RocksDB into exceptions with advice for the operator.

Only a failed checksum or an inconsistency counts as corruption. Any other error, such as a full disk, is
reported with its cause, and its remedy never removes data.
"""

from __future__ import annotations

import errno
import os
from typing import Final

from balsadb.errors import DataError, LocalFault, StorageError

_ROOM: Final = "make room there, but not in the data directory, and start the node again"
_PERMISSIONS: Final = "the data directory and all that is in it must belong to the user that runs the node"
READ_ONLY_REMEDY: Final = (
    "under systemd, name the directory in ReadWritePaths= and RequiresMountsFor= of the unit; "
    "otherwise see how it is mounted, and look for errors of the disk in the system's log"
)
_REMEDIES: Final = {
    errno.ENOSPC: _ROOM,
    errno.EDQUOT: _ROOM,
    errno.EFBIG: "raise the limit on the size of files (ulimit -f)",
    errno.EMFILE: "raise the limit on open files (ulimit -n)",
    errno.ENFILE: "the whole system has too many files open",
    errno.EACCES: _PERMISSIONS,
    errno.EPERM: _PERMISSIONS,
    errno.EROFS: READ_ONLY_REMEDY,
    errno.EIO: "the disk fails: see the system's log, and save the data directory before anything else",
}
_CAUSES: Final = {os.strerror(number): number for number in (*_REMEDIES, errno.ENOENT, errno.ENOMEM)}
"""Maps the error texts in RocksDB's messages back to errno values."""
_IN_USE: Final = ("While lock file", "lock hold by current process")
"""Appears in RocksDB's message when its directory is already locked."""
_CORRUPTION: Final = "Corruption: "
_READING: Final = "While open"
"""Appears in RocksDB's message when it can't open a file for reading."""
_NEWER: Final = "unsupported format_version"
"""Appears in RocksDB's message about an SST file with a newer format or a corrupt footer."""

STATE_REMEDY: Final = (
    "Move the directory {}/state away, but keep it, and start the node: it then fetches the state from the "
    "others. A node without others needs its newest backup (balsadb restore)"
)
"""Remedy for corruption confined to the state: the log is intact, so the node remembers its votes."""


def failure(what: str, path: str, error: OSError) -> StorageError:
    """Return the exception for a failed system call."""
    return _refusal(f"{path}: could not {what}: {error.strerror or error}", error.errno)


def state_failure(what: str, path: str, said: str) -> LocalFault:
    """Return the exception for RocksDB's error message `said` about the state at `path`.

    RocksDB also reports files that it merely could not open as corruption, so the errno takes precedence.
    """
    text = " ".join(said.split())
    said = text.replace(path, "")  # strip the path, which could itself contain the phrases matched below
    cause = next((number for name, number in _CAUSES.items() if name in said), None)
    if any(sign in said for sign in _IN_USE):
        return StorageError(f"{path}: the state is in use by another process: {text}")
    if _NEWER in said:
        remedy = "Start the version of BalsaDB that wrote it"
        return DataError(path, None, f"a later version has written the state: {text}", remedy)
    # A missing file that RocksDB's metadata refers to is corruption.
    missing = cause == errno.ENOENT and _READING in said and os.path.isdir(path)
    if missing or (cause is None and _CORRUPTION in said):
        remedy = STATE_REMEDY.format(os.path.dirname(os.path.dirname(path)))
        return DataError(path, None, f"the state is damaged: {text}", remedy)
    return _refusal(f"{path}: could not {what} the state: {text}", cause)


def _refusal(sentence: str, cause: int | None) -> StorageError:
    remedy = _REMEDIES.get(cause or 0)
    return StorageError(f"{sentence}; {remedy}" if remedy else sentence)
