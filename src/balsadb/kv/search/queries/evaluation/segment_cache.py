"""Keeps the segments that searches read often in memory, where finding a word needs no page.

A slot never gets another text, nor a run other slots. So the live state and read views share the copies, and
no write has to tell them anything (rule X3). The state that a search reads says which slots count.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterator
from itertools import accumulate, islice
from typing import Final, NamedTuple

import msgspec

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.segments.reader import Segment
from balsadb.kv.search.indexes.segments.texts import HEADER, header_of, invert
from balsadb.kv.search.queries.evaluation.arrays import SORT_PASSES, Arrays
from balsadb.kv.search.queries.evaluation.group import Group, Member, fits_group
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.work_meter import WorkMeter

BYTES_MAX: Final = 1024 * 1024 * 1024
BUDGET_SHARE: Final = 8
"""The copies take at most one part in this many of the memory budget."""
SEARCHES_BEFORE_COPY: Final = 2
"""This many searches read a segment from its pages, so that the first ones after a start are not slow."""
COPIED_WORDS: Final = 2_000_000
"""One search copies segments with about this many words."""
IDLE_SEARCHES: Final = 1_024
"""Only a segment that so many searches have not read makes room for another. Otherwise each search of an
index that is too large for the cache would replace all of it."""
BLOCK_TERMS: Final = 16
_RANGES_MAX: Final = 1_024
_TAIL_WORD_BYTES: Final = 64
_BLOCK_BYTES: Final = 112
_SEGMENTS_MAX: Final = 16_384
_SEGMENT_BYTES: Final = 512
_ITEM_BYTES: Final = 64
"""Grouping this many bytes of postings takes as long as grouping a term."""
_WORD_BYTES: Final = 10
"""What a word of a segment usually takes, with its share of the terms."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(list[bytes]).decode


class _Run:
    """The postings of all terms in one buffer. The terms are encoded in blocks, which saves their objects."""

    def __init__(self, items: Iterator[tuple[bytes, bytes]], meter: WorkMeter) -> None:
        self._lasts: list[bytes] = []
        self._blocks: list[bytes] = []
        self._block_terms = BLOCK_TERMS
        self.starts = array("I", [0])
        self.hashes = array("q")
        postings = bytearray()
        self.size = 0
        while block := list(islice(items, BLOCK_TERMS)):
            meter.add(3)
            terms, datas = zip(*block, strict=True)
            self.hashes.extend(map(hash, terms))
            self._lasts.append(terms[-1])
            self._blocks.append(_encode(terms))
            self.starts.extend(accumulate(map(len, datas), initial=self.starts.pop()))
            postings += b"".join(datas)
            self.size += _BLOCK_BYTES + len(self._blocks[-1]) + len(terms[-1])
        self.postings = bytes(postings)
        self.fits_group = fits_group(self.postings)
        self.size += len(postings) + (self.starts.itemsize + self.hashes.itemsize) * len(self.starts)

    def read(self, ranges: list[Range], found: list[tuple[bytes, bytes]]) -> None:
        """Append the start of each of some sorted ranges that has terms, and the postings of all of them."""
        lasts = self._lasts
        block = -1
        terms = [b""]
        for first, end in ranges:
            if terms[-1] < first:
                if (block := bisect_left(lasts, first)) == len(lasts):
                    return
                terms = _decode(self._blocks[block])
            start = block * self._block_terms + bisect_left(terms, first)
            if terms[-1] < end:
                block = bisect_left(lasts, end, block, len(lasts) - 1)
                terms = _decode(self._blocks[block])
            if start < (stop := block * self._block_terms + bisect_left(terms, end)):
                found.append((first, self.postings[self.starts[start] : self.starts[stop]]))


class Tail(NamedTuple):
    """The inverted texts of the slots from `sealed` up to `slots`."""

    sealed: int
    slots: int
    header: bytes
    terms: list[bytes]
    postings: dict[bytes, bytes]


class _Copy:
    """What a node keeps of one segment."""

    def __init__(self) -> None:
        self.searches = 0
        self.last_search = 0
        self.is_loading = False
        self.header = b""
        self.is_merged = False
        self.runs: list[_Run] = []
        """Run 0 if `is_merged`, or else those from 1 on."""
        self.sealed_size = 0
        self.group: Group | None = None
        """For the runs of this segment, and perhaps of the next ones."""
        self.tail: Tail | None = None
        self.tail_size = 0

    @property
    def size(self) -> int:
        """Its memory."""
        return _SEGMENT_BYTES + self.sealed_size + self.tail_size + (self.group.size if self.group else 0)

    def runs_of(self, segment: Segment) -> list[_Run] | None:
        """Return the runs with exactly the sealed slots of a segment; None if some are missing."""
        if len(self.header) == HEADER.size * segment.sealed:
            return self.runs
        return (
            self.runs[: segment.runs] if not self.is_merged and 0 < segment.runs <= len(self.runs) else None
        )


class SegmentCache:
    """Reads the sealed slots of an index's segments for one search."""

    def __init__(self, space: Keyspace, index: Index) -> None:
        self._space = space
        self.segments = index.texts
        self._index_name = space.generation, index.id
        self._shared = space.state.search_cache
        self._copies: dict[tuple[int, int, int], _Copy] = self._shared.segments
        self._words_left = COPIED_WORDS
        self._is_counted = False

    def open(self, segment: Segment) -> bytes:
        """Return a segment's header, and copy the segment if that is due. Call it once for each."""
        self._shared.text_searches += not self._is_counted
        self._is_counted = True
        name = (*self._index_name, segment.number)
        copy = self._copies[name] = self._copies.pop(name) if name in self._copies else _Copy()
        copy.searches += 1
        if copy.tail is not None and copy.tail.sealed < segment.sealed:
            copy.tail = None
            copy.tail_size = 0
        copy.last_search = self._shared.text_searches
        if len(self._copies) > _SEGMENTS_MAX:
            del self._copies[next(iter(self._copies))]
        if self._is_due(copy, segment) and self._make_room(_WORD_BYTES * segment.weight):
            copy.is_loading = True
            try:
                self._load(copy, segment)
            finally:
                copy.is_loading = False
        size = HEADER.size * segment.sealed
        if size != len(copy.header):
            self._space.meter.reserve(size)
        return copy.header[:size] if size <= len(copy.header) else self.segments.header(segment)

    def postings(self, segment: Segment, ranges: list[Range]) -> list[tuple[bytes, bytes]] | None:
        """Like `Segments.postings`, with the terms of each range as one. None if the pages must be read."""
        copy = self._copies.get((*self._index_name, segment.number))
        if copy is None or (runs := copy.runs_of(segment)) is None or len(ranges) > _RANGES_MAX:
            return None
        found: list[tuple[bytes, bytes]] = []
        for run in runs:
            self._space.meter.add(1 + len(ranges) // 2)
            run.read(ranges, found)
        return found

    def can_group(self, segment: Segment) -> bool:
        """Tell whether a segment's sealed slots are all copied, and none of them has a very long text."""
        runs = self._runs_of(segment)
        return all(run.fits_group for run in runs) if runs else not segment.sealed

    def _runs_of(self, segment: Segment) -> list[_Run]:
        copy = self._copies.get((*self._index_name, segment.number))
        return [] if copy is None else copy.runs_of(segment) or []

    def group(self, segments: list[tuple[Segment, int]]) -> Group | None:
        """Return the group of some segments, each given with its first slot; None if it must wait."""
        name = [(segment.number, segment.sealed, first) for segment, first in segments]
        if (copy := self._copies.get((*self._index_name, name[0][0]))) is None:
            return None
        if copy.group is not None and copy.group.name == name:
            return copy.group
        if not all(self._runs_of(segment) for segment, _ in segments):
            return None
        members = [
            Member(run.hashes, run.starts, run.postings, first)
            for segment, first in segments
            for run in self._runs_of(segment)
        ]
        size = sum([len(one.postings) for one in members])
        copy.group = None
        # While segments are still being copied, the next search would need another group.
        if copy.is_loading or self._words_left <= 0 or not self._make_room(size):
            return None
        copy.is_loading = True
        try:
            self._space.meter.reserve(size)
            items = sum([len(one.hashes) for one in members]) + size // _ITEM_BYTES
            arrays = Arrays(self._space.meter)
            copy.group = arrays.run(items, Group, name, members, passes=4 * SORT_PASSES)
        finally:
            copy.is_loading = False
        return copy.group

    def tail(self, segment: Segment) -> Tail:
        """Return the unsealed slots of a segment that is open. Only texts that are new are inverted."""
        copy = self._copies.get((*self._index_name, segment.number)) or _Copy()
        known = copy.tail
        if known is None or known.sealed != segment.sealed or known.slots > segment.slots:
            known = Tail(segment.sealed, segment.sealed, b"", [], {})
        if known.slots < segment.slots:
            texts = list(self.segments.tail(segment, known.slots))
            self._space.meter.reserve(_TAIL_WORD_BYTES * segment.tail_weight)
            new = invert(texts, self._space.meter, known.slots)
            terms = sorted([*known.terms, *[term for term in new if term not in known.postings]])
            self._space.meter.add(len(terms) // 32)
            postings = known.postings | {term: known.postings.get(term, b"") + new[term] for term in new}
            known = Tail(known.sealed, segment.slots, known.header + header_of(texts), terms, postings)
            if self._make_room(size := _TAIL_WORD_BYTES * segment.tail_weight):
                copy.tail = known
                copy.tail_size = size
        return known

    def forget_dead(self, live: list[Segment]) -> None:
        """Free the copies of the segments that have lost all their texts, given all the others."""
        numbers = {segment.number for segment in live}
        newest = max(numbers, default=0)
        for name in [name for name in self._copies if name[2] < newest and name[2] not in numbers]:
            if name[:2] == self._index_name:
                del self._copies[name]

    def _is_due(self, copy: _Copy, segment: Segment) -> bool:
        if (
            copy.is_merged
            or copy.is_loading
            or copy.searches <= SEARCHES_BEFORE_COPY
            or self._words_left <= 0
        ):
            return False
        # A merge takes runs apart, and a single text may be too long to be copied in one step.
        if segment.unmerged or segment.weight > self._space.limits.segment_words:
            return False
        return segment.runs > len(copy.runs) if segment.runs else segment.sealed > 0

    def _make_room(self, size: int) -> bool:
        budget = self._space.state.budget
        room = min(BYTES_MAX, budget.limit // BUDGET_SHARE) - self._shared.segment_bytes
        room = min(room, budget.room())
        while room < size and (freed := self._evict_idle()):
            room += freed
        if room < size:
            self._words_left = 0
        return room >= size

    def _evict_idle(self) -> int:
        """Drop the least recently used copy if it is idle, and return its size."""
        if not self._copies:
            return 0
        name, oldest = next(iter(self._copies.items()))
        if self._shared.text_searches - oldest.last_search < IDLE_SEARCHES:
            return 0
        return self._copies.pop(name).size

    def _load(self, copy: _Copy, segment: Segment) -> None:
        meter = self._space.meter
        self._words_left -= segment.weight
        kept = copy.runs if segment.runs else []
        numbers = range(len(kept) + 1, segment.runs + 1) if segment.runs else [0]
        meter.reserve(_WORD_BYTES * segment.weight * len(numbers) // max(1, segment.runs))
        runs = [*kept, *[_Run(self.segments.whole_run(segment, number), meter) for number in numbers]]
        header = self.segments.header(segment)
        # The search can't be suspended from here on.
        copy.runs = runs
        copy.group = None
        copy.header = header
        copy.is_merged = not segment.runs
        copy.sealed_size = len(header) + sum([run.size for run in runs])
