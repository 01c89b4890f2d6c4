"""The file descriptor budget, which keeps connections from exhausting descriptors.

A node that can't open its next WAL segment must stop (rule W4). So each port has a connection limit, and the
limits together leave enough descriptors for files. Otherwise a thousand idle connections could stop a node.
"""

from __future__ import annotations

import resource

from balsadb.daemon.open_files import CLIENTS_WANTED, raise_limit
from balsadb.errors import UsageError
from balsadb.storage.state.rocksdb import files_max

OTHER_FILES_MAX = 64
"""Descriptors reserved besides RocksDB's: for the WAL, log reads, standard streams and the event loop."""
CLIENTS_MIN = 16
"""A node that can't accept this many clients refuses to start."""


def make_room(others: int, wanted: int) -> int:
    """Raise the open file limit for `wanted` clients, and return how many fit, as `clients_max` does."""
    raise_limit(wanted)
    return clients_max(others, wanted)


def clients_max(others: int, wanted: int = CLIENTS_WANTED) -> int:
    """Return how many clients fit the open file limit, with `others` descriptors reserved for other ports.

    Raises UsageError if that is too few.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return wanted
    files = files_max() + OTHER_FILES_MAX
    clients = min(wanted, soft - files - others)
    if clients < min(CLIENTS_MIN, wanted):
        raise UsageError(
            f"this process may have {soft} files open and needs at least {files + others + CLIENTS_MIN}; "
            "raise the limit with ulimit -n"
        )
    return clients
