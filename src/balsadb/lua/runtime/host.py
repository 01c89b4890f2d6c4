"""What a script needs of the database that runs it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from balsadb.util.compiled import mypyc_attr


class Forms(NamedTuple):
    """The caller's types of replies.

    Bytes, whole numbers, floats, booleans, None and lists stand for themselves.
    """

    status: Callable[[bytes], Any]
    """A simple string, with its `text`."""
    error: Callable[[bytes], Any]
    """An error, with its `text`: code and message."""
    null_array: Callable[[], Any]
    """The absent array."""
    mapping: Callable[[list[tuple[Any, Any]]], Any]
    """Keys with values, with its `pairs`."""
    distinct: Callable[[list[Any]], Any]
    """A set, with its `items`."""
    pairs: Callable[[list[tuple[Any, Any]]], Any]
    """Members with what belongs to each, with its `pairs`: in RESP2 a flat array, in RESP3 one of pairs."""
    lines: Callable[[bytes], Any]
    """A verbatim string, with its `text`."""


@mypyc_attr(allow_interpreted_subclasses=True)
class Host:
    """Runs the commands of a script. A base class, so that compiled code calls it directly."""

    def forms(self) -> Forms:
        """Return the types of the replies."""
        raise NotImplementedError

    def call(self, words: list[bytes]) -> Any:
        """Run a command and return its reply."""
        raise NotImplementedError

    def is_ok(self, reply: object) -> bool:
        """Tell whether a reply is known to say no more than OK."""
        return False

    def is_legacy(self) -> bool:
        """Tell whether a run must take the steps and give the errors of release 0.3.0, which runs it, too."""
        return False

    def looked(self) -> int:
        """Return how many items commands have looked at since this was called last."""
        return 0

    def seed(self) -> int:
        """Return where the random numbers of the run begin."""
        return 0

    def may(self, words: list[bytes]) -> bool | None:
        """Tell whether the user may run a command; None if there is no such command."""
        return True

    def log(self, level: int, text: bytes) -> None:
        """Take a line of `redis.log`, whose level is from 0 (debug) to 3 (warning)."""
