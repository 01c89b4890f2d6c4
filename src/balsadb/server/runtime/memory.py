"""Tuning of the garbage collector and the allocator, and the memory that a node needs and may use."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

COLLECTION_AFTER: Final = 2_000
"""Allocations between young-generation garbage collections.

A collection traverses each new object once, which is fast only while the objects are still in the CPU cache:
2,000 objects (mostly records) take 5 ms, but 20,000 take 25 to 60 ms.
"""
OLDER_COLLECTIONS_AFTER: Final = 100
"""Young-generation garbage collections per middle-generation one (Python's default is 10).

Middle-generation collections are kept rare because they traverse a few large objects, such as the dict of all
recently changed keys.
"""
FULL_COLLECTIONS_AFTER: Final = 100
"""Middle-generation collections per full one (default 10).

A full collection traverses all clients and records: 10,000 clients pause the node for 60 ms, and four million
records for two seconds.
"""
NEVER: Final = 2**31 - 1
BASE_BYTES: Final = 256 * 1024 * 1024
"""The least memory that a node needs besides its cache and a script: for itself, buffers and checkpoints."""
_UNLIMITED: Final = 1 << 62
"""cgroup v1 shows the lack of a limit as a number above this."""
_NO_LIMIT: Final = (FileNotFoundError, NotADirectoryError, PermissionError, ValueError)

owns_process: Final = threading.Event()
"""Set by `balsadb serve`. A node inside another program must not freeze that program's objects or turn off
its full collections, since the program's reference cycles would leak."""


def cgroup_limit(root: Path = Path("/")) -> int:
    """Return the lowest memory limit of this process's cgroup (v1 or v2) and its parents; 0 for none.

    Raises OSError if it can't be read right now.
    """
    limit = _UNLIMITED
    with suppress(*_NO_LIMIT):  # not Linux
        for line in (root / "proc/self/cgroup").read_text().splitlines():
            _, controllers, name = line.split(":", 2)
            if controllers and "memory" not in controllers.split(","):
                continue
            file = "memory.limit_in_bytes" if controllers else "memory.max"
            # A container may see its own cgroup as the root, and so only the last of these paths.
            for group in Path(name), *Path(name).parents:
                with suppress(*_NO_LIMIT):  # no such file, or `max`
                    directory = root / "sys/fs/cgroup" / controllers / group.relative_to("/")
                    limit = min(limit, int((directory / file).read_text()))
    return limit if limit < _UNLIMITED else 0


def give_back() -> None:
    """Return free memory to the OS if the allocator would keep it. Takes a few milliseconds."""
    if (trim := _malloc_trim()) is not None:
        trim(0)


@cache  # each CDLL is a reference cycle, and a node may never collect those
def _malloc_trim() -> Callable[[int], int] | None:
    """Only glibc has `malloc_trim`, and other allocators don't need it."""
    return getattr(ctypes.CDLL(None), "malloc_trim", None)


def leaves_garbage(loop: asyncio.AbstractEventLoop) -> bool:
    """Tell whether this process creates reference cycles, and so needs full garbage collections.

    asyncio's own loop leaves them behind when a connection closes. uvloop does not.
    """
    return not owns_process.is_set() or not type(loop).__module__.startswith("uvloop")


def tune_garbage_collector(*, fully: bool) -> None:
    """Tune the garbage collector for a server that has finished starting.

    `fully` enables occasional full collections.
    """
    gc.collect()
    freeze_live_objects()
    gc.set_threshold(COLLECTION_AFTER, OLDER_COLLECTIONS_AFTER, FULL_COLLECTIONS_AFTER if fully else NEVER)


def freeze_long_work() -> None:
    """Exclude a long command's growing lists from garbage collection. Call this regularly while it runs.

    Traversing a list of ten million items takes longer than an election timeout. Nothing is frozen while a
    suspended script has the collector disabled, because the script's reference cycles would then never be
    freed.
    """
    if gc.isenabled():
        gc.collect(0)
        gc.freeze()


def freeze_live_objects() -> None:
    """Exclude all existing objects from future garbage collections."""
    gc.freeze()
