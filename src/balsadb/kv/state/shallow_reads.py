"""Lookups for commands that need a small value, but can do with the stub of a large one.

Whether they get a stub depends on the node's cache, so their effects and replies must be the same for both.
"""

from __future__ import annotations

from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE, Record
from balsadb.kv.types.hashes import Hash, has_deadlines, is_stub_with_deadlines
from balsadb.protocol.errors import WRONG_TYPE, CommandFailed


def shallow_record(space: Keyspace, key: bytes, is_use: bool = True) -> Record | None:
    """Like `Keyspace.get`, but a large value may be a stub, unless it is a hash whose fields have TTLs.

    Without `is_use`, the lookup does not protect the key from eviction.
    """
    space.meter.add(1)
    name = space.name(key)
    cell = space.records.shallow(name)
    if cell is None or (space.has_overdue and space.is_due(cell.deadline_ms)):
        space.observed.count(False)
        return None
    space.observed.count(True)
    if is_use:
        space.observed.used(name)
    record = cell.record()
    return space.records.get(name) if is_stub_with_deadlines(record[VALUE]) else record


def count_items(space: Keyspace, key: bytes, kind: int) -> int:
    """Return the length of a collection, or 0. Raises CommandFailed if the key has another type."""
    if space.has_overdue:
        space.meter.add(1)
    name = space.name(key)
    cell = space.records.shallow(name)
    if cell is None or (space.has_overdue and space.is_due(cell.deadline_ms)):
        space.observed.found(name, False)
        return 0
    space.observed.found(name, True)
    value = space.records.value(name) if is_stub_with_deadlines(cell.value) else cell.value
    if not isinstance(value, Collection) or value.kind != kind:
        raise CommandFailed(WRONG_TYPE)
    return len(Hash(space, value)) if has_deadlines(value) else value.count
