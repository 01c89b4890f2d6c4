"""The shard map of a shard that `balsadb recover` has given a sole voter."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import HOME, Shard, ShardMap
from balsadb.kv.store.databases import DATABASES

NO_SHARDS: Final = ShardMap()


def after_recovery(shards: ShardMap, lost: ShardMap, log_time_ms: int) -> ShardMap:
    """Return the new map. `lost` has the shards that were split off after the end of the recovered log."""
    if not shards.shards:
        shards = ShardMap(lost.family, shards=(Shard(HOME, 0, tuple(range(DATABASES))),))
    before = shards
    # Other shards may know versions of the addresses that this log has lost.
    own = replace(shards.itself, servers_version=max(shards.itself.servers_version + 1, log_time_ms))
    for child in lost.shards:
        # Home must hear of a child's catalog through its log, where it notices a change that it has lost.
        shards = shards.having(replace(child, catalog=0))
    # The first leader deletes the databases that belong to others, as in a new shard.
    is_swept = shards.is_swept and not lost.shards
    return replace(shards.having(own).sweeping(before), newcomers=(), fence=None, is_swept=is_swept)
