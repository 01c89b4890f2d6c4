"""Tests and scores one row at a time. Scores are added in the order of `Evaluator`, so they round alike."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from functools import reduce
from itertools import chain, islice
from operator import add, and_
from typing import Final

from balsadb.kv.search.by_rows.number_set import NumberSet
from balsadb.kv.search.by_rows.occurrences import RowWords, StoredWords, merged
from balsadb.kv.search.conditions import AllOf, AnyOf, Condition, Not, Optional, Terms
from balsadb.kv.search.query import Query
from balsadb.kv.search.ranking import Scored
from balsadb.kv.search.terms import FIELD_BYTES, WORD_END, Row, field_of
from balsadb.kv.search.text_conditions import Near, Word, continuations, placed_words, words_among
from balsadb.kv.search.visibility import Visibility

_ROWS_AT_ONCE: Final = 16
_ROW_UNITS: Final = 8
_POSITION_BYTES: Final = 12


class RowSearch:
    """One query with words."""

    def __init__(self, visibility: Visibility, query: Query, is_scored: bool) -> None:
        self._visibility = visibility
        self._index = index = visibility.index
        self._meter = visibility.space.meter
        self._condition = query.condition
        self._scorer = query.scorer if is_scored and query.scorer.counts_words else None
        words = words_among(query.condition, self._meter)
        self._stored = StoredWords(index, words, self._meter)
        self._continuations = continuations(index.schema)
        self._most_positions = 0
        self._documents: dict[Word, NumberSet] = {}
        """The stored documents that meet each word."""
        self._placed: dict[Near, tuple[list[list[Word]], int]] = {}
        counts = {word: self._list(word) for word in words}
        for row in () if self._scorer is None else visibility.unindexed_rows():
            text = RowWords(row, self._stored, self._meter)
            query.scorer.documents += 1
            query.scorer.length += text.length
            for word in words:
                counts[word] += bool(text.frequencies(word))
        self._rarities = {word: query.scorer.rarity(word, count) for word, count in counts.items()}

    def matches(self) -> Iterator[Scored]:
        """Yield the stored matches in the order of their numbers, and then the others."""
        visibility = self._visibility
        numbers = self._candidates(self._condition)
        rows = self._index.rows() if numbers is None else self._rows(iter(numbers))
        for row in chain(
            (row for row in rows if not visibility.is_outdated(row)), visibility.unstored_rows()
        ):
            self._meter.add(_ROW_UNITS + len(row.terms) // 16)
            score = self._score(self._condition, RowWords(row, self._stored, self._meter))
            if score is not None and visibility.shows(row.key):
                yield row, score

    # ------------------------------------------------------------------ candidates

    def _list(self, word: Word) -> int:
        """Note the documents of a word, and return how many count for its rarity."""
        found = self._documents[word] = self._stored.documents(word)
        empty = NumberSet(self._meter)
        old = self._index.old_words
        is_exact = old.is_exact
        for term, number in self._index.entries(word.ranges):
            if word.check is None or word.check(term):
                if term[FIELD_BYTES:] == WORD_END:
                    empty.extend([number])
                elif is_exact or old.row(number) is not None:
                    found.extend([number])
        count = found.count
        found.unite(empty)
        return count

    def _candidates(self, condition: Condition) -> NumberSet | None:
        """Return at least the stored documents that meet a condition; None for all."""
        self._meter.add(1)
        if isinstance(condition, Word):
            return self._documents[condition]
        if isinstance(condition, AllOf):
            return self._intersection(condition.parts)
        found = NumberSet(self._meter)
        if isinstance(condition, Terms):
            found.extend(number for _, number in self._index.entries(condition.ranges))
            return found
        if not isinstance(condition, AnyOf):
            return None
        for part in condition.parts:
            if (some := self._candidates(part)) is None:
                return None
            found.unite(some)
        return found

    def _intersection(self, parts: list[Condition]) -> NumberSet | None:
        """Intersect the words, and each other part that is cheaper to list than to test."""
        sets = [some for part in parts if part.has_words and (some := self._candidates(part))]
        found = reduce(and_, sets) if sets else None
        for part in parts:
            source = None if part.has_words else part.narrowest(self._index, self._meter)
            most = self._index.counts[0] if found is None else found.count
            if (
                source
                and source.count(self._index) < _ROW_UNITS * most
                and (some := self._candidates(source))
            ):
                found = some if found is None else found & some
        return found

    def _rows(self, numbers: Iterator[int]) -> Iterator[Row]:
        while some := list(islice(numbers, _ROWS_AT_ONCE)):
            self._index.load_rows(some)
            yield from map(self._index.row, some)

    # ------------------------------------------------------------------ one row

    def _score(self, condition: Condition, text: RowWords) -> float | None:
        """Return a row's score; None if it does not meet the condition."""
        self._meter.add(1)
        if isinstance(condition, Word):
            return self._word(condition, text)
        if not condition.has_words:
            return 0.0 if condition.holds(text.row, self._meter) else None
        if isinstance(condition, Not):
            return 0.0 if self._score(condition.inner, text) is None else None
        if isinstance(condition, Optional):
            return self._score(condition.inner, text) or 0.0
        if isinstance(condition, AnyOf):
            scores = [one for part in condition.parts if (one := self._score(part, text)) is not None]
            if self._scorer is not None and self._scorer.takes_greatest:
                return max(scores, default=None)
            return reduce(add, scores) if scores else None  # `sum` rounds differently from Python 3.12 on
        assert isinstance(condition, AllOf)
        total = 0.0
        for part in sorted(condition.parts, key=lambda part: isinstance(part, Optional)):
            if (score := self._score(part, text)) is None:
                return None
            total += score
        is_apart = isinstance(condition, Near) and not self._is_near(condition, text)
        return None if is_apart else total * condition.weight

    def _word(self, word: Word, text: RowWords) -> float | None:
        if not (counts := text.frequencies(word)):
            return 0.0 if word.holds(text.row, self._meter) else None  # an empty text has only a term
        if self._scorer is None:
            return 0.0
        frequency = 0.0
        for field, count in counts.items():
            frequency += self._index.schema.fields[field_of(field)].weight * count
        return float(self._scorer.scores(self._rarities[word], frequency, text.length, text.peak))

    def _is_near(self, near: Near, text: RowWords) -> bool:
        if near not in self._placed:
            self._placed[near] = placed_words(near, self._meter)
        parts, span = self._placed[near]
        if len(parts) < 2 or self._fit(self._positions(parts, text), span, near.in_order):
            return True
        if not near.counts_undivided:
            return False
        continued, *starts = self._positions([[self._continuations], near.partless, *near.starts], text)
        shared, *places = [array("I", self._undivided(some, continued)) for some in starts]
        return self._fit(places, near.slop + len(places) - 1, near.in_order, shared)

    def _positions(self, parts: list[list[Word]], text: RowWords) -> list[Sequence[int]]:
        found = []
        count = 0
        for words in parts:
            lists: list[Sequence[int]] = []
            for word in words:
                self._meter.add(1)
                lists += (some := text.positions(word).values())
                count += sum(map(len, some))
                if count > self._most_positions:
                    self._meter.reserve(_POSITION_BYTES * (count - self._most_positions))
                    self._most_positions = count
            found.append(merged(lists, self._meter))
        return found

    def _undivided(self, positions: Iterable[int], continued: Sequence[int]) -> Iterator[int]:
        """Yield the positions at which an undivided word begins, counting only such positions."""
        for position in positions:
            self._meter.add(1)
            if (before := bisect_left(continued, position)) == bisect_right(continued, position):
                yield position - before

    def _fit(
        self, words: Sequence[Sequence[int]], span: int, in_order: bool, shared: Sequence[int] = ()
    ) -> bool:
        """Tell whether some span has a position of each word. Several may have one of the `shared` ones."""
        for first in words[0] if in_order else chain(*words):
            least = first
            for positions in words:
                self._meter.add(1)
                at = bisect_left(positions, least)
                if at == len(positions) or positions[at] > first + span:
                    break
                if in_order:
                    least = positions[at]
                    least += bisect_left(shared, least) == bisect_right(shared, least)
            else:
                return True
        return False
