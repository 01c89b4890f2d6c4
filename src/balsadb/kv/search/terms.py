"""Turns a document into terms: byte strings that sort like its values, and of which none begins another.

    field 00                   the document lacks the field
    field 01 tag 00 00         a tag, with 00 FF for each 00
    field 01 number            8 bytes, as for the scores of a sorted set
    field 01 geohash           8 bytes
    FF FF time                 when the first of a hash's indexed fields expires, in 8 bytes

`field` is the field's number in 2 bytes. Terms are stored, so they depend on no library's version.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from functools import cache
from typing import Any, Final
from unicodedata import ucd_3_2_0

from balsadb.kv.documents.document import Document, text_of
from balsadb.kv.documents.paths import parse_path
from balsadb.kv.documents.selection import NUMBERS
from balsadb.kv.documents.text import encode
from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.protocol.scores import parse_score, score_prefix
from balsadb.kv.search.schema import CASE_SENSITIVE, INDEX_EMPTY, INDEX_MISSING, NUMERIC, TAG, Field, Schema
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.pages import HASH, Collection
from balsadb.kv.types.geohash import LATITUDE_MAX, LONGITUDE_MAX, Place, score_of
from balsadb.kv.types.hashes import Hash, has_deadlines

TERMS_MAX: Final = 65_536
TERM_BYTES_MAX: Final = 1024 * 1024
"""A document with more values to index, or more bytes of them, is not indexed."""
TAG_END: Final = b"\0\0"
FIELD_BYTES: Final = 3
"""The length of `values_of`."""
_STEPS_MIN: Final = 8_192
_EXPIRES: Final = b"\xff\xff"


class _Unfit(Exception):
    """A value does not suit its field's type, or is too large."""


def missing(field: int) -> bytes:
    """Return the term of the documents that lack a field."""
    return field.to_bytes(2) + b"\0"


def values_of(field: int) -> bytes:
    """Return the prefix of the terms of a field's values."""
    return field.to_bytes(2) + b"\1"


def expired_by(time_ms: int) -> Range:
    """Return the terms of the hashes that have lost an indexed field by a log time."""
    return _EXPIRES, _EXPIRES + (time_ms + 1).to_bytes(8)


@cache
def lower_case() -> dict[int, str]:
    """Return the lower case of each letter of Unicode 3.2. Python's newer tables differ between nodes."""
    letters = [chr(code) for code in range(0x10500) if ucd_3_2_0.category(chr(code)) != "Cn"]
    pairs = [(letter, letter.lower()[0]) for letter in letters]
    table = {ord(one): low for one, low in pairs if one != low and ucd_3_2_0.category(low) != "Cn"}
    return {**table, ord("\N{GREEK SMALL LETTER FINAL SIGMA}"): "\N{GREEK SMALL LETTER SIGMA}"}


def normal_tag(field: Field, tag: bytes) -> bytes:
    """Return a tag as a term has it."""
    if CASE_SENSITIVE in field.flags:
        pass
    elif tag.isascii():
        tag = tag.lower()
    else:
        tag = tag.decode(errors="surrogateescape").translate(lower_case()).encode(errors="surrogateescape")
    return tag.replace(b"\0", b"\0\xff")


def parse_place(longitude: bytes, latitude: bytes) -> Place | None:
    """Return a point; None if a coordinate is no number or out of range."""
    across, up = parse_score(longitude), parse_score(latitude)
    is_valid = (
        across is not None and up is not None and abs(across) <= LONGITUDE_MAX and abs(up) <= LATITUDE_MAX
    )
    return (across or 0.0, up or 0.0) if is_valid else None


def terms_of(space: RecordSpace, schema: Schema, value: Collection) -> list[bytes] | None:
    """Return the sorted terms of a hash or JSON document; None if it can't be indexed."""
    document = None if value.kind == HASH else Document(space, text_of(value), _STEPS_MIN)
    terms = _first_expiry(Hash(space, value), schema) if has_deadlines(value) else set()
    size = 0
    try:
        for number, field in enumerate(schema.fields):
            values = _hash_values(space, value, field) if document is None else _json_values(document, field)
            if not values and INDEX_MISSING in field.flags:
                terms.add(missing(number))
            for one in values:
                size += len(one) if type(one) in (bytes, str) else 8
                if size > TERM_BYTES_MAX:
                    return None
                for encoded in _encoded(field, one, document is None):
                    space.look(1)
                    terms.add(values_of(number) + encoded)
                    if len(terms) > TERMS_MAX:
                        return None
    except (_Unfit, CommandFailed):
        return None
    return sorted(terms)


def _first_expiry(fields: Hash, schema: Schema) -> set[bytes]:
    times = [time_ms for field in schema.fields if (time_ms := fields.deadline(field.identifier))]
    return {_EXPIRES + min(times).to_bytes(8)} if times else set()


def _hash_values(space: RecordSpace, value: Collection, field: Field) -> list[Any]:
    found = Hash(space, value).get(field.identifier)
    return [] if found is None else [found]


def _json_values(document: Document, field: Field) -> list[Any]:
    """Return the matches of a field's path, with arrays replaced by their elements, and without nulls."""
    found: list[Any] = []
    for node in document.find(parse_path(field.identifier)):
        found += node.value[: TERMS_MAX + 1] if type(node.value) is list else [node.value]
        if len(found) > TERMS_MAX:
            raise _Unfit
    return [one for one in found if one is not None]


def _encoded(field: Field, value: Any, is_text: bool) -> Iterator[bytes]:
    if field.type == NUMERIC:
        yield score_prefix(_number(value, is_text))
        return
    if type(value) in (list, dict):
        raise _Unfit
    text = value if is_text else value.encode() if type(value) is str else encode(value)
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


def _number(value: Any, is_text: bool) -> float:
    if is_text and (number := parse_score(value)) is not None:
        return number
    if type(value) not in NUMBERS:
        raise _Unfit
    try:
        return float(value)
    except OverflowError:
        return math.inf if value > 0 else -math.inf
