"""Finds the indexed words that a word of a query stands for: by stem, suffix, infix or edit distance."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from itertools import pairwise
from typing import Any, Final, TypeAlias

from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.index import Index
from balsadb.kv.search.schema import ENGLISH, NO_STEM
from balsadb.kv.search.terms import FIELD_BYTES, WORD_END, field_of, words_in
from balsadb.kv.search.text_conditions import Word
from balsadb.kv.store.key_encoding import Range, end_of
from balsadb.kv.store.work_meter import WorkMeter

DISTANCE_MAX: Final = 3
FUZZY_BYTES_MAX: Final = 128
LISTED_MAX: Final = 65_536
"""Once a query's expansions have listed this many terms, further ones test each word of a document."""
_Test: TypeAlias = Callable[[bytes], bool]


class Expansion:
    """Makes the conditions for the words of one query."""

    def __init__(self, index: Index, meter: WorkMeter) -> None:
        self._index = index
        self._meter = meter
        self.fields: list[int] = []
        """The TEXT fields of the next word."""
        self._listed = 0
        """How many terms and prefixes the conditions have."""

    def exact(self, word: bytes) -> Word:
        """Return the condition for a word as it is."""
        return self.prefixed(word + WORD_END)

    def prefixed(self, prefix: bytes) -> Word:
        """Return the condition for the words that begin with a prefix."""
        self._count_fields()
        return Word([_range(words_in(field) + prefix) for field in self.fields])

    def _count_fields(self) -> None:
        self._meter.add(len(self.fields))
        self._listed += len(self.fields)
        if self._listed > 2 * LISTED_MAX:
            raise search_error(
                b"ERR a query may have %d words, counted for each of their fields" % LISTED_MAX
            )

    def containing(self, part: bytes, at_end: bool) -> Word:
        """Return the condition for the words that have a part, anywhere or at their end."""
        return self._passing(self.fields, b"", lambda word: word.endswith(part) if at_end else part in word)

    def stemmed(self, word: bytes, language: bytes) -> Word:
        """Return the condition for the words whose stem is that of a word in a language, unless NOSTEM."""
        schema, stem = self._index.schema, _stemmer(language)(word)
        stem_of, stemming = (
            _stemmer(schema.language),
            [one for one in self.fields if NO_STEM not in schema.fields[one].flags],
        )
        prefix = _english_prefix(stem) if schema.language == ENGLISH else b""
        return self._passing(stemming, prefix, lambda other: stem_of(other) == stem, word)

    def similar(self, word: bytes, distance: int) -> Word:
        """Return the condition for the words within a Levenshtein distance."""
        letters, meter = _letters(word), self._meter
        # Each edit touches one piece, so one piece is in every similar word.
        cuts = [len(letters) * at // (distance + 1) for at in range(distance + 2)]
        pieces = [letters[start:end] for start, end in pairwise(cuts)]

        def is_similar(other: bytes) -> bool:
            theirs = _letters(other)
            if abs(len(theirs) - len(letters)) > distance or not any(piece in theirs for piece in pieces):
                return False
            meter.add(1 + len(theirs) * len(letters) // 16)
            return edit_distance(letters, theirs) <= distance

        return self._passing(self.fields, b"", is_similar)

    def _passing(self, fields: list[int], prefix: bytes, test: _Test, exact: bytes | None = None) -> Word:
        """Return the condition for the word `exact`, and the words in `fields` that pass a test."""
        ranges = [] if exact is None else self.exact(exact).ranges

        def passes(term: bytes) -> bool:
            word = term[FIELD_BYTES : -len(WORD_END)]
            return word == exact or (field_of(term) in fields and word.startswith(prefix) and test(word))

        # The vocabulary of an unfinished index lacks the words of the remaining keys.
        listed = self._list(fields, prefix, test) if self._index.unindexed is None else None
        if listed is None:
            self._count_fields()
            return Word([*ranges, *[_range(words_in(field) + prefix) for field in fields]], passes)
        return Word([*ranges, *map(_range, listed)])

    def _list(self, fields: list[int], prefix: bytes, test: _Test) -> list[bytes] | None:
        """Return the vocabulary's terms whose words pass a test; None if the query has too many."""
        found: list[bytes] = []
        for field in fields:
            for terms in self._index.vocabulary(words_in(field) + prefix):
                self._meter.add(len(terms) // 2)
                found += [term for term in terms if test(term[FIELD_BYTES : -len(WORD_END)])]
                if self._listed + len(found) > LISTED_MAX:
                    return None
        self._listed += len(found)
        return found


def _range(prefix: bytes) -> Range:
    return prefix, end_of(prefix)


def _letters(word: bytes) -> str:
    return word.decode(errors="surrogateescape")


def _english_prefix(stem: bytes) -> bytes:
    """Return what all words with a stem begin with. The stemmer rewrites endings, as in "dying" to "die"."""
    return stem[:1] if len(stem) == 3 and stem.endswith(b"ie") else stem[: max(2, len(stem) - 1)]


@cache
def _stemmer(language: bytes) -> Callable[[bytes], bytes]:
    import Stemmer

    stemmer: Any = Stemmer.Stemmer(language.decode(), 0)

    def stem_of(word: bytes) -> bytes:
        try:
            stem: str = stemmer.stemWord(word.decode())
        except UnicodeError:
            return word
        return stem.encode()

    return stem_of


def edit_distance(one: str, other: str) -> int:
    """Return how many letters must be inserted, deleted or replaced to turn one word into another."""
    costs = list(range(len(other) + 1))
    for letter in one:
        before, costs = costs, [costs[0] + 1]
        for at, theirs in enumerate(other):
            costs.append(min(before[at] + (letter != theirs), before[at + 1] + 1, costs[at] + 1))
    return costs[-1]
