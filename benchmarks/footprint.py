"""A cluster's disk and memory usage."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from balsadb.testing import LocalCluster


@dataclass(frozen=True)
class Sample:
    """One sample of one node, in bytes."""

    log: int
    """Size of the write-ahead log, including the preallocated segment."""
    state: int
    """Size of the state directories."""
    memory: int
    """Resident memory of the process."""


def size_below(path: Path) -> int:
    """Return the bytes of all files below a directory. Files may come and go meanwhile."""
    total = 0
    for place, _, names in os.walk(path):
        for name in names:
            try:
                total += os.stat(os.path.join(place, name)).st_size
            except FileNotFoundError:
                continue
    return total


def resident(pid: int) -> int:
    """Return the resident memory of a process."""
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


def look(cluster: LocalCluster) -> dict[int, Sample]:
    """Take a sample of every running node."""
    found = {}
    for node in cluster.running:
        assert node.pid is not None
        group = node.data_dir / "group-0"
        found[node.id] = Sample(size_below(group / "wal"), size_below(group / "state"), resident(node.pid))
    return found
