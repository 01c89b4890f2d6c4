"""The conditions on words, and on their positions."""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.conditions import AllOf, Condition, Terms
from balsadb.kv.search.scoring import Scorer
from balsadb.kv.search.terms import Row
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import SLICE_ITEMS

ANY_SLOP: Final = 2**62
_POSITIONS_MAX: Final = 5_000_000
"""More than a document has words."""
_COUNTED_MAX: Final = 4_096
"""A word with more entries is taken to be in as many documents, since counting them would be slow."""


class Word(Terms):
    """A word of a query, in any of its forms and fields."""

    _documents: int | None = None

    def word_places(self, row: Row, meter: WorkMeter) -> set[int]:
        """Return the places of the terms that are this word."""
        return set(self.places(row.terms, meter))

    def score(self, row: Row, scorer: Scorer) -> float:
        """Score all forms as one word."""
        if self._documents is None:
            self._documents = self.count(scorer.index)
            if self._documents <= _COUNTED_MAX:
                self._documents = len(set(memoryview(self.numbers(scorer.index)).cast("Q")))
        return scorer.word(row, self.word_places(row, scorer.meter), self._documents)


class Near(AllOf):
    """An intersection whose words have at most `slop` others between them, in all."""

    def __init__(self, parts: list[Condition], slop: int, in_order: bool, weight: float = 1.0) -> None:
        super().__init__(parts, weight)
        self.slop, self.in_order = slop, in_order

    def holds(self, row: Row, meter: WorkMeter) -> bool:
        """Tell whether all parts hold, and those that are words are near each other."""
        if not super().holds(row, meter):
            return False
        positions: list[list[int]] = []
        known: dict[frozenset[int], list[int]] = {}
        size = 0
        for part in self.parts:
            if (places := part.word_places(row, meter)) is not None:
                if (key := frozenset(places)) not in known:
                    known[key] = _positions(row, places, meter)
                    if (size := size + len(key) + len(known[key])) > _POSITIONS_MAX:
                        raise search_error(
                            b"ERR the words of a phrase or SLOP match too often in one document"
                        )
                positions.append(known[key])
        if len(positions) < 2:
            return True
        span = self.slop + len(positions) - 1
        return all(positions) and (_follow if self.in_order else _gather)(positions, span, meter)


def _positions(row: Row, places: set[int], meter: WorkMeter) -> list[int]:
    found: list[int] = []
    for start in range(0, len(row.words), SLICE_ITEMS):
        some = row.words[start : start + SLICE_ITEMS]
        found += [at for at, word in enumerate(some, start) if word in places]
        meter.add(1 + len(some) // 64)
    return found


def _follow(positions: list[list[int]], span: int, meter: WorkMeter) -> bool:
    """Tell whether a position can be taken from each list, rising by at most `span` in all."""
    for first in positions[0]:
        last = first
        for later in positions[1:]:
            meter.add(1)
            if (at := bisect_right(later, last)) == len(later):
                return False
            last = later[at]
        if last - first <= span:
            return True
    return False


def _gather(positions: list[list[int]], span: int, meter: WorkMeter) -> bool:
    """Like `_follow`, in any order."""
    for starts in positions:
        for first in starts:
            meter.add(len(positions))
            if all(bisect_right(some, first + span) > bisect_right(some, first - 1) for some in positions):
                return True
    return False
