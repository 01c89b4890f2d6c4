"""Turns a document into terms: byte strings that sort like its values, and of which none begins another.

    field 00                   the document lacks the field
    field 01 tag 00 00         a tag, with 00 FF for each 00
    field 01 number            8 bytes, as for the scores of a sorted set
    field 01 geohash           8 bytes
    field 02 word 00           a word of a text
    FF FF time                 when a hash loses an indexed field, or its last field, by expiry; 8 bytes

`field` is the field's number in 2 bytes. Terms are stored, so they depend on no library's version.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from hashlib import blake2b
from typing import Any, Final

import msgspec

from balsadb.kv.documents.document import Document, text_of
from balsadb.kv.documents.paths import parse_path
from balsadb.kv.documents.selection import NUMBERS
from balsadb.kv.documents.text import encode
from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.protocol.scores import parse_score, score_prefix
from balsadb.kv.search.schema import (
    CASE_SENSITIVE,
    INDEX_EMPTY,
    INDEX_MISSING,
    NO_INDEX,
    NUMERIC,
    TAG,
    TEXT,
    Field,
    Schema,
)
from balsadb.kv.search.text import lowered, words_of
from balsadb.kv.search.vector_format import VectorFormat
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.pages import HASH, Collection
from balsadb.kv.types.geohash import LATITUDE_MAX, LONGITUDE_MAX, Place, score_of
from balsadb.kv.types.hashes import Hash, has_deadlines
from balsadb.kv.types.long_lists import convert

TERMS_MAX: Final = 65_536
TERM_BYTES_MAX: Final = 1024 * 1024
TEXT_BYTES_MAX: Final = 8 * 1024 * 1024
"""A document with more terms, more bytes of tags and numbers, or more of text and vectors, is not indexed."""
GAP: Final = -1
"""Stands between two texts in `Row.words`, so that no phrase spans them."""
TAG_END: Final = b"\0\0"
WORD_END: Final = b"\0"
FIELD_BYTES: Final = 3
"""The length of `values_of`."""
_STEPS_MIN: Final = 8_192
_EXPIRES: Final = b"\xff\xff"


class _Unfit(Exception):
    """A value does not suit its field's type, or is too large."""


class Row(msgspec.Struct, array_like=True, gc=False):
    """What an index knows of a document. With it, a deleted key's entries are found without its value."""

    key: bytes
    terms: list[bytes]
    """In order."""
    words: list[int]
    """The words of all texts as they follow each other, each as its place in `terms`."""
    vectors: dict[bytes, int | bytes]
    """By field number and digest: each vector's serial number, or its bytes until the row is stored."""
    number: int = 0
    """The document's number in the index; 0 until it has a stored row."""
    digest: bytes = b""
    """Of the indexed values, if the index has a TEXT field. While it is the same, no text is read again."""

    @property
    def length(self) -> int:
        """The number of words."""
        return len(self.words) - self.words.count(GAP)

    @property
    def has_stored_vectors(self) -> bool:
        """Whether it has vectors, and those as serial numbers."""
        return isinstance(next(iter(self.vectors.values()), None), int)


def missing(field: int) -> bytes:
    """Return the term of the documents that lack a field."""
    return field.to_bytes(2) + b"\0"


def values_of(field: int) -> bytes:
    """Return the prefix of the terms of a field's values."""
    return field.to_bytes(2) + b"\1"


def words_in(field: int) -> bytes:
    """Return the prefix of the terms of a field's words."""
    return field.to_bytes(2) + b"\2"


def is_word(term: bytes) -> bool:
    """Tell whether a term is a word of a text."""
    return term[2] == 2 and not term.startswith(_EXPIRES)


def field_of(term: bytes) -> int:
    """Return the field number of a term, or of a key of `Row.vectors`."""
    return int.from_bytes(term[:2])


def expired_by(time_ms: int) -> Range:
    """Return the terms of the hashes that have lost an indexed field, or all fields, by a log time."""
    return _EXPIRES, _EXPIRES + (time_ms + 1).to_bytes(8)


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


def row_of(
    space: RecordSpace, key: bytes, schema: Schema, value: Collection, old: Row | None = None
) -> Row | None:
    """Return the row of a hash or JSON document, which may be its `old` one; None if it can't be indexed."""
    try:
        return _RowBuilder(space, schema, value).build(key, old)
    except (_Unfit, CommandFailed):
        return None


class _RowBuilder:
    def __init__(self, space: RecordSpace, schema: Schema, value: Collection) -> None:
        self._space = space
        self._schema = schema
        self._value = value
        self._document = None if value.kind == HASH else Document(space, text_of(value), _STEPS_MIN)
        self._terms = _first_expiry(Hash(space, value), schema) if has_deadlines(value) else set()
        self._words: list[bytes] = []
        """Terms, and an empty one for each gap."""
        self._vectors: dict[bytes, int | bytes] = {}
        self._term_bytes = self._text_bytes = 0

    def build(self, key: bytes, old: Row | None) -> Row:
        digest = self._digest() if self._schema.has_text else b""
        if old is not None and digest and digest == old.digest:
            return old
        for number, field in enumerate(self._schema.fields):
            values = self._values(field)
            if not values and INDEX_MISSING in field.flags:
                self._add(missing(number))
            for value in values:
                if field.vector is not None:
                    self._add_vector(number, field.vector, value)
                elif field.type != TEXT:
                    self._add_value(number, field, value)
                elif NO_INDEX not in field.flags:
                    self._add_text(number, field, _text(value))
        terms = sorted(self._terms)
        places = {term: place for place, term in enumerate(terms)} if self._words else {}
        words = convert(self._space.meter, self._words, lambda some: [places.get(term, GAP) for term in some])
        return Row(key, terms, words, self._vectors, digest=digest)

    def _digest(self) -> bytes:
        digest, size = blake2b(b"".join(self._terms), digest_size=16), 0
        for number, field in enumerate(self._schema.fields):
            for value in () if field.type == TEXT and NO_INDEX in field.flags else self._values(field):
                is_array = field.vector is not None and type(value) is list
                data = (field.vector and field.vector.pack(value)) or b"" if is_array else _text(value)
                if (size := size + len(data)) > TEXT_BYTES_MAX + TERM_BYTES_MAX:
                    raise _Unfit
                self._space.look(1 + len(data) // 4_096)
                digest.update(b"%d %d %d " % (number, type(value) is str, len(data)) + data)
        return digest.digest()

    def _values(self, field: Field) -> list[Any]:
        """Return a field's values, without nulls and empty vectors. An array stands for its elements."""
        if self._document is None:
            found = [Hash(self._space, self._value).get(field.identifier)]
        else:
            found = []
            for node in self._document.find(parse_path(field.identifier)):
                is_array = type(node.value) is list and field.vector is None
                found += node.value[: TERMS_MAX + 1] if is_array else [node.value]
                if len(found) > TERMS_MAX:
                    raise _Unfit
        return [one for one in found if one is not None and (field.vector is None or one not in (b"", []))]

    def _add(self, term: bytes) -> None:
        self._terms.add(term)
        if len(self._terms) > TERMS_MAX:
            raise _Unfit

    def _add_value(self, number: int, field: Field, value: Any) -> None:
        self._term_bytes += len(value) if type(value) in (bytes, str) else 8
        if self._term_bytes > TERM_BYTES_MAX:
            raise _Unfit
        for encoded in _encoded(field, value):
            self._space.look(1)
            self._add(values_of(number) + encoded)

    def _count_text(self, data: bytes) -> None:
        self._text_bytes += len(data)
        if self._text_bytes > TEXT_BYTES_MAX:
            raise _Unfit
        self._space.count_items(1 + len(data) // 16)

    def _add_text(self, number: int, field: Field, text: bytes) -> None:
        self._count_text(text)
        prefix, stop_words, meter = words_in(number), frozenset(self._schema.stop_words), self._space.meter
        if not text and INDEX_EMPTY in field.flags:
            self._add(prefix + WORD_END)
        if self._words:
            self._words.append(b"")
        for word in words_of(text):
            meter.add(1)
            if word not in stop_words:
                self._words.append(prefix + word + WORD_END)
                self._add(self._words[-1])

    def _add_vector(self, number: int, format: VectorFormat, value: Any) -> None:
        data = format.pack(value) if type(value) is list else value
        if type(data) is not bytes or len(data) != format.size or len(self._vectors) >= TERMS_MAX:
            raise _Unfit
        self._count_text(data)
        self._space.meter.add(1 + len(data) // 512)
        self._vectors[number.to_bytes(2) + blake2b(data, digest_size=16).digest()] = data


def _first_expiry(fields: Hash, schema: Schema) -> set[bytes]:
    deadlines = [fields.last_deadline, *(fields.deadline(field.identifier) for field in schema.fields)]
    times = [time_ms for time_ms in deadlines if time_ms]
    return {_EXPIRES + min(times).to_bytes(8)} if times else set()


def _text(value: Any) -> bytes:
    """Return a value of a hash as it is, and a JSON value other than a string as its JSON text."""
    if type(value) in (list, dict):
        raise _Unfit
    return value if type(value) is bytes else value.encode() if type(value) is str else encode(value)


def _encoded(field: Field, value: Any) -> Iterator[bytes]:
    if field.type == NUMERIC:
        yield score_prefix(_number(value))
        return
    text = _text(value)
    if field.type == TAG:
        tags = text.split(field.separator, TERMS_MAX + 1) if field.separator else [text]
        if len(tags) > TERMS_MAX:
            raise _Unfit
        for tag in map(bytes.strip, tags):
            if tag or INDEX_EMPTY in field.flags:
                yield normal_tag(field, tag) + TAG_END
    elif len(words := text[:256].replace(b",", b" ").split()) == 2 and (place := parse_place(*words)):
        yield score_of(place).to_bytes(8)
    else:
        raise _Unfit


def _number(value: Any) -> float:
    if type(value) is bytes and (number := parse_score(value)) is not None:
        return number
    if type(value) not in NUMBERS:
        raise _Unfit
    try:
        return float(value)
    except OverflowError:
        return math.inf if value > 0 else -math.inf
