"""Conversions between Lua numbers, strings and C integers."""

from __future__ import annotations

import re
from typing import Final

from balsadb.lua.runtime.values import NeedsSlowPath, Value
from balsadb.util.doubles import format_whole, parse_plain, shortest

COUNTED: Final[tuple[Value, ...]] = tuple(map(float, range(1, 1025)))
"""Preallocated floats from 1 to 1,024, for array keys and loop counters."""
_UNDERSCORE: Final = 0x5F
_NOT_A_NUMBER: Final = b"-nan"
"""The text of NaN, as Redis prints 0/0 on common CPUs. Every NaN is printed so, because its real sign differs
between CPUs."""
_NUMBER_BYTES_MAX: Final = 1_000
"""Longer strings are never converted to numbers, because parsing them would take too long."""
_HEXADECIMAL: Final = re.compile(
    rb"\s*+([+-]?0[xX](?:[0-9a-fA-F]++\.?[0-9a-fA-F]*+|\.[0-9a-fA-F]++)(?:[pP][+-]?\d++)?)\s*+"
)


def number_at(place: int) -> Value:
    """Return a 1-based index as a Lua table key (a float). Small ones are preallocated for faster lookups."""
    return COUNTED[place - 1] if place <= len(COUNTED) else float(place)


def number_text(number: Value) -> bytes:
    """Format a number as Lua does, with up to 14 digits. Raises TypeError for any other type."""
    if not isinstance(number, float):
        raise NeedsSlowPath
    if 1.0 <= number < 1e14 and (text := format_whole(number)) is not None:
        return text
    return b"%.14g" % number if number == number else _NOT_A_NUMBER


def number_argument(number: float) -> bytes:
    """Format a number as a command argument."""
    whole = format_whole(number)
    return shortest(number) if whole is None else whole


def parse_number(text: bytes) -> float | None:
    """Parse a string as a number, or return None. As in C, the string ends at its first NUL."""
    if len(text) > _NUMBER_BYTES_MAX:
        return None
    plain = parse_plain(text)
    if plain >= 0:
        return plain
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
    """Coerce a number or a numeric string to a number. Return None for anything else."""
    if type(value) is float:
        return value
    return parse_number(value) if type(value) is bytes else None


def number_of(text: Value) -> float:
    """Parse a numeric string on a fast path. Raises NeedsSlowPath for anything else."""
    number = parse_number(text) if isinstance(text, bytes) else None
    if number is None:
        raise NeedsSlowPath
    return number


def to_string(value: Value) -> bytes | None:
    """Coerce a string or a number to a string. Return None for anything else."""
    if type(value) is bytes:
        return value
    return number_text(value) if type(value) is float else None


_LONG: Final = 2.0**63


def to_long(number: float) -> int:
    """Cast a number to a signed 64-bit integer as C does: truncated, or the minimum value if out of range."""
    return int(number) if -_LONG <= number < _LONG else -(1 << 63)


def to_unsigned(number: float) -> int:
    """Cast a number to an unsigned 64-bit integer as C does."""
    if not number >= _LONG:
        return to_long(number) % (1 << 64)
    return int(number) if number < 2 * _LONG else 0


def to_int(number: float) -> int:
    """Return the low 32 bits of `to_long(number)` as a signed integer."""
    return ((to_long(number) + (1 << 31)) & 0xFFFFFFFF) - (1 << 31)
