"""Turns replies into the values that redis-py's parsers give, whose interfaces differ between versions.

Those parsers read only redis-py's own login. They can't be given the other replies, since they raise some
errors from the middle of an array.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import cache, partial
from typing import Any, Final, Protocol

import redis
from redis.utils import HIREDIS_AVAILABLE

from balsadb.errors import ProtocolError
from balsadb.resp.frames import ReplyFramer, as_received

INCOMPLETE: Final = object()
"""Stands for a reply that has not arrived whole."""

_HAS_SETS: Final = redis.VERSION < (5, 0, 8)
"""Later versions return a list for a set of RESP3."""


@cache
def adapted(parser: Any) -> Any:
    """Subclass a redis-py parser so that it keeps the text of errors, and a program's push handler."""

    class Parser(parser):
        program_handler: Any = None
        """The program's `push_handler_func`, which is called when the program reads a message."""

        @classmethod
        def parse_error(cls, response: str) -> Any:
            error = super().parse_error(response)
            error.said = response
            return error

        def set_pubsub_push_handler(self, handler: Any) -> None:
            self.program_handler = handler

        set_push_handler = set_pubsub_push_handler  # its name in redis-py 5.0

    return Parser


class Reader(Protocol):
    """Parses a stream of replies, as `hiredis.Reader` does. After an exception it must be replaced."""

    def feed(self, data: bytes, /) -> None:
        """Add input."""

    def gets(self, decodes: bool, /) -> Any:
        """Return the next reply or `INCOMPLETE`. An error is returned, not raised."""

    def has_data(self) -> bool:
        """Tell whether any input is left."""


def make_reader(
    parse_error: Callable[[str], Any], encoding: str | None = None, errors: str = "strict"
) -> Reader:
    """Return a reader. Without an `encoding`, strings stay `bytes`."""
    if not HIREDIS_AVAILABLE:
        return _PythonReader(parse_error, encoding, errors)
    import hiredis

    reader: Reader = hiredis.Reader(ProtocolError, parse_error, encoding, errors, INCOMPLETE)
    return reader


def read_frame(reader: Reader, frame: bytes, decodes: bool) -> Any:
    """Parse one whole reply or push."""
    reader.feed(b"*" + frame[1:] if frame.startswith(b">") else frame)
    return reader.gets(decodes)


class _PythonReader:
    def __init__(self, parse_error: Callable[[str], Any], encoding: str | None, errors: str) -> None:
        self._parse_error = parse_error
        self._to_text = bytes if encoding is None else partial(bytes.decode, encoding=encoding, errors=errors)
        self._framer = ReplyFramer()
        self._frames: deque[bytes] = deque()

    def feed(self, data: bytes, /) -> None:
        self._frames += map(as_received, self._framer.feed(data))

    def gets(self, decodes: bool, /) -> Any:
        if not self._frames:
            return INCOMPLETE
        return _decode(self._frames.popleft(), 0, self._parse_error, self._to_text if decodes else bytes)[0]

    def has_data(self) -> bool:
        return bool(self._frames) or not self._framer.is_empty


def _decode(
    frame: bytes, at: int, parse_error: Callable[[str], Any], text: Callable[[bytes], Any]
) -> tuple[Any, int]:
    """Return the value that begins at `at`, and where it ends."""
    cut = frame.index(b"\r\n", at)
    kind, line, at = frame[at : at + 1], frame[at + 1 : cut], cut + 2
    if kind in b"$=*~>%" and line == b"-1":
        return None, at
    if kind in b"$=":
        end = at + int(line)
        return text(frame[at + 4 * (kind == b"=") : end]), end + 2  # a verbatim string begins with its format
    if kind in b"*~>%":
        items = []
        for _ in range(int(line) * (2 if kind == b"%" else 1)):
            item, at = _decode(frame, at, parse_error, text)
            items.append(item)
        if kind == b"%":
            return dict(zip(items[::2], items[1::2], strict=True)), at
        return set(items) if kind == b"~" and _HAS_SETS else items, at
    if kind == b"-":
        return parse_error(line.decode(errors="replace")), at
    return (text if kind == b"+" else _SCALARS[kind])(line), at


_SCALARS: Final[dict[bytes, Callable[[bytes], Any]]] = {
    b":": int,
    b"(": int,
    b",": float,
    b"#": lambda line: line == b"t",
    b"_": lambda _: None,
}
