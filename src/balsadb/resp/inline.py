"""Inline commands: one line of space-separated arguments, quoted as in a Redis configuration file.

Inside double quotes a backslash starts an escape (`\\n \\r \\t \\a \\b`, `\\xHH`, or the next character
itself); inside single quotes only `\\'` is an escape. A closing quote must end the argument.
"""

from __future__ import annotations

import re
from typing import Final

_BLANKS: Final = re.compile(rb"[ \t\n\v\f\r]*+")
_NOT_SIMPLE: Final = re.compile(rb"[\"'\v\f]")
"""Characters that rule out `bytes.split`: quotes, and VT and FF, which don't end an argument in Redis."""
_PLAIN: Final = re.compile(rb"[^ \t\n\r\"']++")
_IN_DOUBLE_QUOTES: Final = re.compile(rb'(?:[^"\\]+|\\.)++', re.DOTALL)
_IN_SINGLE_QUOTES: Final = re.compile(rb"(?:[^'\\]+|\\'?)++")
_ESCAPE: Final = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_ESCAPED: Final = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}
_QUOTES: Final = (0x22, 0x27)


def _unescape(match: re.Match[bytes]) -> bytes:
    digits, character = match.groups()
    if digits is not None:
        return bytes.fromhex(digits.decode("ascii"))
    return _ESCAPED.get(character, character)


def split_arguments(line: bytes) -> list[bytes] | None:
    """Split a line without its line end into arguments; None when its quotes are unbalanced.

    Time is linear in the length of the line, whatever it holds.
    """
    if _NOT_SIMPLE.search(line) is None:
        return line.split()
    arguments: list[bytes] = []
    position = 0
    while True:
        position = _BLANKS.match(line, position).end()  # type: ignore[union-attr]  # matches always
        if position == len(line):
            return arguments
        argument, position = _argument(line, position)
        if argument is None:
            return None
        arguments.append(argument)


def _argument(line: bytes, position: int) -> tuple[bytes | None, int]:
    """Parse one argument. It may start unquoted and continue in quotes; a closing quote ends it."""
    argument = b""
    plain = _PLAIN.match(line, position)
    if plain is not None:
        argument, position = plain.group(), plain.end()
    if position == len(line) or line[position] not in _QUOTES:
        return argument, position
    double = line[position] == _QUOTES[0]
    quoted = (_IN_DOUBLE_QUOTES if double else _IN_SINGLE_QUOTES).match(line, position + 1)
    end = quoted.end() if quoted else position + 1
    if end == len(line) or line[end] != line[position] or line[end + 1 : end + 2].strip():
        return None, position
    content = line[position + 1 : end]
    content = _ESCAPE.sub(_unescape, content) if double else content.replace(b"\\'", b"'")
    return argument + content, end + 1
