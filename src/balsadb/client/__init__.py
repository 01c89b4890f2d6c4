"""The Clerk: BalsaDB's own client, which makes a cluster look like a single server.

1. An operation is one encoded command plus a function that parses its reply (`operations.py`, `encoding.py`).
   A `Batch` holds several (`batch.py`).
2. The core decides which server gets a command, what may be retried after a failure, and what the caller is
   told. It is a pure state machine, events in and actions out: `core.py` tracks connections, `call_queue.py`
   calls, `session.py` the sequence numbers of writes and `server_selector.py` the servers; `verdicts.py`
   classifies error replies.
3. Two thin frontends perform its actions: `Clerk` with asyncio (`aio.py`) and `BlockingClerk` with plain
   sockets (`blocking.py`, `sockets.py`). They have the same methods and settings (`front.py`).
4. Operator tools query one particular server instead, without retries (`ask.py`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from balsadb.client.aio import Clerk
    from balsadb.client.blocking import BlockingClerk
    from balsadb.client.call import ClerkOptions
    from balsadb.client.tls import Tls

__all__ = ["BlockingClerk", "Clerk", "ClerkOptions", "Tls"]

_HOMES = {
    "Clerk": "balsadb.client.aio",
    "BlockingClerk": "balsadb.client.blocking",
    "ClerkOptions": "balsadb.client.call",
    "Tls": "balsadb.client.tls",
}


def __getattr__(name: str) -> Any:
    # `Clerk` is imported lazily, so that synchronous programs don't pay for importing asyncio.
    if name in _HOMES:
        from importlib import import_module

        return getattr(import_module(_HOMES[name]), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
