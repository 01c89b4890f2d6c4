"""Home gives up the log of a lost shard, and describes the state with which its new log begins (rule D11)."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.crossing import set_map
from balsadb.kv.protocol.shard_map import HOME_KEY, INDEX_GAP, Shard, ShardMap, encode_map
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.metadata import StateMetadata, encode_metadata, state_version
from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.reply import ErrorReply, Reply

INDEX_MAX: Final = 2**53 - INDEX_GAP
"""No log begins above this, so that revisions stay exact in Lua and JavaScript."""

OUTDATED: Final = ErrorReply(b"ERR this map or that of the node belongs to a shard that was abandoned")
_NOT_AT_HOME: Final = ErrorReply(b"ERR only home can abandon a shard, and only another shard that it knows")
_ALREADY: Final = ErrorReply(b"ERR that log of the shard was abandoned already")
_TOO_OFTEN: Final = ErrorReply(b"ERR this cluster's log indexes are too high to abandon another shard")


def abandon(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    """Run `ABANDON key log-start index`. The new log also begins above `index`, which is that of a backup.

    It succeeds once for each log, so that two operators never get the same first state.
    """
    if not space.features.abandoned_shards:
        return SYNTAX_ERROR
    lost = shards.find(words[0].decode("latin-1"))
    if lost is None or lost.key == HOME_KEY or shards.own != HOME_KEY:
        return _NOT_AT_HOME
    if lost.log_start != take_integer(words[1]):
        return _ALREADY
    new = replace(_restarted(lost, take_integer(words[2]), space.log_time_ms), catalog=shards.itself.catalog)
    if new.log_start > INDEX_MAX:
        return _TOO_OFTEN
    shards = shards.having(new)
    set_map(space, shards)
    return encode_metadata(_first_state(space, ShardMap(shards.family, new.key, shards.shards)))


def _restarted(lost: Shard, index: int, log_time_ms: int) -> Shard:
    # With log time, neither number is used again after `balsadb recover` has lost this entry.
    start = max(lost.log_start, index) + INDEX_GAP + log_time_ms
    return replace(lost, restarted=start, servers_version=max(lost.servers_version + 1, log_time_ms))


def _first_state(space: Keyspace, shards: ShardMap) -> StateMetadata:
    """Return a state without keys and members, which has home's users, functions and settings."""
    state = space.state
    return StateMetadata(
        version=state_version(space.features.level),
        index=shards.itself.log_start,
        term=1,
        log_time_ms=space.log_time_ms - state.ahead_ms,
        members=(),
        configuration=b"",
        origins=(),
        digests=(),
        users=state.users.data,
        level=space.features.level,
        libraries=state.libraries.kept,
        events=state.classes,
        settings=state.settings.with_disks(False).changed,
        shards=encode_map(shards),
    )


def without_restarts(shards: ShardMap) -> ShardMap:
    """Return a map as release 0.5.0 decodes it."""
    return replace(shards, shards=tuple([replace(one, restarted=msgspec.UNSET) for one in shards.shards]))
