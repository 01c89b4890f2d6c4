"""The Clerk: BalsaDB's own client, which makes a cluster look like a single server.

    aio.py, blocking.py   the frontends, `Clerk` and `BlockingClerk`; front.py has their common settings
    batch.py              pipelines and transactions
    commands/             the methods, each defined once for both frontends and for batches
    recipes/              locks, queues and the like, also written once
    failover/             a Redis connection that survives a move, for the proxy and `balsadb.redis`
    tools/                queries to one particular server, for operator tools
    transport/            the socket I/O
    core/                 which server gets a command, what may be retried, and what the caller is told
    config/               addresses, credentials and TLS settings
    protocol/             commands as bytes, and the meaning of replies

A method makes an operation: one encoded command and a parser for its reply. The frontend submits it to the
core, a pure state machine, and the transport performs the actions that the core returns.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from balsadb.client.aio import Clerk
    from balsadb.client.blocking import BlockingClerk
    from balsadb.client.config.tls import Tls
    from balsadb.client.core.call import ClerkOptions

__all__ = ["BlockingClerk", "Clerk", "ClerkOptions", "Tls"]

_HOMES = {
    "Clerk": "balsadb.client.aio",
    "BlockingClerk": "balsadb.client.blocking",
    "ClerkOptions": "balsadb.client.core.call",
    "Tls": "balsadb.client.config.tls",
}


def __getattr__(name: str) -> Any:
    # `Clerk` is imported lazily, so that synchronous programs don't pay for importing asyncio.
    if name in _HOMES:
        from importlib import import_module

        return getattr(import_module(_HOMES[name]), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
