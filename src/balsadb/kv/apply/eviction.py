"""The internal commands that measure the databases and evict keys. Only the leader proposes them.

The leader chooses the keys (`replica.space.eviction`), because which keys were used is not replicated state.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.pruning import prune
from balsadb.kv.commands.node.config import set_for_cluster
from balsadb.kv.commands.node.raft import raise_level
from balsadb.kv.protocol.event_classes import EVICTED
from balsadb.kv.search.indexes.upkeep import measure_indexes, update_indexes
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.observations import GONE
from balsadb.kv.state.own_keys import reclaim
from balsadb.kv.state.steps import Step
from balsadb.kv.store.key_encoding import generation_of, is_key, keys_of
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, Reply

MEASURE: Final = b"RAFT.MEASURE"
EVICT: Final = b"RAFT.EVICT"
MEASURED_BYTES_MAX: Final = 4 * 1024 * 1024
"""Below feature level 6, one RAFT.MEASURE ends after keys of this total size."""
_EVICTION_WORK: Final = 2
"""Evicting a key, without its indexes. It is set low, because writers wait for each step's round trip."""


def measure(space: Keyspace, step: Step) -> None:
    """Add the next uncounted keys to their databases' counts (`kv.store.usage`)."""
    unmeasured = space.databases.unmeasured
    if space.features.key_sizes and unmeasured is not None:
        space.databases.unmeasured = _count_from(space, unmeasured, step)
        if space.databases.unmeasured is None and space.databases.counts_bytes:
            measure_indexes(space)
        space.select(space.database)  # whether SET must read the old record may have changed
        space.check_memory()


def _count_from(space: Keyspace, unmeasured: bytes, step: Step) -> bytes | None:
    """Count some keys from a storage key on; return the first that is left, if any."""
    databases = space.databases
    keys = space.limits.measured_keys
    for generation in sorted(databases.generations):
        number = databases.generations.index(generation)
        first, end = keys_of(generation)
        start: bytes | None = max(first, unmeasured)
        while start is not None and start < end:
            # Where a slice ends differs between replicas, so only the keys themselves may decide anything.
            found, start = space.records.slice(start, keys + 1)
            for name, deadline_ms in found:
                if name >= end:
                    break
                if step.ends_scan(keys, MEASURED_BYTES_MAX):
                    return name
                size = space.bytes_of(name) if databases.counts_bytes else 0
                databases.count_bytes(number, size)
                databases.count_volatile(number, int(deadline_ms > 0))
                step.visit(size)
    return None


def raise_level_and_measure(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run RAFT.LEVEL, and begin the scans that the level needs. A small state is done at once."""
    raise_level(space, argv)
    measure(space, Step(space.features))
    prune(space, Step(space.features))
    return OK


def configure_and_measure(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run CONFIG.SET. If it sets the first memory limit, begin to measure the data."""
    reply = set_for_cluster(space, argv)
    limited = space.state.settings.memory.limited()
    if limited:
        space.store.key_count.exact()  # so that no correction arrives after the keys are recounted
        space.settle_ttls()
    space.databases.set_limited(limited)
    space.select(space.database)
    measure(space, Step(space.features))
    space.check_memory()
    return reply


def evict(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `RAFT.EVICT index name [name ...]`: evict these storage keys in turn, as needed, for one step.

    A key that has changed after the log index at which the leader chose it is spared, unless all have.
    """
    if not _evict(space, argv[2:], integer(argv[1]) or 0):
        _evict(space, argv[2:], space.index)
    return OK


def _evict(space: Keyspace, names: list[bytes], chosen_at: int) -> int:
    memory, databases, count = space.state.settings.memory, space.databases, 0
    step = Step(space.features)
    for name in names:
        if step.is_over:
            break
        if not is_key(name):
            continue
        number = databases.find(generation_of(name))
        pool = None if number is None else memory.pool_of[number]
        if pool is not None and (not pool.limit or pool.used(databases) <= pool.target):
            break
        cell = space.records.peek(name)
        if (
            number is not None
            and cell is not None
            and cell.index <= chosen_at
            and memory.allows(number, cell.deadline_ms)
            and space.state.shards.refusals[number] is None
        ):
            if space.database != number:
                space.select(number)
            reclaim(space, name, cell.stored(), EVICTED, b"evicted")
            if databases.stale is not None:
                step.work += update_indexes(space)
            step.work += _EVICTION_WORK
            count += 1
        else:
            # So that the leader does not choose the key again at once.
            space.observed.wrote(name, GONE if cell is None else cell.deadline_ms)
    space.select(0)
    space.observed.evicted += count
    if count:
        space.state.step_costs.eviction = step.work // count
    return count
