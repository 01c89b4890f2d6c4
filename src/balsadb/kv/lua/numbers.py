"""Numbers as texts and as integers of C, and texts as numbers."""

from __future__ import annotations

import math
import re
from typing import Final

from balsadb.kv.lua.values import Again, Value

COUNTED: Final[tuple[Value, ...]] = tuple(map(float, range(1, 1025)))
"""The first numbers, for arrays and loops."""
_TEXTS_KEPT: Final = 1025
_TEXTS: Final = [b"%d" % number for number in range(_TEXTS_KEPT)]
_DIGITS_MAX: Final = 15
"""A whole number of so many digits is exact."""
_ZERO: Final = 0x30
_UNDERSCORE: Final = 0x5F
_WHOLE: Final = 2.0**62
"""Whole numbers up to here become commands' words without an exponent."""
_NOT_A_NUMBER: Final = b"-nan"
"""As Redis writes 0/0 on the usual processors. The sign tells nothing, and differs between processors."""
_NUMBER_BYTES_MAX: Final = 1_000
"""A longer text is none, whatever it says: to read it would take long."""
_HEXADECIMAL: Final = re.compile(
    rb"\s*([+-]?0[xX](?:[0-9a-fA-F]+\.?[0-9a-fA-F]*|\.[0-9a-fA-F]+)(?:[pP][+-]?\d+)?)\s*"
)


def number_text(number: Value) -> bytes:
    """Return a number as Lua writes it: with up to 14 digits. Raises TypeError for anything else."""
    if not isinstance(number, float):
        raise Again
    if 1.0 <= number < _TEXTS_KEPT and number == float(int(number)):
        return _TEXTS[int(number)]
    return b"%.14g" % number if number == number else _NOT_A_NUMBER


def number_word(number: float) -> bytes:
    """Return a number as a word of a command."""
    if not -_WHOLE <= number <= _WHOLE or number != float(int(number)):
        return shortest(number)
    whole = int(number)
    return _TEXTS[whole] if 0 <= whole < _TEXTS_KEPT else b"%d" % whole


def parse_number(text: bytes) -> float | None:
    """Return the number that a text stands for, or None. As in C, a text ends at its first NUL."""
    if len(text) > _NUMBER_BYTES_MAX:
        return None
    if 0 < len(text) <= _DIGITS_MAX:
        whole = 0
        for digit in text:
            if not _ZERO <= digit <= _ZERO + 9:
                break
            whole = 10 * whole + digit - _ZERO
        else:
            return float(whole)
    try:
        return float(text) if _UNDERSCORE not in text else None
    except ValueError:
        pass
    if b"\0" in text:
        return parse_number(text.partition(b"\0")[0])
    found = _HEXADECIMAL.fullmatch(text)
    if found is None:
        return None
    try:
        return float.fromhex(found[1].decode())
    except OverflowError:
        return float("-inf" if found[1].startswith(b"-") else "inf")


def to_number(value: Value) -> float | None:
    """Return a number, or what a text stands for, or None."""
    if type(value) is float:
        return value
    return parse_number(value) if type(value) is bytes else None


def number_of(text: Value) -> float:
    """Return the number that a string stands for."""
    number = parse_number(text) if isinstance(text, bytes) else None
    if number is None:
        raise Again
    return number


def to_string(value: Value) -> bytes | None:
    """Return a string, or the text of a number, or None."""
    if type(value) is bytes:
        return value
    return number_text(value) if type(value) is float else None


_LONG: Final = 2.0**63


def to_long(number: float) -> int:
    """Return what C makes of a number: 64 bits without the fraction, the lowest ones if it does not fit."""
    return int(number) if -_LONG <= number < _LONG else -(1 << 63)


def to_natural(number: float) -> int:
    """Return what C makes of a number that shall have no sign."""
    if not number >= _LONG:
        return to_long(number) % (1 << 64)
    return int(number) if number < 2 * _LONG else 0


def to_int(number: float) -> int:
    """Return the lower 32 bits of that, with their sign."""
    return ((to_long(number) + (1 << 31)) & 0xFFFFFFFF) - (1 << 31)


_PLAIN_EXPONENTS: Final = 7
"""Zeros that are written out before a number gets an exponent."""


def shortest(number: float) -> bytes:
    """Return the shortest text that stands for a number, written as Redis 7.4 does."""
    if not math.isfinite(number):
        return b"nan" if number != number else b"inf" if number > 0 else b"-inf"
    if not number:
        return b"-0" if math.copysign(1.0, number) < 0 else b"0"
    text = repr(number)
    if "e" not in text:
        point = text.find(".")
        if len(text) - point <= _PLAIN_EXPONENTS or 1.0 <= number < 1e4:
            return text.removesuffix(".0").encode()
        if number >= 1e4:  # as the time in seconds is, with its fraction
            return f"{text[0]}.{text[1:point]}{text[point + 1 :]}e+{point - 1}".encode()
    text, _, power = text.removeprefix("-").partition("e")
    whole, _, part = text.partition(".")
    digits = (whole + part).rstrip("0")
    # Behind the last digit; negative if the point is before it.
    zeros = int(power or 0) + len(whole) - len(digits)
    digits = digits.lstrip("0")
    exponent = abs(zeros + len(digits) - 1)
    if zeros >= 0 and exponent < len(digits) + _PLAIN_EXPONENTS:
        text = digits + "0" * zeros
    elif zeros < 0 and (zeros > -_PLAIN_EXPONENTS or exponent < 4):
        point = len(digits) + zeros
        text = f"{digits[:point]}.{digits[point:]}" if point > 0 else f"0.{'0' * -point}{digits}"
    else:
        part = f".{digits[1:]}" if len(digits) > 1 else ""
        text = f"{digits[0]}{part}e{'+' if zeros + len(digits) > 0 else '-'}{exponent}"
    return f"{'-' if number < 0 else ''}{text}".encode()
