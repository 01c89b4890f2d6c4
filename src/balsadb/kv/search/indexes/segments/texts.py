"""The words of one document, and their inversion into postings."""

from __future__ import annotations

import struct
import sys
from array import array
from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Final

import msgspec

from balsadb.kv.store.work_meter import WorkMeter

POSITION_BITS: Final = 22
SLOTS: Final = 1 << 32 - POSITION_BITS
"""A posting is `slot << POSITION_BITS | position`, as an unsigned little-endian integer of 32 bits."""
HEADER: Final = struct.Struct("<QII")
"""The `number`, `length` and `peak` of a text."""
_END: Final = b"\0"
"""Ends a word in a term, and separates the words of a piece."""
_POSTING_BYTES: Final = 4
_PIECE_WORDS: Final = 1_024
_WORD_BYTES: Final = 16
"""Longer words count as several in a text's weight."""


class Text(msgspec.Struct, array_like=True, omit_defaults=True, gc=False):
    """The words of all TEXT fields of a document, without stop words."""

    pieces: list[tuple[bytes, int, bytes]]
    """Adjacent words of one field: the prefix of their terms, the first position, and the joined words."""
    number: int = 0
    """The document's number."""
    length: int = 0
    """The number of words."""
    peak: int = 0
    """How often the most frequent term occurs."""
    positions: int = 0
    """The number of words and gaps."""
    overlays: list[tuple[bytes, list[int], bytes]] = []
    """Like `pieces`, with a position for each word. These words add nothing to `length`."""

    @property
    def weight(self) -> int:
        """What the text counts towards the limits `tail_words` and `segment_words`."""
        weight = max(self.positions, sum([len(piece[2]) for piece in self.pieces]) // _WORD_BYTES)
        for _, positions, joined in self.overlays:
            weight += 1 + (_POSTING_BYTES * len(positions) + len(joined)) // _WORD_BYTES
        return weight


class TextBuilder:
    """Collects the words of a document."""

    def __init__(self) -> None:
        self._text = Text([])
        self._prefix = b""
        self._pending: list[bytes] = []
        """The words of the next piece. Pieces are stored, so they don't depend on how words arrive."""
        self.words: defaultdict[bytes, Counter[bytes]] = defaultdict(Counter)
        """For the prefix of each field's terms, how often each word occurs."""
        self.terms = 0
        """The number of distinct terms."""
        self._overlay_prefix = b""
        self._overlaid: list[bytes] = []
        self._overlaid_at: list[int] = []

    @property
    def position(self) -> int:
        """The position of the next word."""
        return self._text.positions + len(self._pending)

    def add_gap(self) -> None:
        """Skip a position, so that no phrase spans two values."""
        self._add_piece()
        self._add_overlay()
        self._text.positions += self.terms > 0

    def add(self, prefix: bytes, words: list[bytes]) -> None:
        """Append some words. Those of another field must follow a gap."""
        if not words:
            return
        self._prefix = prefix
        self._pending += words
        while len(self._pending) >= _PIECE_WORDS:
            self._add_piece()
        counts = self.words[prefix]
        self.terms -= len(counts)
        counts.update(words)
        self.terms += len(counts)

    def overlay(self, prefix: bytes, word: bytes, start: int, end: int) -> None:
        """Put a word at each of some positions, beside the words that are added there."""
        if start >= end:
            return
        self._overlay_prefix = prefix
        self._overlaid += [word] * (end - start)
        self._overlaid_at += range(start, end)
        while len(self._overlaid) >= _PIECE_WORDS:
            self._add_overlay()
        self.terms += word not in self.words[prefix]
        self.words[prefix][word] = 1  # so that it does not raise the peak

    def _add_overlay(self) -> None:
        if words := self._overlaid[:_PIECE_WORDS]:
            positions = self._overlaid_at[:_PIECE_WORDS]
            self._text.overlays.append((self._overlay_prefix, positions, _END.join(words)))
            del self._overlaid[:_PIECE_WORDS], self._overlaid_at[:_PIECE_WORDS]

    def _add_piece(self) -> None:
        if words := self._pending[:_PIECE_WORDS]:
            del self._pending[:_PIECE_WORDS]
            self._text.pieces.append((self._prefix, self._text.positions, _END.join(words)))
            self._text.positions += len(words)
            self._text.length += len(words)

    def finish(self, number: int) -> Text:
        """Return the text of the document with a number. It must have a word."""
        self._add_piece()
        self._add_overlay()
        self._text.length = max(1, self._text.length)  # scores divide by it
        self._text.number = number
        self._text.peak = max([max(counts.values()) for counts in self.words.values()])
        return self._text


def position_bits(positions: int) -> int:
    """Return the bits of a posting that a text's positions take. With all 32, it must be in slot 0, alone."""
    return 32 if positions >> POSITION_BITS else POSITION_BITS


def header_of(texts: Iterable[Text]) -> bytes:
    """Return a `HEADER` for each text."""
    return b"".join([HEADER.pack(text.number, text.length, text.peak) for text in texts])


def invert(texts: Iterable[Text], meter: WorkMeter, first_slot: int = 0) -> dict[bytes, bytes]:
    """Return the postings of all terms, for texts in consecutive slots."""
    fields: dict[bytes, dict[bytes, array[int]]] = defaultdict(lambda: defaultdict(array("I").__copy__))
    for slot, text in enumerate(texts, first_slot):
        for prefix, position, joined in text.pieces:
            postings = fields[prefix]
            first = slot << POSITION_BITS | position
            for posting, word in enumerate(joined.split(_END), first):
                postings[word].append(posting)
            meter.add(1 + len(joined) // 64)
        for prefix, positions, joined in text.overlays:
            postings = fields[prefix]
            for position, word in zip(positions, joined.split(_END), strict=True):
                postings[word].append(slot << POSITION_BITS | position)
            meter.add(1 + len(positions) // 16)
    inverted = {}
    for prefix, postings in fields.items():
        while postings:
            word, some = postings.popitem()
            if sys.byteorder == "big":
                some.byteswap()
            inverted[prefix + word + _END] = some.tobytes()
            if len(postings) % 256 == 255:
                meter.add(64)
    return inverted
