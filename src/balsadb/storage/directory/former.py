"""Moves a node's identity and data into `former/`, so that the directory can serve a new node.

`META` moves first. A directory that has no `META`, and whose `former/` has one but no data, was interrupted.
"""

from __future__ import annotations

import contextlib
import shutil

from balsadb.errors import StorageError
from balsadb.storage.directory.datadir import FORMER, read_meta
from balsadb.storage.directory.meta import Meta
from balsadb.storage.io.files import Files


def read_identity(path: str, files: Files) -> Meta | None:
    """Return the directory's `META`, or None if it has none. Completes an interrupted `set_aside`."""
    if files.exists(f"{path}/META"):
        return read_meta(f"{path}/META", files)
    if files.list(f"{path}/{FORMER}") == ["META"]:
        with contextlib.closing(files.lock(f"{path}/LOCK")):
            _move_data(path, files)
    return None


def set_aside(path: str, files: Files) -> str:
    """Replace `former/` with the contents of a stopped node's directory, and return its path."""
    target = f"{path}/{FORMER}"
    with contextlib.closing(files.lock(f"{path}/LOCK")):
        try:
            if files.exists(target):
                shutil.rmtree(target)
        except OSError as error:
            raise StorageError(f"{target}: {error.strerror}") from None
        files.make_directories(target)
        _move("META", path, files)
        _move_data(path, files)
    return target


def _move_data(path: str, files: Files) -> None:
    files.make_directories(f"{path}/group-0")  # its presence in `former/` marks the move as complete
    _move("group-0", path, files)


def _move(name: str, path: str, files: Files) -> None:
    files.rename(f"{path}/{name}", f"{path}/{FORMER}/{name}")
    files.sync_directory(f"{path}/{FORMER}")
    files.sync_directory(path)
