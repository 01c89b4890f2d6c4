"""BalsaDB: a fault-tolerant, strongly consistent key-value database that speaks the Redis protocol.

    from balsadb import Clerk                       # asyncio
    from balsadb import BlockingClerk               # without
    from balsadb.testing import LocalCluster        # a cluster on this machine, for tests

Names load on first use, so that a client does not pay for importing a server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from balsadb.errors import (
    AuthenticationError,
    BalsaError,
    ClientError,
    CommandError,
    LeaseLost,
    NoServer,
    NotApplied,
    OutcomeUnknown,
    ReplyLost,
    SessionExpired,
    UsageError,
)
from balsadb.version import __version__

if TYPE_CHECKING:
    from balsadb.client import BlockingClerk, Clerk, ClerkOptions, Tls
    from balsadb.client.recipes.barrier import Barrier
    from balsadb.client.recipes.election import Election
    from balsadb.client.recipes.job import Job
    from balsadb.client.recipes.lock import Lock
    from balsadb.client.recipes.rate_limit import Admission, RateLimit
    from balsadb.client.recipes.semaphore import Semaphore
    from balsadb.client.recipes.work_queue import WorkQueue
    from balsadb.server.config import ServeConfig
    from balsadb.server.node import Node
    from balsadb.testing import ClusterError

__all__ = [
    "Admission",
    "AuthenticationError",
    "BalsaError",
    "Barrier",
    "BlockingClerk",
    "Clerk",
    "ClerkOptions",
    "ClientError",
    "ClusterError",
    "CommandError",
    "Election",
    "Job",
    "LeaseLost",
    "Lock",
    "NoServer",
    "Node",
    "NotApplied",
    "OutcomeUnknown",
    "RateLimit",
    "ReplyLost",
    "Semaphore",
    "ServeConfig",
    "SessionExpired",
    "Tls",
    "UsageError",
    "WorkQueue",
    "__version__",
]

_HOMES = {
    "Admission": "balsadb.client.recipes.rate_limit",
    "Barrier": "balsadb.client.recipes.barrier",
    "Election": "balsadb.client.recipes.election",
    "Job": "balsadb.client.recipes.job",
    "Lock": "balsadb.client.recipes.lock",
    "RateLimit": "balsadb.client.recipes.rate_limit",
    "Semaphore": "balsadb.client.recipes.semaphore",
    "WorkQueue": "balsadb.client.recipes.work_queue",
    "BlockingClerk": "balsadb.client.blocking",
    "Clerk": "balsadb.client.aio",
    "ClerkOptions": "balsadb.client.core.call",
    "ClusterError": "balsadb.testing",
    "Node": "balsadb.server.node",
    "ServeConfig": "balsadb.server.config",
    "Tls": "balsadb.client.config.tls",
}


def __getattr__(name: str) -> Any:
    if name in _HOMES:
        from importlib import import_module

        return getattr(import_module(_HOMES[name]), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    from importlib.util import find_spec

    # Offer lazily loaded names for completion, but only if they are installed: the client can be installed
    # without the server.
    there = [name for name, home in _HOMES.items() if find_spec(home.rpartition(".")[0])]
    return sorted({*globals(), *there})
