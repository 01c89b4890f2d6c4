"""Finds the words of a query in segments, and in the rows that have their own words."""

from __future__ import annotations

import sys
from array import array
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain, groupby, islice
from typing import Final

from balsadb.kv.search.by_rows.number_set import NumberSet
from balsadb.kv.search.index import Index
from balsadb.kv.search.segments.reader import Segment
from balsadb.kv.search.segments.texts import HEADER, SLOTS, Text, header_of, invert
from balsadb.kv.search.terms import FIELD_BYTES, GAP, WORD_END, Row
from balsadb.kv.search.text_conditions import Word
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import SLICE_ITEMS, sort

type Positions = dict[bytes, Sequence[int]]
"""Ascending postings for the prefix of each field's terms, in the order of those."""
_OBJECT_BYTES: Final = 320
_BEGINNINGS_MAX: Final = 32
_POSTING_BYTES: Final = 4


def merged(lists: Sequence[Sequence[int]], meter: WorkMeter) -> Sequence[int]:
    """Merge some ascending postings."""
    if len(lists) == 1:
        return lists[0]
    is_short = sum(map(len, lists)) <= SLICE_ITEMS
    postings = iter(sorted(chain(*lists)) if is_short else merge(*lists))
    found = array("I")
    while some := list(islice(postings, 256)):
        meter.add(1 + len(some) // 8)
        found.extend(some)
    return found


def _by_field(postings: Iterable[tuple[bytes, bytes]], meter: WorkMeter) -> Positions:
    fields: defaultdict[bytes, list[Sequence[int]]] = defaultdict(list)
    for term, data in postings:
        some = array("I", data)
        if sys.byteorder == "big":
            some.byteswap()
        lists = fields[term[:FIELD_BYTES]]
        lists.append(some)
        if len(lists) > SLICE_ITEMS:
            lists[:] = [merged(lists, meter)]
    return {field: merged(fields[field], meter) for field in sorted(fields)}


class _Inverted:
    """Texts without stored postings."""

    def __init__(self, texts: list[Text], first_slot: int, meter: WorkMeter) -> None:
        self._meter = meter
        self._postings = invert(texts, meter, first_slot)
        self._terms = sort(meter, list(self._postings))

    def postings(self, word: Word) -> Iterator[tuple[bytes, bytes]]:
        for at in word.places(self._terms, self._meter):
            yield self._terms[at], self._postings[self._terms[at]]


class StoredWords:
    """The postings of a query's words. They are read once for each segment, when they are first needed."""

    def __init__(self, index: Index, words: list[Word], meter: WorkMeter) -> None:
        self._segments = index.texts
        self._meter = meter
        self._opened: dict[int, tuple[Segment, bytes, _Inverted]] = {}
        ranges = list(islice((span for word in words for span in word.ranges), _BEGINNINGS_MAX + 1))
        self._beginnings = {b""}
        """Each form of the words begins with one of these. A text without any need not be inverted."""
        if len(ranges) <= _BEGINNINGS_MAX and all(end == end_of(first) for first, end in ranges):
            self._beginnings = {first[FIELD_BYTES:].removesuffix(WORD_END) for first, _ in ranges}
        self._read: dict[tuple[Word, int], Positions] = {}

    def _open(self, number: int) -> tuple[Segment, bytes, _Inverted]:
        if number not in self._opened:
            segment = self._segments.get(number)
            self._meter.reserve(HEADER.size * segment.slots + _OBJECT_BYTES * (2 + segment.tail_weight // 2))
            texts = list(self._segments.tail(segment))
            tail = _Inverted(
                [one if self._may_match(one) else Text([]) for one in texts], segment.sealed, self._meter
            )
            self._opened[number] = segment, self._segments.header(segment) + header_of(texts), tail
        return self._opened[number]

    def _may_match(self, text: Text) -> bool:
        joined = b"".join([piece[2] for piece in text.pieces] + [piece[2] for piece in text.overlays])
        self._meter.add(1 + len(joined) // 256)
        return any(beginning in joined for beginning in self._beginnings)

    def _sealed(self, word: Word, segment: Segment) -> Iterator[tuple[bytes, bytes]]:
        for term, data in self._segments.postings(segment, word.ranges):
            self._meter.add(1)
            if word.check is None or word.check(term):
                yield term, data

    def _postings(self, word: Word, number: int) -> Positions:
        if (found := self._read.get((word, number))) is None:
            segment, _, tail = self._open(number)
            found = _by_field(chain(self._sealed(word, segment), tail.postings(word)), self._meter)
            self._meter.reserve(_OBJECT_BYTES + 2 * _POSTING_BYTES * sum(map(len, found.values())))
            self._read[word, number] = found
        return found

    def _segments_with(self, word: Word) -> Iterable[int]:
        found: set[int] = set()
        for first, end in word.ranges:
            is_term = first.endswith(WORD_END) and end == end_of(first)
            if len(found) == len(self._segments):
                break
            if (having := self._segments.having(first) if is_term else None) is None:
                return (segment.number for segment in self._segments.all())
            found.update(having)
        return sorted(found)

    def documents(self, word: Word) -> NumberSet:
        """Return the documents whose live text has a word."""
        found = NumberSet(self._meter)
        for number in self._segments_with(word):
            segment, header, _ = self._open(number)
            live = int.from_bytes(segment.live, "little")
            bits = segment.position_bits
            for postings in self._postings(word, number).values():
                for start in range(0, len(postings), 256):
                    slots = {posting >> bits for posting in postings[start : start + 256]}
                    self._meter.add(4 + len(slots) // 4)
                    found.extend(
                        [HEADER.unpack_from(header, at * HEADER.size)[0] for at in slots if live >> at & 1]
                    )
        return found

    def positions(self, word: Word, serial: int) -> Positions:
        """Return a word's postings in one text."""
        number, slot = divmod(serial, SLOTS)
        found = {}
        for field, postings in self._postings(word, number).items():
            bits = self._opened[number][0].position_bits
            start = bisect_left(postings, slot << bits)
            if start < len(postings) and postings[start] >> bits == slot:
                found[field] = postings[start : bisect_left(postings, slot + 1 << bits, start)]
        return found

    def measure(self, serial: int) -> tuple[int, ...]:
        """Return the length and the greatest frequency of a text."""
        number, slot = divmod(serial, SLOTS)
        return HEADER.unpack_from(self._open(number)[1], slot * HEADER.size)[1:]


class RowWords:
    """The words of one row, wherever they are stored."""

    def __init__(self, row: Row, stored: StoredWords, meter: WorkMeter) -> None:
        self.row = row
        self._stored = stored
        self._meter = meter
        self._inverted: _Inverted | None = None
        self._counts: Counter[int] | None = None
        """How often an unconverted row has each of its terms."""
        self.length = 0
        self.peak = 0
        if row.new_text is not None:
            text = row.new_text.finish(row.number)
            meter.reserve(2 * _POSTING_BYTES * text.weight + _OBJECT_BYTES * row.new_text.terms // 2)
            self._inverted = _Inverted([text], 0, meter)
            self.length = text.length
            self.peak = text.peak
        elif row.text is not None:
            self.length, self.peak = stored.measure(row.text.serial)
        elif row.words:
            self._counts = Counter()
            for _, some in self._old_slices():
                self._counts.update(some)
            self.length = len(row.words) - self._counts.pop(GAP, 0)
            self.peak = max(self._counts.values())

    def frequencies(self, word: Word) -> dict[bytes, int]:
        """Return the number of a word's `positions` in each field that has any."""
        if self._counts is None:
            return {field: len(some) for field, some in self.positions(word).items()}
        count_of = self._counts.__getitem__
        return {field: count for field, some in self._old_places(word) if (count := sum(map(count_of, some)))}

    def positions(self, word: Word) -> Positions:
        """Return the positions of a word, plus a number that is the same for the whole row."""
        if self._inverted is not None:
            return _by_field(self._inverted.postings(word), self._meter)
        if self.row.text is not None:
            return self._stored.positions(word, self.row.text.serial)
        found: Positions = {}
        for field, some in self._old_places(word) if self.row.words else ():
            places = set(some)
            found[field] = positions = array("I")
            for start, words in self._old_slices():
                positions.extend([at for at, place in enumerate(words, start) if place in places])
        return found

    def _old_places(self, word: Word) -> Iterator[tuple[bytes, Iterator[int]]]:
        terms = self.row.terms
        return groupby(word.places(terms, self._meter), lambda at: terms[at][:FIELD_BYTES])

    def _old_slices(self) -> Iterator[tuple[int, list[int]]]:
        for start in range(0, len(self.row.words), SLICE_ITEMS):
            some = self.row.words[start : start + SLICE_ITEMS]
            self._meter.add(1 + len(some) // 64)
            yield start, some
