"""Reads the keys of the selected database in order."""

from __future__ import annotations

from typing import Final

from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import NAMED, end_of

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
    shards = space.state.shards
    if shards.spread and (slots := shards.slots[space.database]) is not None and slots.unswept is not None:
        keys = [key for key in keys if not shards.hides(space.database, key)]
    return keys, space.key(then) if then is not None and then < end else None, len(found)


def count_hidden(space: Keyspace) -> int:
    """Count the stored keys of other shards' slots, by visiting all that the sweep has not."""
    shards, end, count = space.state.shards, _end(space), 0
    slots = shards.slots[space.database]
    start = None if slots is None or slots.unswept is None else space.name(slots.unswept)
    while start is not None and start < end:
        found, start = space.records.slice(start, _COUNTED_KEYS)
        space.meter.add(len(found))
        count += sum([name < end and shards.hides(space.database, space.key(name)) for name, _ in found])
    return count


def last_key(space: Keyspace) -> bytes | None:
    """Return the greatest key, which may be a recently deleted one; None if the database is empty.

    The result differs between replicas, so only reads outside the log may use it.
    """
    last = space.store.last_key(_end(space))
    return None if last is None or last < space.name(b"") else space.key(last)


def _end(space: Keyspace) -> bytes:
    """The storage key at which the selected database's keys end (exclusive)."""
    return end_of(space.name(b"")) if space.name(b"") else NAMED
