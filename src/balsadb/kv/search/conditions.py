"""A parsed query. Each condition tells whether a document's terms meet it, and where such terms can be."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.work_meter import WorkMeter

Counter: TypeAlias = Callable[[list[Range]], int]
"""Returns how many entries an index has in some ranges of terms."""


class Condition:
    """Met by every document."""

    size = 1
    """How many conditions this one consists of."""

    def holds(self, terms: list[bytes], meter: WorkMeter) -> bool:
        """Tell whether a document with these sorted terms meets the condition."""
        return True

    def narrowest(self, count: Counter, meter: WorkMeter) -> Terms | None:
        """Return a cheap condition that this one implies, and that an index can answer; None if none is."""
        return None


EVERYTHING: Final = Condition()


class Terms(Condition):
    """A document has a term in any of some ranges, which passes `check` if that is given."""

    def __init__(self, ranges: Iterable[Range], check: Callable[[bytes], bool] | None = None) -> None:
        self.ranges: list[Range] = []
        """In order, and not overlapping."""
        for first, end in sorted(ranges):
            if self.ranges and first <= self.ranges[-1][1]:
                self.ranges[-1] = self.ranges[-1][0], max(end, self.ranges[-1][1])
            elif first < end:
                self.ranges.append((first, end))
        self._firsts = [first for first, _ in self.ranges]
        self.check = check

    def first_in(self, terms: list[bytes], meter: WorkMeter) -> bytes | None:
        """Return the first of a document's sorted terms that meets the condition."""
        meter.add(1)
        if not self.ranges:
            return None
        start = bisect_left(terms, self._firsts[0])
        for at in range(start, bisect_left(terms, self.ranges[-1][1], start)):
            meter.add(1)
            term = terms[at]
            is_within = term < self.ranges[bisect_right(self._firsts, term) - 1][1]
            if is_within and (self.check is None or self.check(term)):
                return term
        return None

    def holds(self, terms: list[bytes], meter: WorkMeter) -> bool:
        """Tell whether any term meets the condition."""
        return self.first_in(terms, meter) is not None

    def narrowest(self, count: Counter, meter: WorkMeter) -> Terms:
        """Return this condition."""
        return self


class Not(Condition):
    """A document does not meet a condition."""

    def __init__(self, inner: Condition) -> None:
        self._inner = inner
        self.size = 1 + inner.size

    def holds(self, terms: list[bytes], meter: WorkMeter) -> bool:
        """Tell whether the inner condition fails."""
        return not self._inner.holds(terms, meter)


class AllOf(Condition):
    """An intersection."""

    def __init__(self, parts: list[Condition]) -> None:
        self._parts = parts
        self.size = sum(part.size for part in parts)

    def holds(self, terms: list[bytes], meter: WorkMeter) -> bool:
        """Tell whether all parts hold."""
        return all(part.holds(terms, meter) for part in self._parts)

    def narrowest(self, count: Counter, meter: WorkMeter) -> Terms | None:
        """Return what the most selective part has."""
        found = [terms for part in self._parts if (terms := part.narrowest(count, meter)) is not None]
        return min(found, key=lambda terms: count(terms.ranges), default=None)


class AnyOf(Condition):
    """A union."""

    def __init__(self, parts: list[Condition]) -> None:
        plain = [part for part in parts if isinstance(part, Terms) and part.check is None]
        others = [part for part in parts if not isinstance(part, Terms) or part.check is not None]
        self._parts = [Terms([one for part in plain for one in part.ranges]), *others]
        self.size = sum(part.size for part in self._parts)

    def holds(self, terms: list[bytes], meter: WorkMeter) -> bool:
        """Tell whether any part holds."""
        return any(part.holds(terms, meter) for part in self._parts)

    def narrowest(self, count: Counter, meter: WorkMeter) -> Terms | None:
        """Return the ranges of all parts."""
        ranges: list[Range] = []
        for part in self._parts:
            if (terms := part.narrowest(count, meter)) is None:
                return None
            ranges += terms.ranges
        meter.add(len(ranges))
        return Terms(ranges)
