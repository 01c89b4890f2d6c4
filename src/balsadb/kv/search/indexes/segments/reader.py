"""Reads the segments of an index. A segment has up to `SLOTS` texts, and a slot never gets another text."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from balsadb.kv.search.indexes import layout
from balsadb.kv.search.indexes.segments.runs import Runs
from balsadb.kv.search.indexes.segments.texts import Text, position_bits
from balsadb.kv.search.indexes.segments.vocabulary import NAME_BYTES, Vocabulary
from balsadb.kv.search.indexes.words.tokenizers import Tokenizer
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.pages import Collection
from balsadb.kv.types.btree import Tree


class Segment(msgspec.Struct, array_like=True, gc=False):
    """The state of a segment."""

    number: int
    slots: int = 0
    """How many slots have a text."""
    sealed: int = 0
    """How many have stored postings. The others are the tail, which only the newest segment has."""
    live: bytes = b""
    """A bit for each slot whose text is current, little-endian and without trailing zeros."""
    weight: int = 0
    """The sum of `Text.weight`."""
    live_weight: int = 0
    tail_weight: int = 0
    runs: int = 0
    """How many runs, numbered from 1, have yet to be merged into run 0."""
    unmerged: bytes = b""
    """While there are such runs, the term from which on they have the postings."""

    @property
    def name(self) -> bytes:
        """The segment's key in the trees."""
        return self.number.to_bytes(NAME_BYTES)

    @property
    def position_bits(self) -> int:
        """How many bits of a posting are the position."""
        return position_bits(self.weight)

    def run(self, number: int) -> bytes:
        """Return the name of one of its runs."""
        return self.name + number.to_bytes(2)


_decode_segment: Final = msgspec.msgpack.Decoder(Segment).decode
_decode_text: Final = msgspec.msgpack.Decoder(Text).decode


class Segments:
    """The segments of one index, until the index is next changed."""

    def __init__(self, space: Keyspace, root: Collection, tokenizer: Tokenizer) -> None:
        self._space = space
        self._root = root
        self._segments = Tree(space, root, layout.SEGMENTS)
        self._headers = Tree(space, root, layout.HEADERS)
        self._tail = Tree(space, root, layout.TAIL)
        self._runs = Runs(Tree(space, root, layout.CHUNKS))
        self.vocabulary = Vocabulary(space, root, tokenizer)

    def __len__(self) -> int:
        """Return the number of segments."""
        return len(self._segments)

    def all(self) -> Iterator[Segment]:
        """Yield the segments that have live texts, in order."""
        for _, values in self._segments.chunks(0, len(self._segments)):
            yield from [segment for segment in map(_decode_segment, values) if segment.live]

    def get(self, number: int) -> Segment:
        """Return a segment that exists."""
        return _decode_segment(self._segments.get(number.to_bytes(NAME_BYTES)))

    def having(self, term: bytes) -> list[int] | None:
        """Return the numbers of the segments that have a term, in order; None if any may have it."""
        return self.vocabulary.segments(term)

    def header(self, segment: Segment) -> bytes:
        """Return a `texts.HEADER` for each sealed slot."""
        return self._headers.get(segment.name) if segment.sealed else b""

    def postings(self, segment: Segment, ranges: Sequence[Range]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the terms in some sorted ranges, with their postings in the sealed slots, live or not.

        A term comes once for each run that has it, in the order of the slots.
        """
        yield from self._runs.read(segment.run(0), ranges)
        for run in range(1, segment.runs + 1):
            unmerged = ((max(first, segment.unmerged), end) for first, end in ranges)
            yield from self._runs.read(segment.run(run), unmerged)

    def whole_run(self, segment: Segment, number: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield all terms of a run with their postings. The segment must not be in the middle of a merge."""
        return self._runs.read(segment.run(number), [(b"", b"\xff")])

    def tail(self, segment: Segment, first_slot: int = 0) -> Iterator[Text]:
        """Yield the texts of the unsealed slots from `first_slot` on, live or not."""
        first = max(first_slot, segment.sealed)
        for _, values in self._tail.chunks(first - segment.sealed, segment.slots - first):
            yield from map(_decode_text, values)
