"""Arithmetic for INCRBYFLOAT that matches Redis and gives the same result on every machine.

Redis uses `long double`, which has a 64-bit mantissa on x86. Replicas may run on different CPUs, so this
module emulates it with exact integer arithmetic (rule S4).
"""

from __future__ import annotations

import re
from typing import Final

_TEXT_BYTES_MAX: Final = 8_192
"""Maximum length of a number's text. It is more than the length of any result of INCRBYFLOAT."""
_PIECE: Final = 640
"""Digits converted between int and str at a time. This is the lowest limit that Python's
`sys.set_int_max_str_digits` can set."""
_PIECE_POWER: Final[int] = pow(10, _PIECE)
_MANTISSA_BITS: Final = 64
_EXPONENT_MIN: Final = -16_445
"""The exponent of the least significant bit of the smallest subnormal x86 `long double`."""
_WHOLE_BITS_MAX: Final = 16_384
"""A number with more bits before the binary point overflows to infinity."""
_POWER_MAX: Final = 6_000
"""A number with a greater decimal exponent is far out of range, and is rejected without being computed."""
_POWER_BYTES_MAX: Final = 20
_SCALE: Final = 10**17
"""Results have 17 decimals."""
_NUMBER: Final = re.compile(rb"([+-]?)(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d+))?")
_HEX: Final = re.compile(rb"([+-]?)0[xX]([0-9a-fA-F]*)(?:\.([0-9a-fA-F]*))?(?:[pP]([+-]?\d+))?")
_INFINITE: Final = re.compile(rb"[+-]?inf(?:inity)?", re.IGNORECASE)


class Infinite:
    """Infinity. It parses as a float, but INCRBYFLOAT returns an error rather than store it."""


INFINITE: Final = Infinite()


class Finite:
    """The number `mantissa * 2**exponent`."""

    __slots__ = ("exponent", "mantissa")

    def __init__(self, mantissa: int, exponent: int) -> None:
        self.mantissa = mantissa
        self.exponent = exponent

    @property
    def overflows(self) -> bool:
        """Tell whether the number is too great for a `long double`."""
        return self.mantissa != 0 and self.mantissa.bit_length() + self.exponent > _WHOLE_BITS_MAX

    @property
    def fraction_bits(self) -> int:
        """The size of the number as a reduced fraction: the bit lengths of numerator plus denominator."""
        if not self.mantissa:
            return 1
        zeros = (self.mantissa & -self.mantissa).bit_length() - 1
        return self.mantissa.bit_length() - zeros + abs(self.exponent + zeros) + 1


ZERO: Final = Finite(0, 0)


def parse_float(text: bytes) -> Finite | Infinite | None:
    """Parse a decimal or hexadecimal float; None if it is invalid."""
    if not 0 < len(text) <= _TEXT_BYTES_MAX:
        return None
    found = _NUMBER.fullmatch(text)
    hexadecimal = found is None
    found = found or _HEX.fullmatch(text)
    if found is None:
        return INFINITE if _INFINITE.fullmatch(text) else None
    sign, whole, part, power = found.groups(b"")
    digits = whole + part
    if not digits:
        return None
    mantissa = int(digits, 16) if hexadecimal else _whole(digits)
    if not mantissa:
        return ZERO
    if len(power) > _POWER_BYTES_MAX:
        return None
    exponent = (int(power) if power else 0) - (4 if hexadecimal else 1) * len(part)
    if abs(exponent) > (4 * _POWER_MAX if hexadecimal else _POWER_MAX + len(digits)):
        return None
    if sign == b"-":
        mantissa = -mantissa
    if hexadecimal:
        value = _round(mantissa, 1, exponent)
    elif exponent < 0:
        value = _round(mantissa, 5**-exponent, exponent)
    else:
        value = _round(mantissa * 5**exponent, 1, exponent)
    # Like Redis, reject a number that overflows a `long double` or underflows to 0.
    return None if not value.mantissa or value.overflows else value


def add_floats(first: Finite, second: Finite) -> Finite | Infinite:
    """Return the sum, rounded as `long double` addition does."""
    exponent = min(first.exponent, second.exponent)
    exact = (first.mantissa << first.exponent - exponent) + (second.mantissa << second.exponent - exponent)
    total = _round(exact, 1, exponent)
    return INFINITE if total.overflows else total


def format_float(value: Finite) -> bytes:
    """Format a number without an exponent, with at most 17 decimals and no trailing zeros."""
    scaled = _nearest(abs(value.mantissa) * _SCALE, 1, value.exponent)
    whole, part = divmod(scaled, _SCALE)
    text = b"-" + _decimal(whole) if value.mantissa < 0 and scaled else _decimal(whole)
    return text + (b".%017d" % part).rstrip(b"0") if part else text


def _whole(digits: bytes) -> int:
    if len(digits) <= _PIECE:
        return int(digits)
    value = 0
    for start in range(0, len(digits), _PIECE):
        piece = digits[start : start + _PIECE]
        value = value * 10 ** len(piece) + int(piece)
    return value


def _decimal(value: int) -> bytes:
    text = b""
    while value >= _PIECE_POWER:
        value, part = divmod(value, _PIECE_POWER)
        text = (b"%d" % part).zfill(_PIECE) + text
    return b"%d" % value + text


def _round(numerator: int, denominator: int, exponent: int) -> Finite:
    """Round `numerator / denominator * 2**exponent` to a 64-bit mantissa."""
    bits = numerator.bit_length() - denominator.bit_length()
    if denominator == 1 and bits < _MANTISSA_BITS and exponent >= _EXPONENT_MIN:
        return Finite(numerator, exponent)
    last = max(_EXPONENT_MIN, exponent + bits - _MANTISSA_BITS)
    mantissa = _nearest(numerator, denominator, exponent - last)
    if mantissa.bit_length() > _MANTISSA_BITS:
        last += 1
        mantissa = _nearest(numerator, denominator, exponent - last)
    return Finite(mantissa, last)


def _nearest(numerator: int, denominator: int, exponent: int) -> int:
    """Round `numerator / denominator * 2**exponent` to an integer, ties to even."""
    if exponent < 0:
        denominator <<= -exponent
    else:
        numerator <<= exponent
    quotient, rest = divmod(numerator, denominator)
    return quotient + 1 if 2 * rest + (quotient & 1) > denominator else quotient
