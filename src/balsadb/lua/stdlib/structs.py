"""The `struct` library: packs and unpacks numbers and strings in C's binary layouts."""

from __future__ import annotations

import math
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from balsadb.lua.runtime.failure import bad_argument, error
from balsadb.lua.runtime.holders import building
from balsadb.lua.runtime.numbers import to_long, to_unsigned
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import ABSENT, Value
from balsadb.lua.stdlib import arguments

_SIZES: Final = {b"b": 1, b"h": 2, b"l": 8, b"t": 8, b"f": 4, b"d": 8, b"x": 1}
_INTEGERS: Final = b"bBhHlLTiI"
_INTEGER_BYTES_MAX: Final = 32
_INT_BYTES: Final = 4
_ALIGNMENT: Final = 8
_INT_MAX: Final = 2**31 - 1
_ITEM_STEPS: Final = 30
_CHARACTER_STEPS: Final = 6
"""Steps charged for each character of a format string."""


class _Item(NamedTuple):
    """One item of a format string."""

    kind: bytes
    size: int
    padding: int
    """Alignment bytes before the item."""
    order: str


class _Format:
    """Parses a format string. The caller advances `position`, the byte offset of the next item."""

    def __init__(self, run: Run, text: bytes) -> None:
        run.surcharge(_CHARACTER_STEPS * len(text))
        self._run = run
        self._text = text.partition(b"\0")[0]
        self._at = 0
        self.position = 0

    def items(self) -> Iterator[_Item]:
        order, alignment = "<", 1
        while self._at < len(self._text):
            self._run.tick()
            kind = self._text[self._at : self._at + 1]
            self._at += 1
            size = self._size(kind)
            if kind in b" <>!":
                order = {b"<": "<", b">": ">"}.get(kind, order)
                if kind == b"!":
                    alignment = self._number(_ALIGNMENT)
                    if alignment <= 0 or alignment & (alignment - 1):
                        raise error(b"alignment %d is not a power of 2" % alignment)
                continue
            if kind not in b"bBhHlLTiIfdxcs":
                raise bad_argument(1, b"invalid format option '%b'" % kind)
            unit = min(size, alignment) if kind != b"c" else 0
            padding = (unit - (self.position & (unit - 1))) & (unit - 1) if unit else 0
            self.position += padding
            yield _Item(kind, size, padding, order)

    def _number(self, default: int) -> int:
        start = self._at
        while self._text[self._at : self._at + 1].isdigit():
            self._run.tick()
            self._at += 1
        number = int(self._text[start : self._at][:20] or default)
        if number > _INT_MAX:
            raise error(b"integral size overflow")
        return number

    def _size(self, kind: bytes) -> int:
        if kind == b"c":
            return self._number(1)
        if kind in b"iI":
            size = self._number(_INT_BYTES)
            if size > _INTEGER_BYTES_MAX:
                raise error(b"integral size %d is larger than limit of %d" % (size, _INTEGER_BYTES_MAX))
            return size
        return _SIZES.get(kind.lower() if kind in _INTEGERS else kind, 0)


def _integer(number: float, size: int, order: str) -> bytes:
    """Encode a number as an integer of `size` bytes, truncated or zero-extended from 64 bits."""
    data = to_unsigned(number).to_bytes(8, "little")[:size].ljust(size, b"\0")
    return data if order == "<" else data[::-1]


def _single(number: float, order: str) -> bytes:
    try:
        return struct.pack(f"{order}f", number)
    except OverflowError:
        return struct.pack(f"{order}f", math.copysign(math.inf, number))


@building
def pack(run: Run, format_: Value = ABSENT, *values: Value) -> Value:
    reader = _Format(run, arguments.string(1, format_))
    start_bytes = run.allocated  # noqa: F841
    parts: list[bytes] = []
    position = 2
    for kind, size, padding, order in reader.items():
        parts.append(b"\0" * padding)
        if kind == b"x":
            parts.append(b"\0")
        else:
            value = values[position - 2] if position - 2 < len(values) else None
            if kind in b"cs":
                text = arguments.string(position, value)
                size = size or len(text)
                if len(text) < size:
                    raise bad_argument(position + 1, b"string too short")
                parts.append(text[:size] + b"\0" * (kind == b"s"))
            elif kind in b"fd":
                number = arguments.number(position, value)
                if number != number:
                    number = -math.nan  # pack one fixed NaN, since its sign varies by CPU (rule S4)
                parts.append(_single(number, order) if kind == b"f" else struct.pack(f"{order}d", number))
            else:
                parts.append(_integer(arguments.number(position, value), size, order))
            position += 1
        reader.position += len(parts[-1])
        run.spend(_ITEM_STEPS)
        run.spend_bytes(len(parts[-1]))
    return b"".join(parts)


@building
def unpack(
    run: Run, format_: Value = ABSENT, text: Value = ABSENT, start: Value = ABSENT, *_: Value
) -> Value:
    reader, data = _Format(run, arguments.string(1, format_)), arguments.string(2, text)
    reader.position = arguments.long(3, start, 1) - 1
    if reader.position < 0:
        raise bad_argument(3, b"offset must be 1 or greater")
    start_bytes = run.allocated  # noqa: F841
    found: list[Value] = []
    for kind, size, _padding, order in reader.items():
        run.spend(_ITEM_STEPS)
        place = reader.position
        if place + size > len(data):
            raise bad_argument(2, b"data string too short")
        if kind == b"c" and not size:
            if not found or type(found[-1]) is not float:
                raise error(b"format 'c0' needs a previous size")
            size = to_long(found.pop())
            if size < 0 or place + size > len(data):
                raise bad_argument(2, b"data string too short")
        if kind == b"s":
            end = data.find(b"\0", place)
            if end < 0:
                raise error(b"unfinished string in data")
            size = end - place + 1
            found.append(data[place:end])
        elif kind == b"c":
            found.append(data[place : place + size])
        elif kind in b"fd":
            found += struct.unpack_from(f"{order}{kind.decode()}", data, place)
        elif kind != b"x":
            found.append(_number(data[place : place + size], kind.islower(), order))
        run.spend_bytes(size)
        reader.position = place + size
    return (*found, float(reader.position + 1))


def _number(data: bytes, signed: bool, order: str) -> float:
    low = data[:8] if order == "<" else data[-8:]
    return float(int.from_bytes(low, "little" if order == "<" else "big", signed=signed))


def size(run: Run, format_: Value = ABSENT, *_: Value) -> Value:
    reader = _Format(run, arguments.string(1, format_))
    for kind, length, _padding, _order in reader.items():
        run.spend(_ITEM_STEPS)
        if kind == b"s":
            raise bad_argument(1, b"option 's' has no fixed size")
        if kind == b"c" and not length:
            raise bad_argument(1, b"option 'c0' has no fixed size")
        reader.position += length
    return float(reader.position)


FUNCTIONS: Final = {b"pack": pack, b"size": size, b"unpack": unpack}
