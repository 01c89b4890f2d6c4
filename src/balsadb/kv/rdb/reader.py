"""Reads lengths, strings and numbers from a DUMP payload.

The input is untrusted: truncated data and excessive lengths raise `BadPayloadError`.
"""

from __future__ import annotations

import struct
from typing import Final

from balsadb.kv.protocol.features import NEWEST, features_at
from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter
from balsadb.protocol.limits import LEGACY, Limits

UNLIMITED: Final = 2**62
"""Disables a limit of `Reader`. The limits protect a node in RESTORE; import and export need none."""
_DOUBLE: Final = struct.Struct("<d")
_INTEGERS: Final = (1, 2, 4)
"""For each RDB encoding code of an integer-encoded string, the integer's size in bytes."""
_COMPRESSED: Final = 3
_NAN, _INFINITY, _MINUS_INFINITY = 253, 254, 255


class BadPayloadError(ValueError):
    """A DUMP payload is corrupt, or of an unknown type."""


class Reader:
    """Reads a DUMP payload from front to back."""

    __slots__ = ("_at", "_data", "_room", "features", "items_max", "meter", "packed_room", "string_max")

    def __init__(self, data: bytes, limits: Limits = LEGACY, level: int = NEWEST) -> None:
        self._data = data
        self._at = 0
        self._room = limits.change_bytes
        """Remaining budget for decompressed strings, in bytes."""
        self.items_max = limits.items
        """How many elements a value may have."""
        self.features = features_at(level)
        """The reader must refuse the payloads that older members refuse, so that replicas agree."""
        self.string_max = UNLIMITED
        """Maximum length of one decompressed string."""
        self.packed_room = UNLIMITED
        """Remaining budget for the elements of all listpacks and other compact encodings."""
        self.meter = WorkMeter()

    @property
    def at_end(self) -> bool:
        """Tell whether everything was read."""
        return self._at == len(self._data)

    def take(self, size: int) -> bytes:
        """Read the next `size` bytes."""
        self.meter.add(1 + size // UNIT_BYTES)
        end = self._at + size
        if end > len(self._data):
            raise BadPayloadError("it ends too early")
        found = self._data[self._at : end]
        self._at = end
        return found

    def skip(self, size: int) -> None:
        """Skip `size` bytes."""
        self.take(size)

    def number(self, size: int) -> int:
        """Return an unsigned little-endian integer of `size` bytes."""
        return int.from_bytes(self.take(size), "little")

    def length(self) -> int:
        """Read a number in RDB's length encoding."""
        code, length = self._length()
        if code >= 0:
            raise BadPayloadError("a string stands for a length")
        return length

    def _length(self) -> tuple[int, int]:
        """Read an RDB length; return (-1, length), or (encoding code, 0) for a specially encoded string."""
        first = self.take(1)[0]
        kind, rest = first >> 6, first & 0x3F
        if kind == 0:
            return -1, rest
        if kind == 1:
            return -1, rest << 8 | self.take(1)[0]
        if kind == 3:
            return rest, 0
        if rest > 1:
            raise BadPayloadError("an unknown form of a length")
        return -1, int.from_bytes(self.take(8 if rest else 4), "big")

    def string(self) -> bytes:
        """Read a string, which may be integer-encoded or compressed."""
        code, length = self._length()
        if code < 0:
            return self.take(length)
        if code < len(_INTEGERS):
            return b"%d" % int.from_bytes(self.take(_INTEGERS[code]), "little", signed=True)
        if code != _COMPRESSED:
            raise BadPayloadError("an unknown form of a string")
        packed, size = self.length(), self.length()
        self._room -= size
        if self._room < 0 or size > self.string_max:
            raise BadPayloadError("its strings are too large")
        return unpack(self.take(packed), size, self.meter)

    def skip_string(self) -> None:
        """Skip a string without decompressing it."""
        code, length = self._length()
        if code == _COMPRESSED:
            length = self.length()
            self.length()
        elif code >= len(_INTEGERS):
            raise BadPayloadError("an unknown form of a string")
        elif code >= 0:
            length = _INTEGERS[code]
        self.skip(length)

    def double(self) -> float:
        """Return a floating-point number of 8 bytes."""
        found: float = _DOUBLE.unpack(self.take(_DOUBLE.size))[0]
        return found

    def old_double(self) -> float:
        """Read a floating-point number that is stored as text, as in old RDB versions."""
        size = self.take(1)[0]
        if size == _NAN:
            return float("nan")
        if size in (_INFINITY, _MINUS_INFINITY):
            return float("inf") if size == _INFINITY else float("-inf")
        return float(self.take(size))


def unpack(data: bytes, size: int, meter: WorkMeter) -> bytes:
    """Decompress LZF data, which must yield exactly `size` bytes."""
    found = bytearray()
    at = 0
    try:
        while at < len(data) and len(found) <= size:
            meter.add(1)
            control = data[at]
            at += 1
            if control < 32:
                found += data[at : at + control + 1]
                at += control + 1
                continue
            count = control >> 5
            if count == 7:
                count += data[at]
                at += 1
            count += 2
            back = ((control & 0x1F) << 8 | data[at]) + 1
            at += 1
            if back > len(found):
                raise BadPayloadError("a compressed string refers to what is before it")
            start = len(found) - back
            piece = found[start : start + count]
            # An LZF back-reference may overlap its own output.
            found += (piece * (count // len(piece) + 1))[:count]
    except IndexError:
        raise BadPayloadError("a compressed string ends too early") from None
    if len(found) != size or at != len(data):
        raise BadPayloadError("a compressed string has another size")
    return bytes(found)
