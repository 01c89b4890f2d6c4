"""Formats floats as Redis does, parses common ones without `float`, and adds them alike on every Python.

Scores and Lua numbers are mostly small integers, or timestamps in fractional seconds. In compiled code,
integer arithmetic converts those faster than `repr` and `float` do, with the same result.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from mypy_extensions import i64

_PLAIN_ZEROS: Final = 7
"""Limit on the padding zeros of decimal notation; beyond it, a number is written with an exponent."""
_MANTISSA_BITS: Final = 53
_EXACT_DIGITS: Final = 15
"""An integer with this many digits is exact as a double."""
_DIGITS_MAX: Final = 18
"""Any decimal integer with this many digits fits into a signed 64-bit integer."""
_WHOLE_MAX: Final = 2.0**62
"""Integral values up to this are formatted as integers."""
_ZERO: Final = 0x30
_POINT: Final = 0x2E
_KEPT: Final = 1_025
_TEXTS: Final = [b"%d" % number for number in range(_KEPT)]


def parse_plain(text: bytes) -> float:
    """Parse digits with at most one decimal point. Return -1.0 if the caller must use `float`."""
    if len(text) > _DIGITS_MAX:
        return -1.0
    whole: i64 = 0
    part: i64 = 0
    scale: i64 = 0
    for place in range(len(text)):
        byte: i64 = text[place]
        if byte == _POINT and not scale:
            scale = 1
        elif not _ZERO <= byte <= _ZERO + 9:
            return -1.0
        elif scale:
            part, scale = 10 * part + byte - _ZERO, 10 * scale
        else:
            whole = 10 * whole + byte - _ZERO
    if not scale:
        return float(whole) if 0 < len(text) <= _EXACT_DIGITS else -1.0
    if 1 < len(text) <= _EXACT_DIGITS:
        # Numerator and denominator are exact as doubles, so the quotient is correctly rounded.
        return float(whole * scale + part) / float(scale)
    if scale <= whole < 1 << _MANTISSA_BITS:
        # The division and the addition each round. The sum is still correctly rounded, because a decimal this
        # short is never so close to the midpoint of two doubles that the first rounding matters.
        return float(whole) + float(part) / float(scale)
    return -1.0


def format_whole(number: float) -> bytes | None:
    """Return the digits of an integral value within ±2^62, else None. Negative zero gives "0"."""
    if not -_WHOLE_MAX <= number <= _WHOLE_MAX:
        return None
    whole = int(number)
    if float(whole) != number:
        return None
    return _TEXTS[whole] if 0 <= whole < _KEPT else str(whole).encode()


def shortest(number: float) -> bytes:
    """Return the shortest text that reads back as the same number, in the form that Redis 7.4 gives it."""
    if math.isnan(number) or math.isinf(number):
        return b"nan" if math.isnan(number) else b"inf" if number > 0 else b"-inf"
    if math.copysign(1.0, number) < 0:
        return b"-" + shortest(-number)
    if (text := format_whole(number)) is not None:
        return text
    if 1 < number < _WHOLE_MAX:
        return _with_fraction(number)
    mantissa, _, power = repr(number).partition("e")
    whole, _, part = mantissa.partition(".")
    digits = (whole + part).rstrip("0")
    return _write(digits.lstrip("0").encode(), int(power or 0) + len(whole) - len(digits))


def _with_fraction(number: float) -> bytes:
    """Format a non-integral number above 1 with the fewest digits that identify it among all doubles.

    The algorithm is from Steele and White, "How to print floating-point numbers accurately".
    """
    bits: i64 = _MANTISSA_BITS + 1 - int(number).bit_length()
    one: i64 = 1 << bits
    digits: i64 = int(number)
    rest: i64 = int((number - float(digits)) * float(one))
    margin: i64 = 1
    places: i64 = 0
    while margin <= rest <= one - margin:
        rest *= 10
        margin *= 10
        places += 1
        digits = 10 * digits + (rest >> bits)
        rest &= one - 1
    if 2 * rest > one or (2 * rest == one and digits & 1):
        digits += 1
    return _write(str(digits).encode(), -places)


def _write(digits: bytes, exponent: int) -> bytes:
    """Format `digits` x 10^`exponent` in decimal or scientific notation, as Redis does."""
    count = len(digits)
    scientific = exponent + count - 1
    if exponent >= 0 and abs(scientific) < count + _PLAIN_ZEROS:
        return digits + b"0" * exponent
    if exponent < 0 and (exponent > -_PLAIN_ZEROS or abs(scientific) < 4):
        point = count + exponent
        return b"0." + b"0" * -point + digits if point <= 0 else digits[:point] + b"." + digits[point:]
    power = (b"e-" if scientific < 0 else b"e+") + _TEXTS[abs(scientific)]
    return digits[:1] + b"." + digits[1:] + power if count > 1 else digits + power
