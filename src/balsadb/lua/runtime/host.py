"""The interface between a script and the database that runs it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from balsadb.lua.runtime.limits import ARGUMENT_BYTES_MAX, REPLY_BYTES_MAX
from balsadb.util.compiled import mypyc_attr


class Forms(NamedTuple):
    """The classes that the host uses for RESP replies that have no built-in Python type.

    Bytes, integers, floats, booleans, None and lists are used as replies without a wrapper.
    """

    status: Callable[[bytes], Any]
    """A simple string; has the attribute `text`."""
    error: Callable[[bytes], Any]
    """An error reply; its attribute `text` has the code and the message."""
    null_array: Callable[[], Any]
    """RESP's null array."""
    mapping: Callable[[list[tuple[Any, Any]]], Any]
    """A map; has the attribute `pairs`."""
    distinct: Callable[[list[Any]], Any]
    """A set; has the attribute `items`."""
    pairs: Callable[[list[tuple[Any, Any]]], Any]
    """Members with their values, in the attribute `pairs`: a flat array in RESP2, an array of pairs
    in RESP3.
    """
    lines: Callable[[bytes], Any]
    """A verbatim string; has the attribute `text`."""


@mypyc_attr(allow_interpreted_subclasses=True)
class Host:
    """Runs the commands of a script. It is a base class, not a protocol, so that mypyc calls it directly."""

    def forms(self) -> Forms:
        """Return the host's reply classes."""
        raise NotImplementedError

    def call(self, words: list[bytes]) -> Any:
        """Run a command and return its reply."""
        raise NotImplementedError

    def is_ok(self, reply: object) -> bool:
        """Return whether a reply is known to be a plain OK."""
        return False

    def is_legacy(self) -> bool:
        """Return whether step counts and errors must match release 0.3.0, as below feature level 4."""
        return False

    def argument_bytes_max(self) -> int:
        """Return the size limit for a command's argument. The limit is never below `ARGUMENT_BYTES_MAX`."""
        return ARGUMENT_BYTES_MAX

    def reply_bytes_max(self) -> int:
        """Return the limit on the total bytes of a reply's strings. It is never below `REPLY_BYTES_MAX`."""
        return REPLY_BYTES_MAX

    def looked(self) -> int:
        """Return how many elements the script's commands have read since this method was last called."""
        return 0

    def written(self) -> int:
        """Return how much the memory of the script's writes has grown since this method was last called."""
        return 0

    def counts_garbage(self) -> bool:
        """Return whether all that a script has allocated counts as its memory, as below feature level 6."""
        return False

    def pending_bytes(self) -> int:
        """Return the memory of the script's writes, without those that later ones have replaced."""
        return 0

    def worked(self, steps: int) -> None:
        """Note that the script has run `steps` more steps. The host may suspend the script here."""

    def allocating(self, size: int) -> None:
        """Note that the script takes `size` more bytes. The host may suspend the script here."""

    def seed(self) -> int:
        """Return the seed for the run's `math.random`."""
        return 0

    def may(self, words: list[bytes]) -> bool | None:
        """Return whether the user's ACL permits a command; None if there is no such command."""
        return True

    def log(self, level: int, text: bytes) -> None:
        """Handle a message of `redis.log`. Levels range from 0 (debug) to 3 (warning)."""
