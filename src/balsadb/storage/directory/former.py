"""Moves a node's identity and data out of the way, so that the directory can serve a new node.

They go to `former/`. If the node never could vote and was not restored, it has nothing that counts; its files
go to `unused/` and are deleted, so that they never displace real data.

`META` moves first. A directory that has no `META`, and whose target has one but no data, was interrupted.
"""

from __future__ import annotations

import contextlib
import shutil

from balsadb.errors import StorageError
from balsadb.storage.directory.datadir import FORMER, UNUSED, read_meta
from balsadb.storage.directory.meta import Meta
from balsadb.storage.io.files import Files


def read_identity(path: str, files: Files) -> Meta | None:
    """Return the directory's `META`, or None if it has none. Completes an interrupted `set_aside`."""
    if files.exists(f"{path}/META"):
        return read_meta(f"{path}/META", files)
    for target in f"{path}/{FORMER}", f"{path}/{UNUSED}":
        if files.list(target) == ["META"]:
            with contextlib.closing(files.lock(f"{path}/LOCK")):
                _move_data(path, target, files)
    return None


def set_aside(path: str, files: Files) -> str | None:
    """Empty a stopped node's directory. Return where its contents are kept, if they are."""
    with contextlib.closing(files.lock(f"{path}/LOCK")):
        meta = read_meta(f"{path}/META", files)
        is_kept = meta.admitted or bool(meta.restored)
        target = f"{path}/{FORMER if is_kept else UNUSED}"
        _delete(target, files)
        files.make_directories(target)
        _move("META", path, target, files)
        _move_data(path, target, files)
        _delete(f"{path}/{UNUSED}", files)
    return target if is_kept else None


def _delete(directory: str, files: Files) -> None:
    """Delete `META` first, so that an interrupted deletion does not look like an interrupted move."""
    if files.exists(f"{directory}/META"):
        files.remove(f"{directory}/META")
        files.sync_directory(directory)
    try:
        if files.exists(directory):
            shutil.rmtree(directory)
    except OSError as error:
        raise StorageError(f"{directory}: {error.strerror}") from None


def _move_data(path: str, target: str, files: Files) -> None:
    files.make_directories(f"{path}/group-0")  # its presence in the target marks the move as complete
    _move("group-0", path, target, files)


def _move(name: str, path: str, target: str, files: Files) -> None:
    files.rename(f"{path}/{name}", f"{target}/{name}")
    files.sync_directory(target)
    files.sync_directory(path)
