"""Gives sealed texts, the tail, and rows without a segment one form: slots with postings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from itertools import accumulate, chain, groupby
from typing import Final, NamedTuple

import numpy as np

from balsadb.kv.search.indexes.segments.reader import Segment
from balsadb.kv.search.indexes.segments.texts import HEADER, POSITION_BITS, Text, header_of, invert
from balsadb.kv.search.indexes.terms import FIELD_BYTES, GAP, WORD_END, Row
from balsadb.kv.search.queries.evaluation.arrays import Arrays, Numbers
from balsadb.kv.search.queries.evaluation.group import GROUPED_BITS, Group, renumbered
from balsadb.kv.search.queries.evaluation.segment_cache import SegmentCache
from balsadb.kv.search.queries.text_conditions import Word
from balsadb.kv.store.key_encoding import Range, end_of
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import SLICE_ITEMS, sort

GROUPED_SEGMENTS: Final = 1 << POSITION_BITS - GROUPED_BITS
"""So many cached segments form a group."""
GROUPED_TERMS: Final = 128
"""A word with more terms is read segment by segment."""
_INVERTED_BYTES: Final = 160
"""The memory of a term in an inverted text."""
_LOOKUP_SEGMENTS: Final = 8
"""Looking a segment up costs as much as listing this many."""
_READ_SEGMENTS: Final = 4
"""Reading a word from one segment costs as much as reading it from a group of this many."""

type Postings = Iterable[tuple[bytes, bytes]]
"""Terms, of which only the field counts, and their packed postings."""


class Slots(NamedTuple):
    """The texts of a segment, or the one text of a row."""

    header: bytes
    live: bytes
    """A byte for each slot, which is 1 if its text is current."""
    position_bits: int


class _Stretch(NamedTuple):
    """Cached segments whose slots are numbered through."""

    slots: Slots
    groups: list[Group]
    tail_first: int | None
    """The first slot of the segment that has the tail."""


type Part = tuple[Slots, Postings]


class _Inverted:
    """The tail, or a text that is not stored."""

    def __init__(self, terms: list[bytes], postings: dict[bytes, bytes], meter: WorkMeter) -> None:
        self._terms = terms
        self._postings = postings
        self._meter = meter

    def postings(self, word: Word) -> Postings:
        for at in word.places(self._terms, self._meter):
            yield self._terms[at], self._postings[self._terms[at]]

    def having(self, terms: list[bytes]) -> Postings:
        return [(term, self._postings[term]) for term in terms if term in self._postings]


class StoredParts:
    """The segments of an index, for one search."""

    def __init__(self, cache: SegmentCache, meter: WorkMeter) -> None:
        self._cache = cache
        self._segments = cache.segments
        self._meter = meter
        self._all: list[Segment] | None = None
        self._slots: dict[int, Slots] = {}
        self._stretches: list[_Stretch | list[Segment]] | None = None
        self._tail = _Inverted([], {}, meter)

    def of(self, word: Word) -> Iterator[Part]:
        """Yield the segments that may have a word."""
        anywhere: list[Range] = []
        listed: defaultdict[int, list[Range]] = defaultdict(list)
        if not (count := len(self._segments)):
            return
        may_group = (
            word.check is None and len(word.ranges) <= GROUPED_TERMS and all(map(_is_term, word.ranges))
        )
        is_grouped = may_group and self._stretches is not None and list not in map(type, self._stretches)
        for span in word.ranges:
            if is_grouped:
                break
            if (having := self._segments.having(span[0]) if _is_term(span) else None) is None:
                anywhere.append(span)
                self._meter.add(1)
            else:
                self._meter.reserve(8 * len(having))
                for number in having:
                    listed[number].append(span)
            is_grouped = may_group and (bool(anywhere) or _READ_SEGMENTS * len(listed) > count)
        if is_grouped:
            yield from self._grouped(word)
            return
        for segment in self._chosen(None if anywhere else listed):
            if segment.live:
                ranges = sorted(anywhere + listed[segment.number]) if listed else anywhere
                yield self._open(segment), self._postings(segment, ranges, word)

    def _grouped(self, word: Word) -> Iterator[Part]:
        """Yield all segments, and those that are cached many at a time."""
        if self._stretches is None:
            neighbours = groupby(self._chosen(None), lambda segment: segment.number // GROUPED_SEGMENTS)
            self._stretches = [one for _, some in neighbours for one in self._stretch(list(some)) if one]
        terms = [term for term, _ in word.ranges]
        for stretch in self._stretches:
            if isinstance(stretch, list):
                yield from ((self._open(one), self._postings(one, word.ranges, word)) for one in stretch)
                continue
            self._meter.add(len(terms))
            found = [one for group in stretch.groups for one in group.postings(terms)]
            if (first := stretch.tail_first) is not None:
                found += [
                    (term, renumbered(data, first).tobytes()) for term, data in self._tail.having(terms)
                ]
            yield stretch.slots, found

    def _stretch(self, segments: list[Segment]) -> list[_Stretch | list[Segment]]:
        """Return those of some segments that are grouped, and the others."""
        cached: list[Segment] = []
        others: list[Segment] = []
        for segment in segments:
            self._open(segment)
            (cached if self._cache.can_group(segment) else others).append(segment)
        if not cached:
            return [segments]
        members = list(zip(cached, accumulate([one.slots for one in cached], initial=0), strict=False))
        # The runs of the newest segments change often, so each is a group of its own.
        merged = [one for one in members if one[0].sealed and not one[0].runs]
        groups = []
        for some in filter(None, [merged, *[[one] for one in members if one[0].runs]]):
            if (group := self._cache.group(some)) is None:
                return [segments]
            groups.append(group)
        headers, lives, _ = zip(*map(self._open, cached), strict=True)
        self._meter.reserve(sum(map(len, headers)))
        last, first = members[-1]
        slots = Slots(b"".join(headers), b"".join(lives), GROUPED_BITS)
        return [_Stretch(slots, groups, first if last.sealed < last.slots else None), others]

    def _chosen(self, numbers: Collection[int] | None) -> Iterable[Segment]:
        """Return at least the live ones of some segments, or of all."""
        if numbers is not None and len(numbers) * _LOOKUP_SEGMENTS < len(self._segments):
            return map(self._segments.get, sorted(numbers))
        if self._all is None:
            self._all = list(self._segments.all())
            self._cache.forget_dead(self._all)
        return [segment for segment in self._all if numbers is None or segment.number in numbers]

    def _open(self, segment: Segment) -> Slots:
        if (slots := self._slots.get(segment.number)) is None:
            header = self._cache.open(segment)
            if segment.sealed < segment.slots:
                tail = self._cache.tail(segment)
                header += tail.header
                self._tail = _Inverted(tail.terms, tail.postings, self._meter)
            slots = self._slots[segment.number] = Slots(header, _live_bytes(segment), segment.position_bits)
        return slots

    def _postings(self, segment: Segment, ranges: list[Range], word: Word) -> Postings:
        copied = self._cache.postings(segment, ranges) if word.check is None else None
        sealed = self._stored(segment, ranges, word) if copied is None else copied
        return chain(sealed, self._tail.postings(word)) if segment.sealed < segment.slots else sealed

    def _stored(self, segment: Segment, ranges: list[Range], word: Word) -> Postings:
        self._meter.add(1 + len(ranges) // 4)
        for term, postings in self._segments.postings(segment, ranges):
            self._meter.add(1)
            if word.check is None or word.check(term):
                yield term, postings


def _live_bytes(segment: Segment) -> bytes:
    if int.from_bytes(segment.live).bit_count() == segment.slots:
        return b"\1" * segment.slots
    bits = np.frombuffer(segment.live, np.uint8)
    return np.unpackbits(bits, count=segment.slots, bitorder="little").tobytes()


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
        return len(self._words) - int(counts[0]), int(np.max(counts[1:]))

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
                arrays.meter.reserve(8 * text.length + _INVERTED_BYTES * row.new_text.terms)
                postings = invert([text], arrays.meter)
                terms = sort(arrays.meter, list(postings))
                self._add(header_of([text]), _Inverted(terms, postings, arrays.meter))

    def _add(self, header: bytes, text: _OldText | _Inverted) -> None:
        self._texts.append((Slots(header, b"\1", 32), text))

    def of(self, word: Word) -> Iterator[Part]:
        """Yield all of them."""
        return ((slots, text.postings(word)) for slots, text in self._texts)
