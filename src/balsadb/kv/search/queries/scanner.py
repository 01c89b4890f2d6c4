"""Reads the text of a query or of an expression, piece by piece."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final, NoReturn

from balsadb.kv.protocol.features import Features
from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.indexes.text import unescaped
from balsadb.kv.store.work_meter import WorkMeter

QUERY_BYTES_MAX: Final = 1024 * 1024
"""The limit on a query or expression, with each use of a parameter."""
NESTING_MAX: Final = 128
_INNERMOST_LEVELS: Final = 16
"""What the parsers may recurse within the innermost parentheses, for fields, words and operators."""

QUOTED: Final = re.compile(rb""""[^"\\]*(?:\\.[^"\\]*)*"|'[^'\\]*(?:\\.[^'\\]*)*'""", re.DOTALL)
PARAMETER: Final = re.compile(rb"\$\w+")
_NAME: Final = re.compile(rb"(?:[\w\x80-\xff]+|\\.)++", re.DOTALL)
_DOTTED_NAME: Final = re.compile(rb"(?:[\w\x80-\xff.]+|\\.)++", re.DOTALL)
_SPACE: Final = re.compile(rb"\s*")


class Scanner:
    """A position in a text. Every method that takes something first skips white space."""

    def __init__(
        self, text: bytes, parameters: Mapping[bytes, bytes], meter: WorkMeter, features: Features
    ) -> None:
        self._innermost_levels = _INNERMOST_LEVELS if features.full_nesting else 0
        self._text = text
        self._parameters = parameters
        self.meter = meter
        self._at = self._nesting = self._size = 0
        self._skipped_to = -1
        self._count(text)

    def _count(self, text: bytes) -> bytes:
        self._size += len(text)
        if self._size > QUERY_BYTES_MAX:
            raise search_error(b"ERR a query may have %d bytes, with its parameters" % QUERY_BYTES_MAX)
        return text

    def fail(self, problem: bytes = b"unexpected text") -> NoReturn:
        """Raise the error for the text at this position."""
        words = b"%d" % self._at, self._text[self._at : self._at + 16], problem
        raise search_error(b"ERR Syntax error at offset %b near '%b': %b", *words)

    def fail_for_depth(self) -> NoReturn:
        """Raise the error for what is nested too deep."""
        self.fail(b"conditions may be nested %d levels deep" % NESTING_MAX)

    def _skip_space(self) -> None:
        if self._at != self._skipped_to:  # a parser tries many things at one position
            self._at = _SPACE.match(self._text, self._at).end()  # type: ignore[union-attr]  # it always matches
            self._skipped_to = self._at

    def sees(self, pattern: re.Pattern[bytes]) -> bool:
        """Tell whether what comes next matches a pattern."""
        self._skip_space()
        return pattern.match(self._text, self._at) is not None

    def peek(self, pattern: re.Pattern[bytes]) -> bytes:
        """Return what matches a pattern, which may be nothing."""
        self._skip_space()
        found = pattern.match(self._text, self._at)
        return b"" if found is None else found[0]

    def match(self, pattern: re.Pattern[bytes]) -> bytes:
        """Like `peek`, and take it."""
        found = self.peek(pattern)
        self._at += len(found)
        return found

    def take(self, word: bytes) -> bool:
        """Take a word if it comes next."""
        self._skip_space()
        return self.take_adjacent(word)

    def take_adjacent(self, word: bytes) -> bool:
        """Like `take`, but only if no white space is before it."""
        is_next = self._text.startswith(word, self._at)
        self._at += len(word) * is_next
        return is_next

    def expect(self, word: bytes) -> None:
        """Take a word that must come next."""
        if not self.take(word):
            self.fail()

    def expect_end(self) -> None:
        """Raise the error unless all was taken."""
        self._skip_space()
        if self._at < len(self._text):
            self.fail()

    def name(self, with_dots: bool = False) -> bytes:
        """Take the name of a field. Its dots must be escaped, unless `with_dots`."""
        return unescaped(self.match(_DOTTED_NAME if with_dots else _NAME)) or self.fail()

    def parameter(self, word: bytes) -> bytes:
        """Return the value for a match of `PARAMETER`."""
        if (value := self._parameters.get(word[1:])) is None:
            raise search_error(b"ERR No such parameter `%b`", word[1:])
        return self._count(value)

    def value(self, pattern: re.Pattern[bytes]) -> bytes:
        """Take a parameter and return its value, or else take what must match a pattern."""
        return self.parameter(word) if (word := self.match(PARAMETER)) else self.match(pattern) or self.fail()

    def take_parenthesis(self) -> bool:
        """Take an opening parenthesis if it comes next. Raises CommandFailed if it is nested too deep."""
        is_taken = self.take(b"(")
        if is_taken and self._nesting > NESTING_MAX:
            self.fail_for_depth()
        return is_taken

    @contextmanager
    def nested(self) -> Iterator[None]:
        """Count one level of nesting."""
        self.meter.add(2)
        self._nesting += 1
        if self._nesting > NESTING_MAX + self._innermost_levels:
            self.fail_for_depth()
        yield
        self._nesting -= 1
