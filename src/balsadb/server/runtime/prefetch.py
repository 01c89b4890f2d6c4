"""Reads from the disk what a replica wants in memory (rule R5)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.deadlines import REFILL_HINTS
from balsadb.kv.records import Record
from balsadb.replica.prefetch import Prefetch

SHORT_KEYS_MAX: Final = 64
"""Keys that are read in a millisecond when the system has their files in memory."""
SOME_KEYS: Final = 8
"""Keys that are read between two looks at the clock."""


def is_short(prefetch: Prefetch) -> bool:
    """Tell whether so little is wanted that only a wait for the disk can take long."""
    return len(prefetch.keys) <= SHORT_KEYS_MAX and prefetch.hints is None and not prefetch.slices


def read_some(prefetch: Prefetch, records: list[Record | None]) -> bool:
    """Add the records of a few more keys to those of the first ones; tell whether that was all."""
    done = len(records)
    records += prefetch.base.get_many(prefetch.keys[done : done + SOME_KEYS])
    return len(records) == len(prefetch.keys)


def read_rest(prefetch: Prefetch, records: list[Record | None]) -> list[Record | None]:
    """Return the records of all keys, given those of the first ones. The rest is only brought closer.

    Hints and slices are read again where they are used, since there what was not written yet has to be
    merged in. The second time they are in RocksDB's memory.
    """
    if prefetch.hints is not None:
        prefetch.base.hints(prefetch.hints, REFILL_HINTS)
    for start, count in prefetch.slices:
        prefetch.base.slice(start, count)
    records += prefetch.base.get_many(prefetch.keys[len(records) :])
    return records
