"""Splits Lua source into tokens."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from balsadb.lua.compiler.pacer import Pacer
from balsadb.lua.runtime.failure import LuaSyntaxError
from balsadb.lua.runtime.numbers import parse_number
from balsadb.lua.runtime.values import Value

KEYWORDS: Final = frozenset(
    b"and break do else elseif end false for function if in local nil not or repeat return then true until"
    b" while".split()
)
NAME: Final = b"<name>"
NUMBER: Final = b"<number>"
STRING: Final = b"<string>"
END: Final = b"<eof>"
INVALID: Final = b"<wrong>"
"""The kind of an invalid token, whose value is the LuaSyntaxError to raise."""


class Token(NamedTuple):
    """A lexical token."""

    kind: bytes
    """The keyword or operator itself, or one of NAME, NUMBER, STRING, END and INVALID."""
    line: int
    """The line on which the token ends."""
    text: bytes
    """The token as error messages quote it."""
    value: Value = None
    """The value of a name, number or string token."""


_TOKEN: Final = re.compile(
    rb"""(?P<space>[ \t\v\f]+)
    |(?P<line>\r\n|\n\r|[\r\n])
    |(?P<name>[A-Za-z_][A-Za-z0-9_]*)
    |(?P<quote>["'])
    |(?P<number>\.?[0-9][0-9.]*(?:[Ee][+-]?)?[A-Za-z0-9_]*)
    |(?P<comment>--(?!\[=*\[)[^\r\n]*)
    |(?P<long>(?:--)?\[(?P<level>=*)\[(?P<text>.*?)\](?P=level)\])
    |(?P<open>(?:--)?\[=*\[)
    |(?P<bad>\[=+)
    |(?P<sign>\.\.\.|\.\.|==|~=|<=|>=|.)""",
    re.VERBOSE | re.DOTALL,
)
_LINE: Final = re.compile(rb"\r\n|\n\r|[\r\n]")
_ESCAPE: Final = re.compile(rb"\\([0-9]{1,3}|\r\n|\n\r|.)", re.DOTALL)
_ESCAPES: Final = dict(
    zip(b"abfnrtv\r", (b"\a", b"\b", b"\f", b"\n", b"\r", b"\t", b"\v", b"\n"), strict=True)
)
_IN_QUOTES: Final = {
    quote: re.compile(rb"(?:[^%b\\\r\n]+|\\(?:\r\n|\n\r|.))++" % quote, re.DOTALL) for quote in (b'"', b"'")
}


class _InvalidToken(Exception):
    """A malformed token. The arguments are the message and the text near the error."""


def tokens(source: bytes, chunk: bytes, pacer: Pacer) -> list[Token]:
    """Return the tokens of a script, up to and including the first invalid one."""
    found: list[Token] = []
    line = 1
    at = 0
    while (match := _TOKEN.match(source, at)) is not None:
        pacer.tick()
        kind, text = match.lastgroup, match[0]
        if kind == "quote":
            kind, text = _quoted(source, at)
        at += len(text)
        if kind == "space" or kind == "comment":
            continue
        if kind == "line":
            line += 1
        elif kind == "name":
            found.append(Token(text, line, text) if text in KEYWORDS else Token(NAME, line, text, text))
        elif kind == "sign":
            shown = text if text >= b" " and text != b"\x7f" else b"char(%d)" % ord(text)
            found.append(Token(text, line, shown))
        else:
            start, line = line, line + len(_LINE.findall(text))
            try:
                token = _literal(match, kind or "", text, line)
            except _InvalidToken as error:
                line = start if kind == "number" else line
                found.append(Token(INVALID, line, b"", failure(chunk, line, *error.args)))
                return found
            if token is not None:
                found.append(token)
    found.append(Token(END, line, END))
    return found


def failure(chunk: bytes, line: int, message: bytes, near: bytes | None = None) -> LuaSyntaxError:
    """Return a syntax error in Lua's format: `chunk:line: message near 'text'`."""
    text = b"%b:%d: %b" % (chunk, line, message)
    return LuaSyntaxError(text if near is None else text + b" near '%b'" % near.partition(b"\0")[0])


def _literal(match: re.Match[bytes], kind: str, text: bytes, line: int) -> Token | None:
    """Return a number or string token, or None for a long comment."""
    if kind == "number":
        number = parse_number(text)
        if number is None:
            raise _InvalidToken(b"malformed number", text)
        return Token(NUMBER, line, text, number)
    if kind == "string":
        value = text[1:-1]
        if b"\\" in value:
            value = _ESCAPE.sub(_unescaped, text)[1:-1]
        return Token(STRING, line, text[:1] + value + text[:1], value)
    if kind == "unfinished":
        raise _unfinished(match.string, match.start())
    if kind == "long":
        level, value = match["level"], match["text"]
        if not level and b"[[" in value:
            raise _InvalidToken(b"nesting of [[...]] is deprecated", b"[")
        if text.startswith(b"-"):
            return None
        first = _LINE.match(value)
        value = _LINE.sub(b"\n", value[first.end() :] if first else value)
        return Token(STRING, line, b"[%b[%b]%b]" % (level, value, level), value)
    if kind == "open":
        what = b"comment" if text.startswith(b"-") else b"string"
        raise _InvalidToken(b"unfinished long " + what, END)
    raise _InvalidToken(b"invalid long string delimiter", text)


def _end_of_text(source: bytes, start: int) -> int:
    """Return where the text after an opening quote ends."""
    found = _IN_QUOTES[source[start : start + 1]].match(source, start + 1)
    return found.end() if found else start + 1


def _quoted(source: bytes, start: int) -> tuple[str, bytes]:
    """Return the kind and text of the token at an opening quote. An unfinished string is just the quote."""
    quote = source[start : start + 1]
    end = _end_of_text(source, start)
    return ("string", source[start : end + 1]) if source.startswith(quote, end) else ("unfinished", quote)


def _unfinished(source: bytes, start: int) -> _InvalidToken:
    """Return the error for a string without a closing quote on its line."""
    end = _end_of_text(source, start)
    at_end = source[end:] in (b"", b"\\")
    return _InvalidToken(b"unfinished string", END if at_end else _ESCAPE.sub(_unescaped, source[start:end]))


def _unescaped(escape: re.Match[bytes]) -> bytes:
    """Decode one backslash escape sequence."""
    text = escape[1]
    if not text.isdigit():
        return _ESCAPES.get(text[0], text[:1])
    if int(text) > 255:
        raise _InvalidToken(b"escape sequence too large", escape.string[: escape.start()])
    return bytes([int(text)])
