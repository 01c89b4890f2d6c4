"""MessagePack decoding that gives the same result on every replica, for any input.

Fields that a later version has appended are skipped (docs/compatibility.md). msgspec skips them recursively,
so its nesting limit depends on the Python version and the caller's stack depth. Replicas with different
limits would diverge (rule S4), so this module enforces a fixed limit.
"""

from __future__ import annotations

from typing import Final

import msgspec

NESTING_MAX: Final = 32
"""Maximum nesting depth of arrays and maps. It is part of the format; BalsaDB writes only a few levels."""


class Decoder[T]:
    """Decodes values of one type."""

    __slots__ = ("_decode",)

    def __init__(self, type: type[T]) -> None:
        self._decode = msgspec.msgpack.Decoder(type).decode

    def decode(self, data: bytes) -> T:
        """Decode `data`. Raises MsgspecError for any invalid input."""
        if nests_deeply(data):
            raise msgspec.DecodeError(f"more than {NESTING_MAX} arrays or maps inside one another")
        try:
            return self._decode(data)
        except UnicodeDecodeError as error:
            raise msgspec.DecodeError(f"a text is not UTF-8: {error}") from error


_CONTAINERS: Final = bytes([*range(0x80, 0xA0), *range(0xDC, 0xE0)])
_NO_CONTAINERS: Final = bytes(set(range(256)) - set(_CONTAINERS))
_FIXED_BYTES: Final = dict(enumerate((4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17), start=0xCA))
"""Bytes that follow the type byte, for numbers and fixed-size extensions."""
_LENGTH_BYTES: Final = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xC7: 1, 0xC8: 2, 0xC9: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4}
"""Size of the length field after the type byte, for binary, extension and string values."""


def nests_deeply(data: bytes) -> bool:
    """Tell whether `data` nests arrays and maps deeper than `NESTING_MAX`."""
    if len(data.translate(None, _NO_CONTAINERS)) <= NESTING_MAX:
        # Fast path: `data` has too few bytes that could start an array or map to exceed `NESTING_MAX`.
        return False
    missing: list[int] = []  # for each open array or map, the number of items still to be read
    position, end = 0, len(data)
    while position < end:
        first = data[position]
        position += 1
        items = 0
        if first in _CONTAINERS:
            if first < 0xA0:
                items = first & 0x0F
            else:
                size = 4 if first & 1 else 2
                items = int.from_bytes(data[position : position + size])
                position += size
            if first < 0x90 or first >= 0xDE:
                items *= 2  # a map: keys and values
        elif 0xA0 <= first < 0xC0:
            position += first & 0x1F
        elif first in _LENGTH_BYTES:
            size = _LENGTH_BYTES[first]
            position += size + int.from_bytes(data[position : position + size]) + (0xC7 <= first <= 0xC9)
        else:
            position += _FIXED_BYTES.get(first, 0)
        if missing:
            missing[-1] -= 1
        if items:
            missing.append(items)
            if len(missing) > NESTING_MAX:
                return True
        while missing and not missing[-1]:
            missing.pop()
    return False
