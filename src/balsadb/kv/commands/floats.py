"""Arithmetic for INCRBYFLOAT that matches Redis and gives the same result on every machine.

Redis uses `long double`, which has a 64-bit mantissa on x86. Replicas may run on different CPUs, so this
module emulates it with exact integer arithmetic (rule S4).
"""

from __future__ import annotations

import re
from fractions import Fraction
from typing import Final

_TEXT_BYTES_MAX: Final = 8_192
"""Maximum length of a number's text. It is more than the length of any result of INCRBYFLOAT."""
_PIECE: Final = 640
"""Digits converted between int and str at a time. Python's limit on such conversions can be set this low."""
_MANTISSA_BITS: Final = 64
_EXPONENT_MIN: Final = -16_445
"""The exponent of the least significant bit of the smallest subnormal x86 `long double`."""
_LIMIT: Final = 1 << 16_384
"""The smallest magnitude that overflows to infinity."""
_POWER_MAX: Final = 6_000
"""A number with a greater decimal exponent is far out of range, and is rejected without being computed."""
_POWER_BYTES_MAX: Final = 20
_DIGITS: Final = 17
_NUMBER: Final = re.compile(rb"([+-]?)(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d+))?")
_HEX: Final = re.compile(rb"([+-]?)0[xX]([0-9a-fA-F]*)(?:\.([0-9a-fA-F]*))?(?:[pP]([+-]?\d+))?")
_INFINITE: Final = re.compile(rb"[+-]?inf(?:inity)?", re.IGNORECASE)


class Infinite:
    """Infinity. It parses as a float, but INCRBYFLOAT returns an error rather than store it."""


INFINITE: Final = Infinite()


def parse_float(text: bytes) -> Fraction | Infinite | None:
    """Parse a decimal or hexadecimal float; None if it is invalid."""
    if not 0 < len(text) <= _TEXT_BYTES_MAX:
        return None
    if _INFINITE.fullmatch(text):
        return INFINITE
    hexadecimal = True
    found = _HEX.fullmatch(text)
    if found is None:
        hexadecimal, found = False, _NUMBER.fullmatch(text)
    if found is None:
        return None
    sign, whole, part, power = found.groups()
    digits = whole + (part or b"")
    if not digits:
        return None
    mantissa = int(digits, 16) if hexadecimal else _whole(digits)
    if not mantissa:
        return Fraction(0)
    if power is not None and len(power) > _POWER_BYTES_MAX:
        return None
    exponent = int(power or b"0")
    shift = len(part or b"")
    if hexadecimal:
        exponent -= 4 * shift
        if abs(exponent) > 4 * _POWER_MAX:
            return None
        value = Fraction(mantissa) * Fraction(2) ** exponent
    else:
        exponent -= shift
        if abs(exponent) > _POWER_MAX + len(digits):
            return None
        value = Fraction(mantissa) * Fraction(10) ** exponent
    rounded = _round(value)
    if not rounded or rounded >= _LIMIT:
        return None  # Redis rejects what strtold reports as out of range
    return -rounded if sign == b"-" else rounded


def add_floats(first: Fraction, second: Fraction) -> Fraction | Infinite:
    """Return the sum, rounded as `long double` addition does."""
    total = first + second
    rounded = _round(abs(total))
    if rounded >= _LIMIT:
        return INFINITE
    return -rounded if total < 0 else rounded


def format_float(value: Fraction) -> bytes:
    """Format a number without an exponent, with at most 17 decimals and no trailing zeros."""
    scaled = round(abs(value) * 10**_DIGITS)
    whole, part = divmod(scaled, 10**_DIGITS)
    text = b"-" if value < 0 and scaled else b""
    text += _decimal(whole)
    return text + b"." + (b"%017d" % part).rstrip(b"0") if part else text


def _whole(digits: bytes) -> int:
    value = 0
    for start in range(0, len(digits), _PIECE):
        piece = digits[start : start + _PIECE]
        value = value * 10 ** len(piece) + int(piece)
    return value


def _decimal(value: int) -> bytes:
    parts: list[bytes] = []
    while value >= 10**_PIECE:
        value, part = divmod(value, 10**_PIECE)
        parts.append(b"%0*d" % (_PIECE, part))
    return b"%d" % value + b"".join(reversed(parts))


def _round(value: Fraction) -> Fraction:
    """Round a non-negative number to a 64-bit mantissa, ties to even."""
    if not value:
        return value
    numerator, denominator = value.numerator, value.denominator
    exponent = max(_EXPONENT_MIN, numerator.bit_length() - denominator.bit_length() - _MANTISSA_BITS)
    mantissa = round(value / Fraction(2) ** exponent)
    if mantissa.bit_length() > _MANTISSA_BITS:
        exponent += 1
        mantissa = round(value / Fraction(2) ** exponent)
    return mantissa * Fraction(2) ** exponent
