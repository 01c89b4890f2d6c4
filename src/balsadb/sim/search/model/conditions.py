"""Whether one document meets a condition, and with which score."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from dataclasses import dataclass
from functools import cache, cached_property
from math import inf, log, log2

from balsadb.sim.search.model.corpus import Corpus
from balsadb.sim.search.model.documents import Document


class Condition:
    """A part of a query."""

    def score(self, document: Document) -> float | None:
        """Return the score of a document; None if it does not match."""
        raise NotImplementedError

    def positions(self, document: Document) -> list[int] | None:
        """Return where a word, or a union of words, occurs. Other conditions have no positions."""
        return None

    def starts(self, document: Document) -> list[int] | None:
        """Like `positions`, where a divided word stands for its first part."""
        return self.positions(document)

    def is_inflected_in(self, document: Document) -> bool:
        """Tell whether this is a divided word of which a document has another undivided form."""
        return False


@dataclass
class Filter(Condition):
    """A condition that adds nothing to the score."""

    test: Callable[[Document], bool]

    def score(self, document: Document) -> float | None:
        """Return 0 for a match."""
        return 0.0 if self.test(document) else None


@dataclass
class Bonus(Condition):
    """`~inner`."""

    inner: Condition

    def score(self, document: Document) -> float:
        """Return the inner score, or 0."""
        return self.inner.score(document) or 0.0


class Word(Condition):
    """All forms of a word. `test` takes a field's name and a word of a document."""

    def __init__(self, corpus: Corpus, scorer: bytes, test: Callable[[str, str], bool]) -> None:
        self._corpus = corpus
        self._scorer = scorer
        self._test = cache(test)
        self.undivided_test: Callable[[str, str], bool] = lambda _field, _word: False
        self.is_dispensable = False
        self._weights = {field.name.decode(): field.weight for field in corpus.schema.fields}

    def positions(self, document: Document) -> list[int]:
        """Return the positions of its forms."""
        return [at for at, _ in self._occurrences(document)]

    def _occurrences(self, document: Document) -> list[tuple[int, str]]:
        found = [(at, pair[0]) for at, pair in enumerate(document.words) if self._test(*pair)]
        return found + [
            (at, field) for at, field, word in document.undivided if self.undivided_test(field, word)
        ]

    def frequency(self, document: Document) -> float:
        """Return the number of occurrences, each with the weight of its field."""
        return sum(self._weights[field] for _, field in self._occurrences(document))

    @cached_property
    def _statistics(self) -> tuple[int, int, float]:
        counted = self._corpus.counted
        total = max(1, len(counted))
        having = max(1, sum(1 for one in counted if self.positions(one)))
        return total, having, max(1, sum(one.length for one in counted)) / total

    def score(self, document: Document) -> float | None:
        """Return the score by the scorer's formula."""
        if not self.positions(document):
            return None
        frequency = self.frequency(document)
        total, having, mean_length = self._statistics
        if self._scorer == b"DISMAX":
            return frequency
        if self._scorer.startswith(b"TFIDF"):
            norm = document.greatest_frequency if self._scorer == b"TFIDF" else document.length
            return log2(1 + total / having) * frequency / norm
        saturation = 1.2 * (0.25 + 0.75 * document.length / mean_length)
        return log((total + 1) / (having + 0.5)) * 2.2 * frequency / (frequency + saturation)


@dataclass
class Union(Condition):
    """`a | b`."""

    parts: list[Condition]
    takes_best: bool

    def score(self, document: Document) -> float | None:
        """Return the sum of the matching parts' scores, or the best of them."""
        scores = [score for part in self.parts if (score := part.score(document)) is not None]
        if not scores:
            return None
        return max(scores) if self.takes_best else sum(scores)

    def positions(self, document: Document) -> list[int] | None:
        """Return the positions of all parts, if all are words."""
        each = [part.positions(document) for part in self.parts]
        return None if None in each else [at for some in each for at in some or ()]

    def starts(self, document: Document) -> list[int] | None:
        """Return the starts of all parts, if all are words."""
        each = [part.starts(document) for part in self.parts]
        return None if None in each else [at for some in each for at in some or ()]


@dataclass
class Intersection(Condition):
    """`a b`, with at most `slop` other words between its words."""

    parts: list[Condition]
    slop: float = inf
    in_order: bool = False
    weight: float = 1.0
    pairs: list[Condition] | None = None
    """If it stands for adjacent characters that are indexed in pairs, those."""
    undivided: list[Condition] | None = None
    """Its parts before they were divided, if the limit may also be counted in undivided words."""
    is_one_word: bool = False

    def score(self, document: Document) -> float | None:
        """Return the weighted sum of the parts' scores."""
        scores = [score for part in self.parts if (score := part.score(document)) is not None]
        return (
            self.weight * sum(scores) if len(scores) == len(self.parts) and self._is_near(document) else None
        )

    def positions(self, document: Document) -> list[int] | None:
        """Return the positions of a weighted word."""
        return self.parts[0].positions(document) if len(self.parts) == 1 else None

    def starts(self, document: Document) -> list[int] | None:
        """Return the starts of a weighted or divided word, or the positions of the first pair."""
        is_word = self.is_one_word or len(self.parts) == 1
        return (self.pairs or self.parts)[0].starts(document) if is_word else None

    def _is_near(self, document: Document) -> bool:
        """Try every choice of one position for each word."""
        parts = [part for part in self.parts if _pairs(part) or part.positions(document) is not None]
        words = [one.positions(document) or [] for part in parts for one in _pairs(part) or [part]]
        if len(words) < 2 or (self.slop == inf and not self.in_order):
            return True
        # The character after the last pair takes a position too.
        runs = [part for part in (parts[:-1] if self.in_order else parts) if _pairs(part)]
        taken = len(words) + min(len(runs), len(parts) - 1)
        return self._fit(words, taken, []) or self._is_near_undivided(document)

    def _is_near_undivided(self, document: Document) -> bool:
        counted = [at for at in range(len(document.words) + 1) if at not in document.continued]
        placed = [part for part in self.undivided or () if part.starts(document) is not None]
        if len(placed) < 2:
            return any(part.is_inflected_in(document) for part in placed)

        def places(part: Condition, within: Document) -> list[int]:
            return [counted.index(at) for at in part.starts(within) or () if at in counted]

        partless = copy(document)
        partless.words = []
        partless.undivided = [one for one in document.undivided if one[2] in document.partless]
        shared = [at for part in placed[:-1] for at in places(part, partless)]
        return self._fit([places(part, document) for part in placed], len(placed), shared)

    def _fit(self, words: list[list[int]], taken: int, shared: list[int]) -> bool:
        spans = {(at, at) for at in words[0]}
        for some in words[1:]:
            spans = {
                (min(first, at), max(last, at))
                for first, last in spans
                for at in some
                if at > last - (last in shared) or not self.in_order
            }
        return any(last - first + 1 - taken <= self.slop for first, last in spans)


def _pairs(condition: Condition) -> list[Condition]:
    if isinstance(condition, Intersection) and len(condition.parts) == 1:
        return condition.pairs or _pairs(condition.parts[0])
    return []
