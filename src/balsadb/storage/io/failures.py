"""What to raise when the system, or RocksDB, refuses something, and what an operator can do about the cause.

Damage is only what a checksum or a contradiction proves. Anything else, such as a full disk, is a refusal: it
names its cause, and its remedy never removes data.
"""

from __future__ import annotations

import errno
import os
from typing import Final

from balsadb.errors import DataError, LocalFault, StorageError

_ROOM: Final = "make room there, but not in the data directory, and start the node again"
_RIGHTS: Final = "the data directory and all that is in it must belong to the user that runs the node"
_REMEDIES: Final = {
    errno.ENOSPC: _ROOM,
    errno.EDQUOT: _ROOM,
    errno.EFBIG: "raise the limit on the size of files (ulimit -f)",
    errno.EMFILE: "raise the limit on open files (ulimit -n)",
    errno.ENFILE: "the whole system has too many files open",
    errno.EACCES: _RIGHTS,
    errno.EPERM: _RIGHTS,
    errno.EROFS: "the system's log tells why; after an error of the disk it is often mounted so",
    errno.EIO: "the disk fails: see the system's log, and save the data directory before anything else",
}
_CAUSES: Final = {os.strerror(number): number for number in (*_REMEDIES, errno.ENOENT, errno.ENOMEM)}
"""The errors that RocksDB passes on as text, by that text."""
_IN_USE: Final = ("While lock file", "lock hold by current process")
"""How RocksDB says that another process has its directory open."""
_CORRUPTION: Final = "Corruption: "
_READING: Final = "While open"
"""So it tells of a file that it was about to read."""
_NEWER: Final = "unsupported format_version"
"""In what RocksDB says of a table of a later version, or of one whose last bytes are damaged."""

STATE_REMEDY: Final = (
    "Move the directory {}/state away, but keep it, and start the node: it then fetches the state from the "
    "others. A node without others needs its newest backup (balsadb restore)"
)
"""Remedy for damage confined to the state: the log is intact, so the node remembers its votes."""


def failure(what: str, path: str, error: OSError) -> StorageError:
    """Return what to raise when the system refuses something."""
    return _refusal(f"{path}: could not {what}: {error.strerror or error}", error.errno)


def state_failure(what: str, path: str, said: str) -> LocalFault:
    """Return what to raise when RocksDB can't do something with the state at `path`, by what it said.

    It calls a corruption also what it could not open for any other reason, so the cause decides.
    """
    text = " ".join(said.split())
    said = text.replace(path, "")  # users' names may have any word in them
    cause = next((number for name, number in _CAUSES.items() if name in said), None)
    if any(sign in said for sign in _IN_USE):
        return StorageError(f"{path}: the state is in use by another process: {text}")
    if _NEWER in said:
        remedy = "Start the version of BalsaDB that wrote it"
        return DataError(path, None, f"a later version has written the state: {text}", remedy)
    # A file that is to be read and is not there contradicts the one that names it.
    missing = cause == errno.ENOENT and _READING in said and os.path.isdir(path)
    if missing or (cause is None and _CORRUPTION in said):
        remedy = STATE_REMEDY.format(os.path.dirname(os.path.dirname(path)))
        return DataError(path, None, f"the state is damaged: {text}", remedy)
    return _refusal(f"{path}: could not {what} the state: {text}", cause)


def _refusal(sentence: str, cause: int | None) -> StorageError:
    remedy = _REMEDIES.get(cause or 0)
    return StorageError(f"{sentence}; {remedy}" if remedy else sentence)
