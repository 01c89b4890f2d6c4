"""The `bit` library: bitwise operations on 32-bit integers."""

from __future__ import annotations

import struct
from collections.abc import Callable
from operator import and_, or_, xor
from typing import Final

from balsadb.lua.runtime.failure import wrong_type
from balsadb.lua.runtime.numbers import to_number
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import ABSENT, Function, Value

_ALL: Final = 0xFFFF_FFFF
_SMALL: Final = 2.0**31
_SHIFT: Final = 6755399441055744.0
"""2**52 + 2**51. Adding it rounds a number to an integer, held in the low bits of the mantissa."""


def _bits(position: int, value: Value) -> int:
    """Round a number to an integer, and return its low 32 bits."""
    if type(value) is float and -_SMALL < value < _SMALL and value == (whole := int(value)):
        return whole & _ALL
    number = to_number(value)
    if number is None:
        raise wrong_type(position, b"number", value)
    bits: int = struct.unpack("<I", struct.pack("<d", number + _SHIFT)[:4])[0]
    return bits


def _signed(bits: int) -> float:
    bits &= _ALL
    return float(bits - (1 << 32) if bits >> 31 else bits)


def tobit(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return _signed(_bits(1, value))


def bnot(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return _signed(~_bits(1, value))


def _folded(combine: Callable[[int, int], int]) -> Function:
    def function(run: Run, first: Value = ABSENT, *others: Value) -> Value:
        run.steps -= 8 * len(others)
        bits = _bits(1, first)
        for position in range(len(others), 0, -1):
            bits = combine(bits, _bits(position + 1, others[position - 1]))
        return _signed(bits)

    return function


def _shifted(shift: Callable[[int, int], int]) -> Function:
    def function(run: Run, value: Value = ABSENT, count: Value = ABSENT, *_: Value) -> Value:
        return _signed(shift(_bits(1, value), _bits(2, count) & 31))

    return function


def bswap(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return _signed(int.from_bytes(_bits(1, value).to_bytes(4, "little"), "big"))


def tohex(run: Run, value: Value = ABSENT, digits: Value = ABSENT, *_: Value) -> Value:
    bits = _bits(1, value)
    size = 8 if digits is ABSENT else int(_signed(_bits(2, digits)))
    text = b"%08x" % bits if size >= 0 else b"%08X" % bits
    size = min(abs(size), 8)
    return text[8 - size :]


FUNCTIONS: Final = {
    b"arshift": _shifted(lambda bits, count: int(_signed(bits)) >> count),
    b"band": _folded(and_),
    b"bnot": bnot,
    b"bor": _folded(or_),
    b"bswap": bswap,
    b"bxor": _folded(xor),
    b"lshift": _shifted(lambda bits, count: bits << count),
    b"rol": _shifted(lambda bits, count: bits << count | bits >> (32 - count)),
    b"ror": _shifted(lambda bits, count: bits << (32 - count) | bits >> count),
    b"rshift": _shifted(lambda bits, count: bits >> count),
    b"tobit": tobit,
    b"tohex": tohex,
}
