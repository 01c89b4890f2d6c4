"""The values in the rows of an aggregation."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from math import isnan
from typing import Any, Final

from balsadb.kv.protocol.scores import parse_score
from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.replies.content import number_text
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import derive
from balsadb.protocol.reply import Reply

type Value = "float | bytes | Items | None"
type Values = dict[bytes, Value]
"""A row, by property."""

MEMORY_BYTES_MAX: Final = 256 * 1024 * 1024
"""The limit on what one aggregation holds: its groups, the rows that it sorts, and its result."""
ITEMS_MAX: Final = 500_000
"""The most values of a list."""
_VALUE_BYTES: Final = 64
_RESERVED_AHEAD: Final = 16 * 1024


class Items(tuple[Value, ...]):
    """A list of values."""

    @cached_property
    def size(self) -> int:
        """See `size_of`."""
        return size_of(self)


def items_of(values: list[Value], meter: WorkMeter) -> Items:
    """Return a list of values, which is measured in slices."""
    items = Items(values)
    items.size = _VALUE_BYTES + sum(derive(meter, values, lambda some: [size_of(some) - _VALUE_BYTES]))
    return items


class Loaded(float):
    """A number of a document, which is shown as it is written there."""

    __slots__ = ("text",)
    text: bytes


def loaded(text: bytes) -> Value:
    """Return the value of a document's text that should be a number."""
    if (number := parse_score(text)) is None:
        return text
    found = Loaded(number)
    found.text = text
    return found


def as_number(value: Value) -> float | None:
    """Return a number, or a string as one; None for all else. As in Redis, an empty string is 0."""
    if isinstance(value, bytes):
        return parse_score(value or b"0")
    return value if isinstance(value, float) else None


def number_of(value: Value) -> float:
    """Like `as_number`, but raise CommandFailed."""
    if (number := as_number(value)) is None:
        raise search_error(b"ERR Could not convert value to a number")
    return number


def text_of(value: Value) -> bytes:
    """Return a string, or a number as one. Raises CommandFailed for all else."""
    if isinstance(value, float):
        return value.text if isinstance(value, Loaded) else number_text(value)
    if not isinstance(value, bytes):
        raise search_error(b"ERR Could not convert value to a string")
    return value


def shown(value: Value, meter: WorkMeter) -> Reply:
    """Return a value as a reply has it."""
    if isinstance(value, tuple):
        meter.reserve(value.size)
        return derive(meter, list(value), lambda some: [shown(one, meter) for one in some])
    return None if value is None else text_of(value)


def order_of(value: Value) -> tuple[int, Any]:
    """Return what sorts and groups values: numbers come before strings, and those before lists and null."""
    if isinstance(value, float):
        return (1, 0) if isnan(value) else (0, value)
    if isinstance(value, tuple):
        return 3, tuple(map(order_of, value))
    return (4, 0) if value is None else (2, value)


def size_of(values: Iterable[Value]) -> int:
    """Estimate the bytes of values in memory."""
    return _VALUE_BYTES + sum(
        _VALUE_BYTES + len(one)
        if isinstance(one, bytes)
        else one.size
        if isinstance(one, tuple)
        else _VALUE_BYTES
        for one in values
    )


class Memory:
    """Counts what an aggregation holds, and reserves the most that this has been."""

    def __init__(self, meter: WorkMeter) -> None:
        self._meter = meter
        self._reserved = 0
        self._size = 0

    def add(self, size: int) -> None:
        """Count bytes, or uncount them. Raises CommandFailed beyond the limit."""
        self._size += size
        self.check(0)

    def check(self, size: int) -> None:
        """Raise CommandFailed unless there is room for more bytes."""
        if self._size + size > MEMORY_BYTES_MAX:
            text = b"ERR an aggregation may hold %d bytes; narrow its query, load less or add a LIMIT"
            raise search_error(text % MEMORY_BYTES_MAX)
        if (lacking := self._size + size - self._reserved) > 0:
            self._reserved += lacking + _RESERVED_AHEAD
            self._meter.reserve(lacking + _RESERVED_AHEAD)
