"""Changes the expiry index, and keeps the upper bound of its size that `kv.apply.pruning` needs."""

from __future__ import annotations

from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.expiry_index import make_expiry_entry


def add_expiry_entry(space: RecordSpace, name: bytes, deadline_ms: int) -> None:
    """Have active expiry look at a storage key at `deadline_ms`."""
    entry = make_expiry_entry(deadline_ms, name)
    space.writable.set_expiry_entry(entry, True)
    space.databases.count_expiry_entry(entry, 1)


def drop_expiry_entry(space: RecordSpace, name: bytes, deadline_ms: int) -> None:
    """Delete the entry at a key's expiry time. If the TTL was extended, there may be none."""
    entry = make_expiry_entry(deadline_ms, name)
    space.writable.set_expiry_entry(entry, False)
    space.databases.count_expiry_entry(entry, -1, may_miss=True)


def end_ttl(space: RecordSpace, name: bytes, former_ms: int) -> None:
    """Delete the entry of a key that was overwritten, unless a replica may have written it blindly."""
    is_read = space.in_transaction or not space.databases.is_plain(space.database)
    if is_read and space.features.pruned_expiry_index:
        drop_expiry_entry(space, name, former_ms)
