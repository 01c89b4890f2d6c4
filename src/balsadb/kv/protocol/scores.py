"""Scores of sorted sets: how they are read and ordered.

In the tree of ranks a key begins with 8 bytes that sort as the number does, and the member follows. So
both are compared as bytes, which is quick.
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
"""Set in the first byte of a negative number, and in that of a key whose score is not."""
_OTHER_SIGN: Final[tuple[bytes, ...]] = tuple([bytes([byte ^ _SIGN]) for byte in range(256)])
_INVERTED: Final = bytes(range(255, -1, -1))
"""For `bytes.translate`. A number of this many bits would be slow where this is compiled."""

_NUMBER: Final = re.compile(rb"[+-]?(\d++\.?\d*+|\.\d++)([eE][+-]?\d++)?|[+-]?(inf|infinity)", re.IGNORECASE)
_HEX: Final = re.compile(rb"[+-]?0x([0-9a-f]++\.?[0-9a-f]*+|\.[0-9a-f]++)(p[+-]?\d++)?", re.IGNORECASE)
_TEXT_BYTES_MAX: Final = 4_096


def parse_score(text: bytes) -> float | None:
    """Return the number that a text stands for as C's `strtod` reads it whole, or None; NaN is none."""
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
    """Return 8 bytes that sort as scores do; both zeros are the same."""
    packed: bytes = _pack(score + 0.0)
    first = packed[0]
    return packed.translate(_INVERTED) if first >= _SIGN else _OTHER_SIGN[first] + packed[1:]


def score_of(rank_key: bytes) -> float:
    """Return the score with which a key of the tree of ranks begins."""
    first = rank_key[0]
    if first >= _SIGN:
        packed = _OTHER_SIGN[first] + rank_key[1:SCORE_BYTES]
    else:
        packed = rank_key[:SCORE_BYTES].translate(_INVERTED)
    found: float = _DOUBLE.unpack(packed)[0]
    return found
