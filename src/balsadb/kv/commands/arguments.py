"""Parsing and validation of command arguments. Invalid input raises `CommandFailed`."""

from __future__ import annotations

from math import ceil
from typing import Final

from balsadb.kv.protocol.scores import parse_score
from balsadb.protocol.errors import NOT_A_FLOAT, NOT_AN_INTEGER, CommandFailed, wrong_arity
from balsadb.protocol.numbers import INTEGER_MAX, INTEGER_MIN, integer
from balsadb.protocol.reply import ErrorReply

_TIMEOUT_MAX: Final = 2**53
_BAD_TIMEOUT: Final = ErrorReply(b"ERR timeout is not a float or out of range")
_BAD_TIMEOUT_MS: Final = ErrorReply(b"ERR timeout is not an integer or out of range")
_TIMEOUT_TOO_LONG: Final = ErrorReply(b"ERR timeout is out of range")
_NEGATIVE_TIMEOUT: Final = ErrorReply(b"ERR timeout is negative")
_NOT_NEGATABLE: Final = ErrorReply(
    b"ERR value is out of range, value must between %d and %d" % (-INTEGER_MAX, INTEGER_MAX)
)
NOT_POSITIVE: Final = ErrorReply(b"ERR value is out of range, must be positive")


def take_integer(word: bytes, otherwise: ErrorReply = NOT_AN_INTEGER) -> int:
    """Parse a signed 64-bit integer."""
    value = integer(word)
    if value is None:
        raise CommandFailed(otherwise)
    return value


def take_negatable(word: bytes) -> int:
    """Parse a 64-bit integer that can be negated without overflow."""
    value = take_integer(word)
    if value == INTEGER_MIN:
        raise CommandFailed(_NOT_NEGATABLE)
    return value


def take_count(word: bytes, otherwise: ErrorReply = NOT_POSITIVE) -> int:
    """Parse a non-negative integer."""
    value = take_integer(word, otherwise)
    if value < 0:
        raise CommandFailed(otherwise)
    return value


def take_score(word: bytes, otherwise: ErrorReply = NOT_A_FLOAT) -> float:
    """Parse a floating-point number."""
    value = parse_score(word)
    if value is None:
        raise CommandFailed(otherwise)
    return value


def check_pairs(argv: list[bytes], before: int) -> None:
    """Raise the arity error unless the arguments from index `before` on come in pairs."""
    if (len(argv) - before) % 2:
        raise CommandFailed(wrong_arity(argv[0]))


def slice_bounds(start: int, stop: int, count: int) -> tuple[int, int]:
    """Convert an inclusive range, whose negative indexes count from the end, to start and length."""
    start = max(0, start + count if start < 0 else start)
    stop = min(count - 1, stop + count if stop < 0 else stop)
    return start, max(0, stop + 1 - start)


def take_timeout(word: bytes) -> int:
    """Parse a blocking timeout in seconds and return it in milliseconds; 0 means forever."""
    seconds = parse_score(word)
    if seconds is None:
        raise CommandFailed(_BAD_TIMEOUT)
    if seconds * 1_000 > _TIMEOUT_MAX:
        raise CommandFailed(_TIMEOUT_TOO_LONG)
    if seconds < 0:
        raise CommandFailed(_NEGATIVE_TIMEOUT)
    return ceil(seconds * 1_000)


def take_timeout_ms(word: bytes) -> int:
    """Parse a blocking timeout in milliseconds; 0 means forever."""
    timeout_ms = take_integer(word, _BAD_TIMEOUT_MS)
    if timeout_ms < 0:
        raise CommandFailed(_NEGATIVE_TIMEOUT)
    if timeout_ms > _TIMEOUT_MAX:
        raise CommandFailed(_TIMEOUT_TOO_LONG)
    return timeout_ms
