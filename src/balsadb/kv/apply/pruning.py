"""Deletes the stale entries of the expiry index, so that its size follows the live keys.

A command can't always delete an entry that it makes stale: a blind SET does not know the old expiry time, the
entry of an extended TTL has an earlier time than the record, a hash has entries for its fields, and FLUSHDB
visits no key. So commands only keep an upper bound of the index's size. Once that is twice what the keys can
need, the leader begins a *pass* over the index. A pass thus visits about two entries for each that may be
stale. Fewer stale entries are left to a pass that begins when the log has long been quiet. The first pass
begins with feature level 8, or after a restore.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.shared import SharedState
from balsadb.kv.state.steps import VISIT_WORK, Step
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.databases import DATABASES, Databases
from balsadb.kv.store.expiry_index import make_expiry_entry, split_expiry_entry
from balsadb.kv.store.key_encoding import generation_of, is_key
from balsadb.kv.store.pages import HASH, Collection
from balsadb.kv.store.shared_ids import DamagedTree
from balsadb.kv.types.hashes import Hash, has_deadlines, is_stub_with_deadlines

SPARE_ENTRIES: Final = 1_024
"""So many stale entries are not worth a pass."""
QUIET_MS: Final = 60_000
"""Fewer stale entries are pruned once the log has been quiet for this long, and a millisecond more for each
entry. That keeps such passes to about a hundredth of the time."""
PREFETCHED_ENTRIES_MAX: Final = 2_048
"""Finding what to prefetch can't be suspended. A larger step reads its remaining keys when it runs."""
_ENTRIES_PER_RECORD: Final = 4
"""Only a checkpoint frees the space of deleted entries. So many bring it as much closer as a flushed key."""


def may_prune(state: SharedState, store: CachedStore) -> bool:
    """Tell whether the expiry index has entries that a step could visit."""
    is_on = store.buffer.features.pruned_expiry_index and not state.shards.holds_others
    return is_on and store.deadlines.next_ms is not None


def is_bloated(databases: Databases, store: CachedStore) -> bool:
    """Tell whether a new pass is worth its work. Replicas may disagree, so only the leader asks."""
    if databases.expiry_entries <= SPARE_ENTRIES or not may_be_stale(databases, store):
        return False
    hashes = sum([databases.count_of(number, HASH) for number in range(DATABASES)])
    return databases.expiry_entries > 2 * (_ttls(databases, store) + hashes) + SPARE_ENTRIES


def may_be_stale(databases: Databases, store: CachedStore) -> bool:
    """Tell whether the index may have more entries than the keys' TTLs need, and a new pass could begin."""
    if databases.unpruned is not None or databases.unmeasured is not None:
        return False
    return databases.expiry_entries > _ttls(databases, store)


def quiet_ms(databases: Databases) -> int:
    """Return for how long the log must be quiet before an index that is not bloated is pruned."""
    return QUIET_MS + databases.expiry_entries


def _ttls(databases: Databases, store: CachedStore) -> int:
    return sum(databases.volatile) - store.key_count.ended_ttls


def begin_pass(space: Keyspace, step: Step) -> None:
    """Begin a pass unless one is under way. If `prune` did that, a spare step would begin one too."""
    if space.databases.unpruned is None:
        space.databases.unpruned, space.databases.expiry_entries = b"", 0


def prune(space: Keyspace, step: Step) -> None:
    """Visit the next entries of the current pass."""
    if not space.features.pruned_expiry_index or space.state.shards.holds_others:
        return
    databases, selected = space.databases, space.database
    if databases.unpruned == b"":
        databases.extended_ttls = 0  # the pass moves their entries
    while databases.unpruned is not None and not step.is_over:
        _prune_from(space, databases.unpruned, step)
    space.select(selected)


def names_ahead(space: Keyspace, steps: int) -> list[bytes]:
    """Return the storage keys that the next `steps` steps of size 1 look up, for prefetching."""
    start = space.databases.unpruned
    count = min(steps * _entries_per_step(space), PREFETCHED_ENTRIES_MAX)
    entries = [] if start is None else space.store.deadlines.slice(start, count)
    names = [name for entry in entries for name in split_expiry_entry(entry)[1]]
    return [name for name in names if _database_of(space, name) is not None]


def _database_of(space: Keyspace, name: bytes) -> int | None:
    """Return None if the database was flushed, or if `name` is a wrong guess of `split_expiry_entry`."""
    return space.databases.find(generation_of(name)) if is_key(name) else None


def _entries_per_step(space: Keyspace) -> int:
    return space.limits.step_work // VISIT_WORK + 1


def _prune_from(space: Keyspace, start: bytes, step: Step) -> None:
    """Replace some entries by those that their keys need."""
    store, count = space.store, _entries_per_step(space)
    visited: dict[bytes, None] = {}
    needed: dict[bytes, None] = {}
    entries = store.deadlines.slice(start, count + 1)
    for entry in entries[:count]:
        space.meter.add(1)
        step.visit(0)
        visited[entry] = None
        entry_ms, names = split_expiry_entry(entry)
        for name in names:
            for deadline_ms in needed_times(space, name, step):
                if deadline_ms >= entry_ms:  # an earlier time has an entry that the pass has left behind
                    needed[make_expiry_entry(deadline_ms, name)] = None
        if step.is_over:
            break
    space.databases.unpruned = entries[len(visited)] if len(visited) < len(entries) else None
    stale = [entry for entry in visited if entry not in needed]
    for entry in stale:
        store.set_expiry_entry(entry, False)
    store.buffer.dropped_records += len(stale) // _ENTRIES_PER_RECORD
    for entry in needed:
        if entry not in visited:
            store.set_expiry_entry(entry, True)
        space.databases.count_expiry_entry(entry, 1)


def needed_times(space: Keyspace, name: bytes, step: Step) -> list[int]:
    """Return when a key expires and when its first hash field does, with 0 for never."""
    store, database = space.store, _database_of(space, name)
    cell = None if database is None else store.peek(name)
    if database is None or cell is None:
        return []
    if not isinstance(cell.value, Collection) or cell.value.kind != HASH:
        return [cell.deadline_ms]
    cell = store.shallow(name)
    assert cell is not None
    value = store.value(name) if is_stub_with_deadlines(cell.value) else cell.value
    if not isinstance(value, Collection) or not has_deadlines(value):
        return [cell.deadline_ms]
    step.visit(value.size)
    space.select(database)
    try:
        return [cell.deadline_ms, Hash(space, value).next_deadline]
    except DamagedTree:
        return [cell.deadline_ms]  # active expiry could not delete its fields either
