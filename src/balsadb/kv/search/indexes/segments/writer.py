"""Changes the segments of an index.

A text joins the tail of the open segment. A full tail is sealed as a run, and a full segment is closed. The
queue then has the segment until its words are in the vocabulary and its runs are merged, and again for its
compaction once half of it is dead.
"""

from __future__ import annotations

from typing import Final

import msgspec

from balsadb.kv.search.indexes import layout
from balsadb.kv.search.indexes.segments.reader import Segment, Segments
from balsadb.kv.search.indexes.segments.texts import HEADER, SLOTS, TextBuilder, header_of, invert
from balsadb.kv.search.indexes.terms import StoredText
from balsadb.kv.search.indexes.words.stems import note_word
from balsadb.kv.state.steps import work_so_far
from balsadb.kv.types.btree import ABSENT, Tree
from balsadb.kv.types.long_lists import SLICE_ITEMS

_MERGE: Final = b"\0"
_COMPACT: Final = b"\1"
"""The first byte of a key in the queue. Merges come first, since only a merged segment can be deleted."""

_encode: Final = msgspec.msgpack.Encoder().encode


class SegmentWriter(Segments):
    """The segments of an index whose root may be modified."""

    @property
    def _queue(self) -> Tree:
        return Tree(self._space, self._root, layout.QUEUE)

    def add(self, words: TextBuilder, number: int) -> StoredText:
        """Give the words of a document the next slot."""
        limits = self._space.limits
        text = words.finish(number)
        weight = text.weight
        segment = self._open()
        if segment.slots and segment.weight + weight > limits.segment_words:
            self._close(segment)
            self._store(segment)
            segment = self._open()
        for prefix, counts in words.words.items():
            distinct = list(counts)
            for start in range(0, len(distinct), SLICE_ITEMS):
                for key in self.vocabulary.add(segment.name, prefix, distinct[start : start + SLICE_ITEMS]):
                    note_word(self._space, self._root.collection_id, key)
        slot = segment.slots
        self._tail.put(slot.to_bytes(2), _encode(text))
        segment.slots += 1
        segment.live = _flipped(segment.live, slot)
        segment.weight += weight
        segment.live_weight += weight
        segment.tail_weight += weight
        if segment.slots >= limits.segment_texts or segment.weight >= limits.segment_words:
            self._close(segment)
        elif len(self._tail) >= limits.tail_texts or segment.tail_weight >= limits.tail_words:
            segment.runs += 1
            self._seal(segment)
        self._store(segment)
        self._root.extra[layout.RECORDS] += words.terms
        return StoredText(segment.number * SLOTS + slot, text.length, words.terms, weight)

    def remove(self, text: StoredText) -> None:
        """Clear the live bit of a text."""
        number, slot = divmod(text.serial, SLOTS)
        segment = self.get(number)
        segment.live = _flipped(segment.live, slot)
        segment.live_weight -= text.weight
        if not segment.live and self._is_open(segment):
            self._close(segment)
        self._store(segment)
        self._root.extra[layout.RECORDS] -= text.terms

    def _open(self) -> Segment:
        segment = Segment(self._root.extra[layout.OPEN_SEGMENT])
        return segment if self._segments.get(segment.name) is ABSENT else self.get(segment.number)

    def _is_open(self, segment: Segment) -> bool:
        return bool(segment.number == self._root.extra[layout.OPEN_SEGMENT])

    def _store(self, segment: Segment) -> None:
        self._segments.put(segment.name, _encode(segment))
        if 2 * segment.live_weight <= segment.weight and not self._is_open(segment):
            self._queue.add(_COMPACT + segment.name)

    def _seal(self, segment: Segment) -> None:
        """Replace the tail with the run whose number is `segment.runs`."""
        texts = list(self.tail(segment))
        self._runs.append(segment.run(segment.runs), invert(texts, self._space.meter, segment.sealed))
        self._headers.put(segment.name, self.header(segment) + header_of(texts))
        for slot in range(segment.sealed, segment.slots):
            self._tail.pop(slot.to_bytes(2))
        segment.sealed = segment.slots
        segment.tail_weight = 0

    def _close(self, segment: Segment) -> None:
        if segment.sealed < segment.slots:
            segment.runs += segment.runs > 0  # an only run needs no merge
            self._seal(segment)
        self._queue.add(_MERGE + segment.name)
        self._root.extra[layout.OPEN_SEGMENT] += 1

    def advance(self, work: int) -> int | None:
        """Do about `work` for the first segment of the queue, or less.

        If the caller must first move a text to a new slot, return the number of its document.
        """
        task = self._queue.at(0)[0]
        segment = self.get(int.from_bytes(task[1:]))
        if task.startswith(_MERGE):
            self._merge(segment, work)
        elif bits := int.from_bytes(segment.live, "little"):
            slot = (bits & -bits).bit_length() - 1
            return int(HEADER.unpack_from(self.header(segment), slot * HEADER.size)[0])
        elif terms := self._runs.pop(segment.run(0)):
            self.vocabulary.remove(segment.name, terms)
        else:
            self._headers.pop(segment.name)
            self._segments.pop(segment.name)
            self._queue.pop(task)
        return None

    def _merge(self, segment: Segment, work: int) -> None:
        work_max = work_so_far(self._space) + work
        while self.vocabulary.move_recent(segment.name):
            if work_so_far(self._space) >= work_max:
                return
        work = work_max - work_so_far(self._space)
        sources = [segment.run(number) for number in range(1, segment.runs + 1)]
        segment.unmerged = self._runs.merge(sources, segment.run(0), segment.unmerged, work) or b""
        if not segment.unmerged:
            segment.runs = 0
            self._queue.pop(_MERGE + segment.name)
        self._store(segment)


def _flipped(live: bytes, slot: int) -> bytes:
    bits = int.from_bytes(live, "little") ^ 1 << slot
    return bits.to_bytes((bits.bit_length() + 7) // 8, "little")
