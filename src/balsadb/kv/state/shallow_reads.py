"""Lookups for commands that need a small value, but can do with the stub of a large one.

Whether they get a stub depends on the node's cache, so their effects and replies must be the same for both.
"""

from __future__ import annotations

from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.records import VALUE, Record
from balsadb.kv.types.hashes import is_stub_with_deadlines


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
