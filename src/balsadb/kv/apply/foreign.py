"""Refuses the commands of a database that this shard does not serve, at their place in the log (rule D1)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.config import CONFIG_SET
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.kv.state.keyspace import Keyspace

_OF_ANY_DATABASE: Final = frozenset({b"FUNCTION", b"RAFT.DIGEST", b"RAFT.DIGESTAT"})
_CONFIGURING: Final = frozenset({CONFIG_SET, b"CONFIG.EVENTS"})


def refuse_foreign(space: Keyspace, argv: list[bytes]) -> ErrorReply | None:
    """Return the error for a command or transaction header, unless it may run in the selected database.

    No session records that error, so the owner can still run the same sequence number (rule D4).
    """
    shards = space.state.shards
    refusal = shards.refusals[space.database]
    if refusal is None or not argv:
        return None
    command = lookup(argv[0])
    name = argv[0] if command is None else command.name
    if name in _CONFIGURING:
        return refusal if space.database else None
    is_internal = command is None and name != EXEC and name != ONCE_EXEC
    return None if is_internal or name in _OF_ANY_DATABASE else refusal
