"""The hash templates of Redis 8.10, which store field names apart from their values.

A DUMP payload has both. An RDB file has each list of names once, and its hashes refer to that by an id.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.rdb.packed import read_listpack
from balsadb.kv.rdb.reader import BadPayloadError, Reader

PACKED: Final = 29
PLAIN: Final = 31
"""The RDB type bytes of hashes with their own names, whose values are in a listpack or plain strings."""
PACKED_REFERENCE: Final = 30
PLAIN_REFERENCE: Final = 32
"""The same for hashes that refer to a template of their file."""
_NAMES_PACKED, _NAMES_PLAIN = 0, 1


def read_names(reader: Reader) -> list[bytes]:
    """Read the field names with which a value of type `PACKED` or `PLAIN` begins."""
    form = reader.length()
    if form == _NAMES_PACKED:
        return read_listpack(reader)
    if form != _NAMES_PLAIN:
        raise BadPayloadError("an unknown form of field names")
    count = reader.length()
    # One name too many is enough for the caller to refuse the value.
    return [reader.string() for _ in range(min(count, reader.items_max + 1))]


def read_pairs(reader: Reader, names: list[bytes], packed: list[bytes] | None) -> list[tuple[bytes, bytes]]:
    """Give each name its value: from `packed`, which begins with a template's id, or else from `reader`."""
    if packed is None:
        return [(name, reader.string()) for name in names]
    if len(packed) != 1 + len(names):
        raise BadPayloadError("a hash has another number of values than its template has fields")
    pairs: list[tuple[bytes, bytes]] = []
    for at, name in enumerate(names, 1):
        reader.meter.add(1)
        pairs.append((name, packed[at]))
    return pairs
