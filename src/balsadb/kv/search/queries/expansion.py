"""Finds the indexed words that a word of a query stands for: by accents, stem, part or edit distance."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise, takewhile
from typing import Final

from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import NO_STEM
from balsadb.kv.search.indexes.terms import FIELD_BYTES, WORD_END, field_of, is_word, undivided_in, words_in
from balsadb.kv.search.indexes.words.stem_cache import stem_table
from balsadb.kv.search.indexes.words.stems import (
    LIKE_ENGLISH,
    StemTable,
    english_candidates,
    english_prefixes,
    stemmer,
)
from balsadb.kv.search.indexes.words.tokenizers import ASCII, decoded, encoded, paired_characters, term_of
from balsadb.kv.search.queries.text_conditions import Word
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import Range, end_of
from balsadb.kv.types.long_lists import convert, sort

DISTANCE_MAX: Final = 3
FUZZY_BYTES_MAX: Final = 128
WORDS_MAX: Final = 65_536
LISTED_MAX: Final = 65_536
"""Once a query's expansions have listed this many terms, further ones test each word that they meet."""
_FIRST_LETTERS: Final = re.compile(rb"[\0-\x7f]*")
_REWRITTEN_BYTES: Final = 2
"""So much of an English stem's end may differ from its words, as in "die" and "dying"."""
_RANGE_BYTES: Final = 160
type _Kind = Callable[[int], bytes]
"""Gives the prefix of a field's terms."""
type _Test = Callable[[bytes], bool]
"""Tells whether a query's word stands for a term."""


class Expansion:
    """Makes the conditions for the words of one query. Most of them compare folded words."""

    def __init__(self, space: Keyspace, index: Index) -> None:
        self._space = space
        self._index = index
        self._meter = space.meter
        self._fold = index.tokenizer.folded
        self.fields: list[int] = []
        """The TEXT fields of the next word."""
        self._words = 0
        self._listed = 0
        """How many terms and prefixes the conditions have."""
        self._stems: StemTable | None = None

    def exact(self, word: bytes) -> Word:
        """Return the condition for a word without its other forms."""
        return self._beginning(self._fold(word) + WORD_END)

    def prefixed(self, prefix: bytes) -> Word:
        """Return the condition for the words that begin with a prefix."""
        return self._beginning(self._fold(prefix))

    def may_have_accents(self, word: bytes) -> bool:
        """Tell whether a document may have a word with accents."""
        return self._index.tokenizer is not ASCII and (
            self._index.unindexed is not None or any(self._accented(self._fold(word) + WORD_END))
        )

    def containing(self, part: bytes, at_end: bool) -> Word:
        """Return the condition for the words that have a part, anywhere or at their end."""
        self._count_word()
        part = self._fold(part) + WORD_END * at_end
        return self._word([], self._having([part]), [b""], lambda term: part in self._folded(term))

    def stemmed(self, word: bytes, language: bytes) -> Word:
        """Return the condition for a word, and for those with its stem in a language unless NOSTEM."""
        self._count_word()
        schema = self._index.schema
        exact = self._fold(word) + WORD_END
        stems = stemmer(language, self._index.tokenizer)(word)
        stems_of = stemmer(schema.language, self._index.tokenizer)
        stemming = {one for one in self.fields if NO_STEM not in schema.fields[one].flags}
        is_english = schema.language in LIKE_ENGLISH
        prefixes = tuple(
            sorted({p for stem in stems for p in english_prefixes(stem)} if is_english else [b""])
        )

        def candidates() -> Iterator[list[bytes]]:
            if not (is_english and len(stemming) == len(self.fields) and exact.startswith(prefixes)):
                yield from self._accented(exact)
            for field in sorted(stemming):
                if is_english:
                    yield from (english_candidates(keys, stems) for keys in self._keys([field], prefixes))
                else:
                    yield from self._by_stems([field], stems, words_in)

        def passes(term: bytes) -> bool:
            folded = self._folded(term)
            return folded == exact or (
                not stems.isdisjoint(stems_of(term[FIELD_BYTES:-1]))
                and folded.startswith(prefixes)
                and field_of(term) in stemming
            )

        return self._word(self._ranges(exact), candidates(), [exact, *prefixes], passes)

    def similar(self, word: bytes, distance: int) -> Word:
        """Return the condition for the words within a Levenshtein distance."""
        self._count_word()
        pieces, is_similar = self._similarity(self._fold(word), distance)

        def passes(term: bytes) -> bool:
            folded = self._folded(term)
            # Folding can add edits, as from "œ" to "oe".
            return is_similar(folded) or (folded != term[FIELD_BYTES:] and is_similar(term[FIELD_BYTES:]))

        return self._word([], self._having(pieces), [b""], passes)

    def _similarity(self, word: bytes, distance: int) -> tuple[list[bytes], _Test]:
        """Return pieces of which each similar word has one, and a test for words with WORD_END."""
        letters = decoded(word)
        distinct = set(letters)
        # Each edit touches one piece, so one piece is in every similar word.
        cuts = [len(letters) * at // (distance + 1) for at in range(distance + 2)]
        pieces = [encoded(letters[start:end]) for start, end in pairwise(cuts)]

        def is_similar(ended: bytes) -> bool:
            theirs = decoded(ended[:-1])
            if abs(len(theirs) - len(letters)) > distance or len(distinct.difference(theirs)) > distance:
                return False
            self._meter.add(1 + len(theirs) * len(letters) // 16)
            return bool(theirs) and edit_distance(letters, theirs) <= distance

        return pieces, is_similar

    def _beginning(self, prefix: bytes) -> Word:
        self._count_word()
        ranges = self._ranges(prefix)
        letters = prefix.removesuffix(WORD_END)
        if self._index.tokenizer is ASCII or not letters or paired_characters(letters):  # no accents
            return Word(ranges)
        return self._word(
            ranges, self._accented(prefix), [prefix], lambda term: self._folded(term).startswith(prefix)
        )

    def _folded(self, term: bytes) -> bytes:
        """Return the folded word of a term, with WORD_END."""
        return term[FIELD_BYTES:] if term.isascii() else self._fold(term[FIELD_BYTES:-1]) + WORD_END

    # ------------------------------------------------------------------ as the ASCII tokenizer compares

    def undivided_prefixed(self, prefix: bytes) -> Word:
        """Return the condition for the undivided words that begin with a prefix."""
        index = self._index
        self._meter.add(len(self.fields))
        self._meter.reserve(len(self.fields) * (_RANGE_BYTES + 2 * len(prefix)))
        starts = [undivided_in(field) + prefix for field in self.fields if prefix]
        return Word(
            _range(one) for one in starts if index.unindexed is not None or any(index.vocabulary(one))
        )

    def undivided_stemmed(self, word: bytes, language: bytes) -> Word:
        """Return the condition for the other undivided words that have a word's stem."""
        schema = self._index.schema
        [stem] = stemmer(language, ASCII)(word)
        stems_of = stemmer(schema.language, ASCII)
        fields = [one for one in self.fields if NO_STEM not in schema.fields[one].flags]
        if schema.language in LIKE_ENGLISH:
            prefix = word[: max(1, len(stem) - _REWRITTEN_BYTES)]
            candidates = self._keys(fields, [prefix], undivided_in)
        else:
            prefix = b""
            candidates = self._by_stems(fields, {stem}, undivided_in)

        def passes(term: bytes) -> bool:
            return term[FIELD_BYTES:-1] not in (word, b"") and stem in stems_of(term[FIELD_BYTES:-1])

        listed = self._list(candidates, passes)
        if listed is None:
            return Word([_range(undivided_in(field) + prefix) for field in fields], passes)
        return Word(listed)

    def undivided_containing(self, part: bytes, at_end: bool, in_all: bool) -> Word:
        """Like `containing` without folding, for the undivided words, or `in_all` words but pairs."""
        part += WORD_END * at_end
        return self._unfolded([part], lambda ended: part in ended and ended != WORD_END, in_all)

    def undivided_similar(self, word: bytes, distance: int, in_all: bool) -> Word:
        """Like `similar` without folding, for the undivided words, or `in_all` words but pairs."""
        return self._unfolded(*self._similarity(word, distance), in_all)

    def _unfolded(self, pieces: list[bytes], test: _Test, in_all: bool) -> Word:
        def passes(term: bytes) -> bool:
            return not (is_word(term) and paired_characters(term[FIELD_BYTES:-1])) and test(
                term[FIELD_BYTES:]
            )

        kinds = [undivided_in, words_in] if in_all else [undivided_in]
        candidates = (terms for kind in kinds for terms in self._having(pieces, kind))
        if (listed := self._list(candidates, passes)) is not None:
            return Word(listed)
        self._meter.reserve(len(self.fields) * len(kinds) * _RANGE_BYTES)
        return Word([_range(kind(field)) for kind in kinds for field in self.fields], passes)

    def either(self, one: Word, other: Word) -> Word:
        """Return one word with the forms of two."""

        def passes(term: bytes) -> bool:
            return any(word.first_in([term], self._meter) for word in (one, other))

        if not other.ranges:
            return one
        return Word([*one.ranges, *other.ranges], passes if one.check or other.check else None)

    # ------------------------------------------------------------------ the vocabulary

    def _keys(
        self, fields: list[int], prefixes: Iterable[bytes], kind: _Kind = words_in
    ) -> Iterator[list[bytes]]:
        for prefix in prefixes:
            for field in fields:
                for keys in self._index.vocabulary(kind(field) + prefix):
                    self._meter.add(1 + len(keys) // 8)
                    yield keys

    def _by_stems(self, fields: list[int], stems: set[bytes], kind: _Kind) -> Iterator[list[bytes]]:
        """Yield at least the terms that have any of some stems, in a language other than English."""
        for field in fields:
            self._stems = self._stems or stem_table(self._space, self._index)
            yield from self._stems.candidates(kind(field), stems)

    def _accented(self, prefix: bytes) -> Iterator[list[bytes]]:
        """Yield at least the terms that have a prefix only once they are folded."""
        for keys in () if self._index.tokenizer is ASCII else self._keys(self.fields, [prefix]):
            yield [term_of(key) for key in keys if key.find(0, FIELD_BYTES, -1) >= 0]

    def _having(self, parts: list[bytes], kind: _Kind = words_in) -> Iterator[list[bytes]]:
        """Yield at least the terms that have any of some parts once they are folded."""
        for keys in self._keys(self.fields, [b""], kind):
            joined = b"".join(keys)
            found = {key for part in parts if part in joined for key in keys if key.find(part) >= 0}
            yield sorted(map(term_of, found))

    # ------------------------------------------------------------------ conditions

    def _word(
        self, ranges: list[Range], candidates: Iterable[list[bytes]], prefixes: list[bytes], passes: _Test
    ) -> Word:
        """Return the condition for the terms that pass a test. Folded, each has one of the `prefixes`.

        Those of the vocabulary are in `ranges`, or among the `candidates`.
        """
        if (listed := self._list(candidates, passes)) is None:
            return Word(self._unfolded_ranges(prefixes), passes)
        return Word([*ranges, *listed])

    def _list(self, candidates: Iterable[list[bytes]], passes: _Test) -> list[Range] | None:
        """Return the ranges of the candidates that pass a test; None if they can't be listed."""
        if self._index.unindexed is not None:  # the vocabulary lacks the words of the remaining keys
            return None
        found: set[bytes] = set()
        for terms in candidates:
            self._meter.add(len(terms) // 2)
            found.update(filter(passes, set(terms) - found))
            if found and self._listed + len(found) > LISTED_MAX:
                return None
        self._listed += len(found)
        return convert(self._meter, sort(self._meter, list(found)), lambda some: list(map(_range, some)))

    def _unfolded_ranges(self, prefixes: list[bytes]) -> list[Range]:
        """Return ranges with at least the terms that have any of some prefixes once they are folded."""
        common = _common_prefix(prefixes)
        if self._index.tokenizer is ASCII:
            return self._ranges(common)
        first = _FIRST_LETTERS.findall(common[:3])[0]
        # Any of these letters may be the first with an accent, and so beyond ASCII.
        starts = [words_in(field) + first[:at] for field in self.fields for at in range(len(first))]
        return [*self._ranges(first), *[(start + b"\x80", end_of(start)) for start in starts]]

    def _count_word(self) -> None:
        self._words += len(self.fields)
        if self._words > WORDS_MAX:
            raise search_error(b"ERR a query may have %d words, counted for each of their fields" % WORDS_MAX)

    def _ranges(self, prefix: bytes) -> list[Range]:
        """Return the range of the terms with a prefix in each field."""
        self._meter.add(len(self.fields))
        self._listed += len(self.fields)
        return [_range(words_in(field) + prefix) for field in self.fields]


def _range(prefix: bytes) -> Range:
    return prefix, end_of(prefix)


def _common_prefix(words: list[bytes]) -> bytes:
    pairs = zip(min(words), max(words), strict=False)
    return bytes(one for one, _ in takewhile(lambda pair: pair[0] == pair[1], pairs))


def edit_distance(one: str, other: str) -> int:
    """Return how many letters must be inserted, deleted or replaced to turn one word into another."""
    costs = list(range(len(other) + 1))
    for letter in one:
        before, costs = costs, [costs[0] + 1]
        for at, theirs in enumerate(other):
            costs.append(min(before[at] + (letter != theirs), before[at + 1] + 1, costs[at] + 1))
    return costs[-1]
