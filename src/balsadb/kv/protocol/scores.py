"""Parsing and order-preserving encoding of sorted set scores.

A sorted set has a B+-tree in rank order. Each key of that tree is 8 bytes that sort like the score, followed
by the member. So one fast byte comparison orders by score and then by member.
"""

from __future__ import annotations

import math
import re
import struct
from typing import Final

from balsadb.util.doubles import parse_plain

_DOUBLE: Final = struct.Struct(">d")
_pack: Final = _DOUBLE.pack
SCORE_BYTES: Final = _DOUBLE.size
_SIGN: Final = 0x80
"""The sign bit. It is set in a negative double, and in the encoded key of a non-negative score."""
_OTHER_SIGN: Final[tuple[bytes, ...]] = tuple([bytes([byte ^ _SIGN]) for byte in range(256)])
_INVERTED: Final = bytes(range(255, -1, -1))
"""A `bytes.translate` table that inverts all bits. With mypyc that is faster than 64-bit arithmetic."""

_NUMBER: Final = re.compile(rb"[+-]?(\d++\.?\d*+|\.\d++)([eE][+-]?\d++)?|[+-]?(inf|infinity)", re.IGNORECASE)
_HEX: Final = re.compile(rb"[+-]?0x([0-9a-f]++\.?[0-9a-f]*+|\.[0-9a-f]++)(p[+-]?\d++)?", re.IGNORECASE)
_TEXT_BYTES_MAX: Final = 4_096


def parse_score(text: bytes) -> float | None:
    """Parse a whole string as C's `strtod` does; return None if it is invalid or NaN."""
    if len(text) > _TEXT_BYTES_MAX:
        return None
    plain = parse_plain(text)
    if plain >= 0:
        return plain
    if _NUMBER.fullmatch(text):
        return float(text)
    if _HEX.fullmatch(text):
        try:
            return float.fromhex(text.decode("ascii"))
        except OverflowError:
            return -math.inf if text[:1] == b"-" else math.inf
    return None


def score_prefix(score: float) -> bytes:
    """Return 8 bytes that sort like the score. 0.0 and -0.0 encode alike."""
    packed: bytes = _pack(score + 0.0)
    first = packed[0]
    return packed.translate(_INVERTED) if first >= _SIGN else _OTHER_SIGN[first] + packed[1:]


def score_of(rank_key: bytes) -> float:
    """Decode the score from the first 8 bytes of a key, as `score_prefix` encoded them."""
    first = rank_key[0]
    if first >= _SIGN:
        packed = _OTHER_SIGN[first] + rank_key[1:SCORE_BYTES]
    else:
        packed = rank_key[:SCORE_BYTES].translate(_INVERTED)
    found: float = _DOUBLE.unpack(packed)[0]
    return found
