"""Glob patterns, as Redis has them: `*`, `?`, `[a-z]`, `[^x]`, `\\`.

A pattern is split at its stars into fixed-length pieces, which are matched left to right without
backtracking. So matching takes at most len(pattern) * len(key) steps instead of exponential time.
"""

from __future__ import annotations

import re
from typing import Final

PATTERN_BYTES_MAX: Final = 256
"""Maximum length of a pattern."""

_ESCAPED: Final = re.compile(rb"\\x([01][0-9a-f]|20|5c|7f|[89a-f][0-9a-f])")
"""Matches a `\\xNN` escape that `write_pattern` writes: for a byte of a whitespace or control character, or
for a backslash that would otherwise look like the start of an escape."""
_BLANK: Final = re.compile(r"[\0-\x1f\x7f\s]")
"""Whitespace and control characters, which `str.split` or a terminal may treat as separators."""

_STAR, _ANY, _OPEN, _CLOSE, _ESCAPE, _NOT, _RANGE = b"*?[]\\^-"
_NOTHING: Final = b"(?!)"


class Glob:
    """A compiled glob pattern."""

    __slots__ = ("_all", "_exact", "_first", "_last", "_middle", "is_prefix", "prefix")

    def __init__(self, pattern: bytes) -> None:
        pieces, self.prefix = _pieces(pattern)
        """`prefix` is the literal prefix of every matching key."""
        self._all = pattern == b"*"
        self.is_prefix = pattern == self.prefix + b"*"
        """True if every key that starts with `prefix` matches."""
        # A piece is the part of the pattern between two stars. Its regular expression has no repetition, so
        # it never backtracks.
        compiled = [re.compile(piece, re.DOTALL) for piece in pieces]
        self._exact = compiled[0] if len(compiled) == 1 else None
        self._first, self._middle = compiled[0], compiled[1:-1]
        self._last = re.compile(pieces[-1] + rb"\Z", re.DOTALL)

    def matches(self, key: bytes) -> bool:
        """Tell whether the whole key matches the pattern, case-sensitively."""
        if self._all:
            return True
        if self._exact is not None:
            return self._exact.fullmatch(key) is not None
        found = self._first.match(key)
        if found is None:
            return False
        position = found.end()
        for piece in self._middle:
            found = piece.search(key, position)
            if found is None:
                return False
            position = found.end()
        return self._last.search(key, position) is not None


def is_literal(pattern: bytes) -> bool:
    """Return whether a pattern has no special character, so that it matches only itself."""
    return not any(special in pattern for special in (_STAR, _ANY, _OPEN, _ESCAPE))


def _pieces(pattern: bytes) -> tuple[list[bytes], bytes]:
    """Return the regular expressions of the pieces between stars, and the pattern's literal prefix."""
    pieces: list[bytes] = [b""]
    prefix, plain = b"", True
    at = 0
    while at < len(pattern):
        special = pattern[at]
        if special == _STAR:
            plain = False
            if pieces[-1] or len(pieces) == 1:
                pieces.append(b"")
            at += 1
            continue
        if special in (_ANY, _OPEN):
            plain = False
            if special == _ANY:
                pieces[-1] += b"."
                at += 1
            else:
                at, expression = _class(pattern, at + 1)
                pieces[-1] += expression
            continue
        if special == _ESCAPE and at + 1 < len(pattern):
            at += 1
        byte = pattern[at : at + 1]
        pieces[-1] += re.escape(byte)
        if plain:
            prefix += byte
        at += 1
    return pieces, prefix


def _class(pattern: bytes, at: int) -> tuple[int, bytes]:
    """Parse the character class whose content starts at `at`; return its end and its regular expression.

    Without a closing `]`, the class extends to the end of the pattern.
    """
    negated = at < len(pattern) and pattern[at] == _NOT
    if negated:
        at += 1
    members: set[int] = set()
    while at < len(pattern) and pattern[at] != _CLOSE:
        if pattern[at] == _ESCAPE and at + 1 < len(pattern):
            members.add(pattern[at + 1])
            at += 2
        elif at + 2 < len(pattern) and pattern[at + 1] == _RANGE:
            low, high = sorted((pattern[at], pattern[at + 2]))
            members.update(range(low, high + 1))
            at += 3
        else:
            members.add(pattern[at])
            at += 1
    if negated:
        members = set(range(256)) - members
    inside = b"".join(b"\\x%02x" % byte for byte in sorted(members))
    return min(at + 1, len(pattern)), b"[" + inside + b"]" if inside else _NOTHING


def write_pattern(pattern: bytes) -> bytes:
    """Escape a pattern so that it is one word in ACL LIST output; a space becomes `\\x20`."""
    text = _ESCAPED.sub(rb"\\x5cx\1", pattern).decode(errors="surrogateescape")
    return _BLANK.sub(_escape, text).encode(errors="surrogateescape")


def read_pattern(word: bytes) -> bytes:
    """Undo `write_pattern`."""
    return _ESCAPED.sub(lambda found: bytes.fromhex(found[1].decode()), word)


def _escape(blank: re.Match[str]) -> str:
    return "".join(f"\\x{byte:02x}" for byte in blank[0].encode())
