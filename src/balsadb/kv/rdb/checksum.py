"""The checksum of DUMP payloads and RDB files: reflected CRC-64 with the Jones polynomial."""

from __future__ import annotations

from typing import Final

import anycrc

from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter

_CRC: Final = anycrc.Model("CRC64-REDIS")
_PIECE_BYTES: Final = 128 * 1024
"""A long command can be suspended after each piece."""


def checksum(data: bytes | memoryview, before: int = 0, meter: WorkMeter | None = None) -> int:
    """Return the CRC-64 of `data`. To continue a CRC, pass that of the preceding bytes as `before`."""
    for start in range(0, len(data), _PIECE_BYTES):
        piece = data[start : start + _PIECE_BYTES]
        before = _CRC.calc(piece, before)
        if meter is not None:
            meter.add(8 * len(piece) // UNIT_BYTES)
    return before
