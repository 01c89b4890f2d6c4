"""Decodes CBOR's typed arrays: numbers of one type, packed into a byte string (RFC 8746)."""

from __future__ import annotations

import math
import struct
from collections.abc import Iterator, Sequence
from typing import Final

from balsadb.kv.rdb.reader import BadPayloadError

BFLOAT16: Final = 65_536
"""Redis' tag for little-endian bfloat16 numbers, each of which is the upper half of a float32."""
TAGS: Final = frozenset({*range(64, 88), BFLOAT16}) - {76}
"""The five low bits of a standard tag mean: float, signed, little-endian, and two for the size of a number.
76 is reserved."""
_FLOAT, _SIGNED, _LITTLE_ENDIAN, _SIZE = 16, 8, 4, 3
_SLICE_NUMBERS: Final = 256
_QUADRUPLE_BYTES: Final = 16
_FRACTION_BITS: Final = 112
_EXPONENT_MASK: Final = 0x7FFF
_EXPONENT_BIAS: Final = 16_383
_DOUBLE_EXPONENT_MAX: Final = 1_023
_DOUBLE_EXPONENT_MIN: Final = -1_075
"""A number with a lower exponent is nearer to 0 than to any other float64."""


def slices(tag: int, data: bytes) -> Iterator[Sequence[float]]:
    """Yield the numbers of a typed array, some at a time. Raises BadPayloadError."""
    width = 2 if tag == BFLOAT16 else (2 if tag & _FLOAT else 1) << (tag & _SIZE)
    if len(data) % width:
        raise BadPayloadError("a typed array ends within a number")
    step = width * _SLICE_NUMBERS
    for at in range(0, len(data), step):
        yield _numbers(tag, width, data[at : at + step])


def _numbers(tag: int, width: int, data: bytes) -> Sequence[float]:
    count = len(data) // width
    if tag == BFLOAT16:
        widened = bytearray(4 * count)
        widened[2::4] = data[::2]
        widened[3::4] = data[1::2]
        return struct.unpack(f"<{count}f", widened)
    if width == _QUADRUPLE_BYTES:
        return [
            _nearest_double(
                int.from_bytes(data[at : at + width], "little" if tag & _LITTLE_ENDIAN else "big")
            )
            for at in range(0, len(data), width)
        ]
    letters = "efd" if tag & _FLOAT else "bhiq" if tag & _SIGNED else "BHIQ"
    order = "<" if tag & _LITTLE_ENDIAN else ">"
    return struct.unpack(f"{order}{count}{letters[tag & _SIZE]}", data)


def _nearest_double(bits: int) -> float:
    """Round a float128. The result is infinite if that is too large or not a number."""
    sign = -1.0 if bits >> 127 else 1.0
    exponent = (bits >> _FRACTION_BITS & _EXPONENT_MASK) - _EXPONENT_BIAS
    if exponent < _DOUBLE_EXPONENT_MIN:
        return sign * 0.0
    if exponent > _DOUBLE_EXPONENT_MAX:
        return math.inf
    one = 1 << _FRACTION_BITS
    significand = one | bits & (one - 1)
    try:
        # Python rounds the quotient of two integers correctly.
        return sign * ((significand << max(exponent, 0)) / (one << max(-exponent, 0)))
    except OverflowError:
        return math.inf
