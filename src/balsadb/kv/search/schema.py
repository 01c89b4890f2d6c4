"""The definition of an index, and its syntax in FT.CREATE and FT.ALTER."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from balsadb.kv.documents.paths import CACHED_BYTES_MAX, parse_path
from balsadb.kv.protocol.limits import KEY_BYTES_MAX
from balsadb.kv.protocol.scores import parse_score
from balsadb.kv.search.words import Words, search_error, unsupported
from balsadb.kv.store.pages import HASH, JSON

TAG: Final = b"TAG"
NUMERIC: Final = b"NUMERIC"
GEO: Final = b"GEO"
FIELDS_MAX: Final = 1_024
PREFIXES_MAX: Final = 64
CASE_SENSITIVE: Final = b"CASESENSITIVE"
INDEX_EMPTY: Final = b"INDEXEMPTY"
INDEX_MISSING: Final = b"INDEXMISSING"
NO_INDEX: Final = b"NOINDEX"

_OF_TAGS: Final = CASE_SENSITIVE, b"WITHSUFFIXTRIE", INDEX_EMPTY
_OF_ALL: Final = b"SORTABLE", b"UNF", NO_INDEX, INDEX_MISSING
_ABOUT_TEXT: Final = b"NOOFFSETS", b"NOHL", b"NOFIELDS", b"NOFREQS", b"MAXTEXTFIELDS"
"""Options of FT.CREATE that concern only TEXT fields."""
_SOURCES: Final = {b"HASH": HASH, b"JSON": JSON}


class Field(msgspec.Struct, frozen=True, array_like=True):
    """One indexed value of each document."""

    identifier: bytes
    """The field of a hash, or a JSON path."""
    name: bytes
    """What queries call it."""
    type: bytes
    flags: tuple[bytes, ...] = ()
    separator: bytes = b""
    """What divides the tags in a string, if anything."""


class Schema(msgspec.Struct, frozen=True, array_like=True):
    """Which keys an index has, and which of their values."""

    kind: int
    """The `Collection.kind` of its documents."""
    prefixes: tuple[bytes, ...]
    fields: tuple[Field, ...] = ()

    def find(self, name: bytes) -> int | None:
        """Return the number of a field."""
        return next((at for at, field in enumerate(self.fields) if field.name == name), None)


def parse_schema(words: Words) -> Schema:
    """Parse the arguments of FT.CREATE after the index's name."""
    kind, prefixes = HASH, [b""]
    while (option := words.option()) != b"SCHEMA":
        if option == b"ON":
            if (source := words.option()) not in _SOURCES:
                raise unsupported(source)
            kind = _SOURCES[source]
        elif option == b"PREFIX":
            prefixes = words.counted() or [b""]
        elif option == b"STOPWORDS":
            words.counted()
        elif option not in _ABOUT_TEXT and not (option == b"SCORE" and parse_score(words.word()) == 1):
            raise unsupported(option)
    if len(prefixes) > PREFIXES_MAX or max(map(len, prefixes)) > KEY_BYTES_MAX:
        raise search_error(b"ERR an index may have %d prefixes, each at most as long as a key" % PREFIXES_MAX)
    return with_fields(Schema(kind, tuple(prefixes)), words)


def with_fields(schema: Schema, words: Words) -> Schema:
    """Return a schema with the fields added that the remaining arguments define."""
    fields = {field.name: field for field in schema.fields}
    while words or len(fields) == len(schema.fields):
        field = _parse_field(words, schema.kind)
        if fields.setdefault(field.name, field) is not field:
            raise search_error(b"ERR Duplicate field in schema - %b", field.name)
        if len(fields) > FIELDS_MAX:
            raise search_error(b"ERR an index may have %d fields" % FIELDS_MAX)
    return replace(schema, fields=tuple(fields.values()))


def _parse_field(words: Words, kind: int) -> Field:
    identifier = words.word()
    name = words.word() if words.take(b"AS") else identifier
    type, flags = words.option(), set()
    if type not in (TAG, NUMERIC, GEO):
        raise search_error(b"ERR the field type '%b' is unknown or not supported here", type)
    if kind == JSON:
        if len(identifier) > CACHED_BYTES_MAX:
            raise search_error(b"ERR the path of a field may have %d bytes" % CACHED_BYTES_MAX)
        parse_path(identifier)
    separator = b"," if kind == HASH and type == TAG else b""
    while option := words.take(*_OF_ALL, *((b"SEPARATOR", *_OF_TAGS) if type == TAG else ())):
        if option != b"SEPARATOR":
            flags.add(option)
        elif len(separator := words.word()) != 1:
            raise search_error(b"ERR Tag separator must be a single character. Got `%b`", separator)
    return Field(identifier, name, type, tuple(one for one in _OF_TAGS + _OF_ALL if one in flags), separator)
