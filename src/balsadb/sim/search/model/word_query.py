"""The words of a document that a word, a pattern or a phrase of a query stands for."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from balsadb.sim.search.model.conditions import Condition, Filter, Intersection, Word
from balsadb.sim.search.model.corpus import Corpus
from balsadb.sim.search.model.documents import Document
from balsadb.sim.search.model.options import Options
from balsadb.sim.search.model.words import fold, is_paired, is_similar, lower, split, stems, tokenize

NOTHING = Filter(lambda _: False)


class _Pieces(Intersection):
    """The words between punctuation. They count as words of the surrounding intersection."""

    def starts(self, document: Document) -> list[int] | None:
        return self.parts[0].starts(document)

    def is_inflected_in(self, document: Document) -> bool:
        last = self.parts[-1]
        return isinstance(last, Word) and any(last.undivided_test(*one[1:]) for one in document.undivided)


class WordQuery:
    """Makes the conditions for the words of one query."""

    def __init__(self, corpus: Corpus, options: Options) -> None:
        self._corpus = corpus
        self._options = options
        self._is_unicode = corpus.is_unicode
        self.scorer = options.get(b"SCORER", [b"BM25"])[0]
        self.words: list[Word] = []

    def intersect(self, parts: list[Condition | None]) -> Condition | None:
        """Return an intersection with the search's SLOP and INORDER. None stands for a stop word."""
        given = [part for part in parts if part]
        needed = [part for part in given if not (isinstance(part, Word) and part.is_dispensable)]
        if given and not needed:
            return given[0] if len(given) == 1 else Intersection(given)
        kept = [one for part in needed for one in (part.parts if isinstance(part, _Pieces) else [part])]
        if len(kept) < 2:
            return kept[0] if kept else None
        slop = int(self._options[b"SLOP"][0]) if b"SLOP" in self._options else inf
        return Intersection(
            kept,
            slop,
            b"INORDER" in self._options,
            undivided=needed if self._is_unicode else None,
            is_one_word=len(needed) == 1,
        )

    def parse(self, text: str, fields: list[str]) -> Condition | None:
        """Return the condition for a word with its marks, or a phrase with its quotes."""
        if text == '""':
            fields = [name for name in fields if name in self._flagged(b"INDEXEMPTY")]
            return Filter(lambda document: any("" in document.values.get(name, ()) for name in fields))
        if text.startswith('"'):
            return self._phrase(text, fields)
        pieces = split(text, self._is_unicode)
        if text == text.strip("*%"):
            forms = [self._stemmed(piece, fields) for piece in pieces]
            kept = [one for one in forms if one]
            if (
                kept
                and isinstance(last := kept[-1], Word)
                and pieces != [lower(text)]
                and not is_paired(text[-1])
            ):
                last.undivided_test = lambda field, word: (
                    field in fields and self._is_inflected(field, word, lower(text))
                )
            return _Pieces(kept) if kept else self._dispensable(lower(text), fields)
        [part] = map(self._fold, pieces)
        written = lower(text.strip("*%"))

        def matches(word: str, pattern: str) -> bool:
            if text.startswith("%"):
                return is_similar(pattern, word, text.count("%") // 2)
            if not text.startswith("*"):
                return word.startswith(pattern)
            return pattern in word if text.endswith("*") else word.endswith(pattern)

        def is_form(_: str, word: str) -> bool:
            as_written = not is_paired(word[0]) and matches(word, written)
            return as_written or matches(self._fold(word), part) or matches(word, part)

        found = self._word(fields, is_form)
        found.undivided_test = lambda field, word: field in fields and matches(word, written)
        return found

    def _is_inflected(self, field: str, word: str, written: str) -> bool:
        """Tell whether an undivided word is another form of one in the query."""
        if word == written or b"VERBATIM" in self._options or field in self._flagged(b"NOSTEM"):
            return False
        language = self._corpus.schema.language
        [stem] = stems(written, self._options.get(b"LANGUAGE", [language])[0], False)
        beginning = written.encode()[: max(1, len(stem.encode()) - 2)] if language == b"english" else b""
        return word.encode().startswith(beginning) and stem in stems(word, language, False)

    def _dispensable(self, written: str, fields: list[str]) -> Word | None:
        if written.encode() in self._corpus.schema.stop_words:
            return None
        found = self._word(fields, lambda _field, _word: False)
        found.undivided_test = lambda field, word: (
            field in fields and (word == written or self._is_inflected(field, word, written))
        )
        found.is_dispensable = True
        return found

    def _stemmed(self, word: str, fields: list[str]) -> Condition | None:
        schema = self._corpus.schema
        if word.encode() in schema.stop_words:
            return None
        if self._is_unicode and is_paired(word[0]) and len(word) > 1:
            phrase = self._phrase(word, fields)
            return Intersection(
                [phrase], pairs=phrase.parts if isinstance(phrase, Intersection) else [phrase]
            )
        if b"VERBATIM" in self._options or (self._is_unicode and any(map(is_paired, word))):
            return self._phrase(word, fields)
        wanted = stems(word, self._options.get(b"LANGUAGE", [schema.language])[0], self._is_unicode)
        unstemmed = self._flagged(b"NOSTEM")

        def is_form(field: str, other: str) -> bool:
            shares_stem = not wanted.isdisjoint(stems(other, schema.language, self._is_unicode))
            return self._fold(other) == self._fold(word) or (shares_stem and field not in unstemmed)

        return self._word(fields, is_form)

    def _phrase(self, text: str, fields: list[str]) -> Condition:
        stop_words = self._corpus.schema.stop_words
        words = [one for one in tokenize(text, self._is_unicode) if one.encode() not in stop_words]
        paired = [len(word) if self._is_unicode and is_paired(word[0]) else 0 for word in words]
        # A run of characters may go on in the document.
        if paired[-2:] == [2, 1]:
            words.pop()
        parts: list[Condition] = [
            self._literal(word, fields, str.startswith if paired[at] == 1 else str.__eq__)
            for at, word in enumerate(words)
        ]
        if len(parts) < 2:
            return parts[0] if parts else NOTHING
        written = [one for one in tokenize(text, False) if one.encode() not in stop_words]
        return Intersection(parts, 0, True, is_one_word=len(written) == 1)

    def _literal(self, part: str, fields: list[str], compare: Callable[[str, str], bool]) -> Word:
        return self._word(fields, lambda _, word: compare(self._fold(word), self._fold(part)))

    def _word(self, fields: list[str], test: Callable[[str, str], bool]) -> Word:
        self.words.append(
            Word(self._corpus, self.scorer, lambda field, word: field in fields and test(field, word))
        )
        return self.words[-1]

    def _fold(self, word: str) -> str:
        return fold(word, self._is_unicode)

    def _flagged(self, flag: bytes) -> list[str]:
        return [field.name.decode() for field in self._corpus.schema.fields if flag in field.flags]
