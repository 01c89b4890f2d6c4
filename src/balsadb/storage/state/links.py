"""A state as it is at one moment, by links to its tables, while RocksDB goes on working with it.

A table never changes once the manifest names it, and stays until a later manifest does without it. So the
tables are linked, then the manifest is copied, and then the tables are linked that have come meanwhile.

RocksDB can do the same itself, but rocksdict holds Python's lock while it waits for the disk.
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
    """Put all into the directory `target` that is needed to open the state at `source` as it is now.

    `link` makes a link for the file at its first argument. Some tables may come along that no manifest names.
    When one lacks that the manifest names, which opening the copy tells, RocksDB was quicker: try again.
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
            with contextlib.suppress(FileNotFoundError):  # merged, and so removed, a moment ago
                link(f"{source}/{name}", f"{target}/{name}")
                linked.add(name)


def _write(path: str, data: bytes) -> None:
    with open(path, "wb") as file:
        file.write(data)
