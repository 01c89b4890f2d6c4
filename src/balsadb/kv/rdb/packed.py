"""Redis' compact encodings: listpacks, the older ziplists and zipmaps, and intsets."""

from __future__ import annotations

from typing import Final

from balsadb.kv.rdb.reader import BadPayloadError, Reader
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.limits import LEGACY

_LEGACY_ELEMENTS_MAX: Final = 3 * LEGACY.items
"""Maximum number of elements in one listpack or ziplist below feature level 4. The factor is 3 because a hash
field can take three elements: name, value and expiry time."""
_LISTPACK_HEADER: Final = 6
_ZIPLIST_HEADER: Final = 10
_END: Final = b"\xff"
_MANY: Final = 65_535
"""The element count in a listpack or ziplist header when the real count does not fit into 16 bits."""
_INTSET_HEADER: Final = 8
DISPUTED_SIZES: Final = (16_383, 2_097_151, 268_435_455)
"""Listpack element sizes whose back-length (the size field after each element) has two encodings.

Older servers write a leading 0 byte; Redis 8.8 and Valkey 9.1 omit it ("tight"). Neither reads the other
form.
"""


def _most(reader: Reader) -> int:
    return reader.packed_room if reader.features.newer_payloads else _LEGACY_ELEMENTS_MAX


def read_listpack(reader: Reader) -> list[bytes]:
    """Read a string that holds a listpack, and return its elements."""
    data, features, meter, most = reader.string(), reader.features, reader.meter, _most(reader)
    end = len(data) - 1
    if end < _LISTPACK_HEADER or int.from_bytes(data[:4], "little") != len(data) or data[end:] != _END:
        raise BadPayloadError("a listpack has another size")
    found: list[bytes] = []
    at = _LISTPACK_HEADER
    while at < end and len(found) <= most:
        meter.add(1)
        start, (element, at) = at, _element(data, at)
        found.append(element)
        size = at - start
        at += _back_bytes(size, size in DISPUTED_SIZES and features.newer_payloads and data[at] != 0)
    if at != end or int.from_bytes(data[4:6], "little") not in (len(found), _MANY):
        raise BadPayloadError("a listpack has another number of elements")
    reader.packed_room -= len(found)
    return found


def _element(data: bytes, at: int) -> tuple[bytes, int]:
    """Return the element of a listpack at a position, and where it ends."""
    first = data[at]
    if first < 0x80:
        return b"%d" % first, at + 1
    if first < 0xC0:
        return _string(data, at + 1, first & 0x3F)
    if first < 0xE0:
        value = (first & 0x1F) << 8 | data[at + 1]
        return b"%d" % (value - (1 << 13) if value >> 12 else value), at + 2
    if first < 0xF0:
        return _string(data, at + 2, (first & 0x0F) << 8 | data[at + 1])
    if first == 0xF0:
        return _string(data, at + 5, int.from_bytes(data[at + 1 : at + 5], "little"))
    size = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}.get(first)
    if size is None:
        raise BadPayloadError("an unknown form of an element")
    return _integer(data, at + 1, size)


def _string(data: bytes, start: int, size: int) -> tuple[bytes, int]:
    if start + size >= len(data):
        raise BadPayloadError("an element ends too late")
    return data[start : start + size], start + size


def _integer(data: bytes, start: int, size: int) -> tuple[bytes, int]:
    text, end = _string(data, start, size)
    return b"%d" % int.from_bytes(text, "little", signed=True), end


def _back_bytes(size: int, is_tight: bool) -> int:
    """Return the length of the back-length field that follows an element of this size."""
    if size < 1 << 7:
        return 1
    return (size.bit_length() + 6) // 7 + (1 if size in DISPUTED_SIZES and not is_tight else 0)


def has_disputed_size(text: bytes) -> bool:
    """Tell whether a string has a size at which Redis and Valkey versions encode listpacks differently."""
    return len(text) + 5 in DISPUTED_SIZES


def write_listpack(elements: list[bytes | int], is_tight: bool, meter: WorkMeter) -> bytes:
    """Encode a listpack; with `is_tight`, write back-lengths as Redis 8.8 and Valkey 9.1 do."""
    body = bytearray()
    for element in elements:
        meter.add(1)
        part = _number(element) if isinstance(element, int) else _text(element)
        size = len(part)
        digits = [size >> 7 * place & 0x7F for place in range(_back_bytes(size, is_tight))]
        back = [digit | 0x80 for digit in digits[:-1]]
        body += part
        body += bytes([digits[-1], *back[::-1]])
    size = _LISTPACK_HEADER + len(body) + len(_END)
    count = min(len(elements), _MANY)
    return b"".join([size.to_bytes(4, "little"), count.to_bytes(2, "little"), body, _END])


def _number(value: int) -> bytes:
    if 0 <= value < 0x80:
        return bytes([value])
    for first, size in ((0xF1, 2), (0xF2, 3), (0xF3, 4)):
        if -(1 << 8 * size - 1) <= value < 1 << 8 * size - 1:
            return bytes([first]) + value.to_bytes(size, "little", signed=True)
    return b"\xf4" + (value & (1 << 64) - 1).to_bytes(8, "little")


def _text(value: bytes) -> bytes:
    if len(value) < 1 << 6:
        return bytes([0x80 | len(value)]) + value
    if len(value) < 1 << 12:
        return bytes([0xE0 | len(value) >> 8, len(value) & 0xFF]) + value
    return b"\xf0" + len(value).to_bytes(4, "little") + value


def read_ziplist(reader: Reader) -> list[bytes]:
    """Read a string that holds a ziplist, the compact encoding of Redis before 7.0; return its elements."""
    data, meter, most = reader.string(), reader.meter, _most(reader)
    end = len(data) - 1
    if end < _ZIPLIST_HEADER or int.from_bytes(data[:4], "little") != len(data) or data[end:] != _END:
        raise BadPayloadError("a ziplist has another size")
    found: list[bytes] = []
    at = _ZIPLIST_HEADER
    while at < end and len(found) <= most:
        meter.add(1)
        at += 5 if data[at] == 0xFE else 1
        if at >= end:
            raise BadPayloadError("a ziplist ends too early")
        element, at = _old_element(data, at)
        found.append(element)
    if at != end or int.from_bytes(data[8:10], "little") not in (len(found), _MANY):
        raise BadPayloadError("a ziplist has another number of elements")
    reader.packed_room -= len(found)
    return found


def _old_element(data: bytes, at: int) -> tuple[bytes, int]:
    first = data[at]
    if first < 0x40:
        return _string(data, at + 1, first)
    if first < 0x80:
        return _string(data, at + 2, (first & 0x3F) << 8 | data[at + 1])
    if first == 0x80:
        return _string(data, at + 5, int.from_bytes(data[at + 1 : at + 5], "big"))
    if 0xF1 <= first <= 0xFD:
        return b"%d" % (first - 0xF1), at + 1
    size = {0xC0: 2, 0xD0: 4, 0xE0: 8, 0xF0: 3, 0xFE: 1}.get(first)
    if size is None:
        raise BadPayloadError("an unknown form of an element")
    return _integer(data, at + 1, size)


def read_intset(reader: Reader) -> list[bytes]:
    """Read a string that holds an intset, and return its members as decimal strings."""
    data = reader.string()
    size, count = int.from_bytes(data[:4], "little"), int.from_bytes(data[4:8], "little")
    if size not in (2, 4, 8) or not count or len(data) != _INTSET_HEADER + size * count:
        raise BadPayloadError("a set of integers has another size")
    found: list[bytes] = []
    for at in range(_INTSET_HEADER, len(data), size):
        reader.meter.add(1)
        found.append(b"%d" % int.from_bytes(data[at : at + size], "little", signed=True))
    return found


def read_zipmap(outer: Reader) -> list[bytes]:
    """Read a string that holds a zipmap, the encoding of small hashes in Redis before 2.6."""
    reader = Reader(outer.string())
    reader.meter = outer.meter
    reader.take(1)  # skip the one-byte field count, which is valid only below 254
    found: list[bytes] = []
    while (size := reader.number(1)) != _END[0] and len(found) <= _most(outer):
        size = reader.number(4) if size == 0xFE else size
        unused = reader.number(1) if len(found) % 2 else 0
        found.append(reader.take(size))
        reader.take(unused)
    if not reader.at_end:
        raise BadPayloadError("a zipmap has another size")
    return found
