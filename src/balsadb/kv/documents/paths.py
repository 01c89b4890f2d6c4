"""Parses JSONPath (RFC 9535 without functions), and the legacy paths of RedisJSON such as `.a[0]`.

As in RedisJSON, a name needs no quotes unless it has a character of the syntax, and `.[0]` means `[0]`.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any, Final, NamedTuple, NoReturn

import msgspec

from balsadb.protocol.errors import CommandFailed, shown
from balsadb.protocol.reply import ErrorReply

PATH_BYTES_MAX: Final = 8 * 1024
_NESTING_MAX: Final = 32
"""How deep filters, parentheses and negations may be nested."""
CACHED_BYTES_MAX: Final = 256
"""A longer path is parsed at each use."""

_SPACE: Final = re.compile(r"[ \t\r\n]*")
_NAME: Final = re.compile(r"""[^][.*'"(), \t\r\n]+""")
_NAME_IN_FILTER: Final = re.compile(r"""[^][.*'"(), \t\r\n<>=!&|]+""")
_STRING: Final = re.compile(r""""[^"\\]*(?:\\.[^"\\]*)*"|'[^'\\]*(?:\\.[^'\\]*)*'""", re.DOTALL)
_REQUOTED: Final = re.compile(r'\\.|"', re.DOTALL)
_INTEGER: Final = re.compile(r"-?[0-9]{1,19}")
_LITERAL: Final = re.compile(r"true|false|null|-?[0-9]{1,400}(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?")
_OPERATOR: Final = re.compile(r"[=!<>]=|[<>]")


class Wildcard:
    """The selector `*`."""


class Condition(NamedTuple):
    """A filter, or a part of one."""

    operator: str
    """`||`, `&&` or `!` of conditions, a comparison of paths and literals, or `exists` of a path."""
    operands: tuple[Any, ...]


type Selector = str | int | slice | Wildcard | Condition


class Segment(NamedTuple):
    """One step of a path."""

    selectors: tuple[Selector, ...]
    descends: bool
    """True after `..`: the selectors apply to a value and to all that it contains."""


class Path(NamedTuple):
    """A parsed path."""

    segments: tuple[Segment, ...]
    start: str
    """`$`, `@` for a filter's current value, or empty for a legacy path."""
    text: bytes = b""

    @property
    def is_legacy(self) -> bool:
        """Tell whether commands reply with one result, instead of an array with one for each match."""
        return not self.start

    @property
    def is_singular(self) -> bool:
        """Tell whether the path has at most one match."""
        return all(
            len(one) == 1 and isinstance(one[0], str | int) and not deep for one, deep in self.segments
        )


def parse_path(text: bytes) -> Path:
    """Parse a client's path. Raises CommandFailed."""
    return _cached(text) if len(text) <= CACHED_BYTES_MAX else _parse(text)


def _parse(text: bytes) -> Path:
    try:
        source = text.decode() if len(text) <= PATH_BYTES_MAX else ""
    except UnicodeDecodeError:
        source = ""
    if not source:
        raise CommandFailed(ErrorReply(b"ERR a JSON path must be 1 to %d bytes of UTF-8" % PATH_BYTES_MAX))
    if source[:2] in ("$", "$.", "$[", "$ "):
        return Path(_Parser(source, 1, text).whole(), "$", text)
    source = "" if source == "." else source if source[0] in ".[" else f".{source}"
    return Path(_Parser(source, 0, text).whole(), "", text)


_cached: Final = lru_cache(4_096)(_parse)


class _Parser:
    def __init__(self, source: str, at: int, text: bytes) -> None:
        self._source = source
        self._at = at
        self._text = text
        self._nesting = 0

    def whole(self) -> tuple[Segment, ...]:
        segments = self._segments()
        if self._at < len(self._source):
            self._fail()
        return segments

    def _fail(self, problem: bytes = b"syntax error") -> NoReturn:
        rest = shown(self._source[self._at : self._at + 16].encode())
        raise CommandFailed(
            ErrorReply(b"ERR JSON path '%b': %b at '%b'" % (shown(self._text), problem, rest))
        )

    def _match(self, pattern: re.Pattern[str]) -> str:
        found = pattern.match(self._source, self._at)
        self._at = self._at if found is None else found.end()
        return "" if found is None else found[0]

    def _take(self, word: str) -> bool:
        """Skip white space and `word`, if that follows."""
        self._match(_SPACE)
        is_next = self._source.startswith(word, self._at)
        self._at += len(word) * is_next
        return is_next

    def _segments(self) -> tuple[Segment, ...]:
        segments: list[Segment] = []
        while True:
            descends = self._take("..")
            has_dot = descends or self._take(".")
            if self._take("["):
                segments.append(Segment(self._selectors(), descends))
            elif not has_dot:
                return tuple(segments)
            elif self._take("*"):
                segments.append(Segment((Wildcard(),), descends))
            else:
                name = self._match(_NAME_IN_FILTER if self._nesting else _NAME) or self._fail()
                self._refuse_call()
                segments.append(Segment((name,), descends))

    def _refuse_call(self) -> None:
        if self._take("("):
            self._fail(b"functions are not supported")

    def _selectors(self) -> tuple[Selector, ...]:
        selectors = [self._selector()]
        while self._take(","):
            selectors.append(self._selector())
        return tuple(selectors) if self._take("]") else self._fail()

    def _selector(self) -> Selector:
        if self._take("*"):
            return Wildcard()
        if self._take("?"):
            return self._joined("||")
        if quoted := self._match(_STRING):
            return str(self._literal(quoted))
        bounds = [self._integer()]
        while len(bounds) < 3 and self._take(":"):
            bounds.append(self._integer())
        if len(bounds) > 1:
            return slice(*bounds)
        return self._fail() if bounds[0] is None else bounds[0]

    def _integer(self) -> int | None:
        self._match(_SPACE)
        digits = self._match(_INTEGER)
        return int(digits) if digits else None

    def _literal(self, word: str) -> Any:
        if word[0] == "'":
            word = '"' + _REQUOTED.sub(_requote, word[1:-1]) + '"'
        try:
            return msgspec.json.decode(word)
        except msgspec.MsgspecError:
            self._fail()

    # ------------------------------------------------------------------ filters

    def _joined(self, operator: str) -> Condition:
        operands: list[Condition] = []
        while not operands or self._take(operator):
            operands.append(self._joined("&&") if operator == "||" else self._condition())
        return operands[0] if len(operands) == 1 else Condition(operator, tuple(operands))

    def _condition(self) -> Condition:
        self._nesting += 1
        if self._nesting > _NESTING_MAX:
            self._fail(b"more than %d nested conditions" % _NESTING_MAX)
        if self._take("!"):
            condition = Condition("!", (self._condition(),))
        elif self._take("("):
            condition = self._joined("||")
            if not self._take(")"):
                self._fail()
        else:
            condition = self._comparison()
        self._nesting -= 1
        return condition

    def _comparison(self) -> Condition:
        left = self._operand()
        if self._take("=~"):
            self._fail(b"regular expressions are not supported")
        if operator := self._match(_OPERATOR):
            operands = left, self._operand()
            if any(isinstance(one, Path) and not one.is_singular for one in operands):
                self._fail(b"a path in a comparison may have only names and indexes")
            return Condition(operator, operands)
        return Condition("exists", (left,)) if isinstance(left, Path) else self._fail()

    def _operand(self) -> Any:
        for start in "@$":
            if self._take(start):
                return Path(self._segments(), start)
        if word := self._match(_STRING) or self._match(_LITERAL):
            return self._literal(word)
        if self._match(_NAME_IN_FILTER):
            self._refuse_call()
        self._fail()


def _requote(found: re.Match[str]) -> str:
    return {"\\'": "'", '"': '\\"'}.get(found[0], found[0])
