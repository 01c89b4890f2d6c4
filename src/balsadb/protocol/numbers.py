"""Parsing of integer arguments."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from balsadb.protocol.limits import DATABASES, SEQUENCE_MAX

if TYPE_CHECKING:
    from mypy_extensions import i64

INTEGER_MIN: Final = -(2**63)
INTEGER_MAX: Final = 2**63 - 1
_TEXT_BYTES_MAX: Final = 20
"""Length of the longest 64-bit integer with its sign."""
_SHORT_BYTES_MAX: Final = 18
"""A number with at most this many digits always fits in 64 bits. Compiled code parses it digit by digit,
which is four times as fast as int(). For the interpreter, int() is faster."""
_ZERO: Final = 0x30
_NINE: Final = 0x39
_SMALL: Final = 2**61
"""The bound that `fits` tries first. Unlike the 64-bit bounds, it is an unboxed integer in mypyc, so
comparing with it is fast."""


def fits(number: int) -> bool:
    """Tell whether a number fits in a signed 64-bit integer."""
    return -_SMALL <= number <= _SMALL or INTEGER_MIN <= number <= INTEGER_MAX


_IS_INTERPRETED: Final = hasattr(fits, "__code__")


def sequence_number(text: bytes) -> int:
    """Parse a session's sequence number; return 0 if it is not a valid one."""
    if _IS_INTERPRETED and len(text) <= _SHORT_BYTES_MAX and text.isdigit() and text[0] != _ZERO:
        return int(text)
    number = integer(text) or 0
    return number if number > 0 and (number <= _SMALL or number <= SEQUENCE_MAX) else 0


def is_database(text: bytes) -> bool:
    """Tell whether SELECT takes this argument."""
    number = integer(text)
    return number is not None and 0 <= number < DATABASES


def integer(text: bytes) -> int | None:
    """Parse a 64-bit integer in canonical decimal form; return None for anything else.

    Python's int() would also take `+5`, `05`, ` 5`, `1_0` and thousands of digits.
    """
    size = len(text)
    if 0 < size <= _SHORT_BYTES_MAX and (size == 1 or text[0] != _ZERO):
        if _IS_INTERPRETED and text.isdigit():
            return int(text)
        value: i64 = 0
        for place in range(size):
            digit: i64 = text[place]
            if not _ZERO <= digit <= _NINE:
                break
            value = 10 * value + digit - _ZERO
        else:
            return value
    if size > _TEXT_BYTES_MAX:
        return None
    digits = text[1:] if text[:1] == b"-" else text
    if not digits.isdigit() or (digits[:1] == b"0" and text != b"0"):
        return None
    long = int(text)
    return long if INTEGER_MIN <= long <= INTEGER_MAX else None
