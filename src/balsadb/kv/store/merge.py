"""Merges the write buffer's changes into scans of the records on disk."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.checkpoint import Backend
from balsadb.kv.store.key_encoding import Range, is_key, is_within
from balsadb.kv.store.records import VALUE, Record, with_value
from balsadb.kv.store.stubs import is_stub
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.store.write_buffer import WriteBuffer


def outside(ranges: list[Range], items: Iterator[tuple[bytes, Record]]) -> Iterator[tuple[bytes, Record]]:
    """Skip the records whose storage keys are in any of the ranges."""
    for item in items:
        if not is_within(item[0], ranges):
            yield item


def merged(
    base: Iterable[tuple[bytes, Record]], changed: Iterator[tuple[bytes, Record | None]]
) -> Iterator[tuple[bytes, Record]]:
    """Merge sorted changes into sorted records. None deletes a record, and a stub keeps its value."""
    change = next(changed, None)
    for key, record in base:
        while change is not None and change[0] < key:
            if change[1] is not None:
                yield change[0], change[1]
            change = next(changed, None)
        if change is not None and change[0] == key:
            if change[1] is not None:
                yield key, with_value(change[1], record[VALUE]) if is_stub(change[1][VALUE]) else change[1]
            change = next(changed, None)
        else:
            yield key, record
    while change is not None:
        if change[1] is not None:
            yield change[0], change[1]
        change = next(changed, None)


def merged_items(
    buffer: WriteBuffer, base: Backend, meter: WorkMeter | None = None
) -> Iterator[tuple[bytes, Record]]:
    """Yield all records in key order. The store must not change during the iteration."""
    changed: dict[bytes, Cell | None] = {}
    for layer in buffer.layers():
        changed.update(layer.changes)
    stored = iter(()) if buffer.pending_clears else base.sorted_items(meter)
    changes = [(key, None if cell is None else cell.record()) for key, cell in sorted(changed.items())]
    items = merged(stored, iter(changes))
    dropped = buffer.dropped_ranges()
    return outside(dropped, items) if dropped else items


def merged_slice(
    buffer: WriteBuffer, base: Backend, start: bytes, count: int
) -> tuple[list[tuple[bytes, int]], bytes | None]:
    """Return up to `count` keys from `start` on, as (key, expiry time), and the key to resume at.

    The expiry time is 0 for a key without one. Only a resume key of None means that the scan is done; a
    short result does not.
    """
    found, upper = _slice_with_dropped(buffer, base, start, count)
    if not is_key(start):  # keys are dropped only with their generation, which no scan visits
        dropped = buffer.dropped_ranges()
        found = [one for one in found if not is_within(one[0], dropped)]
    return found, upper


def _slice_with_dropped(
    buffer: WriteBuffer, base: Backend, start: bytes, count: int
) -> tuple[list[tuple[bytes, int]], bytes | None]:
    found, upper = ([], None) if buffer.pending_clears else base.slice(start, count)
    layers = buffer.layers()
    if not any(layer.changes for layer in layers):
        return found, upper
    keys = dict(found)
    for at, layer in enumerate(layers):
        layer.lay_over(keys, start, upper, count + 1, layers[at + 1 :])
    some = sorted(keys)
    if len(some) > count:
        return [(key, keys[key]) for key in some[:count]], some[count]
    return [(key, keys[key]) for key in some], upper


def merged_last_key(buffer: WriteBuffer, base: Backend, end: bytes) -> bytes | None:
    """Return the greatest key before `end`, possibly a recently deleted one; None if there is none."""
    greatest = None if buffer.pending_clears else base.last_key(end)
    for layer in buffer.layers():
        keys = layer.keys()
        if before := bisect_left(keys, end):
            greatest = max(keys[before - 1], greatest or b"")
    return greatest
