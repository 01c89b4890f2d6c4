"""Copies long strings in pieces, between which a command may be suspended."""

from __future__ import annotations

from io import BytesIO
from typing import Final

from balsadb.kv.store.edited_string import String, part_of
from balsadb.kv.store.work_meter import WorkMeter

COPIED_BYTES: Final = 256 * 1024
"""How many bytes are copied at a time."""


def write_part(meter: WorkMeter, buffer: BytesIO, value: String, first: int, behind: int) -> None:
    """Append `value[first:behind]` to a buffer. The offsets must be within the string."""
    for at in range(first, behind, COPIED_BYTES):
        end = min(behind, at + COPIED_BYTES)
        meter.reserve((end - at) * 9 // 8)  # a buffer grows by an eighth more than it needs
        buffer.write(part_of(value, at, end))


def copy_part(meter: WorkMeter, value: String, first: int, behind: int) -> bytes:
    """Return `value[first:behind]`, for offsets that are not negative."""
    behind = min(behind, len(value))
    size = behind - first
    if size <= COPIED_BYTES or (isinstance(value, bytes) and size == len(value)):
        return part_of(value, first, behind)
    buffer = BytesIO()
    write_part(meter, buffer, value, first, behind)
    return buffer.getvalue()
