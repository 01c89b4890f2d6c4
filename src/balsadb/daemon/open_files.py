"""The limit on the files and connections that a process may have open."""

from __future__ import annotations

import contextlib
import resource

CLIENTS_WANTED = 10_000
"""Default number of concurrent clients, if the open file limit allows that many."""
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
