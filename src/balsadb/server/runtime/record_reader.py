"""Reads the records that a replica wants prefetched (rule R5)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.needs import Need
from balsadb.kv.store.expiry_index import REFILL_ENTRIES
from balsadb.kv.store.headers import CACHED_BYTES_MAX, header_of
from balsadb.kv.store.records import VALUE, Record
from balsadb.kv.store.stubs import is_stub
from balsadb.replica.applying.prefetch import Prefetch
from balsadb.storage.state.reading import KEYS_AT_ONCE

SHORT_KEYS_MAX: Final = 64
"""Maximum number of keys in a short prefetch: about a millisecond of reads from the OS page cache."""
_HEADER: Final = Need.HEADER
_VALUE: Final = Need.VALUE
_INLINE: Final[tuple[Need, ...]] = Need.VALUE, Need.SHALLOW
"""The needs that include a value which is stored in its key's record."""


def is_short(prefetch: Prefetch) -> bool:
    """Tell whether a prefetch is so small that it is slow only if it has to wait for the disk."""
    return len(prefetch.keys) <= SHORT_KEYS_MAX and prefetch.expiry_start is None and not prefetch.slices


def read_some(prefetch: Prefetch, records: list[Record | None]) -> bool:
    """Append a few more records of `prefetch` to `records`; return True if done or at its byte limit."""
    keys = prefetch.keys[len(records) : len(records) + KEYS_AT_ONCE]
    if prefetch.room <= 0 and keys and prefetch.needs[keys[0]] in _INLINE:
        return True
    for key, record in zip(keys, _read(prefetch, keys), strict=True):
        if record is not None and (isinstance(record[VALUE], bytes) or not is_stub(record[VALUE])):
            need, size = prefetch.needs[key], len(record[VALUE])
            if need in _INLINE or (prefetch.room > 0 and (need is not _HEADER or size <= CACHED_BYTES_MAX)):
                prefetch.room -= size
            else:
                record = header_of(record)
        records.append(record)
    return len(records) == len(prefetch.keys)


def _read(prefetch: Prefetch, keys: list[bytes]) -> list[Record | None]:
    """Return the records of keys, with stubs for the separate values that are not needed."""
    whole = [key for key in keys if prefetch.needs[key] is _VALUE]
    if len(whole) == len(keys):
        return prefetch.base.get_many(keys)
    if not whole:
        return prefetch.base.get_shallow(keys)
    others = [key for key in keys if key not in whole]
    records = prefetch.base.get_many(whole) + prefetch.base.get_shallow(others)
    found = dict(zip(whole + others, records, strict=True))
    return [found[key] for key in keys]


def read_rest(prefetch: Prefetch, records: list[Record | None]) -> list[Record | None]:
    """Finish a prefetch and return all its records; also warm RocksDB's cache for range reads.

    The results of range reads (the expiry index and key ranges) are discarded here. The state machine repeats
    those reads, because it must merge in the delta, and then hits the block cache.
    """
    if prefetch.expiry_start is not None:
        prefetch.base.expiry_entries(prefetch.expiry_start, REFILL_ENTRIES)
    for start, count in prefetch.slices:
        prefetch.base.slice(start, count)
    while not read_some(prefetch, records):
        pass
    return records
