"""Deletes the keys that a spread has left with a shard that does not own their slots (rule D10)."""

from __future__ import annotations

from msgspec.structs import replace

from balsadb.kv.apply.eviction import MEASURED_BYTES_MAX
from balsadb.kv.commands.crossing import set_map
from balsadb.kv.protocol.shard_map import ShardMap, Sweep
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.memory_limits import LIMIT, of_database
from balsadb.kv.state.own_keys import sweep_key
from balsadb.kv.state.steps import REMOVAL_WORK, Step
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.key_encoding import keys_of

SWEPT_PER_MEASURED = 4
"""One step visits at most this many times the keys of a RAFT.MEASURE."""


def sweep(space: Keyspace, step: Step) -> None:
    """Visit the next keys of a database, and delete those of other shards."""
    shards = space.state.shards.map
    if not shards.sweeps:
        return
    current, selected = shards.sweeps[0], space.database
    space.select(current.database)
    then = _delete_from(space, space.name(current.start), step)
    rest = () if then is None else (replace(current, start=space.key(then)),)
    space.check_memory()
    if then is None:
        _share_limit(space, shards, current)
    space.select(selected)
    set_map(space, replace(shards, sweeps=rest + shards.sweeps[1:]))


def _delete_from(space: Keyspace, first: bytes, step: Step) -> bytes | None:
    """Delete some hidden keys from a storage key on; return the first that was not visited, if any."""
    end = keys_of(space.generation)[1]
    keys = space.limits.measured_keys
    start: bytes | None = first
    while start is not None and start < end:
        # Where a slice ends differs between replicas, so only the keys themselves may decide anything.
        found, start = space.records.slice(start, keys + 1)
        for name, _ in found:
            if name >= end:
                return None
            if step.ends_scan(SWEPT_PER_MEASURED * keys, MEASURED_BYTES_MAX):
                return name
            size = sweep_key(space, name)
            if size is not None:
                step.work += REMOVAL_WORK
            step.visit(size or 0)
    return None


def with_share(settings: ClusterSettings, shards: ShardMap, ended: Sweep, used: list[int]) -> ClusterSettings:
    """Lower a database's memory limit to a shard's share, unless another `used` database has that limit."""
    pool = settings.memory.pool_of[ended.database]
    if not pool.limit or any(number != ended.database and number in used for number in pool.numbers):
        return settings
    name = LIMIT if pool is settings.memory.shared else of_database(LIMIT, ended.database)
    share = pool.limit * len(shards.slots_of(shards.itself, ended.database)) // ended.slots
    return settings.updated({name: b"%d" % max(1, share)})


def _share_limit(space: Keyspace, shards: ShardMap, ended: Sweep) -> None:
    """Apply `with_share` at the end of a sweep. Until then the hidden keys count against the limit."""
    used = [number for number in range(DATABASES) if space.databases.size(number, len(space.records))]
    settings = with_share(space.state.settings, shards, ended, used)
    if settings is not space.state.settings:
        space.change_state(settings=settings)
        space.checksum_input.append(space.state.settings.changed)
        space.check_memory()
