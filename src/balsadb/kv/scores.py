"""Scores of sorted sets: how they are read, written, and ordered.

In the tree of ranks a key begins with 8 bytes that sort as the number does, and the member follows. So
both are compared as bytes, which is quick.
"""

from __future__ import annotations

import math
import re
import struct
from typing import Final

_DOUBLE: Final = struct.Struct(">d")
_pack: Final = _DOUBLE.pack
SCORE_BYTES: Final = _DOUBLE.size
_SIGN: Final = 0x80
"""Set in the first byte of a negative number, and in that of a key whose score is not."""
_OTHER_SIGN: Final[tuple[bytes, ...]] = tuple([bytes([byte ^ _SIGN]) for byte in range(256)])
_INVERTED: Final = bytes(range(255, -1, -1))
"""For `bytes.translate`. A number of so many bits would be slow where this is compiled."""

_NUMBER: Final = re.compile(rb"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?|[+-]?(inf|infinity)", re.IGNORECASE)
_HEX: Final = re.compile(rb"[+-]?0x([0-9a-f]+\.?[0-9a-f]*|\.[0-9a-f]+)(p[+-]?\d+)?", re.IGNORECASE)
_EXACT_DIGITS: Final = 15
_ZERO: Final = 0x30
_TEXT_BYTES_MAX: Final = 4_096
_WHOLE_MAX: Final = 2.0**62
"""Whole numbers up to here are written as such."""


def parse_score(text: bytes) -> float | None:
    """Return the number that a text stands for as C's `strtod` reads it whole, or None; NaN is none."""
    if len(text) > _TEXT_BYTES_MAX:
        return None
    if 0 < len(text) <= _EXACT_DIGITS:
        whole = 0
        for digit in text:  # once compiled, this is five times as fast as `float`
            if not _ZERO <= digit <= _ZERO + 9:
                break
            whole = 10 * whole + digit - _ZERO
        else:
            return float(whole)
    if _NUMBER.fullmatch(text):
        return float(text)
    if _HEX.fullmatch(text):
        try:
            return float.fromhex(text.decode("ascii"))
        except OverflowError:
            return -math.inf if text[:1] == b"-" else math.inf
    return None


def format_score(score: float) -> bytes:
    """Return the shortest text that reads back as the same number, in the form that Redis gives it."""
    if math.isinf(score):
        return b"inf" if score > 0 else b"-inf"
    if score == 0:
        return b"-0" if math.copysign(1, score) < 0 else b"0"
    if abs(score) <= _WHOLE_MAX and score == int(score):
        return b"%d" % int(score)
    mantissa, _, power = repr(abs(score)).partition("e")
    whole, _, part = mantissa.partition(".")
    part = "" if part == "0" else part
    digits = (whole + part).lstrip("0")
    exponent = int(power or 0) - len(part)
    stripped = digits.rstrip("0")
    exponent += len(digits) - len(stripped)
    sign = "-" if score < 0 else ""
    return (sign + _write(stripped, exponent)).encode("ascii")


def _write(digits: str, exponent: int) -> str:
    """Write digits x 10^exponent."""
    count = len(digits)
    scientific = exponent + count - 1
    if exponent >= 0 and abs(scientific) < count + 7:
        return digits + "0" * exponent
    if exponent < 0 and (exponent > -7 or abs(scientific) < 4):
        point = count + exponent
        return f"0.{'0' * -point}{digits}" if point <= 0 else f"{digits[:point]}.{digits[point:]}"
    fraction = f".{digits[1:]}" if count > 1 else ""
    return f"{digits[0]}{fraction}e{'-' if scientific < 0 else '+'}{abs(scientific)}"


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
