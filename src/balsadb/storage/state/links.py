"""Snapshots of a running RocksDB, made of hard links to its SST files.

An SST file is immutable once the manifest lists it, and exists until a later manifest drops it. So the SST
files are linked, then the manifest is copied, then any SST files created meanwhile are linked. RocksDB can do
this itself, but its Python binding, rocksdict, would hold the GIL while it waits for the disk.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from typing import Final

TABLE: Final = ".sst"
_OPTIONS: Final = "OPTIONS-"
_WRAPPER: Final = "rocksdict-config.json"


def link_state(source: str, target: str, link: Callable[[str, str], None]) -> None:
    """Populate `target` with everything needed to open the current state of `source`.

    `link(source, target)` creates one link. The result may include SST files that the manifest does not list.
    If opening it shows that a listed file is missing, a compaction deleted that file before it was linked,
    and the caller should try again.
    """
    linked: set[str] = set()
    _link_tables(source, target, link, linked)
    current = _copy_manifest(source, target)
    options = max((name for name in os.listdir(source) if name.startswith(_OPTIONS)), default="")
    for name in (options, _WRAPPER):
        with contextlib.suppress(FileNotFoundError):
            _write(f"{target}/{name}", _read(f"{source}/{name}"))
    _link_tables(source, target, link, linked)
    _write(f"{target}/CURRENT", current)


def _copy_manifest(source: str, target: str) -> bytes:
    """Copy the manifest in use, and return the content of `CURRENT`, which names it."""
    missing = None
    while (current := _read(f"{source}/CURRENT")) != missing:
        name = os.fsdecode(current.strip())
        try:
            manifest = _read(f"{source}/{name}")
        except FileNotFoundError:  # RocksDB may have just replaced it with a new one
            missing = current
        else:
            _write(f"{target}/{name}", manifest)
            break
    return current


def _link_tables(source: str, target: str, link: Callable[[str, str], None], linked: set[str]) -> None:
    for name in os.listdir(source):
        if name.endswith(TABLE) and name not in linked:
            with contextlib.suppress(FileNotFoundError):  # a compaction may have just deleted the file
                link(f"{source}/{name}", f"{target}/{name}")
                linked.add(name)


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _write(path: str, data: bytes) -> None:
    with open(path, "wb") as file:
        file.write(data)
