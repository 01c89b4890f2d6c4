"""Turns whole replies into the values that redis-py's parsers give, whose interfaces differ between versions.

Those parsers read only redis-py's own login. They can't be given the other replies, since they raise some
errors from the middle of an array.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, Final

import redis
from redis.utils import HIREDIS_AVAILABLE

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


def decoder(parse_error: Callable[[str], Any]) -> Callable[[bytes], Any]:
    """Return a function that decodes one whole reply. Strings stay `bytes`, and errors are returned."""
    if not HIREDIS_AVAILABLE:
        return lambda frame: _decode(frame, 0, parse_error)[0]
    import hiredis

    reader = hiredis.Reader(replyError=parse_error)

    def decode(frame: bytes) -> Any:
        nonlocal reader
        try:
            reader.feed(b"*" + frame[1:] if frame.startswith(b">") else frame)
            return reader.gets()
        except BaseException:
            reader = hiredis.Reader(replyError=parse_error)  # the old one would fail from now on
            raise

    return decode


def decode_strings(reply: Any, decode: Callable[[bytes], Any]) -> Any:
    """Turn the `bytes` in a reply into `str`."""
    match reply:
        case bytes():
            return decode(reply)
        case list():
            return [decode_strings(item, decode) for item in reply]
        case dict():
            return {
                decode_strings(name, decode): decode_strings(item, decode) for name, item in reply.items()
            }
        case set():
            return {decode_strings(item, decode) for item in reply}
    return reply


def _decode(frame: bytes, at: int, parse_error: Callable[[str], Any]) -> tuple[Any, int]:
    """Return the value that begins at `at`, and where it ends."""
    cut = frame.index(b"\r\n", at)
    kind, line, at = frame[at : at + 1], frame[at + 1 : cut], cut + 2
    if kind in b"$=*~>%" and line == b"-1":
        return None, at
    if kind in b"$=":
        end = at + int(line)
        return frame[at + 4 * (kind == b"=") : end], end + 2  # a verbatim string begins with its format
    if kind in b"*~>%":
        items = []
        for _ in range(int(line) * (2 if kind == b"%" else 1)):
            item, at = _decode(frame, at, parse_error)
            items.append(item)
        if kind == b"%":
            return dict(zip(items[::2], items[1::2], strict=True)), at
        return set(items) if kind == b"~" and _HAS_SETS else items, at
    if kind == b"-":
        return parse_error(line.decode(errors="replace")), at
    return _SCALARS[kind](line), at


_SCALARS: Final[dict[bytes, Callable[[bytes], Any]]] = {
    b"+": bytes,
    b":": int,
    b"(": int,
    b",": float,
    b"#": lambda line: line == b"t",
    b"_": lambda _: None,
}
