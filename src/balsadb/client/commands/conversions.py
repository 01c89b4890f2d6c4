"""Argument encoders and reply parsers that many commands share."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Any

from balsadb.client.protocol.encoding import Word
from balsadb.errors import UsageError

type Value = Word | float
"""A field, member or element."""
type Values = Word | Iterable[Word]
"""One argument or an iterable of arguments."""


def flag(reply: Any) -> bool:
    """Parse an integer reply as a boolean."""
    return bool(reply)


def done(reply: Any) -> bool:
    """Return True for the reply OK."""
    return bool(reply == b"OK")


def number(reply: Any) -> float | None:
    """Parse a float reply, which may be null."""
    return None if reply is None else float(reply)


def pairs(reply: Any) -> dict[Any, Any]:
    """Turn a flat list of names and values into a dict."""
    return dict(zip(reply[::2], reply[1::2], strict=True)) if reply else {}


def named(reply: Any) -> dict[str, Any]:
    """Turn a flat list of names and values into a dict with `str` keys, for replies such as XINFO's."""
    return {name.decode(): value for name, value in pairs(reply).items()}


def several(first: Values, more: tuple[Word, ...] = ()) -> list[Word]:
    """Flatten one argument or an iterable of them, followed by `more`, into a list."""
    return [*([first] if isinstance(first, str | bytes | int) else first), *more]


def options(**given: object) -> list[object]:
    """Encode keyword options as arguments: `NX=True, XX=False, EX=5, PX=None` gives `NX EX 5`."""
    words: list[object] = []
    for name, value in given.items():
        if value is not None and value is not False:
            words += [name] if value is True else [name, value]
    return words


def flat(items: Mapping[Any, Value]) -> list[object]:
    """Flatten a mapping into alternating names and values."""
    return [word for item in items.items() for word in item]


def together(what: str, *values: object) -> None:
    """Raise UsageError if some of `values` are given and others are not."""
    if len({value is None for value in values}) > 1:
        raise UsageError(f"{what} belong together: give both or none")


def duration(time: int | timedelta, per_second: int = 1) -> int:
    """Convert a `timedelta` to an integer with `per_second` units per second; return an int unchanged."""
    return int(time.total_seconds() * per_second) if isinstance(time, timedelta) else time
