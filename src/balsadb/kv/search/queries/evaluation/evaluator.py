"""Finds and scores the documents of a scope that meet a condition."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import numpy as np

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import INDEX_EMPTY
from balsadb.kv.search.indexes.terms import WORD_END, words_in
from balsadb.kv.search.queries.conditions import AllOf, AnyOf, Condition, Not, Optional, Source, Terms
from balsadb.kv.search.queries.evaluation.arrays import (
    NO_NUMBERS,
    NONE_FOUND,
    SORT_PASSES,
    Arrays,
    Found,
    Numbers,
)
from balsadb.kv.search.queries.evaluation.postings import (
    Frequencies,
    Window,
    in_any_order,
    in_order,
    positions_in,
    undivided,
    windows,
)
from balsadb.kv.search.queries.evaluation.scopes import Scope
from balsadb.kv.search.queries.scoring import Scorer
from balsadb.kv.search.queries.text_conditions import Near, Word, continuations, placed_words
from balsadb.kv.store.key_encoding import end_of

SELECTIVE_ENTRIES: Final = 256
"""The part of an intersection that has at most this many entries is evaluated before its words."""
KEPT_POSTINGS: Final = 1_048_576
"""A search keeps this many postings, so that a phrase does not read them twice."""


class Evaluator:
    """Every scope adds the same scores in the same order, so that equal documents get equal scores."""

    def __init__(self, scope: Scope, index: Index, arrays: Arrays, scorer: Scorer | None) -> None:
        """Without a scorer, all scores are 0."""
        self._scope = scope
        self._index = index
        self._arrays = arrays
        self._scorer = scorer
        self._kept: dict[Word, list[Window]] = {}
        self._postings_read = 0
        fields = enumerate(index.schema.fields)
        self._empty_terms = [words_in(at) + WORD_END for at, field in fields if INDEX_EMPTY in field.flags]

    def find(self, condition: Condition, among: Numbers | None = None) -> Found:
        """Return the documents that meet a condition, perhaps only those among some."""
        arrays = self._arrays
        arrays.meter.add(1)
        if among is not None and not len(among):
            return NONE_FOUND
        if isinstance(condition, Word):
            return self._word(condition, among)
        if isinstance(condition, Source):
            return Found(self._scope.having(condition, among))
        if isinstance(condition, AllOf):
            return self._intersection(condition, among)
        if isinstance(condition, AnyOf):
            takes_greatest = self._scorer is not None and self._scorer.takes_greatest
            return arrays.union(self._alternatives(condition, among), takes_greatest)
        every = Found(self._scope.everything() if among is None else among)
        if isinstance(condition, Not):
            return arrays.without(every, self.find(condition.inner, among).numbers)
        if isinstance(condition, Optional) and self._scorer is not None:
            return arrays.union([every, self.find(condition.inner, among)])
        return every

    def _alternatives(self, union: AnyOf, among: Numbers | None) -> Iterator[Found]:
        for part in union.parts:
            if isinstance(part, Word) and among is None:
                yield from self._pieces(part, None)
            else:
                yield self.find(part, among)

    def _intersection(self, condition: AllOf, among: Numbers | None) -> Found:
        arrays = self._arrays
        found = None
        for part in sorted(condition.parts, key=self._turn):
            one = self.find(part, among if found is None else found.numbers)
            found = one if found is None or found.scores is None else arrays.both(found, one)
        assert found is not None
        if isinstance(condition, Near) and len(found.numbers):
            found = self._near(condition, found)
        if found.scores is None or condition.weight == 1:
            return found
        return Found(
            found.numbers, arrays.run(len(found.scores), np.multiply, found.scores, condition.weight)
        )

    def _turn(self, part: Condition) -> tuple[int, int]:
        """Order the parts of an intersection. The order of those with words depends on the query alone."""
        self._arrays.meter.add(1)
        if part.has_words:
            return (3 if isinstance(part, (Not, Optional)) else 1), 0
        if (source := part.narrowest(self._index, self._arrays.meter)) is None:
            return 4, 0
        count = source.count(self._index)
        return (0 if count <= SELECTIVE_ENTRIES else 2), count

    # ------------------------------------------------------------------ words

    def _windows(self, word: Word) -> Iterator[Window]:
        if word in self._kept:
            yield from self._kept[word]
            return
        read = []
        for window in windows(self._scope.parts(word)):
            self._postings_read += window.size
            if self._postings_read <= KEPT_POSTINGS:
                read.append(window)
            yield window
        if self._postings_read <= KEPT_POSTINGS:
            self._kept[word] = read

    def _frequencies(self, word: Word) -> Iterator[Frequencies]:
        for window in self._windows(word):
            yield self._arrays.run(window.size, window.frequencies, self._index.schema, passes=2)

    def count(self, word: Word) -> int:
        """Return how many documents of the scope have a word."""
        return sum([len(some.numbers) for some in self._frequencies(word)])

    def _word(self, word: Word, among: Numbers | None) -> Found:
        found = self._arrays.union(self._pieces(word, among))
        return found if among is None else self._arrays.both(found, Found(among))

    def _pieces(self, word: Word, among: Numbers | None) -> list[Found]:
        """Return the documents with a word in no order; at least those among some."""
        arrays = self._arrays
        scorer = self._scorer
        counted = list(self._frequencies(word))
        if scorer is None:
            pieces = [Found(some.numbers) for some in counted]
        else:
            rarity = scorer.rarity(word, sum([len(some.numbers) for some in counted]))
            pieces = [arrays.run(len(some.numbers), _scored, some, scorer, rarity) for some in counted]
        # An empty text has an entry, and no posting.
        if empty := [self._empty_terms[at] for at in word.places(self._empty_terms, arrays.meter)]:
            pieces.append(Found(self._scope.having(Terms((term, end_of(term)) for term in empty), among)))
        return pieces

    def _near(self, near: Near, found: Found) -> Found:
        """Keep the documents in which the parts that are words are near each other."""
        arrays = self._arrays
        parts, span = placed_words(near, arrays.meter)
        if len(parts) < 2:
            return found

        def positions(words: list[Word]) -> Numbers:
            return positions_in(arrays, self._windows_of(words), found.numbers)

        def counted(words: list[Word]) -> Numbers:
            some = positions(words)
            return arrays.run(len(some) + len(continued), undivided, some, continued, passes=SORT_PASSES)

        def fitting(words: Iterator[Numbers], span: int, shared: Numbers) -> Numbers:
            if near.in_order:
                return in_order(arrays, words, span, shared)
            return in_any_order(arrays, list(words), span)

        places = fitting(map(positions, parts), span, NO_NUMBERS)
        if near.counts_undivided and len(places) < len(found.numbers):
            continued = positions([continuations(self._index.schema)])
            if len(continued) or near.partless or near.starts != parts:
                span = near.slop + len(near.starts) - 1
                more = fitting(map(counted, near.starts), span, counted(near.partless))
                places = arrays.distinct([places, more])
        return found.only(places)

    def _windows_of(self, words: Iterable[Word]) -> Iterator[Window]:
        for word in words:
            yield from self._windows(word)


def _scored(some: Frequencies, scorer: Scorer, rarity: float) -> Found:
    return Found(some.numbers, scorer.scores(rarity, some.weighted, some.lengths, some.peaks))
