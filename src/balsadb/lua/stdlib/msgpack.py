"""`cmsgpack`: MessagePack."""

from __future__ import annotations

import math
import struct
from operator import eq
from typing import Final

from balsadb.lua.runtime.arrays import border, indexes, present_keys
from balsadb.lua.runtime.failure import bad_argument, error
from balsadb.lua.runtime.holders import building
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.text_builder import TextBuilder
from balsadb.lua.runtime.values import ABSENT, FALSE, TABLES, TRUE, Table, Value, get
from balsadb.lua.stdlib import arguments

_NESTING_MAX: Final = 16
"""Maximum nesting depth of packed tables. Deeper ones are packed as nil."""
_LONG: Final = 2.0**63


def _head(size: int, short: int, short_max: int, codes: tuple[int, ...]) -> bytes:
    """Return the MessagePack header of a string, array or map of this size."""
    if size <= short_max:
        return bytes([short | size])
    *_, two, four = codes
    if len(codes) == 3 and size < 1 << 8:
        return struct.pack(">BB", codes[0], size)
    return struct.pack(">BH", two, size) if size < 1 << 16 else struct.pack(">BI", four, size)


def _integer(number: int) -> bytes:
    if -32 <= number < 128:
        return struct.pack("b", number)
    signs = ">BB", ">BH", ">BI", ">BQ"
    for place, sign in enumerate(signs):
        bits = 8 << place
        if number >= 0 and number < 1 << bits:
            return struct.pack(sign, 0xCC + place, number)
        if number < 0 and number >= -(1 << (bits - 1)):
            return struct.pack(sign[:2] + sign[2].lower(), 0xD0 + place, number)
    raise ValueError(number)


def _number(number: float) -> bytes:
    if number.is_integer() and -_LONG <= number < _LONG:
        return _integer(int(number))
    try:
        single = struct.pack(">f", number)
    except OverflowError:
        single = b""
    if math.isinf(number) or (single and struct.unpack(">f", single)[0] == number):
        return b"\xca" + single
    return b"\xcb" + struct.pack(">d", number if number == number else -math.nan)


def _pack(run: Run, value: Value, parts: TextBuilder, level: int) -> None:
    run.spend(30)
    if type(value) is bytes:
        run.spend_bytes(len(value))
        parts.add(_head(len(value), 0xA0, 31, (0xD9, 0xDA, 0xDB)))
        parts.add(value)
    elif type(value) is float:
        parts.add(_number(value))
    elif value is TRUE or value is FALSE:
        parts.add(b"\xc3" if value is TRUE else b"\xc2")
    elif type(value) in TABLES and level < _NESTING_MAX:
        _pack_table(run, value, parts, level)
    else:
        parts.add(b"\xc0")


def _pack_table(run: Run, table: Table, parts: TextBuilder, level: int) -> None:
    run.spend(len(table))
    keys = present_keys(run, table)
    if all(map(eq, keys, indexes(run, len(keys)), strict=False)):
        size = border(table)
        parts.add(_head(size, 0x90, 15, (0xDC, 0xDD)))
        for number in range(1, size + 1):
            _pack(run, get(table, float(number)), parts, level + 1)
        return
    parts.add(_head(len(keys), 0x80, 15, (0xDE, 0xDF)))
    for key in keys:
        _pack(run, key, parts, level + 1)
        _pack(run, get(table, key), parts, level + 1)


@building
def pack(run: Run, *values: Value) -> Value:
    if not values:
        raise bad_argument(0, b"MessagePack pack needs input.")
    start_bytes = run.allocated  # noqa: F841
    parts = TextBuilder(run)
    for value in values:
        _pack(run, value, parts, 0)
    return parts.text()


class _Unpacker:
    """Decodes consecutive MessagePack values."""

    def __init__(self, run: Run, data: bytes, place: int) -> None:
        self.run = run
        self.data = data
        self.place = place

    def take(self, size: int) -> bytes:
        found = self.data[self.place : self.place + size]
        if len(found) < size:
            raise error(b"Missing bytes in input.")
        self.place += size
        return found

    def value(self) -> Value:
        """Return the next value."""
        self.run.spend(25)
        code = self.take(1)[0]
        if code < 0x80:
            return float(code)
        if code >= 0xE0:
            return float(code - 256)
        if code < 0x90:
            return self.table(2 * (code & 15), is_map=True)
        if code < 0xA0:
            return self.table(code & 15, is_map=False)
        if code < 0xC0:
            return self.take(code & 31)
        return self.longer(code)

    def longer(self, code: int) -> Value:
        """Decode a value whose first byte is only a type code, with no value or size packed into it."""
        match code:
            case 0xC0:
                return None
            case 0xC2 | 0xC3:
                return TRUE if code == 0xC3 else FALSE
            case 0xCA | 0xCB:
                sign, size = (">f", 4) if code == 0xCA else (">d", 8)
                number: float = struct.unpack(sign, self.take(size))[0]
                return number
            case 0xCC | 0xCD | 0xCE | 0xCF | 0xD0 | 0xD1 | 0xD2 | 0xD3:
                size = 1 << (code & 3)
                return float(int.from_bytes(self.take(size), signed=code >= 0xD0))
            case 0xD9 | 0xDA | 0xDB:
                text = self.take(int.from_bytes(self.take(1 << (code - 0xD9))))
                self.run.spend_bytes(len(text))
                return text
            case 0xDC | 0xDD | 0xDE | 0xDF:
                size = int.from_bytes(self.take(4 if code & 1 else 2))
                is_map = code >= 0xDE
                return self.table(size << is_map, is_map)
        raise error(b"Bad data format in input.")

    def table(self, size: int, is_map: bool) -> Table:
        """Decode `size` values into a table. A map has two values per entry."""
        self.run.enter()
        self.run.allocate_table(min(size, len(self.data)) >> is_map)
        table = Table()
        for number in range(1, size // 2 + 1 if is_map else size + 1):
            key = self.value() if is_map else float(number)
            item = self.value()
            if key is None or key != key:
                raise error(b"table index is nil" if key is None else b"table index is NaN")
            if item is not None:
                table[key] = item
        self.run.depth -= 1
        return table


@building
def _unpack(run: Run, value: Value, limit: int, start: int) -> Value:
    data = arguments.string(1, value)
    if start < 0 or limit < 0:
        raise error(b"Invalid request to unpack with offset of %d and limit of %d." % (start, len(data)))
    if start > len(data):
        raise error(b"Start offset %d greater than input length %d." % (start, len(data)))
    everything = not limit and not start
    reader = _Unpacker(run, data, start)
    start_bytes = run.allocated  # noqa: F841
    found: list[Value] = []
    while reader.place < len(data) and (everything or len(found) < limit):
        found.append(reader.value())
        if len(found) >= 8_000 - 2:
            raise error(
                b"stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)"
            )
    if everything:
        return tuple(found)
    return (-1.0 if reader.place == len(data) else float(reader.place), *found)


def unpack(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return _unpack(run, value, 0, 0)


def unpack_one(run: Run, value: Value = ABSENT, start: Value = ABSENT, *_: Value) -> Value:
    return _unpack(run, value, 1, arguments.long(2, start, 0))


def unpack_limit(
    run: Run, value: Value = ABSENT, limit: Value = ABSENT, start: Value = ABSENT, *_: Value
) -> Value:
    return _unpack(run, value, arguments.long(2, limit), arguments.long(3, start, 0))


FUNCTIONS: Final = {
    b"pack": pack,
    b"unpack": unpack,
    b"unpack_limit": unpack_limit,
    b"unpack_one": unpack_one,
}
VALUES: Final = {
    b"_NAME": b"cmsgpack",
    b"_VERSION": b"lua-cmsgpack 0.4.0",
    b"_DESCRIPTION": b"MessagePack C implementation for Lua",
}
