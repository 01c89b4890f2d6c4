"""A shard's own keys, for all code that reaches keys which no client has named (rule D10).

After a spread, a shard stores keys of other shards' slots until its sweep ends. A command that names one is
refused. Scans, counts, expiry and eviction go through this module, which alone tells such keys apart.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import NAMED, end_of, key_of, keys_of
from balsadb.kv.store.merge import merged_last_key
from balsadb.kv.store.records import Record

_COUNTED_KEYS: Final = 256


def slice_keys(
    space: Keyspace, start: bytes, count: int, prefix: bytes = b""
) -> tuple[list[bytes], bytes | None, int]:
    """Scan up to `count` records from `start` on for keys with a prefix.

    Return this shard's unexpired keys, the key to resume at (None at the end), and the number of keys found
    including expired ones. The key at which one call stops may differ between replicas. The total over a
    whole scan does not, so it may be charged to a script's step limit.
    """
    found, then = space.records.slice(space.name(start), count)
    space.meter.add(len(found))
    end = end_of(space.name(prefix)) if prefix else _end(space)
    found = [one for one in found if one[0] < end]
    keys = [space.key(name) for name, deadline in found if not space.is_due(deadline)]
    if space.state.shards.spread and _unswept(space) is not None:
        keys = [key for key in keys if _is_own(space, space.database, key)]
    return keys, space.key(then) if then is not None and then < end else None, len(found)


def all_keys(space: Keyspace, database: int) -> Iterator[bytes]:
    """Yield the keys of any database in byte order, with those that have expired."""
    first, end = keys_of(space.databases.generations[database])
    start: bytes | None = first
    while start is not None and start < end:
        found, start = space.store.slice(start, _COUNTED_KEYS)
        for name, _ in found:
            if name < end and _is_own(space, database, key_of(name)):
                yield key_of(name)


def count_keys(space: Keyspace) -> int:
    """Count the keys of the selected database. This visits all that a sweep has still to visit."""
    count = len(space)
    start = _unswept(space)
    while start is not None and start < (end := _end(space)):
        found, start = space.records.slice(start, _COUNTED_KEYS)
        space.meter.add(len(found))
        count -= sum(
            [name < end and not _is_own(space, space.database, space.key(name)) for name, _ in found]
        )
    return count


def reclaim(space: Keyspace, name: bytes, record: Record, kind: int, event: bytes) -> None:
    """Remove a key that has expired or is evicted. Only its owner publishes the event."""
    space.remove(name, record)
    if space.state.events and _is_own(space, space.database, space.key(name)):
        space.notify(kind, event, space.key(name))


def sweep_key(space: Keyspace, name: bytes) -> int | None:
    """Delete a key silently and return its size, if it is another shard's. Otherwise return None."""
    cell = None if _is_own(space, space.database, space.key(name)) else space.records.peek(name)
    if cell is None:
        return None
    size = space.bytes_of(name)
    space.remove(name, cell.stored())
    return size


def last_key(space: Keyspace) -> bytes | None:
    """Return the greatest key, which may be a recently deleted one; None if the database is empty.

    The result differs between replicas, so only reads outside the log may use it.
    """
    last = merged_last_key(space.store.buffer, space.store.base, _end(space))
    return None if last is None or last < space.name(b"") else space.key(last)


def _is_own(space: Keyspace, database: int, key: bytes) -> bool:
    slots = space.state.shards.slots[database]
    return slots is None or slots.has(key)


def _unswept(space: Keyspace) -> bytes | None:
    """The storage key from which on the selected database may have keys of other shards, if any."""
    slots = space.state.shards.slots[space.database]
    return None if slots is None or slots.unswept is None else space.name(slots.unswept)


def _end(space: Keyspace) -> bytes:
    """The storage key at which the selected database's keys end (exclusive)."""
    return end_of(space.name(b"")) if space.name(b"") else NAMED
