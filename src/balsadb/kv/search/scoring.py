"""The scores of documents for the words of a query."""

from __future__ import annotations

from collections import Counter
from math import log, log2
from typing import Final

from balsadb.kv.search.index import Index
from balsadb.kv.search.terms import GAP, Row, field_of
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.util.doubles import plain_sum

BM25: Final = b"BM25STD"
SCORERS: Final = BM25, b"BM25", b"TFIDF", b"TFIDF.DOCNORM", b"DISMAX", b"DOCSCORE"
_K1: Final = 1.2
_B: Final = 0.75


class Scorer:
    """One of `SCORERS`, with the statistics of an index."""

    def __init__(self, name: bytes, index: Index, meter: WorkMeter) -> None:
        self.index, self.meter = index, meter
        self._name = name
        self._documents = max(1, index.counts[0])
        self._mean_length = max(1, index.words[0]) / self._documents
        self._row: Row | None = None
        self._counts: Counter[int] = Counter()
        """How often `_row` has each word."""
        self._length = 0

    def total(self, score: float) -> float:
        """Return a document's score, given that of the whole query."""
        return 1.0 if self._name == b"DOCSCORE" else score

    def union(self, scores: list[float]) -> float:
        """Return the score of a union."""
        return max(scores, default=0.0) if self._name == b"DISMAX" else plain_sum(scores)

    def word(self, row: Row, places: set[int], documents: int) -> float:
        """Return the score for a word that is in some documents, and at some places in a row's terms."""
        if row is not self._row:
            self._row, self._counts = row, Counter(row.words)
            self._length = len(row.words) - self._counts.pop(GAP, 0)
            self.meter.add(1 + len(row.words) // 64)
        fields, counts, length = self.index.schema.fields, self._counts, self._length
        frequency = plain_sum(fields[field_of(row.terms[at])].weight * counts[at] for at in places)
        if not frequency or self._name == b"DISMAX":
            return frequency
        having = min(max(1, documents), self._documents)
        if self._name.startswith(b"TFIDF"):
            norm = length if self._name.endswith(b"DOCNORM") else max(counts.values())
            return frequency / norm * log2(1 + self._documents / having)
        rarity = log(1 + (self._documents - having + 0.5) / (having + 0.5))
        return rarity * frequency * (_K1 + 1) / (frequency + _K1 * (1 - _B + _B * length / self._mean_length))
