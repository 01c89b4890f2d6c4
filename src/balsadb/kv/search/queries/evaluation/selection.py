"""All documents that a caller finds: stored ones as arrays, and the others row by row (rule X2)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain

import numpy as np

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.terms import Row, field_of
from balsadb.kv.search.queries.conditions import EVERYTHING, AllOf, AnyOf, Condition, Not, Source, Terms
from balsadb.kv.search.queries.evaluation.arrays import NO_NUMBERS, Arrays, Numbers, place_of
from balsadb.kv.search.queries.evaluation.entries import Entries
from balsadb.kv.search.queries.evaluation.evaluator import Evaluator
from balsadb.kv.search.queries.evaluation.matches import AllBut, Counted, Matches
from balsadb.kv.search.queries.evaluation.parts import StoredParts
from balsadb.kv.search.queries.evaluation.scopes import Batch, StoredScope, batches
from balsadb.kv.search.queries.evaluation.segment_cache import SegmentCache
from balsadb.kv.search.queries.evaluation.sorting import FieldOrder
from balsadb.kv.search.queries.nearest import Filter
from balsadb.kv.search.queries.query import Query
from balsadb.kv.search.queries.ranking import Order, Page, Scored
from balsadb.kv.search.queries.scoring import Scorer
from balsadb.kv.search.queries.text_conditions import Word, words_among
from balsadb.kv.search.queries.visibility import Visibility


class Selection(Source):
    """The documents that meet the condition of one query."""

    def __init__(self, visibility: Visibility, query: Query, is_scored: bool) -> None:
        self._visibility = visibility
        self._index = index = visibility.index
        self._arrays = arrays = Arrays(visibility.space.meter)
        self._entries = entries = Entries(visibility.space, index, arrays)
        self._condition = query.condition
        self._among = None if visibility.keys is None else entries.of_keys(iter(visibility.keys))
        words = words_among(query.condition, arrays.meter)
        self._unconverted = NO_NUMBERS
        """The rows whose words are in no segment yet. Like unindexed ones, all of them are tested."""
        if words and index.conversion is not None:
            self._unconverted = np.fromiter(index.old_words.numbers(arrays.meter), np.int64)
            arrays.meter.reserve(self._unconverted.nbytes)
        self._scorer = query.scorer if is_scored and words and query.scorer.counts_words else None
        parts = StoredParts(SegmentCache(visibility.space, index), arrays.meter)
        self._evaluator = Evaluator(StoredScope(entries, parts), index, arrays, self._scorer)
        self._stored: Matches | None = None
        if self._scorer is not None and self._has_others:
            self._gather_statistics(self._scorer, words)

    def _gather_statistics(self, scorer: Scorer, words: list[Word]) -> None:
        """Count the documents of all scopes, before any of them is scored."""
        for word in words:
            scorer.having[word] = self._evaluator.count(word)
        rows = chain(self._entries.rows(self._unconverted), self._visibility.unindexed_rows())
        for batch in batches(rows, self._arrays):
            unindexed = Batch([row for row in batch.rows if not row.number], self._arrays)
            scorer.documents += len(unindexed.rows)
            scorer.length += unindexed.length
            evaluator = Evaluator(batch, self._index, self._arrays, None)
            for word in words:
                scorer.having[word] += evaluator.count(word)

    # ------------------------------------------------------------------ stored documents

    def _matches(self) -> Matches:
        """Return the matches whose stored row is current, and whose words are in segments."""
        if self._stored is None:
            self._stored = self._match()
        return self._stored

    def _match(self) -> Matches:
        entries = self._entries
        arrays = self._arrays
        condition = _unwrapped(self._condition)
        hidden = entries.having(self._visibility.outdated)
        if len(self._unconverted):
            hidden = arrays.distinct([hidden, self._unconverted])
        if self._among is None:
            unlisted: Matches | None = None
            if (negated := _negated(condition)) is not None:
                excluded = chain([hidden], (self._evaluator.find(one).numbers for one in negated))
                if (expired := self._expired(self._index.counts[0])) is not None:
                    unlisted = AllBut(entries, arrays.distinct(chain(excluded, [expired])))
            elif type(condition) is Terms and not len(hidden) and self._is_countable(condition):
                expired = self._expired(condition.count(self._index))
                unlisted = None if expired is None or len(expired) else Counted(entries, condition)
            if unlisted is not None:
                return unlisted
        found = arrays.without(self._evaluator.find(condition, self._among), hidden)
        if (expired := self._expired(len(found.numbers))) is None:
            is_visible = (self._visibility.shows(row.key) for row in entries.rows(found.numbers))
            found = found.only(np.fromiter(is_visible, np.bool_))
        else:
            found = arrays.without(found, expired)
        return Matches(entries, len(found.numbers), found)

    def _expired(self, candidates: int) -> Numbers | None:
        """Return the documents that have expired; None if the key of each candidate must be tested."""
        keys = self._visibility.hidden_keys(candidates)
        return None if keys is None else self._entries.of_keys(keys)

    def _is_countable(self, terms: Terms) -> bool:
        """Tell whether the entries of a condition are as many as its documents."""
        if terms.check is not None or not terms.ranges:
            return False
        field = field_of(terms.ranges[0][0])
        if field == field_of(terms.ranges[-1][0]) and self._entries.has_one_value(field):
            return True
        return self._entries.sole_term(terms) is not None

    def _read(self, numbers: Numbers) -> Iterator[Scored]:
        return ((row, self._stored_score(row) or 0.0) for row in self._entries.rows(numbers))

    def _stored_score(self, row: Row) -> float | None:
        """Return the score of a stored match; None if the matches have no scores, or it is none of them."""
        found = self._matches().scored
        if found is None or found.scores is None or (at := place_of(found.numbers, row.number)) is None:
            return None
        return float(found.scores[at])

    # ------------------------------------------------------------------ the others

    def _passing(self, rows: Iterable[Row]) -> Iterator[Scored]:
        """Evaluate rows that are not stored or not converted."""
        for batch in batches((row for row in rows if self._visibility.shows(row.key)), self._arrays):
            found = Evaluator(batch, self._index, self._arrays, self._scorer).find(self._condition)
            for at, score in zip(found.numbers.tolist(), found.all_scores().tolist(), strict=True):
                yield batch.rows[at], score

    def _other_matches(self) -> Iterator[Scored]:
        visibility = self._visibility
        current = (row for row in self._entries.rows(self._unconverted) if not visibility.is_outdated(row))
        return self._passing(chain(current, visibility.unstored_rows()))

    # ------------------------------------------------------------------ all

    def rows_from(self, start: int) -> Page:
        """Return the stored matches by their numbers, perhaps without the first `start`, and the others."""
        matches = self._matches()
        skipped = 0 if self._has_others else min(start, matches.total)
        return Page(chain(self._in_order(skipped), self._other_matches()), skipped)

    def _in_order(self, start: int) -> Iterator[Scored]:
        """Read longer and longer pages, since the caller may stop early."""
        matches = self._matches()
        count = 16
        while start < matches.total:
            yield from self._read(matches.page(start, min(start + count, matches.total)))
            start += count
            count *= 8

    @property
    def _has_others(self) -> bool:
        return len(self._unconverted) > 0 or not self._visibility.is_all_stored

    def page(self, order: Order, start: int, end: int) -> Page:
        """Return at least the matches between two positions of an order."""
        matches = self._matches()
        end = min(end, matches.total) if start < end else 0
        start = 0 if self._has_others else min(start, end)
        if start == end:
            numbers = NO_NUMBERS
        elif order.field is None:
            scored = matches.scored
            numbers = matches.page(start, end) if scored is None else self._arrays.best(scored, end)[start:]
        else:
            by_field = FieldOrder(self._entries, order.field, order.descends)
            if (first := by_field.first(matches, self._condition, end)) is None:
                return self.rows_from(0)
            numbers = first[start:]
        rows = chain(self._read(numbers), self._other_matches())
        return Page(rows, start, matches.total - start - len(numbers))

    # ------------------------------------------------------------------ as the filter of the nearest

    def filter(self) -> Filter:
        """Return the filter for a search of the nearest documents."""
        return Filter(
            self, self._accepts, (row for row, _ in self._passing(self._visibility.unstored_rows()))
        )

    def count(self, index: Index) -> int:
        """Return an upper bound of the stored matches. Without words, none is listed for that."""
        if self._condition.has_words or self._among is not None:
            return self._matches().total + len(self._unconverted)
        source = self._condition.narrowest(index, self._arrays.meter)
        return index.counts[0] if source is None else source.count(index)

    def numbers(self, index: Index) -> bytes:
        """Return at least the numbers of the stored matches."""
        numbers = self._arrays.distinct([self._matches().found.numbers, self._unconverted])
        return self._arrays.run(len(numbers), lambda: numbers.astype(">u8").tobytes())

    def _accepts(self, row: Row) -> bool:
        if self._visibility.is_outdated(row):
            return False
        if not self._condition.has_words:
            return self._condition.holds(row, self._arrays.meter) and self._visibility.shows(row.key)
        if row.words:
            return any(self._passing([row]))
        return bool(self._matches().contains(np.array([row.number]))[0])

    def score(self, row: Row) -> float:
        """Return the score of a document that has passed the filter."""
        if self._scorer is None:
            return 0.0
        if row.words or row.new_text is not None:
            return next(self._passing([row]))[1]
        return self._stored_score(row) or 0.0


def _unwrapped(condition: Condition) -> Condition:
    """Return the only part that counts of a condition without words, or else the condition."""
    while isinstance(condition, (AllOf, AnyOf)) and not condition.has_words:
        parts = [one for one in condition.parts if one is not EVERYTHING or isinstance(condition, AnyOf)]
        if len(parts) != 1:
            break
        condition = parts[0]
    return condition


def _negated(condition: Condition) -> list[Condition] | None:
    """If a condition only excludes documents, return the conditions of those."""
    parts = condition.parts if isinstance(condition, AllOf) else [condition]
    negated = [part.inner for part in parts if isinstance(part, Not)]
    return negated if len(negated) + parts.count(EVERYTHING) == len(parts) else None
