"""Joins texts in slices, between which a command may be suspended (rule B4)."""

from __future__ import annotations

from io import BytesIO
from typing import Final

from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import total_length

_SLICE_BYTES: Final = 256 * 1024
_SLICE_ITEMS: Final = 512


def enclose(meter: WorkMeter, head: bytes, items: list[bytes], separator: bytes, tail: bytes) -> bytes:
    """Return `head + separator.join(items) + tail`. May empty `items`."""
    if len(items) <= _SLICE_ITEMS and _is_short(items, separator):
        return b"".join([head, separator.join(items), tail])
    size = len(head) + total_length(meter, items) + len(separator) * (len(items) - 1) + len(tail)
    meter.reserve(size)
    text = BytesIO(bytes(size))  # unlike a bytearray, it becomes `bytes` without a copy
    before = head
    items.reverse()
    while items:
        some = items[: -_SLICE_ITEMS - 1 : -1]
        del items[-_SLICE_ITEMS:]
        meter.add(len(some) // 16)
        for item in [separator.join(some)] if _is_short(some, separator) else some:
            _write(meter, text, before)
            _write(meter, text, item)
            before = separator
    _write(meter, text, tail)
    return text.getvalue()


def _is_short(items: list[bytes], separator: bytes) -> bool:
    return sum(map(len, items)) + len(items) * len(separator) <= _SLICE_BYTES


def _write(meter: WorkMeter, text: BytesIO, item: bytes) -> None:
    for start in range(0, len(item), _SLICE_BYTES):
        part = memoryview(item)[start : start + _SLICE_BYTES]
        meter.add(1 + len(part) // 2_048)
        text.write(part)
