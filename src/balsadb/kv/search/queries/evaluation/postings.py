"""Turns the postings of a word into frequencies and positions, a window of segments at a time."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from balsadb.kv.search.indexes.schema import Schema
from balsadb.kv.search.indexes.terms import FIELD_BYTES, field_of
from balsadb.kv.search.queries.evaluation.arrays import (
    NO_NUMBERS,
    SORT_PASSES,
    Arrays,
    Numbers,
    Scores,
    contains,
)
from balsadb.kv.search.queries.evaluation.parts import Part, Slots

WINDOW_ITEMS: Final = 65_536
"""A window is full with this many postings and slots, which take about a millisecond."""
_POSTING_BYTES: Final = 4
_HEADER: Final = np.dtype([("number", "<i8"), ("length", "<u4"), ("peak", "<u4")])
_POSITION_BITS: Final = 32
_SPAN_MAX: Final = 1 << _POSITION_BITS - 1
"""More than two positions of a text differ, and less than those of two documents."""


class Frequencies(NamedTuple):
    """The documents of a window that have a word, in no order."""

    numbers: Numbers
    weighted: Scores
    """How often each has it, times the weights of the fields."""
    lengths: NDArray[Any]
    peaks: NDArray[Any]


class Window:
    """The postings of one word in some segments, whose slots are numbered through."""

    def __init__(self) -> None:
        self._parts: list[Slots] = []
        self._fields: dict[bytes, list[tuple[bytearray, int, int]]] = {}
        """For each field: the postings of each part, with its first slot and the bits of a position."""
        self.slots = 0
        self.postings = 0

    def add(self, part: Part) -> None:
        """Read the postings of some segments."""
        slots, postings = part
        fields: defaultdict[bytes, bytearray] = defaultdict(bytearray)
        for term, data in postings:
            fields[term[:FIELD_BYTES]] += data
        for field, joined in fields.items():
            self._fields.setdefault(field, []).append((joined, self.slots, slots.position_bits))
            self.postings += len(joined) // _POSTING_BYTES
        if fields:
            self._parts.append(slots)
            self.slots += len(slots.live)

    @property
    def size(self) -> int:
        """The work of a pass over it, in elements."""
        return self.postings + self.slots // 8

    def _unpack(self, field: bytes) -> tuple[NDArray[Any], NDArray[Any], Any]:
        """Return the slot of each posting of a field, the postings, and the bits of their positions."""
        datas, firsts, bits = zip(*self._fields[field], strict=True)
        postings = np.frombuffer(b"".join(datas), "<u4")
        if firsts == (0,):
            return postings >> bits[0], postings, bits[0]
        counts = [len(data) // _POSTING_BYTES for data in datas]
        shifts = np.int64(bits[0]) if len(set(bits)) == 1 else np.array(bits).repeat(counts)
        slots = postings >> shifts
        slots += np.array(firsts).repeat(counts)
        return slots, postings, shifts

    def _live(self) -> NDArray[np.bool_]:
        return np.frombuffer(b"".join([part.live for part in self._parts]), np.bool_)

    def _header(self) -> NDArray[Any]:
        return np.frombuffer(b"".join([part.header for part in self._parts]), _HEADER)

    def frequencies(self, schema: Schema) -> Frequencies:
        """Count the postings of each live text. No rounding depends on how texts are divided."""
        fields = {field: np.sort(self._unpack(field)[0].astype(np.int32)) for field in sorted(self._fields)}
        first, *others = fields.values()
        chosen, counts = _runs(np.sort(np.concatenate([first, *others])) if others else first)
        weights = [schema.fields[field_of(field)].weight for field in fields]
        if others:
            weighted = np.zeros(len(chosen))
            for weight, slots in zip(weights, fields.values(), strict=True):
                weighted += weight * np.bincount(slots, None, self.slots)[chosen]
        else:
            weighted = counts.astype(np.float64)
            weighted *= weights[0]
        if any(0 in part.live for part in self._parts):
            is_live = self._live()[chosen]
            chosen = chosen[is_live]
            weighted = weighted[is_live]
        header = self._header().take(chosen)
        return Frequencies(header["number"], weighted, header["length"], header["peak"])

    def positions(self, among: Numbers) -> Numbers:
        """Return for each posting of some documents the document's place among them, and the position."""
        numbers = self._header()["number"]
        live = self._live()
        found = []
        for field in self._fields:
            slots, postings, shifts = self._unpack(field)
            positions = postings & (1 << shifts) - 1
            kept = np.flatnonzero(contains(among, numbers[slots]) & live[slots])
            found.append(among.searchsorted(numbers[slots[kept]]) << _POSITION_BITS | positions[kept])
        return np.concatenate(found)


def _runs(slots: NDArray[Any]) -> tuple[NDArray[Any], Numbers]:
    """Return the distinct ones of some sorted slots, and how often each occurs."""
    is_edge = np.empty(len(slots) + 1, np.bool_)
    is_edge[0] = True
    is_edge[-1] = True
    np.not_equal(slots[1:], slots[:-1], out=is_edge[1:-1])
    edges = is_edge.nonzero()[0]
    return slots[edges[:-1]], edges[1:] - edges[:-1]


def windows(parts: Iterable[Part]) -> Iterator[Window]:
    """Read the postings of a word."""
    window = Window()
    for part in parts:
        window.add(part)
        if window.postings + window.slots >= WINDOW_ITEMS:
            yield window
            window = Window()
    if window.postings:
        yield window


def positions_in(arrays: Arrays, some: Iterable[Window], among: Numbers) -> Numbers:
    """Return the `Window.positions` of some windows in order."""
    pieces = [NO_NUMBERS, *[arrays.run(one.size, one.positions, among, passes=SORT_PASSES) for one in some]]
    return arrays.run(sum(map(len, pieces)), lambda: np.sort(np.concatenate(pieces)), passes=2)


def undivided(positions: Numbers, continued: Numbers) -> Numbers:
    """Return the positions at which an undivided word begins, counting only such positions."""
    kept = positions[~contains(continued, positions)]
    in_earlier_documents = continued.searchsorted(kept >> _POSITION_BITS << _POSITION_BITS)
    counted: Numbers = kept - continued.searchsorted(kept) + in_earlier_documents
    return counted


def in_order(arrays: Arrays, words: Iterator[Numbers], span: int, shared: Numbers) -> Numbers:
    """Return the places of the documents with a position of each word, rising by at most `span` in all.

    Several words may have one of the `shared` positions.
    """
    first = last = next(words)
    for later in words:
        if not len(first) or not len(later):
            return NO_NUMBERS
        least = last + ~arrays.contains(shared, last) if len(shared) else last + 1
        first, last = arrays.run(len(first), _follow, first, least, later, span, passes=SORT_PASSES)
    return arrays.distinct([first >> _POSITION_BITS])


def in_any_order(arrays: Arrays, words: list[Numbers], span: int) -> Numbers:
    """Like `in_order`, where any word may be the first."""
    if not all(map(len, words)):
        return NO_NUMBERS
    first = arrays.distinct(words)
    for other in words:
        first, _ = arrays.run(len(first), _follow, first, first, other, span, passes=SORT_PASSES)
    return arrays.distinct([first >> _POSITION_BITS])


def _follow(first: Numbers, least: Numbers, word: Numbers, span: int) -> tuple[Numbers, Numbers]:
    """Return the starts that have a word from `least` on and within a span, and that word's positions."""
    found = word.take(word.searchsorted(least), mode="clip")
    kept = np.flatnonzero((found >= least) & (found - first <= min(span, _SPAN_MAX)))
    return first[kept], found[kept]
