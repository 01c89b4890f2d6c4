"""Finds the subscribed patterns that match a channel, without trying each of them."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from balsadb.protocol.glob import Glob

GRAM_BYTES: Final = 4
_CLASS_OR_ESCAPE: Final = re.compile(rb"[\[\\]")
_WILDCARDS: Final = re.compile(rb"[*?]+")


class _Pattern:
    __slots__ = ("_glob", "gram", "literals", "number", "text")

    def __init__(self, text: bytes, number: int) -> None:
        self.text = text
        self.number = number
        self.literals: list[bytes] = _WILDCARDS.split(_CLASS_OR_ESCAPE.split(text, 1)[0])
        """Texts that every matching channel contains."""
        self.gram = b""
        self._glob: Glob | None = None
        """Compiled at its first use, since compiling takes as long as hundreds of matches."""

    def matches(self, channel: bytes) -> bool:
        if self._glob is None:
            if not all(literal in channel for literal in self.literals):
                return False
            self._glob = Glob(self.text)
        return self._glob.matches(channel)


class Patterns:
    """A set of glob patterns, each indexed by one n-gram that every matching channel contains."""

    def __init__(self, patterns: Iterable[bytes] = ()) -> None:
        self._all: dict[bytes, _Pattern] = {}
        self._by_gram: dict[bytes, dict[_Pattern, None]] = {}
        self._lengths: Counter[int] = Counter()
        """How many patterns have an n-gram of each length."""
        self._added = 0
        for pattern in patterns:
            self.add(pattern)

    def add(self, text: bytes) -> None:
        """Add a pattern, under the n-gram that the fewest others have."""
        if text in self._all:
            return
        self._added += 1
        pattern = self._all[text] = _Pattern(text, self._added)
        length = min(GRAM_BYTES, max(map(len, pattern.literals)))
        grams = [one[at : at + length] for one in pattern.literals for at in range(len(one) - length + 1)]
        counts = [len(self._by_gram.get(gram, ())) for gram in grams]
        pattern.gram = grams[counts.index(min(counts))]
        self._by_gram.setdefault(pattern.gram, {})[pattern] = None
        self._lengths[length] += 1

    def discard(self, text: bytes) -> None:
        """Remove a pattern if it is there."""
        if (pattern := self._all.pop(text, None)) is not None:
            del self._by_gram[pattern.gram][pattern]
            if not self._by_gram[pattern.gram]:
                del self._by_gram[pattern.gram]
            self._lengths[len(pattern.gram)] -= 1

    def matching(self, channel: bytes) -> list[bytes]:
        """Return the patterns that match a channel, in the order in which they were added."""
        if len(self._all) <= len(channel):
            return [text for text, pattern in self._all.items() if pattern.matches(channel)]
        lengths = [length for length, count in self._lengths.items() if count]
        grams = {channel[at : at + length] for length in lengths for at in range(len(channel) - length + 1)}
        found = [one for gram in grams for one in self._by_gram.get(gram, ()) if one.matches(channel)]
        return [pattern.text for pattern in sorted(found, key=attrgetter("number"))]
