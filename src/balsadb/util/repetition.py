"""Repeats a group of a regular expression without backtracking, with the same result on every Python.

A possessive group would do that, but Python before 3.11.5 matches it wrongly (python/cpython#106052). A
greedy group keeps about 100 bytes for each repetition, so it must not run over a long input in one match.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

UNITS_AT_ONCE: Final = 256


class Repetition:
    """Any number of matches of `unit`, one after another. In `unit`, a dot also matches a line end."""

    def __init__(self, unit: bytes) -> None:
        self._some = re.compile(b"(?:%b){1,%d}" % (unit, UNITS_AT_ONCE), re.DOTALL)
        assert self._some.match(b"") is None, "a unit must not be empty"

    def end(self, text: bytes, start: int = 0) -> int:
        """Return the end of the longest repetition at `start`, which is `start` if no unit is there."""
        while (found := self._some.match(text, start)) is not None:
            start = found.end()
        return start

    def find_all(self, text: bytes) -> Iterator[bytes]:
        """Yield each repetition of at least one unit."""
        end = 0
        while (found := self._some.search(text, end)) is not None:
            end = self.end(text, found.end())
            yield text[found.start() : end]
