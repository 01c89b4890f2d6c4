"""The words of a document that a word, a pattern or a phrase of a query stands for."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from balsadb.sim.search.model.conditions import Condition, Filter, Intersection, Word
from balsadb.sim.search.model.corpus import Corpus
from balsadb.sim.search.model.options import Options
from balsadb.sim.search.model.words import fold, is_paired, is_similar, split, stems, tokenize

NOTHING = Filter(lambda _: False)


class _Pieces(Intersection):
    """The words between punctuation. They count as words of the surrounding intersection."""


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
        kept = [
            one for part in parts if part for one in (part.parts if isinstance(part, _Pieces) else [part])
        ]
        if len(kept) < 2:
            return kept[0] if kept else None
        slop = int(self._options[b"SLOP"][0]) if b"SLOP" in self._options else inf
        return Intersection(kept, slop, b"INORDER" in self._options)

    def parse(self, text: str, fields: list[str]) -> Condition | None:
        """Return the condition for a word with its marks, or a phrase with its quotes."""
        if text == '""':
            fields = [name for name in fields if name in self._flagged(b"INDEXEMPTY")]
            return Filter(lambda document: any("" in document.values.get(name, ()) for name in fields))
        if text.startswith('"'):
            return self._phrase(text, fields)
        pieces = split(text, self._is_unicode)
        if text == text.strip("*%"):
            kept = [word for piece in pieces if (word := self._stemmed(piece, fields))]
            return _Pieces(kept) if kept else None
        [part] = map(self._fold, pieces)
        if text.startswith("%"):
            return self._word(
                fields, lambda _, word: is_similar(part, self._fold(word), text.count("%") // 2)
            )
        if not text.startswith("*"):
            return self._literal(part, fields, str.startswith)
        return self._literal(part, fields, str.__contains__ if text.endswith("*") else str.endswith)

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
        return Intersection(parts, 0, True)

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
