"""Measures the files of a node."""

from __future__ import annotations

import contextlib
import os
import re
from collections import Counter
from pathlib import Path


def file_sizes(directory: Path) -> tuple[Counter[str], int]:
    """Return the bytes by path, with `N` in place of each number, and the number of files."""
    sizes: Counter[str] = Counter()
    count = 0
    for folder, _, names in os.walk(directory):
        for path in (os.path.join(folder, name) for name in names):
            with contextlib.suppress(FileNotFoundError):
                size = os.stat(path).st_size
                sizes[re.sub(r"\d+", "N", os.path.relpath(path, directory))] += size
                count += 1
    return sizes, count


def deleted_bytes(pid: int) -> int:
    """Return the size of the deleted files that a process keeps open; 0 without Linux' /proc."""
    total = 0
    for link in Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):
            total += link.stat().st_size if os.readlink(link).endswith(" (deleted)") else 0
    return total


def descriptors(pid: int) -> int:
    """Count a process's file descriptors, except those of existing SST files; 0 without /proc.

    RocksDB keeps all of these open, and with few writes they accumulate for half an hour before a compaction.
    That deletes them, and from then on a leaked descriptor counts.
    """
    count = 0
    for link in Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):
            count += not os.readlink(link).endswith(".sst")
    return count
