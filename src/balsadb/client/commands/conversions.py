"""How arguments become words, and answers results, in the ways that many commands share."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Any, TypeAlias, TypeVar

from balsadb.client.encoding import Word
from balsadb.errors import UsageError

Value: TypeAlias = Word | float
"""What fields, members and elements may be."""
Values: TypeAlias = Word | Iterable[Word]
"""One, or several."""

T = TypeVar("T")


def flag(reply: Any) -> bool:
    """1 is True."""
    return bool(reply)


def done(reply: Any) -> bool:
    """OK is True."""
    return bool(reply == b"OK")


def number(reply: Any) -> float | None:
    """A number that may have a fraction, or None."""
    return None if reply is None else float(reply)


def pairs(reply: Any) -> dict[Any, Any]:
    """A list of names and values."""
    return dict(zip(reply[::2], reply[1::2], strict=True)) if reply else {}


def named(reply: Any) -> dict[str, Any]:
    """The same where the names are the server's own."""
    return {name.decode(): value for name, value in pairs(reply).items()}


def several(first: Values, more: tuple[Word, ...] = ()) -> list[Word]:
    """Return what was given as one, as several, or both."""
    return [*([first] if isinstance(first, str | bytes | int) else first), *more]


def options(**given: object) -> list[object]:
    """Return the words of the options that are there: of a switch its name, else name and value."""
    words: list[object] = []
    for name, value in given.items():
        if value is not None and value is not False:
            words += [name] if value is True else [name, value]
    return words


def flat(items: Mapping[Any, Value]) -> list[object]:
    """Return names and values one after the other."""
    return [word for item in items.items() for word in item]


def together(what: str, *values: object) -> None:
    """Refuse some of several arguments that make sense only all or none."""
    if len({value is None for value in values}) > 1:
        raise UsageError(f"{what} belong together: give both or none")


def duration(time: int | timedelta, per_second: int = 1) -> int:
    """Return a time as a whole number."""
    return int(time.total_seconds() * per_second) if isinstance(time, timedelta) else time
