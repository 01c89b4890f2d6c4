"""The hash table of all records in memory, written to disk or not.

It is split into many dicts, the *shards*. A dict that grows rehashes all its keys at once. With three million
keys that would stall the node for longer than an election timeout, and all nodes at the same log entry.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.lazy_free import LazyFree

if TYPE_CHECKING:
    from mypy_extensions import i64

SHARD_KEYS: Final = 4_096
"""Target number of keys per shard. When the cache is full, a shard holds 50 to 100 % of this number. A dict
of that size is rehashed within a millisecond."""
SHARDS_MIN: Final = 64
"""Minimum number of shards. Even with a tiny cache the table can be large, because it also holds all keys
with unwritten changes."""
SHARDS_MAX: Final = 4_096
"""Maximum number of shards. It bounds the time of FLUSHALL, which replaces every shard. With a cache above 3
GiB, shards grow beyond `SHARD_KEYS`."""
SHARD_SHIFT: Final = 24
"""The shard is selected by the bits of a key's hash from this bit up, because each dict uses the low bits."""

MISSING: Final = Cell(b"", 0, 0, 0, 0)
"""The sentinel that a shard lookup returns for a key that is not in memory and may be on disk."""


class RecordTable:
    """The records in memory, as a `Cell` for each storage key. None means that the key is known not to exist.

    `CachedStore` and `ReadCache` modify the shards directly, to save a call, and keep the counts up to date.
    """

    def __init__(self, capacity: int) -> None:
        """Create enough shards for about `capacity` keys."""
        shards = max(SHARDS_MIN, min(SHARDS_MAX, 1 << (capacity // SHARD_KEYS).bit_length()))
        self.shards = [_new_shard() for _ in range(shards)]
        self.mask = shards - 1
        self._spare = [_new_shard() for _ in range(shards)]
        """Empty shards for the next FLUSHALL to swap in, because allocating them then would take
        milliseconds."""
        self.count = 0
        """Number of keys in all shards."""
        self.absent = 0
        """Number of those keys whose cell is None."""
        self.complete = True
        """True while every key is in memory, so that a miss needs no disk read."""

    def shard(self, key: bytes) -> dict[bytes, Cell | None]:
        """Return the shard that a key belongs to."""
        hashed: i64 = hash(key)  # typed `i64`, because mypyc would allocate an object for an `int` this large
        mask: i64 = self.mask
        return self.shards[hashed >> SHARD_SHIFT & mask]

    def discard_all(self, discarded: LazyFree) -> None:
        """Empty the table, and queue its records to be freed later."""
        if self.count >= len(self.shards) == len(self._spare):
            discarded.add_all(self.shards, self.count)
            self.shards, self._spare = self._spare, []
        # Replace only the non-empty shards: replacing all would be slow for an entry with thousands of
        # FLUSHALLs.
        elif self.count:
            for place, shard in enumerate(self.shards):
                if shard:
                    discarded.add(shard)
                    self.shards[place] = _new_shard()
        self.count = self.absent = 0

    def refill_spare(self) -> None:
        """Allocate a few more of the empty shards that `discard_all` swaps in to empty the table quickly."""
        if len(self._spare) < len(self.shards):
            self._spare += [_new_shard() for _ in range(SHARDS_MIN)]


def _new_shard() -> dict[bytes, Cell | None]:
    """Return an empty dict that the garbage collector already tracks.

    `gc.freeze()` exempts only tracked objects from later collections, and CPython starts to track a dict only
    when a container is inserted.
    """
    shard: dict[bytes, Any] = {b"": []}
    shard.clear()
    return shard
