"""Merges the write buffer's changes into a sorted iteration over the records on disk."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from balsadb.kv.store.key_encoding import Range, is_within
from balsadb.kv.store.records import Record


def outside(ranges: list[Range], items: Iterator[tuple[bytes, Record]]) -> Iterator[tuple[bytes, Record]]:
    """Skip the records whose storage keys are in any of the ranges."""
    for item in items:
        if not is_within(item[0], ranges):
            yield item


def merged(
    base: Iterable[tuple[bytes, Record]], changed: Iterator[tuple[bytes, Record | None]]
) -> Iterator[tuple[bytes, Record]]:
    """Merge sorted changes into sorted records. A change to None deletes the record."""
    change = next(changed, None)
    for key, record in base:
        while change is not None and change[0] < key:
            if change[1] is not None:
                yield change[0], change[1]
            change = next(changed, None)
        if change is not None and change[0] == key:
            if change[1] is not None:
                yield key, change[1]
            change = next(changed, None)
        else:
            yield key, record
    while change is not None:
        if change[1] is not None:
            yield change[0], change[1]
        change = next(changed, None)
