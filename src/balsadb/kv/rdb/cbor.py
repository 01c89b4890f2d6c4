"""Converts CBOR (RFC 8949) to JSON text. Redis saves documents as CBOR from 8.8 on.

The input is untrusted. Nothing is allocated for a declared length, and nothing recurses. A library would not
do: it can't be suspended (rule B4), and what it accepts differs between its versions (rule S4).
"""

from __future__ import annotations

import codecs
import math
import struct
from collections.abc import Iterator, Sequence
from typing import Final

from balsadb.kv.documents.text import DEPTH_MAX, TOO_DEEP, encode, too_long
from balsadb.kv.rdb import typed_arrays
from balsadb.kv.rdb.reader import BadPayloadError, Reader
from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter
from balsadb.protocol.errors import CommandFailed, too_many_items

_UNSIGNED, _NEGATIVE, _BYTES, _TEXT, _ARRAY, _MAP, _TAG, _SIMPLE = range(8)
"""The major types, which are the upper three bits of an item's first byte."""
_ONE_BYTE, _EIGHT_BYTES, _OPEN_ENDED = 24, 27, 31
"""Values of the lower five bits: the size of the argument that follows, or an indefinite length."""
_INDEFINITE: Final = -1
_BREAK: Final = 0xFF
_WORDS: Final = {0xF4: b"false", 0xF5: b"true", 0xF6: b"null"}
_FLOATS: Final = {0xF9: struct.Struct(">e"), 0xFA: struct.Struct(">f"), 0xFB: struct.Struct(">d")}
_BIGNUM, _NEGATIVE_BIGNUM = 2, 3
_BIGNUM_BYTES_MAX: Final = 256
"""Such an integer has 617 digits. Python may be configured to print no more than 640."""
_HINTS: Final = 41, 55_799
"""Tags that don't change the meaning of an item: a homogeneous array, and the mark of a CBOR file."""
_NUMBERS_PER_UNIT: Final = 16


def to_json(data: bytes, meter: WorkMeter, items_max: int, bytes_max: int) -> bytes:
    """Return the compact JSON text of one CBOR item.

    Raises BadPayloadError if the item is malformed or has no equivalent in JSON. Raises CommandFailed if it
    is nested too deep, if its arrays and maps have more than `items_max` members (a typed array is one), or
    if the text would be longer than `bytes_max`.
    """
    reader = Reader(data)
    reader.meter = meter
    reader.items_max = items_max
    text = _Converter(reader, bytes_max).convert()
    if not reader.at_end:
        raise BadPayloadError("something stands behind the document")
    return text


class _Container:
    """An array or map whose end has not been read yet."""

    __slots__ = ("is_map", "length", "taken")

    def __init__(self, is_map: bool, length: int) -> None:
        self.is_map = is_map
        self.length = length
        self.taken = 0


class _Converter:
    """Writes the text while it reads the items."""

    def __init__(self, reader: Reader, bytes_max: int) -> None:
        self._reader = reader
        self._bytes_max = bytes_max
        self._items = 0
        self._opened: list[_Container] = []
        self._text = bytearray()

    def convert(self) -> bytes:
        self._value(self._byte())
        while self._opened:
            container = self._opened[-1]
            first = _BREAK if container.taken == container.length else self._byte()
            if first != _BREAK:
                self._member(container, first)
            elif container.length in (container.taken, _INDEFINITE):
                self._write(b"}" if container.is_map else b"]")
                self._opened.pop()
            else:
                raise BadPayloadError("an array or object ends too early")
        return bytes(self._text)

    def _member(self, container: _Container, first: int) -> None:
        self._items += 1
        if self._items > self._reader.items_max:
            raise CommandFailed(too_many_items(b"RESTORE", self._reader.items_max, b"JSON.SET"))
        if container.taken:
            self._write(b",")
        container.taken += 1
        if container.is_map:
            if first >> 5 != _TEXT:
                raise BadPayloadError("a name in an object is not a string")
            self._string(first)
            self._write(b":")
            first = self._byte()
        self._value(first)

    def _value(self, first: int) -> None:
        """Convert the item that begins with the byte `first`; of an array or map, only its head."""
        while first >> 5 == _TAG:
            tag = self._argument(first)
            first = self._byte()
            if tag not in _HINTS:
                self._tagged(tag, first)
                return
        major = first >> 5
        if major in (_UNSIGNED, _NEGATIVE):
            self._integer(self._argument(first), major == _NEGATIVE)
        elif major == _TEXT:
            self._string(first)
        elif major in (_ARRAY, _MAP):
            self._open(b"{" if major == _MAP else b"[")
            self._opened.append(_Container(major == _MAP, self._length(first)))
        elif first in _WORDS:
            self._write(_WORDS[first])
        elif first in _FLOATS:
            self._numbers(_FLOATS[first].unpack(self._reader.take(_FLOATS[first].size)))
        else:
            raise BadPayloadError(f"JSON has no value like the CBOR item 0x{first:02x}")

    def _tagged(self, tag: int, first: int) -> None:
        if tag not in typed_arrays.TAGS and tag not in (_BIGNUM, _NEGATIVE_BIGNUM):
            raise BadPayloadError(f"the CBOR tag {tag} is unknown")
        if first >> 5 != _BYTES:
            raise BadPayloadError(f"the CBOR tag {tag} has no byte string")
        data = bytearray()
        for chunk in self._chunks(first):
            data += chunk
        if tag in typed_arrays.TAGS:
            self._typed_array(tag, bytes(data))
        elif len(data) > _BIGNUM_BYTES_MAX:
            raise BadPayloadError(f"an integer has more than {_BIGNUM_BYTES_MAX} bytes")
        else:
            self._integer(int.from_bytes(data, "big"), tag == _NEGATIVE_BIGNUM)

    def _typed_array(self, tag: int, data: bytes) -> None:
        self._open(b"[")
        for index, numbers in enumerate(typed_arrays.slices(tag, data)):
            self._reader.meter.add(len(numbers) // _NUMBERS_PER_UNIT)
            if index:
                self._write(b",")
            self._numbers(numbers)
        self._write(b"]")

    def _integer(self, argument: int, is_negative: bool) -> None:
        self._write(b"%d" % (-1 - argument if is_negative else argument))

    def _numbers(self, numbers: Sequence[float]) -> None:
        if not all(map(math.isfinite, numbers)):
            raise BadPayloadError("a number is not finite")
        self._write(encode(numbers)[1:-1])

    def _string(self, first: int) -> None:
        self._write(b'"')
        for chunk in self._chunks(first):
            at = 0
            while at < len(chunk):
                self._reader.meter.add(1)
                end = at + UNIT_BYTES
                try:
                    piece, size = codecs.utf_8_decode(chunk[at:end], "strict", end >= len(chunk))
                except UnicodeDecodeError:
                    raise BadPayloadError("a string is not UTF-8") from None
                self._write(encode(piece)[1:-1])
                at += size
        self._write(b'"')

    def _chunks(self, first: int) -> Iterator[bytes]:
        """Yield the content of a string, which has several chunks if its length is indefinite."""
        length = self._length(first)
        if length != _INDEFINITE:
            yield self._reader.take(length)
            return
        while (head := self._byte()) != _BREAK:
            if head >> 5 != first >> 5:
                raise BadPayloadError("a string has a chunk of another type")
            yield self._reader.take(self._argument(head))

    def _byte(self) -> int:
        return self._reader.take(1)[0]

    def _length(self, first: int) -> int:
        return _INDEFINITE if first & 0x1F == _OPEN_ENDED else self._argument(first)

    def _argument(self, first: int) -> int:
        low = first & 0x1F
        if low < _ONE_BYTE:
            return low
        if low > _EIGHT_BYTES:
            raise BadPayloadError(f"no CBOR item can begin with 0x{first:02x} here")
        return int.from_bytes(self._reader.take(1 << (low - _ONE_BYTE)), "big")

    def _open(self, bracket: bytes) -> None:
        if len(self._opened) == DEPTH_MAX:
            raise CommandFailed(TOO_DEEP)
        self._write(bracket)

    def _write(self, text: bytes) -> None:
        self._text += text
        if len(self._text) > self._bytes_max:
            raise CommandFailed(too_long(self._bytes_max))
