"""Tuning of the garbage collector and the allocator, and the memory that a node needs and may use."""

from __future__ import annotations

import ctypes
import gc
import os
import re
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
NEVER: Final = 2**31 - 1
"""The threshold of full collections. With four million records, one would pause the node for two seconds."""
BASE_BYTES: Final = 256 * 1024 * 1024
"""The least memory that a node needs besides its cache and a script: for itself, buffers and checkpoints."""
_UNLIMITED: Final = 1 << 62
"""cgroup v1 shows the lack of a limit as a number above this."""
_LIMITS: Final = ("memory.max", "memory.high", "memory.limit_in_bytes")
"""The files of a cgroup that hold a limit. Above `memory.high`, the kernel stalls the process."""
_NO_LIMIT: Final = (FileNotFoundError, NotADirectoryError, PermissionError, ValueError)

owns_process: Final = threading.Event()
"""Set by `balsadb serve`. A node inside another program must not freeze that program's objects or turn off
its full collections, since the program's reference cycles would leak."""


def machine_bytes() -> int:
    """Return the memory of the machine. In a container, this is the host's."""
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def cgroup_limit(root: Path = Path("/")) -> int:
    """Return the lowest memory limit of this process's cgroup (v1 or v2) and its parents; 0 for none.

    Raises OSError if it can't be read right now.
    """
    directories = _cgroups(root)
    limits = [_number(directory / file) for directory in directories for file in _LIMITS]
    limits.append(_inherited_limit(directories))
    # LXC hides the cgroup that has the limit, and shows the limit here in place of the machine's memory.
    shown = _number(root / "proc/meminfo", "MemTotal:") * 1024
    if shown < machine_bytes():
        limits.append(shown)
    limit = min(limits)
    return limit if limit < _UNLIMITED else 0


def _cgroups(root: Path) -> list[Path]:
    """Return the directories of this process's memory cgroup and its parents, innermost first."""
    directories: list[Path] = []
    with suppress(*_NO_LIMIT):  # not Linux
        for line in (root / "proc/self/cgroup").read_text().splitlines():
            _, controllers, name = line.split(":", 2)
            if controllers and "memory" not in controllers.split(","):
                continue
            # A container may see its own cgroup as the root, and so only the last of these paths.
            groups = (Path(name), *Path(name).parents)
            directories += [root / "sys/fs/cgroup" / controllers / group.relative_to("/") for group in groups]
    return directories


def _inherited_limit(directories: list[Path]) -> int:
    """Return the limit of cgroup v1 that covers parents which a container can't see, as in ECS.

    It is in `memory.stat`, for which the kernel adds up a whole subtree. That can take seconds, so only the
    innermost cgroup is asked, and never the machine's root, which has no limit.
    """
    for directory in directories:
        if os.path.exists(directory / "memory.limit_in_bytes"):  # only v1 has this file
            if os.path.exists(directory / "release_agent"):  # only the machine's root has this one
                break
            return _number(directory / "memory.stat", "hierarchical_memory_limit")
    return _UNLIMITED


def _number(file: Path, label: str = "") -> int:
    """Return the number after `label` on a line of the file, or `_UNLIMITED` if there is none."""
    with suppress(*_NO_LIMIT):  # no such file
        found = re.search(rf"^{label} *([0-9]+)", file.read_text(), re.MULTILINE)
        if found is not None:
            return int(found[1])
    return _UNLIMITED


def give_back() -> None:
    """Return free memory to the OS if the allocator would keep it. Takes a few milliseconds."""
    if (trim := _malloc_trim()) is not None:
        trim(0)


@cache  # each CDLL is a reference cycle, and a node may never collect those
def _malloc_trim() -> Callable[[int], int] | None:
    """Only glibc has `malloc_trim`, and other allocators don't need it."""
    return getattr(ctypes.CDLL(None), "malloc_trim", None)


def tune_garbage_collector() -> None:
    """Tune the garbage collector for a server that has finished starting.

    It needs no full collections: unlike asyncio's own loop, uvloop leaves no reference cycles behind.
    """
    gc.collect()
    freeze_live_objects()
    gc.set_threshold(COLLECTION_AFTER, OLDER_COLLECTIONS_AFTER, NEVER)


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
