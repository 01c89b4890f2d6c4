"""The scores of documents for the words of a query.

Arrays are only added, multiplied and divided, which every version of numpy rounds alike.
"""

from __future__ import annotations

from math import log, log2
from typing import Any, Final

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.queries.text_conditions import Word

BM25: Final = b"BM25STD"
SCORERS: Final = BM25, b"BM25", b"TFIDF", b"TFIDF.DOCNORM", b"DISMAX", b"DOCSCORE"
_K1: Final = 1.2
_B: Final = 0.75


class Scorer:
    """One of `SCORERS`, with the statistics of an index."""

    def __init__(self, name: bytes, index: Index) -> None:
        self._name = name
        self.counts_words = name != b"DOCSCORE"
        self.takes_greatest = name == b"DISMAX"
        """Whether a union has the greatest score of its parts, and not their sum."""
        self.documents = index.counts[0]
        self.length = index.words[0]
        """The number of words in all documents."""
        self.having: dict[Word, int] = {}
        """How many documents have each word. It is filled only if the segments lack some documents."""

    def total(self, score: float) -> float:
        """Return a document's score, given that of its words."""
        return score if self.counts_words else 1.0

    def rarity(self, word: Word, in_segments: int) -> float:
        """Return the inverse document frequency of a word."""
        documents = max(1, self.documents)
        having = max(1, self.having.get(word, in_segments))
        if self._name.startswith(b"TFIDF"):
            return log2(1 + documents / having)
        return log(1 + (documents - having + 0.5) / (having + 0.5))

    def scores(self, rarity: float, frequencies: Any, lengths: Any, peaks: Any) -> Any:
        """Return a word's scores. The last array has each document's greatest frequency of any term."""
        if self.takes_greatest:
            return frequencies
        if self._name.startswith(b"TFIDF"):
            return frequencies / (lengths if self._name.endswith(b"DOCNORM") else peaks) * rarity
        mean_length = max(1, self.length) / max(1, self.documents)
        return rarity * frequencies * (_K1 + 1) / (frequencies + _K1 * (1 - _B + _B * lengths / mean_length))
