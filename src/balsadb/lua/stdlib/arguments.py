"""Argument checks for library functions, with Lua's coercions and error messages."""

from __future__ import annotations

from types import FunctionType
from typing import Final

from balsadb.lua.runtime.failure import bad_argument, wrong_type
from balsadb.lua.runtime.numbers import number_text, parse_number, to_int, to_long
from balsadb.lua.runtime.values import ABSENT, TABLES, Function, Table, Value

_INT: Final = 2.0**31


def number(position: int, value: Value) -> float:
    """Check that an argument is a number or a numeric string, and return the number."""
    if type(value) is float:
        return value
    found = parse_number(value) if type(value) is bytes else None
    if found is None:
        raise wrong_type(position, b"number", value)
    return found


def long(position: int, value: Value, default: int | None = None) -> int:
    """Return a numeric argument as a 64-bit integer."""
    if type(value) is float:
        return to_long(value)
    if default is not None and (value is None or value is ABSENT):
        return default
    return to_long(number(position, value))


def integer(position: int, value: Value, default: int | None = None) -> int:
    """Return a numeric argument as a 32-bit integer."""
    if type(value) is float and -_INT <= value < _INT:
        return int(value)
    if default is not None and (value is None or value is ABSENT):
        return default
    return to_int(number(position, value))


def string(position: int, value: Value, default: bytes | None = None) -> bytes:
    """Check that an argument is a string or a number, and return it as a string."""
    if type(value) is bytes:
        return value
    if type(value) is float:
        return number_text(value)
    if default is not None and (value is None or value is ABSENT):
        return default
    raise wrong_type(position, b"string", value)


def table(position: int, value: Value) -> Table:
    """Check that an argument is a table, and return it."""
    if type(value) not in TABLES:
        raise wrong_type(position, b"table", value)
    found: Table = value
    return found


def given(position: int, value: Value) -> Value:
    """Check that an argument was passed, even if it is nil, and return it."""
    if value is ABSENT:
        raise bad_argument(position, b"value expected")
    return value


def function(position: int, value: Value) -> Function:
    """Check that an argument is a function, and return it."""
    if type(value) is not FunctionType:
        raise wrong_type(position, b"function", value)
    found: Function = value
    return found
