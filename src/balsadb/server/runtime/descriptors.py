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
"""Clients at once, where the system allows as many open files."""
CLIENTS_MIN = 16
"""A node that can't accept this many clients refuses to start."""


def raise_limit(clients: int = CLIENTS_WANTED) -> None:
    """Let this process open the files that `clients` clients need, as far as the system permits.

    Many shells start with 1,024.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    files = max(2 * clients, CLIENTS_WANTED)
    if soft == resource.RLIM_INFINITY or soft >= files:
        return
    wanted = files if hard == resource.RLIM_INFINITY else min(hard, files)
    with contextlib.suppress(OSError, ValueError):  # macOS permits less than it says; fewer clients then
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, wanted), hard))


def clients_max(others: int, wanted: int = CLIENTS_WANTED) -> int:
    """Return the client limit, given `others` other connections. Raises UsageError if it is too low."""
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
