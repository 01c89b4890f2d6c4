"""The checksum of DUMP payloads: reflected CRC-64 with the Jones polynomial.

A lookup table takes one step per byte, and a value may have millions. So long inputs are first folded with
big-integer operations. Modulo the polynomial, the identity

    x^8192 = x^1938 + x^1724 + x^1496 + x^1469 + x^1255 + x^1245 + x^498 + x^95

holds. So a leading bit can be dropped if it is XORed into eight later bits, whose distances are 8192 minus
these exponents. That can be done for a whole run of bits at once. Squaring both sides of the identity doubles
all distances, which allows ever longer runs.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Final

from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter

_REFLECTED: Final = 0x95AC9329AC4BC9B5
"""The CRC polynomial without x^64, bit-reversed: its highest power is in the lowest bit."""
_DISTANCES: Final = (6254, 6468, 6696, 6723, 6937, 6947, 7694, 8097)
"""The distances, in bits, from a leading bit to the later bits that it is XORed into: 8192 minus each
exponent of the identity in the module's docstring."""
_STEPS: Final = tuple([later - one for one, later in pairwise(_DISTANCES)][::-1])
"""The gaps between consecutive `_DISTANCES`, from the greatest distance down."""
_STRETCH: Final = 6248
"""Leading bits that one folding step removes: a whole number of bytes, and fewer than the smallest of
`_DISTANCES`."""
_SHORT: Final = _STRETCH + _DISTANCES[-1]
"""An input with fewer bits than this is not folded; its CRC is computed with the lookup table alone."""
_PIECE_BYTES: Final = 128 * 1024
"""Bytes of input that are folded (see the module's docstring) at a time."""


def _row(index: int) -> int:
    for _ in range(8):
        index = index >> 1 ^ (_REFLECTED if index & 1 else 0)
    return index


_TABLE: Final = [_row(index) for index in range(256)]


def checksum(data: bytes | memoryview, before: int = 0, meter: WorkMeter | None = None) -> int:
    """Return the CRC-64 of `data`. To continue a CRC, pass that of the preceding bytes as `before`."""
    for start in range(0, len(data), _PIECE_BYTES):
        piece = data[start : start + _PIECE_BYTES]
        before = _extend(piece, before)
        if meter is not None:
            meter.add(8 * len(piece) // UNIT_BYTES)
    return before


def _extend(data: bytes | memoryview, before: int) -> int:
    rest, size = _shorten(int.from_bytes(data, "little") ^ before, 8 * len(data) + 64)
    text = rest.to_bytes(size // 8, "little")
    found = 0
    for byte in text[:-8]:
        found = _TABLE[(found ^ byte) & 0xFF] ^ found >> 8
    return found ^ int.from_bytes(text[-8:], "little")


def _shorten(bits: int, size: int) -> tuple[int, int]:
    """Fold an input of `size` bits into a shorter one with the same CRC remainder; return (bits, size)."""
    doubled = max(0, (size // _SHORT).bit_length() - 1)
    while size >= _SHORT:
        while size < _SHORT << doubled:
            doubled -= 1
        stretch = _STRETCH << doubled
        front = bits & (1 << stretch) - 1
        bits >>= stretch
        size -= stretch
        added = front
        for step in _STEPS:
            added = added << (step << doubled) ^ front
        bits ^= added << (_DISTANCES[0] - _STRETCH << doubled)
    return bits, size
