"""The operators and functions of expressions. Each is given no null, unless it is in `TAKE_NULL`."""

from __future__ import annotations

import math
import operator
import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.indexes.terms import parse_place
from balsadb.kv.search.replies.aggregation.values import Items, Value, as_number, number_of, order_of, text_of
from balsadb.kv.types.sphere import distance

STRING_BYTES_MAX: Final = 16 * 1024 * 1024
PIECES_MAX: Final = 65_536
"""Limits on a string that a function makes, and on the results of `split`."""
_DAY: Final = 86_400
_SECONDS_MAX: Final = 253_402_300_800
_DIRECTIVE: Final = re.compile(rb"%(.?)", re.DOTALL)
_OLDER_LETTERS: Final = re.compile(
    "[^\u019b\u0264\u1c89\u1c8a\ua7cb-\ua7cd\ua7da-\ua7dc\U00010d50-\U00010d85]+"
)
"""All but the letters that have another case only in a newer Unicode than that of Python 3.11."""


def is_true(value: Value) -> bool:
    """Tell whether FILTER lets a value pass."""
    return bool(value)


def _arithmetic(function: Callable[..., float]) -> Callable[..., Value]:
    """Wrap a function of numbers, whose failures are NaN or infinite as in C."""

    def run(*values: Value) -> float:
        try:
            return float(function(*map(number_of, values)))
        except OverflowError:
            return math.inf
        except ValueError:
            return math.nan

    return run


def _mathematical(function: Callable[[float], float]) -> Callable[[Value], Value]:
    run = _arithmetic(function)
    return lambda value: math.nan if as_number(value) is None else run(value)


def _divide(one: float, other: float) -> float:
    return one / other if other else math.nan


def _power(base: float, exponent: float) -> float:
    return math.inf if not base and exponent < 0 else math.pow(base, exponent)


def _rounding(function: Callable[[float], int]) -> Callable[..., Value]:
    return _mathematical(lambda number: function(number) if math.isfinite(number) else number)


def _logarithm(function: Callable[[float], float]) -> Callable[..., Value]:
    return _mathematical(lambda number: function(number) if number else -math.inf)


def _comparison(compare: Callable[[Any, Any], bool]) -> Callable[[Value, Value], Value]:
    def run(one: Value, other: Value) -> float:
        if one is None or other is None:
            return float(compare in (operator.eq, operator.ne) and compare(one, other))
        if isinstance(one, float) or isinstance(other, float):
            if compare in (operator.eq, operator.ne):
                return float(compare(as_number(one), as_number(other)))
            return float(compare(number_of(one), number_of(other)))
        return float(compare(order_of(one), order_of(other)))

    return run


OPERATORS: Final[dict[bytes, Callable[..., Value]]] = {
    b"+": _arithmetic(operator.add),
    b"-": _arithmetic(operator.sub),
    b"*": _arithmetic(operator.mul),
    b"/": _arithmetic(_divide),
    b"%": _arithmetic(math.fmod),
    b"^": _arithmetic(_power),
}
COMPARISONS: Final = {
    b"==": _comparison(operator.eq),
    b"!=": _comparison(operator.ne),
    b"<": _comparison(operator.lt),
    b"<=": _comparison(operator.le),
    b">": _comparison(operator.gt),
    b">=": _comparison(operator.ge),
}

# ---------------------------------------------------------------------- strings


def _integer(value: Value) -> int:
    number = number_of(value)
    return 0 if math.isnan(number) else int(max(-(2.0**62), min(2.0**62, number)))


def _substring(value: Value, offset: Value, count: Value) -> bytes:
    text, start, length = text_of(value), _integer(offset), _integer(count)
    rest = text[start:] if start >= -len(text) else b""
    return rest[: length if length >= 0 else max(0, len(rest) + length)]


def _of_letters(change: Callable[[str], str]) -> Callable[[Value], Value]:
    def run(value: Value) -> Value:
        if not isinstance(value, bytes):
            return None
        _check_string(len(value))
        text = _OLDER_LETTERS.sub(lambda found: change(found[0]), value.decode(errors="surrogateescape"))
        return text.encode(errors="surrogateescape")

    return run


def _check_string(size: int) -> None:
    if size > STRING_BYTES_MAX:
        raise search_error(b"ERR an expression may make a string of %d bytes" % STRING_BYTES_MAX)


def _filled(template: bytes, fill: Callable[[bytes], bytes]) -> bytes:
    size = len(template)

    def replace(directive: re.Match[bytes]) -> bytes:
        nonlocal size
        text = b"%" if directive[1] == b"%" else fill(directive[1])
        _check_string(size := size + len(text))
        return text

    if template.count(b"%") > PIECES_MAX:
        raise search_error(b"ERR a format may have %d directives" % PIECES_MAX)
    return _DIRECTIVE.sub(replace, template)


def _format(template: Value, *values: Value) -> bytes:
    left = list(values[::-1])

    def fill(letter: bytes) -> bytes:
        if letter != b"s" or not left:
            raise search_error(b"ERR format takes only the directive s, each with an argument")
        return b"(null)" if (value := left.pop()) is None else text_of(value)

    return _filled(text_of(template), fill)


def _split(value: Value, separators: Value = b",", stripped: Value = b" ") -> Value:
    text, marks = text_of(value), bytes(set(text_of(separators)))
    pieces = (
        text.translate(bytes.maketrans(marks, marks[:1] * len(marks))).split(marks[:1], PIECES_MAX)
        if marks
        else [text]
    )
    if len(pieces) > PIECES_MAX:
        raise search_error(b"ERR split may return %d strings" % PIECES_MAX)
    ends = bytes(set(text_of(stripped)))
    return Items(kept for piece in pieces if (kept := piece.strip(ends)))


# ---------------------------------------------------------------------- times and places


class _Time(NamedTuple):
    """A time in UTC."""

    seconds: int
    year: int
    month: int
    day: int
    day_of_year: int
    """The month and both days count from 0."""


def _of_time(function: Callable[..., float | bytes]) -> Callable[..., Value]:
    def run(value: Value, *others: Value) -> Value:
        seconds = as_number(value)
        if seconds is None or not 0 <= seconds < _SECONDS_MAX:
            return None
        days = int(seconds) // _DAY
        year = 1970 + days // 366
        while _first_day(year + 1) <= days:
            year += 1
        day = day_of_year = days - _first_day(year)
        lengths, month = (31, _first_day(year + 1) - _first_day(year) - 337, *(31, 30, 31, 30, 31) * 2), 0
        while day >= lengths[month]:
            day, month = day - lengths[month], month + 1
        found = function(_Time(int(seconds), year, month, day, day_of_year), *others)
        return found if isinstance(found, bytes) else float(found)

    return run


def _first_day(year: int) -> int:
    """Return the days from 1970 until a year begins."""
    return 365 * (year - 1970) + (year - 1) // 4 - (year - 1) // 100 + (year - 1) // 400 - 477


def _time_text(time: _Time, template: Value = b"%FT%TZ") -> bytes:
    numbers = (
        time.month + 1,
        time.day + 1,
        time.seconds // 3_600 % 24,
        time.seconds // 60 % 60,
        time.seconds % 60,
    )
    parts = {bytes([letter]): b"%02d" % number for letter, number in zip(b"mdHMS", numbers, strict=True)}
    parts[b"Y"], parts[b"T"] = b"%d" % time.year, b"%02d:%02d:%02d" % numbers[2:]
    parts[b"F"] = b"%d-%02d-%02d" % (time.year, *numbers[:2])

    def fill(letter: bytes) -> bytes:
        if letter not in parts:
            raise search_error(b"ERR timefmt's directive '%b' is unknown or not supported here", letter)
        return parts[letter]

    return _filled(text_of(template), fill)


def _geodistance(*values: Value) -> Value:
    words = b",".join([text_of(value)[:256] for value in values]).split(b",")
    if len(words) != 4:
        return None
    one, other = (
        parse_place(words[0].strip(), words[1].strip()),
        parse_place(words[2].strip(), words[3].strip()),
    )
    return None if one is None or other is None else round(distance(*one, *other), 2)


FUNCTIONS: Final[dict[bytes, tuple[Callable[..., Value], int, int]]] = {
    b"abs": (_mathematical(abs), 1, 1),
    b"ceil": (_rounding(math.ceil), 1, 1),
    b"floor": (_rounding(math.floor), 1, 1),
    b"exp": (_mathematical(math.exp), 1, 1),
    b"log": (_logarithm(math.log), 1, 1),
    b"log2": (_logarithm(math.log2), 1, 1),
    b"sqrt": (_mathematical(math.sqrt), 1, 1),
    b"to_number": (number_of, 1, 1),
    b"to_str": (text_of, 1, 1),
    b"exists": (lambda value: float(value is not None), 1, 1),
    b"case": (lambda test, one, other: one if is_true(test) else other, 3, 3),
    b"lower": (_of_letters(str.lower), 1, 1),
    b"upper": (_of_letters(str.upper), 1, 1),
    b"strlen": (lambda value: float(len(text_of(value))), 1, 1),
    b"startswith": (lambda value, start: float(text_of(value).startswith(text_of(start))), 2, 2),
    b"contains": (lambda value, part: float(text_of(value).count(text_of(part))), 2, 2),
    b"substr": (_substring, 3, 3),
    b"format": (_format, 1, PIECES_MAX),
    b"split": (_split, 1, 3),
    b"timefmt": (_of_time(_time_text), 1, 2),
    b"minute": (_of_time(lambda time: time.seconds // 60 * 60), 1, 1),
    b"hour": (_of_time(lambda time: time.seconds // 3_600 * 3_600), 1, 1),
    b"day": (_of_time(lambda time: time.seconds // _DAY * _DAY), 1, 1),
    b"month": (_of_time(lambda time: (time.seconds // _DAY - time.day) * _DAY), 1, 1),
    b"year": (_of_time(lambda time: time.year), 1, 1),
    b"dayofweek": (_of_time(lambda time: (time.seconds // _DAY + 4) % 7), 1, 1),
    b"dayofmonth": (_of_time(lambda time: time.day + 1), 1, 1),
    b"dayofyear": (_of_time(lambda time: time.day_of_year), 1, 1),
    b"monthofyear": (_of_time(lambda time: time.month), 1, 1),
    b"geodistance": (_geodistance, 2, 4),
}
"""Each with the least and the most arguments."""
TAKE_NULL: Final = b"exists", b"case", b"format"
