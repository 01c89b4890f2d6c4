"""The definition of an index, and its syntax in FT.CREATE and FT.ALTER."""

from __future__ import annotations

from itertools import chain
from typing import Final

import msgspec
from msgspec.structs import replace

from balsadb.kv.documents.paths import CACHED_BYTES_MAX, parse_path
from balsadb.kv.protocol.scores import parse_score
from balsadb.kv.search.arguments import Arguments, search_error, unsupported
from balsadb.kv.search.indexes.text import STOP_WORDS, lowered
from balsadb.kv.search.indexes.vector_format import VectorFormat, parse_vector_format
from balsadb.kv.store.pages import HASH, JSON
from balsadb.protocol.limits import KEY_BYTES_MAX

TAG: Final = b"TAG"
NUMERIC: Final = b"NUMERIC"
GEO: Final = b"GEO"
TEXT: Final = b"TEXT"
VECTOR: Final = b"VECTOR"
STOP_WORDS_MAX: Final = 1_024
STOP_WORD_BYTES_MAX: Final = 256
FIELDS_MAX: Final = 1_024
PREFIXES_MAX: Final = 64
CASE_SENSITIVE: Final = b"CASESENSITIVE"
INDEX_EMPTY: Final = b"INDEXEMPTY"
INDEX_MISSING: Final = b"INDEXMISSING"
NO_INDEX: Final = b"NOINDEX"
NO_STEM: Final = b"NOSTEM"
UNNORMALIZED: Final = b"UNF"
ENGLISH: Final = b"english"
CHINESE: Final = b"chinese"
LANGUAGES: Final = (
    b"arabic armenian basque catalan danish dutch english finnish french german greek hindi hungarian "
    b"indonesian irish italian lithuanian nepali norwegian portuguese romanian russian serbian spanish "
    b"swedish tamil turkish yiddish"
).split()
"""Those that every supported version of PyStemmer has."""

_OF_ALL: Final = b"SORTABLE", UNNORMALIZED, NO_INDEX, INDEX_MISSING
_OPTIONS: Final = {
    TAG: (b"SEPARATOR", CASE_SENSITIVE, b"WITHSUFFIXTRIE", INDEX_EMPTY, *_OF_ALL),
    TEXT: (b"WEIGHT", b"PHONETIC", NO_STEM, b"WITHSUFFIXTRIE", INDEX_EMPTY, *_OF_ALL),
    NUMERIC: _OF_ALL,
    GEO: _OF_ALL,
    VECTOR: (INDEX_MISSING,),
}
"""The options of each type of field."""
_WITHOUT_EFFECT: Final = b"NOOFFSETS", b"NOHL", b"NOFIELDS", b"NOFREQS", b"MAXTEXTFIELDS"
"""Options of FT.CREATE with which Redis saves memory."""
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
    weight: float = 1.0
    """What each word of a text counts in a score."""
    vector: VectorFormat | None = None


class Schema(msgspec.Struct, frozen=True, array_like=True):
    """Which keys an index has, and which of their values."""

    kind: int
    """The `Collection.kind` of its documents."""
    prefixes: tuple[bytes, ...]
    fields: tuple[Field, ...] = ()
    stop_words: tuple[bytes, ...] = STOP_WORDS
    language: bytes = ENGLISH

    @property
    def has_text(self) -> bool:
        """Tell whether any field is of the type TEXT."""
        return any(field.type == TEXT for field in self.fields)

    def find(self, name: bytes) -> int | None:
        """Return the number of the field with a name, or else of the first with that identifier."""
        named = (at for at, field in enumerate(self.fields) if field.name == name)
        return next(
            chain(named, (at for at, field in enumerate(self.fields) if field.identifier == name)), None
        )


def parse_schema(words: Arguments, is_unicode: bool) -> Schema:
    """Parse the arguments of FT.CREATE after the index's name."""
    kind, prefixes, stop_words, language = HASH, [b""], STOP_WORDS, ENGLISH
    while (option := words.option()) != b"SCHEMA":
        if option == b"ON":
            if (source := words.option()) not in _SOURCES:
                raise unsupported(source)
            kind = _SOURCES[source]
        elif option == b"PREFIX":
            prefixes = words.counted() or [b""]
        elif option == b"STOPWORDS":
            stop_words = tuple(words.counted())
        elif option == b"LANGUAGE":
            language = parse_language(words, is_unicode)
        elif option not in _WITHOUT_EFFECT and not (option == b"SCORE" and parse_score(words.word()) == 1):
            raise unsupported(option)
    if len(prefixes) > PREFIXES_MAX or max(map(len, prefixes)) > KEY_BYTES_MAX:
        raise search_error(b"ERR an index may have %d prefixes, each at most as long as a key" % PREFIXES_MAX)
    if len(stop_words) > STOP_WORDS_MAX or any(len(word) > STOP_WORD_BYTES_MAX for word in stop_words):
        raise search_error(
            b"ERR an index may have %d stop words of %d bytes" % (STOP_WORDS_MAX, STOP_WORD_BYTES_MAX)
        )
    return with_fields(Schema(kind, tuple(prefixes), (), tuple(map(lowered, stop_words)), language), words)


def parse_language(words: Arguments, is_unicode: bool) -> bytes:
    """Parse the value of the option LANGUAGE. Chinese needs an index with the Unicode tokenizer."""
    if (language := words.option().lower()) not in LANGUAGES and not (is_unicode and language == CHINESE):
        raise search_error(b"ERR the language '%b' is unknown or not supported here", language)
    return language


def with_fields(schema: Schema, words: Arguments) -> Schema:
    """Return a schema with the fields added that the remaining arguments define."""
    fields = {field.name: field for field in schema.fields}
    while words or len(fields) == len(schema.fields):
        field = _parse_field(words, schema.kind)
        if fields.setdefault(field.name, field) is not field:
            raise search_error(b"ERR Duplicate field in schema - %b", field.name)
        if len(fields) > FIELDS_MAX:
            raise search_error(b"ERR an index may have %d fields" % FIELDS_MAX)
    return replace(schema, fields=tuple(fields.values()))


def _parse_field(words: Arguments, kind: int) -> Field:
    identifier = words.word()
    name = words.word() if words.take(b"AS") else identifier
    type, flags = words.option(), set()
    if type not in _OPTIONS:
        raise search_error(b"ERR the field type '%b' is unknown or not supported here", type)
    if kind == JSON:
        if len(identifier) > CACHED_BYTES_MAX:
            raise search_error(b"ERR the path of a field may have %d bytes" % CACHED_BYTES_MAX)
        parse_path(identifier)
    separator, weight = b"," if kind == HASH and type == TAG else b"", 1.0
    vector = parse_vector_format(words) if type == VECTOR else None
    while option := words.take(*_OPTIONS[type]):
        if option == b"PHONETIC":
            raise unsupported(option)
        if option == b"WEIGHT":
            weight = words.weight()
        elif option != b"SEPARATOR":
            flags.add(option)
        elif len(separator := words.word()) != 1:
            raise search_error(b"ERR Tag separator must be a single character. Got `%b`", separator)
    in_order = tuple(one for one in _OPTIONS[type] if one in flags)
    return Field(identifier, name, type, in_order, separator, weight, vector)
