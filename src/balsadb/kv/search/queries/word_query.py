"""Parses the words and phrases of a query, and divides them as the index's tokenizer divides a document.

A word or phrase with escaped punctuation also finds the same text without backslashes. That rule does not
apply to a leading `-` or `.`, to a text that begins or ends with a stop word, or to patterns with `*` or `%`.
A backslash before a non-ASCII character has no effect.

"thé" is indexed although "the" is a stop word. Up to three such words in a phrase are optional, so the phrase
"cafe a la creme" finds "café à la crème", and vice versa. If the list of stop words has a word with accents,
that word is also dropped when it is spelled without them.

In Chinese, Japanese and Korean, a stop word is dropped only where it stands alone. For SLOP within a run of
such characters, each character counts as a word.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import islice, product
from typing import Final

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import INDEX_EMPTY
from balsadb.kv.search.indexes.terms import FIELD_BYTES, WORD_END, field_of, undivided_in
from balsadb.kv.search.indexes.text import WORD, WORD_BYTES_MAX, normal_word, unescaped
from balsadb.kv.search.indexes.words.tokenizers import ASCII, decoded, paired_characters
from balsadb.kv.search.queries.conditions import NOTHING, AllOf, AnyOf, Condition, Terms
from balsadb.kv.search.queries.expansion import DISTANCE_MAX, FUZZY_BYTES_MAX, Expansion
from balsadb.kv.search.queries.options import QueryOptions
from balsadb.kv.search.queries.scanner import PARAMETER, QUOTED, Scanner
from balsadb.kv.search.queries.text_conditions import (
    Characters,
    Dispensable,
    Near,
    Parts,
    Pattern,
    Symbol,
    Word,
    alternatives,
)
from balsadb.kv.search.queries.value_query import NO_EMPTY
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.errors import CommandFailed

SUFFIX: Final = re.compile(rb"\*(?=[\w\x80-\xff\\$])")
OPTIONAL_WORDS_MAX: Final = 3
"""How many words of a phrase may be stop words or not, depending on their accents. Each doubles its cost."""

_ATTRIBUTES: Final = re.compile(rb"[\s)]*=>\s*\{")
_FUZZY: Final = re.compile(rb"%%{1,%d}" % DISTANCE_MAX)
_MEANINGLESS: Final = rb"[\s,.!#&+/<>?^`\x00-\x1f\x7f]+|=(?!>)|AND(?=\s+[-@(~])"
"""Clients write AND, which Redis skips as a stop word."""
_ASCII_PUNCTUATION: Final = re.compile(
    rb"(?:%b|(?<=[\w\x80-\xff])['-](?=[\w\x80-\xff])|(?<=\w)')++" % _MEANINGLESS
)
_UNICODE_PUNCTUATION: Final = re.compile(
    rb"(?:%b|(?<=[\w\x80-\xff])(?:'|-(?=[\w\x80-\xff])))++" % _MEANINGLESS
)
_PROSE_ESCAPE: Final = re.compile(rb"""\\[ !"'(),:;?]|(?<=[^ ])\\[-.]""")
"""Escaped punctuation of sentences. That of `c\\+\\+`, `\\.net` and `\\-1` is part of their meaning."""
_INNER_ESCAPES: Final = re.compile(rb"(?<=[\w\x80-\xff])(?:\\[-.:/@?=&#%+~]){1,3}(?=[\w\x80-\xff])")
"""Escaped punctuation between the words of an e-mail address, a URL or a path."""
_BEFORE_PUNCTUATION: Final = re.compile(rb"(?=[^\w\x80-\xff])")
_GROUPING_QUOTE: Final = re.compile(rb"(?<=:)'(?!')")
"""redis-om for Node.js writes `@f:'some words'`, since Redis ignores single quotes in dialect 1."""
_BETWEEN_SPACES: Final = re.compile(rb"(?:[^\s\\]+|\\[^\0])++")
_WORD_OBJECT_BYTES: Final = 64


class Readings(AnyOf):
    """What a word or a phrase may mean. The first reading is the literal one."""

    def __init__(self, readings: list[Condition]) -> None:
        super().__init__(readings)
        self.readings = readings


def literal(condition: Condition | None) -> Condition | None:
    """Return the first reading of a condition."""
    return condition.readings[0] if isinstance(condition, Readings) else condition


class WordParser:
    """Its methods return None for what is dropped: stop words, and text without a word."""

    def __init__(self, scanner: Scanner, space: Keyspace, index: Index, options: QueryOptions) -> None:
        self._scanner = scanner
        self._schema = index.schema
        self._tokenizer = index.tokenizer
        self._is_ascii = index.tokenizer is ASCII
        self._language = options.language
        self._quotes_may_group = options.dialect == 1 and not self._is_ascii
        self._stop_words = index.tokenizer.stop_words(options.stop_words)
        self._listed = options.stop_words
        self._unlisted = self._stop_words.difference(self._listed)
        """Other spellings of the listed stop words. They are indexed only as undivided words."""
        self._expansion = Expansion(space, index)

    def skip_punctuation(self) -> None:
        """Take what separates words and means nothing."""
        self._scanner.match(_ASCII_PUNCTUATION if self._is_ascii else _UNICODE_PUNCTUATION)

    def parse(self, fields: list[int]) -> Condition | None:
        """Take a word with its marks, a parameter or a phrase, which is to be found in some fields."""
        scanner = self._scanner
        self._expansion.fields = fields
        is_group = self._quotes_may_group and scanner.sees(_GROUPING_QUOTE)
        if quoted := scanner.match(QUOTED):
            return self._grouped(quoted[1:-1]) if is_group else self._quoted(quoted[1:-1])
        marks = scanner.match(_FUZZY) or scanner.match(SUFFIX)
        is_parameter = scanner.sees(PARAMETER)
        is_fuzzy = marks.startswith(b"%")
        text = scanner.value(WORD)
        if is_fuzzy:
            scanner.expect(marks)
            return self._fuzzy(text, len(marks))
        is_prefix = scanner.take_adjacent(b"*")
        if marks or is_prefix:
            return self._partial(text, bool(marks), is_prefix) or NOTHING
        units = self._units(self._words(text))
        if is_parameter and (len(units) != 1 or not WORD.fullmatch(text)):
            phrase = self._quoted(text)
            if self._is_ascii or not WORD.fullmatch(text):
                return phrase
            return self._either(phrase, self._with_stems(text, self._undivided(text) or Word([])))
        if (found := self._unmarked(text, units)) is not None:
            return found
        if (word := self._undivided(text)) is None:
            return NOTHING if is_parameter else None
        word = self._with_stems(text, word)
        return word if is_parameter else Dispensable(word.ranges, word.check)

    def near(self, parts: list[Condition], slop: int, in_order: bool, weight: float = 1.0) -> Near:
        """Return an intersection with a limit on positions, which applies only to single words."""
        words: list[Condition] = []
        starts = []
        for part in parts:
            one = part
            if isinstance(part, Readings) and not all(isinstance(each, Word) for each in part.readings):
                one = part.readings[0] if isinstance(part.readings[0], Word) else part
            words += one.parts if isinstance(one, Parts) else [one]
            meter = self._scanner.meter
            if start := alternatives(one, meter, True) or alternatives(literal(one) or one, meter, True):
                starts.append(start)
        near = self._starting(Near(words, slop, in_order, weight, is_one_word=len(parts) == 1), starts)
        inflected = [part.inflected for part in parts if isinstance(part, Parts) and part.inflected.ranges]
        if len(starts) == 1 and inflected:  # one undivided word meets any limit
            near.starts = [inflected]
            near.counts_undivided = True
        return near

    def _starting(self, near: Near, starts: list[list[Word]]) -> Near:
        near.starts = starts
        near.counts_undivided = len(starts) > 1 and not self._is_ascii
        if near.counts_undivided and near.in_order:
            near.partless = [one for words in starts[:-1] for one in map(self._partless, words) if one.ranges]
        return near

    def _partless(self, word: Word) -> Word:
        def passes(term: bytes) -> bool:
            units = self._marked_units(term[FIELD_BYTES:-1].replace(b"\\", b"\\\\"))
            return all(unit[0] in self._stop_words for unit in units) and (not word.check or word.check(term))

        self._scanner.meter.add(len(word.ranges) // 16)
        # One range may hold both a field's words and its undivided words, which follow them.
        return Word([(max(first, undivided_in(field_of(first))), end) for first, end in word.ranges], passes)

    def positioned(self, condition: Condition, slop: int, in_order: bool) -> Condition:
        """Return an intersection or a phrase with another limit on positions, and anything else as it is."""
        if isinstance(condition, Readings) and isinstance(literal(condition), AllOf):
            return Readings([self.positioned(one, slop, in_order) for one in condition.readings])
        if not isinstance(condition, AllOf) or isinstance(condition, (Characters, Symbol)):
            return condition
        if isinstance(condition, Near) and (condition.slop, condition.in_order) == (slop, in_order):
            return condition
        parts: list[Condition] = [condition] if isinstance(condition, Parts) else condition.parts
        near = self.near(parts, slop, in_order, condition.weight)
        if isinstance(condition, Near):
            self._starting(near, condition.starts or near.starts)
            near.counts_undivided |= condition.counts_undivided
            near.is_one_word = condition.is_one_word
        return near

    def _unmarked(self, text: bytes, units: list[list[bytes]]) -> Condition | None:
        parts = [part for unit in units if (part := self._whole(unit))]
        divided = _all_of(parts)
        if parts and not (text.isascii() or self._paired(units[-1][0]) or units == [[normal_word(text)]]):
            divided = self._with_inflected(parts, self._inflected(text))
        elif parts and self._unlisted:
            divided = self._with_inflected(parts, self._among_unlisted(self._inflected(text)))
        readings = [divided]
        if words := self._without_escapes(text):
            readings += self._phrases(words, is_one_word=True) if len(words) > 1 else [self._whole(words)]
        return self._with_symbols(text, _any_of(readings))

    def _with_inflected(self, parts: list[Condition], inflected: Word) -> Condition | None:
        """Let another form of an undivided word stand for its last part."""
        if isinstance(last := parts[-1], Word):
            last = self._expansion.either(last, inflected)
        return Parts([*parts[:-1], last], inflected) if len(parts) > 1 else last

    def _grouped(self, text: bytes) -> Condition | None:
        """Return the intersection of some words, of whose marks only `*` counts."""
        parts = []
        for marked in (found[0] for found in _BETWEEN_SPACES.finditer(text)):
            self._scanner.meter.add(1)
            word = marked.strip(b"*")
            if word and word != marked:
                parts.append(self._partial(word, marked[:1] == b"*", marked[-1:] == b"*"))
            else:
                parts.append(self._unmarked(word, self._units(self._words(word))))
        return _all_of(parts)

    # ------------------------------------------------------------------ dividing

    def _words(self, text: bytes) -> list[bytes]:
        meter = self._scanner.meter
        if not (self._is_ascii or text.isascii() or self._stop_words.issuperset(self._listed)):
            # A listed word that has parts is dropped only where it stands alone.
            text = b" ".join([one for one in self._written(text) if normal_word(one) not in self._listed])
        words: list[bytes] = []
        for some in self._tokenizer.words(text, meter):
            meter.reserve(len(some) * _WORD_OBJECT_BYTES)
            words += some
        return words

    def _written(self, text: bytes) -> Iterator[bytes]:
        """Yield the undivided words of a text as they are written."""
        for found in WORD.finditer(text):
            self._scanner.meter.add(2)
            yield found[0]

    def _without_escapes(self, text: bytes) -> list[bytes]:
        """Return the words that a person may have typed before a library escaped the punctuation."""
        if self._is_ascii or b"\\" not in text or len(text) > WORD_BYTES_MAX:
            return []
        plain = _PROSE_ESCAPE.sub(b" ", _INNER_ESCAPES.sub(b" ", text))
        words = [] if plain == text else self._words(plain)
        # A phrase ignores stop words at its ends, so `a\-1` would find every 1.
        return words if self._stop_words.isdisjoint(words[:1] + words[-1:]) else []

    def _paired(self, word: bytes) -> int:
        return 0 if self._is_ascii else paired_characters(word)

    def _units(self, words: list[bytes]) -> list[list[bytes]]:
        """Group words: those of one run of Han, kana or Hangul belong together, and others stand alone."""
        units: list[list[bytes]] = []
        for word in words:
            self._scanner.meter.add(1)
            if units and self._paired(units[-1][-1]) == 2:
                units[-1].append(word)
            else:
                units.append([word])
        return units

    def _marked_units(self, text: bytes) -> list[list[bytes]]:
        """Divide a fuzzy word or a part of a word. If it is a parameter, its ASCII punctuation is kept."""
        if self._is_ascii or text.isascii():
            return [[normal_word(text)]]
        pieces = _BEFORE_PUNCTUATION.split(unescaped(text[: 2 * WORD_BYTES_MAX])[:WORD_BYTES_MAX])
        return self._units(self._words(b"\\".join(pieces)))

    # ------------------------------------------------------------------ words

    def _whole(self, unit: list[bytes]) -> Condition | None:
        word = unit[0]
        if self._paired(word):
            pairs: list[Condition] = [self._expansion.exact(pair) for pair in unit[:-1]]
            return Characters(pairs) if pairs else self._expansion.prefixed(word)
        if word in self._stop_words:
            self._scanner.meter.add(1)
            return None
        language = self._language
        return self._expansion.exact(word) if language is None else self._expansion.stemmed(word, language)

    def _fuzzy(self, text: bytes, distance: int) -> Condition | None:
        units = self._marked_units(text)
        parts: list[Condition | None] = []
        for unit in units:
            if len(unit[0]) > FUZZY_BYTES_MAX:
                self._scanner.fail(b"a fuzzy word may have %d bytes" % FUZZY_BYTES_MAX)
            if self._ignores_marks(unit[0], len(units)):
                parts.append(self._whole(unit))
            else:
                parts.append(self._expansion.similar(unit[0], distance))
        divided = self._with_symbols(text, _all_of(parts))
        if self._is_ascii or len(word := normal_word(text)) > FUZZY_BYTES_MAX:
            return divided
        in_all = self._is_changed(word, units)
        return self._either(divided, self._expansion.undivided_similar(word, distance, in_all))

    def _partial(self, text: bytes, is_suffix: bool, is_prefix: bool) -> Condition | None:
        units = self._marked_units(text)
        parts: list[Condition | None] = []
        for unit in units:
            open_start = is_suffix and unit is units[0]
            open_end = is_prefix and unit is units[-1]
            # After an apostrophe or a dash, a prefix such as "an" is the start of a longer word.
            is_unfinished = open_end and not any(self._paired(one[0]) for one in units[-2:])
            is_marked = (open_start or open_end) and not self._ignores_marks(unit[0], len(units))
            if not (is_marked or is_unfinished):
                parts.append(self._whole(unit))
            elif open_start:
                parts.append(self._expansion.containing(unit[0], not open_end))
            else:
                parts.append(self._expansion.prefixed(unit[0]))
        divided = self._with_symbols(text, _all_of(parts))
        if self._is_ascii:
            return divided
        word = normal_word(text)
        if not is_suffix:
            return self._either(divided, self._expansion.undivided_prefixed(word))
        # A word with a paired character is always kept undivided.
        in_all = self._is_changed(word, units) and not any(self._paired(unit[0]) for unit in units)
        return self._either(divided, self._expansion.undivided_containing(word, not is_prefix, in_all))

    def _is_changed(self, word: bytes, units: list[list[bytes]]) -> bool:
        """Tell whether a pattern's parts may miss a word that the pattern itself matches."""
        is_same = units == [[word]] and self._tokenizer.folded(word) == word and not self._paired(word)
        return not (word.isascii() or (is_same and decoded(word).isalnum()))

    def _either(self, divided: Condition | None, undivided: Word) -> Condition:
        if isinstance(divided, Word):
            return self._expansion.either(divided, undivided)
        return undivided if divided is None else Pattern([divided, undivided])

    def _with_stems(self, text: bytes, word: Word) -> Word:
        return self._expansion.either(word, self._inflected(text))

    def _inflected(self, text: bytes) -> Word:
        """Return the other forms of an undivided word. Its stem may end elsewhere than its last part's."""
        if self._is_ascii or self._language is None:
            return Word([])
        return self._expansion.undivided_stemmed(normal_word(text), self._language)

    def _among_unlisted(self, word: Word) -> Word:
        def passes(term: bytes) -> bool:
            return term[FIELD_BYTES:-1] in self._unlisted and (not word.check or word.check(term))

        return Word(word.ranges, passes)

    def _undivided(self, text: bytes) -> Word | None:
        """Return the condition for a word whose parts are all dropped; None for a listed stop word."""
        word = normal_word(text)
        if self._is_ascii or word in self._listed:
            return None
        return self._expansion.undivided_prefixed(word + WORD_END)

    def _ignores_marks(self, word: bytes, units: int) -> bool:
        """Tell whether `*` and `%` don't apply. A document with the same text has dropped its stop words."""
        return bool(self._paired(word)) or (units > 1 and word in self._stop_words)

    def _with_symbols(self, text: bytes, words: Condition | None) -> Condition | None:
        """Require the symbols of a text too, if they stand alone or with numbers."""
        symbols = self._tokenizer.symbols(text, self._scanner.meter)
        if not symbols or not all(map(bytes.isdigit, self._words(text))):
            return words
        required = [Symbol([self._expansion.exact(one)]) for one in symbols]
        return _all_of([*words.parts, *required] if isinstance(words, Parts) else [words, *required])

    # ------------------------------------------------------------------ phrases

    def _quoted(self, text: bytes) -> Condition:
        if text:
            written = (one for one in self._written(text) if normal_word(one) not in self._listed)
            is_one_word = not self._is_ascii and len(list(islice(written, 2))) == 1
            readings = self._phrases(self._words(text), is_one_word)
            readings += self._phrases(self._without_escapes(text), is_one_word)
            if not (self._is_ascii or text.isascii()):
                self._note_starts(text, readings)
            found = self._with_symbols(text, _any_of(readings))
            return found or _all_of(list(map(self._undivided, self._written(text)))) or NOTHING
        if not any(INDEX_EMPTY in self._schema.fields[field].flags for field in self._expansion.fields):
            raise CommandFailed(NO_EMPTY)
        return Terms(self._expansion.exact(b"").ranges)  # not a word, since it has no position for SLOP

    def _note_starts(self, text: bytes, readings: list[Condition]) -> None:
        """Prepare the readings of a phrase for a `$slop`."""
        if not self._scanner.sees(_ATTRIBUTES):
            return
        kept = (
            [one for one in self._words(word) if one not in self._stop_words] for word in self._written(text)
        )
        starts = [[self._in_phrase(parts[0])] for parts in kept if parts]
        for reading in readings:
            if isinstance(reading, Near):
                reading.starts = starts

    def _in_phrase(self, word: bytes) -> Word:
        """Return a word of a phrase. A single character is the last of its run, or the first of a pair."""
        return self._expansion.prefixed(word) if self._paired(word) == 1 else self._expansion.exact(word)

    def _phrases(self, words: list[bytes], is_one_word: bool) -> list[Condition]:
        """Return the readings of a phrase. A document keeps "à" but drops "a", and each finds the other."""
        expansion = self._expansion
        kept = [at for at, word in enumerate(words) if word not in self._stop_words]
        if len(kept) > 1 and self._paired(words[kept[-2]]) == 2:
            kept.pop()  # the last pair has the last character
        if not kept:
            return []
        choices: list[tuple[Word | None, ...]] = []
        optional = 0
        for at in range(kept[0], kept[-1] + 1):
            self._scanner.meter.add(1)
            word = words[at]
            may_vary = kept[0] < at < kept[-1] and optional < OPTIONAL_WORDS_MAX
            if word in self._stop_words:
                if may_vary and expansion.may_have_accents(word):
                    choices.append((None, expansion.exact(word)))
                    optional += 1
            elif may_vary and self._tokenizer.folded(word) in self._stop_words:
                choices.append((expansion.exact(word), None))
                optional += 1
            else:
                choices.append((self._in_phrase(word),))
        phrases: list[list[Condition]] = [[one for one in chosen if one] for chosen in product(*choices)]
        return [
            Near(parts, 0, True, is_one_word=is_one_word) if len(parts) > 1 else parts[0] for parts in phrases
        ]


def _all_of(parts: Sequence[Condition | None]) -> Condition | None:
    kept = [part for part in parts if part]
    return Parts(kept) if len(kept) > 1 else kept[0] if kept else None


def _any_of(readings: Sequence[Condition | None]) -> Condition | None:
    kept = [one for one in readings if one]
    return Readings(kept) if len(kept) > 1 else kept[0] if kept else None
