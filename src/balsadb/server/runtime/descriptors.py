"""The file descriptor budget, which keeps connections from exhausting descriptors.

A node that can't open its next WAL segment must stop (rule W4). So each port has a connection limit, and the
limits together leave enough descriptors for files. Otherwise a thousand idle connections could stop a node.
"""

from __future__ import annotations

import contextlib
import resource

from balsadb.errors import UsageError
from balsadb.storage.state.rocksdb import files_max

OTHER_FILES_MAX = 64
"""Descriptors reserved besides RocksDB's: for the WAL, log reads, standard streams and the event loop."""
CLIENTS_WANTED = 10_000
"""Default number of concurrent clients, if the open file limit allows that many."""
CLIENTS_MIN = 16
"""A node that can't accept this many clients refuses to start."""
OPEN_MAX = 10_240
"""The limit that macOS always grants. It may refuse a higher one, although its hard limit is infinite."""


def raise_limit(clients: int = CLIENTS_WANTED) -> None:
    """Raise the process's open file limit for `clients` clients, as far as the hard limit permits.

    Many shells set a soft limit of only 1,024, and macOS one of 256, which is too few for any node.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    files = max(2 * clients, CLIENTS_WANTED)
    if soft == resource.RLIM_INFINITY or soft >= files:
        return
    wanted = files if hard == resource.RLIM_INFINITY else min(hard, files)
    for limit in wanted, min(wanted, OPEN_MAX):
        with contextlib.suppress(OSError, ValueError):  # the node then accepts fewer clients
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, limit), hard))
            return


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
