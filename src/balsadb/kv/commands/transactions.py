"""MULTI, EXEC, DISCARD and WATCH. The connection queues the commands, and EXEC puts them into one log entry.

WATCH reads the revisions of its keys, and the connection keeps them. The revisions go into the log with the
EXEC, which compares them when it is applied (rule S7). So only the client's own node has any state for a
WATCH.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import Headers
from balsadb.kv.commands.spec import Kind
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.reply import Reply

_transactions = Family("transactions", level=1)


_transactions.command(
    "MULTI",
    1,
    "1.2.0",
    "noscript loading stale fast allow_busy",
    summary="Begin a transaction: queue the commands that follow",
    kind=Kind.TRANSACTION,
)
_transactions.command(
    "EXEC",
    1,
    "1.2.0",
    "noscript loading stale skip_slowlog",
    summary="Run the transaction's queued commands atomically",
    kind=Kind.TRANSACTION,
)
_transactions.command(
    "DISCARD",
    1,
    "2.0.0",
    "noscript loading stale fast allow_busy",
    summary="Discard the transaction and its queued commands",
    kind=Kind.TRANSACTION,
)
_transactions.command(
    "WATCH",
    -2,
    "2.2.0",
    "noscript loading stale fast allow_busy",
    "1..-1:RO",
    "key [key ...]",
    "Watch keys, so that the next EXEC aborts if any of them has changed",
    kind=Kind.TRANSACTION,
)
_transactions.command(
    "UNWATCH",
    1,
    "2.2.0",
    "noscript loading stale fast allow_busy",
    summary="Stop watching all keys",
    kind=Kind.TRANSACTION,
)


@_transactions.command(
    "RAFT.VERSIONS",
    -2,
    "0.1.0",
    "readonly no_multi",
    "1..-1:RO",
    "key [key ...]",
    group="raft",
    categories="fast",
    prefetch=Headers(),
)
def versions(space: Keyspace, argv: list[bytes]) -> Reply:
    """Internal: return the revisions of keys, which WATCH keeps and EXEC compares."""
    return [space.version(key) for key in argv[1:]]


COMMANDS: Final = _transactions.commands
