"""Gives sealed texts, the tail, and rows without a segment one form: slots with postings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final, NamedTuple, TypeAlias

import numpy as np

from balsadb.kv.search.evaluation.arrays import Arrays, Numbers
from balsadb.kv.search.segments.reader import Segment, Segments
from balsadb.kv.search.segments.texts import HEADER, Text, header_of, invert
from balsadb.kv.search.terms import FIELD_BYTES, GAP, WORD_END, Row
from balsadb.kv.search.text_conditions import Word
from balsadb.kv.store.key_encoding import Range, end_of
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import SLICE_ITEMS, sort

_INVERTED_BYTES: Final = 160
"""The memory of a term in an inverted text."""

Postings: TypeAlias = Iterable[tuple[bytes, bytes]]
"""Terms, of which only the field counts, and their packed postings."""


class Slots(NamedTuple):
    """The texts of a segment, or the one text of a row."""

    header: bytes
    live: bytes
    """A byte for each slot, which is 1 if its text is current."""
    position_bits: int


Part: TypeAlias = tuple[Slots, Postings]


class _Inverted:
    """Texts that are inverted for one search."""

    def __init__(self, postings: dict[bytes, bytes], meter: WorkMeter) -> None:
        meter.reserve(_INVERTED_BYTES * len(postings))
        self._postings = postings
        self._terms = sort(meter, list(postings))
        self._meter = meter

    def postings(self, word: Word) -> Postings:
        for at in word.places(self._terms, self._meter):
            yield self._terms[at], self._postings[self._terms[at]]


class StoredParts:
    """The segments of an index, for the words of one query."""

    def __init__(self, segments: Segments, words: list[Word], meter: WorkMeter) -> None:
        self._segments = segments
        self._words = words
        self._meter = meter
        self._all: list[Segment] | None = None
        self._slots: dict[int, Slots] = {}
        self._tail = _Inverted({}, meter)

    def of(self, word: Word) -> Iterator[Part]:
        """Yield the segments that may have a word."""
        if not len(self._segments):
            return
        anywhere: list[Range] = []
        listed: defaultdict[int, list[Range]] = defaultdict(list)
        for span in word.ranges:
            if (having := self._segments.having(span[0]) if _is_term(span) else None) is None:
                anywhere.append(span)
            self._meter.add(1 + len(having or ()) // 16)
            self._meter.reserve(8 * len(having or ()))
            for number in having or ():
                listed[number].append(span)
        for segment in self._every() if anywhere else map(self._segments.get, sorted(listed)):
            if segment.live:
                ranges = sorted(anywhere + listed[segment.number])
                self._meter.add(1 + len(ranges) // 4)
                yield self._open(segment), self._postings(segment, ranges, word)

    def _every(self) -> list[Segment]:
        if self._all is None:
            self._all = list(self._segments.all())
        return self._all

    def _open(self, segment: Segment) -> Slots:
        if (slots := self._slots.get(segment.number)) is None:
            header = self._segments.header(segment)
            if segment.sealed < segment.slots:
                texts = list(self._segments.tail(segment))
                header += header_of(texts)
                self._tail = _Inverted(invert(texts, self._meter, segment.sealed, self._terms()), self._meter)
            live = np.unpackbits(
                np.frombuffer(segment.live, np.uint8), count=segment.slots, bitorder="little"
            )
            slots = self._slots[segment.number] = Slots(header, live.tobytes(), segment.position_bits)
        return slots

    def _terms(self) -> set[bytes] | None:
        """Return the terms of the query; None if it has a range of them."""
        terms = set()
        for word in self._words:
            for span in word.ranges:
                self._meter.add(1)
                if not _is_term(span):
                    return None
                terms.add(span[0])
        return terms

    def _postings(self, segment: Segment, ranges: list[Range], word: Word) -> Postings:
        for term, postings in self._segments.postings(segment, ranges):
            self._meter.add(1)
            if word.check is None or word.check(term):
                yield term, postings
        if segment.sealed < segment.slots:
            yield from self._tail.postings(word)


def _is_term(span: Range) -> bool:
    return span[0].endswith(WORD_END) and span[1] == end_of(span[0])


class _OldText:
    """The words of a row that was made below feature level 6."""

    def __init__(self, row: Row, arrays: Arrays) -> None:
        self._terms = row.terms
        self._arrays = arrays
        arrays.meter.reserve(8 * len(row.words))
        self._words: Numbers = np.empty(len(row.words), np.int64)
        for start in range(0, len(row.words), SLICE_ITEMS):
            some = self._words[start : start + SLICE_ITEMS] = row.words[start : start + SLICE_ITEMS]
            arrays.meter.add(1 + len(some) // 64)

    def measure(self) -> tuple[int, int]:
        """Return the length, and the greatest frequency."""
        counts = np.bincount(self._words - GAP)
        return len(self._words) - int(counts[0]), int(counts[1:].max())

    def postings(self, word: Word) -> Postings:
        places = word.places(self._terms, self._arrays.meter)
        for field, some in groupby(places, lambda at: self._terms[at][:FIELD_BYTES]):
            yield field, self._arrays.run(len(self._words), self._positions, list(some))

    def _positions(self, places: list[int]) -> bytes:
        is_word = np.zeros(len(self._terms) + 1, np.bool_)  # the last is that of GAP
        is_word[places] = True
        return is_word[self._words].nonzero()[0].astype("<u4").tobytes()


class RowParts:
    """A temporary segment for each of some rows. A document's number is its row's place among them."""

    def __init__(self, rows: list[Row], arrays: Arrays) -> None:
        self._texts: list[tuple[Slots, _OldText | _Inverted]] = []
        for number, row in enumerate(rows):
            if row.words:
                old = _OldText(row, arrays)
                self._add(HEADER.pack(number, *arrays.run(len(row.words), old.measure)), old)
            elif row.new_text is not None:
                text: Text = row.new_text.finish(number)
                arrays.meter.reserve(8 * text.length)
                self._add(header_of([text]), _Inverted(invert([text], arrays.meter), arrays.meter))

    def _add(self, header: bytes, text: _OldText | _Inverted) -> None:
        self._texts.append((Slots(header, b"\1", 32), text))

    def of(self, word: Word) -> Iterator[Part]:
        """Yield all of them."""
        return ((slots, text.postings(word)) for slots, text in self._texts)
