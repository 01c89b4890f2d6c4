"""Runs: terms in order with their postings, in chunks that are stored under the run's name and last term."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from balsadb.kv.state.steps import ELEMENT_WORK
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.work_meter import UNIT_BYTES
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.long_lists import sort

type _Chunk = tuple[list[bytes], list[bytes]]
"""Terms, and the postings of each."""
_TERM_BYTES: Final = 16
"""What a term counts towards `chunk_bytes` beyond its bytes, since a lookup decodes its whole chunk."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(_Chunk).decode


class Runs:
    """The runs of all segments. Their names have the same length."""

    def __init__(self, chunks: Tree) -> None:
        self._chunks = chunks
        self._space = chunks.space

    def _find(self, run: bytes, first: bytes) -> _Chunk:
        """Return the first chunk that has a term from `first` on; an empty one if none has."""
        at = self._chunks.rank(run + first)
        if at < len(self._chunks):
            name, data = self._chunks.at(at)
            if name.startswith(run):
                self._space.meter.add(4 + len(data) // UNIT_BYTES)
                return _decode(data)
        return [], []

    def read(self, run: bytes, ranges: Iterable[Range]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the terms in some sorted ranges, with their postings."""
        terms: list[bytes] = []
        postings: list[bytes] = []
        for first, end in ranges:
            self._space.meter.add(1)
            start = first
            while start < end:
                if not terms or terms[-1] < start:
                    terms, postings = self._find(run, start)
                    if not terms:
                        return
                for at in range(bisect_left(terms, start), bisect_left(terms, end)):
                    yield terms[at], postings[at]
                start = _after(terms[-1])

    def append(self, run: bytes, postings: dict[bytes, bytes]) -> None:
        """Add terms that are greater than all in a run."""
        terms = sort(self._space.meter, list(postings))
        size_max = self._space.limits.chunk_bytes
        start = size = 0
        for at, term in enumerate(terms):
            added = _TERM_BYTES + len(term) + len(postings[term])
            if size and size + added > size_max:
                self._store(run, terms[start:at], postings)
                start = at
                size = 0
            size += added
        if size:
            self._store(run, terms[start:], postings)

    def _store(self, run: bytes, terms: list[bytes], postings: dict[bytes, bytes]) -> None:
        self._chunks.put(run + terms[-1], _encode((terms, [postings[term] for term in terms])))
        self._space.look(len(terms) // 2)

    def merge(self, sources: list[bytes], target: bytes, first: bytes, work: int) -> bytes | None:
        """Move the next terms, from `first` on, to `target`. Return where to go on; None at the end.

        A chunk is deleted with its last term, so the sources keep some terms that have moved.
        """
        read = {run: [self._find(run, first)] for run in sources}
        ends = {run: chunks[0][0][-1] for run, chunks in read.items() if chunks[0][0]}
        last = b""
        while ends:
            run = min(ends, key=ends.__getitem__)
            if last and work <= 0 and ends[run] != last:
                break
            last = ends.pop(run)
            self._chunks.pop(run + last)
            work -= 2 * ELEMENT_WORK + len(read[run][-1][0])
            if (chunk := self._find(run, last))[0]:
                read[run].append(chunk)
                ends[run] = chunk[0][-1]
        merged: defaultdict[bytes, bytes] = defaultdict(bytes)
        for chunks in read.values():
            for terms, postings in chunks:
                for at in range(bisect_left(terms, first), bisect_right(terms, last)):
                    merged[terms[at]] += postings[at]
                self._space.look(len(terms) // 2)
        self.append(target, merged)
        return _after(last) if ends else None

    def pop(self, run: bytes) -> list[bytes]:
        """Delete the first chunk of a run, if it has any, and return its terms."""
        terms = self._find(run, b"")[0]
        if terms:
            self._chunks.pop(run + terms[-1])
        return terms


def _after(term: bytes) -> bytes:
    """Return the end of the range that has only this term, whose last byte is 00."""
    return term[:-1] + b"\1"
