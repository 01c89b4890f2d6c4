"""What an index stores of a document. Terms are byte strings that sort like values; none begins another.

    field 00                   the document lacks the field
    field 01 tag 00 00         a tag, with 00 FF for each 00
    field 01 number            8 bytes, as for the scores of a sorted set
    field 01 geohash           8 bytes
    field 02 word 00           a word of a text
    field 03 word 00           an undivided word (`words.undivided`), at the position of its first part
    field 03 00                is at the positions of the other parts, and of symbols
    FF FF time                 when a hash loses an indexed field, or its last field, by expiry; 8 bytes

`field` is the field's number in 2 bytes. Terms are stored, so they depend on no library's version.
"""

from __future__ import annotations

from typing import Final

import msgspec

from balsadb.kv.protocol.scores import parse_score
from balsadb.kv.search.indexes.schema import (
    CASE_SENSITIVE,
    Field,
)
from balsadb.kv.search.indexes.segments.texts import TextBuilder
from balsadb.kv.search.indexes.text import lowered
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.types.geohash import LATITUDE_MAX, LONGITUDE_MAX, Place

GAP: Final = -1
"""Stands between two texts in `Row.words`, so that no phrase spans them."""
TAG_END: Final = b"\0\0"
WORD_END: Final = b"\0"
FIELD_BYTES: Final = 3
"""The length of `values_of`."""
EXPIRES: Final = b"\xff\xff"


class StoredText(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Where the words of a document are, and what they add to the counts of their index and segment."""

    serial: int
    """The segment's number times `texts.SLOTS`, plus the slot."""
    length: int
    terms: int
    weight: int


class Row(msgspec.Struct, array_like=True, gc=False):
    """What an index knows of a document. With it, a deleted key's entries are found without its value."""

    key: bytes
    terms: list[bytes]
    """In order."""
    words: list[int]
    """In a row from below feature level 6, the words of all texts in order, each as its place in `terms`."""
    vectors: dict[bytes, int | bytes]
    """By field number and digest: each vector's serial number, or its bytes until the row is stored."""
    number: int = 0
    """The document's number in the index; 0 until it has a stored row."""
    digest: bytes = b""
    """Of the texts, if the index has a TEXT field. While it is the same, they are not tokenized again."""
    text: StoredText | None = None
    new_text: TextBuilder | None = None
    """The words, until the row is stored."""

    def encode(self) -> bytes:
        """Return the stored form."""
        fields = self.key, self.terms, self.words, self.vectors, self.number, self.digest
        return _encode(fields if self.text is None else (*fields, self.text))

    @property
    def length(self) -> int:
        """The number of words of a stored row."""
        return len(self.words) - self.words.count(GAP) if self.text is None else self.text.length

    @property
    def has_stored_vectors(self) -> bool:
        """Whether it has vectors, and those as serial numbers."""
        return isinstance(next(iter(self.vectors.values()), None), int)


_encode: Final = msgspec.msgpack.Encoder().encode
decode_row: Final = msgspec.msgpack.Decoder(Row).decode


def missing(field: int) -> bytes:
    """Return the term of the documents that lack a field."""
    return field.to_bytes(2) + b"\0"


def values_of(field: int) -> bytes:
    """Return the prefix of the terms of a field's values."""
    return field.to_bytes(2) + b"\1"


def words_in(field: int) -> bytes:
    """Return the prefix of the terms of a field's words."""
    return field.to_bytes(2) + b"\2"


def undivided_in(field: int) -> bytes:
    """Return the prefix of the terms of a field's undivided words."""
    return field.to_bytes(2) + b"\3"


def is_word(term: bytes) -> bool:
    """Tell whether a term is a word of a text."""
    return term[2] == 2 and not term.startswith(EXPIRES)


def field_of(term: bytes) -> int:
    """Return the field number of a term, or of a key of `Row.vectors`."""
    return int.from_bytes(term[:2])


def expired_by(time_ms: int) -> Range:
    """Return the terms of the hashes that have lost an indexed field, or all fields, by a log time."""
    return EXPIRES, EXPIRES + (time_ms + 1).to_bytes(8)


def normal_tag(field: Field, tag: bytes) -> bytes:
    """Return a tag as a term has it."""
    return (tag if CASE_SENSITIVE in field.flags else lowered(tag)).replace(b"\0", b"\0\xff")


def parse_place(longitude: bytes, latitude: bytes) -> Place | None:
    """Return a point; None if a coordinate is no number or out of range."""
    across, up = parse_score(longitude), parse_score(latitude)
    is_valid = (
        across is not None and up is not None and abs(across) <= LONGITUDE_MAX and abs(up) <= LATITUDE_MAX
    )
    return (across or 0.0, up or 0.0) if is_valid else None
