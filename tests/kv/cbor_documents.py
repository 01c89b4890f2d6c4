"""Documents as Redis 8.8 saves them, built from RFC 8949 and RFC 8746."""

import struct

from balsadb.kv.rdb.payload import seal, write_string

HEAD = bytes.fromhex("07 81 45e25238df912c04 05")
"""A module's value, the type `ReJSON-RL` in encoding 4, and the tag of a string."""


def head(major: int, argument: int) -> bytes:
    """Return the start of an item, in its shortest form."""
    if argument < 24:
        return bytes([major << 5 | argument])
    power = next(power for power in range(4) if argument < 256 ** (1 << power))
    return bytes([major << 5 | 24 + power]) + argument.to_bytes(1 << power, "big")


def string(text: str) -> bytes:
    return head(3, len(text.encode())) + text.encode()


def tagged(tag: int, data: bytes) -> bytes:
    return head(6, tag) + head(2, len(data)) + data


def body(cbor: bytes) -> bytes:
    """Return a value as an RDB file has it."""
    return HEAD + write_string(cbor) + b"\0"


def payload(cbor: bytes) -> bytes:
    """Return a value as DUMP gives it."""
    return seal(body(cbor), 14)


_MEMBERS = {
    "name": string("ada"),
    "tags": b"\x84\x18\x24\xf6\xf5\xf9\x3e\x00",
    "sizes": tagged(72, struct.pack("2b", 1, -2)),
    "vector": tagged(85, struct.pack("<2f", 0.5, -1.25)),
}
CBOR = head(5, len(_MEMBERS)) + b"".join(string(name) + value for name, value in _MEMBERS.items())
TEXT = b'{"name":"ada","tags":[36,null,true,1.5],"sizes":[1,-2],"vector":[0.5,-1.25]}'
