"""Numbers as texts and as integers of C, and texts as numbers."""

from __future__ import annotations

import re
from typing import Final

from balsadb.lua.runtime.values import Again, Value
from balsadb.util.doubles import format_whole, parse_plain, shortest

COUNTED: Final[tuple[Value, ...]] = tuple(map(float, range(1, 1025)))
"""The first numbers, for arrays and loops."""
_UNDERSCORE: Final = 0x5F
_NOT_A_NUMBER: Final = b"-nan"
"""As Redis writes 0/0 on the usual processors. The sign tells nothing, and differs between processors."""
_NUMBER_BYTES_MAX: Final = 1_000
"""A longer text is none, whatever it says: to read it would take long."""
_HEXADECIMAL: Final = re.compile(
    rb"\s*+([+-]?0[xX](?:[0-9a-fA-F]++\.?[0-9a-fA-F]*+|\.[0-9a-fA-F]++)(?:[pP][+-]?\d++)?)\s*+"
)


def number_at(place: int) -> Value:
    """Return a place from 1 on as a key: the very object that a table has, which it finds soonest."""
    return COUNTED[place - 1] if place <= len(COUNTED) else float(place)


def number_text(number: Value) -> bytes:
    """Return a number as Lua writes it: with up to 14 digits. Raises TypeError for anything else."""
    if not isinstance(number, float):
        raise Again
    if 1.0 <= number < 1e14 and (text := format_whole(number)) is not None:
        return text
    return b"%.14g" % number if number == number else _NOT_A_NUMBER


def number_word(number: float) -> bytes:
    """Return a number as a word of a command."""
    whole = format_whole(number)
    return shortest(number) if whole is None else whole


def parse_number(text: bytes) -> float | None:
    """Return the number that a text stands for, or None. As in C, a text ends at its first NUL."""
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
