"""How many bytes each database holds, and how many of its keys have a TTL; part of the replicated state.

To count bytes, every write needs its key's old header, so they are counted only while the cluster has a
memory limit. Keys that exist when counting begins are added by a scan (`kv.apply.eviction.measure`).
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.store.pages import UNKNOWN, Collection, Value

RECORD_BYTES: Final = 64
"""The approximate overhead of a key, beyond its name and value."""
ASSUMED_PAGE_BYTES: Final = 4_096
"""The size assumed for each page of a collection that does not track its size."""

type PlainUsage = tuple[tuple[int, ...], tuple[int, ...], bytes | None]
"""The stored form of the counts: `Databases.sizes`, `Databases.volatile` and `Databases.unmeasured`."""


def key_bytes(name: bytes, value: Value) -> int:
    """Return what a storage key counts towards a memory limit. `value` may be a header's placeholder."""
    size = RECORD_BYTES + len(name) + len(value)
    if not isinstance(value, Collection):
        return size
    return size + (value.pages * ASSUMED_PAGE_BYTES if value.item_bytes == UNKNOWN else value.item_bytes)
