"""Reads the arguments of a search command, whose options take varying numbers of values."""

from __future__ import annotations

from math import isfinite
from typing import Final

from balsadb.kv.protocol.scores import parse_score
from balsadb.protocol.errors import CommandFailed, shown
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply

ARGUMENTS_MAX: Final = 65_536
"""The most arguments of a search command. Parsing them can't be suspended."""


def search_error(text: bytes, *words: bytes) -> CommandFailed:
    """Return the exception for an error that quotes a client's words."""
    return CommandFailed(ErrorReply(text % tuple(map(shown, words))))


def unsupported(word: bytes) -> CommandFailed:
    """Return the exception for an option that is unknown, or that only Redis has."""
    return search_error(b"ERR '%b' is unknown or not supported here", word)


class Arguments:
    """The arguments that are left."""

    def __init__(self, words: list[bytes]) -> None:
        if len(words) > ARGUMENTS_MAX:
            raise search_error(b"ERR a search command may have %d arguments" % ARGUMENTS_MAX)
        self._left = words[::-1]
        self._option = b""

    def __bool__(self) -> bool:
        return bool(self._left)

    def word(self) -> bytes:
        """Take the next argument."""
        if not self._left:
            raise search_error(b"ERR an argument is missing after '%b'", self._option)
        return self._left.pop()

    def option(self) -> bytes:
        """Take the next argument, in upper case."""
        self._option = self.word()[: NAME_BYTES_MAX + 1].upper()
        return self._option

    def take(self, *options: bytes) -> bytes:
        """Take the next argument and return it if it is one of `options`; else return nothing."""
        is_next = self._left and self._left[-1][: NAME_BYTES_MAX + 1].upper() in options
        return self.option() if is_next else b""

    def count(self) -> int:
        """Take an integer that is not negative."""
        count = integer(self.word())
        if count is None or count < 0:
            raise search_error(b"ERR '%b' needs an integer that is not negative", self._option)
        return count

    def weight(self) -> float:
        """Take a finite number that is not negative."""
        number = parse_score(self.word())
        if number is None or number < 0 or not isfinite(number):
            raise search_error(b"ERR '%b' needs a number that is not negative", self._option)
        return number

    def counted(self) -> list[bytes]:
        """Take a count, and as many arguments."""
        return [self.word() for _ in range(self.count())]
