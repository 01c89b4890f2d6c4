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
    with open(f"{source}/CURRENT", "rb") as file:
        current = file.read()
    options = max((name for name in os.listdir(source) if name.startswith(_OPTIONS)), default="")
    for name in (os.fsdecode(current.strip()), options, _WRAPPER):
        with contextlib.suppress(FileNotFoundError), open(f"{source}/{name}", "rb") as file:
            _write(f"{target}/{name}", file.read())
    _link_tables(source, target, link, linked)
    _write(f"{target}/CURRENT", current)


def _link_tables(source: str, target: str, link: Callable[[str, str], None], linked: set[str]) -> None:
    for name in os.listdir(source):
        if name.endswith(TABLE) and name not in linked:
            with contextlib.suppress(FileNotFoundError):  # a compaction may have just deleted the file
                link(f"{source}/{name}", f"{target}/{name}")
                linked.add(name)


def _write(path: str, data: bytes) -> None:
    with open(path, "wb") as file:
        file.write(data)
