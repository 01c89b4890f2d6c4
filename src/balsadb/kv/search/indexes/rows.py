"""Reads a hash or a JSON document, and builds its row."""

from __future__ import annotations

import math
from collections.abc import Iterator
from hashlib import blake2b
from typing import Any, Final

from balsadb.kv.documents.document import Document, text_of
from balsadb.kv.documents.paths import parse_path
from balsadb.kv.documents.selection import NUMBERS
from balsadb.kv.documents.text import encode
from balsadb.kv.protocol.scores import parse_score, score_prefix
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import (
    INDEX_EMPTY,
    INDEX_MISSING,
    NO_INDEX,
    NUMERIC,
    TAG,
    TEXT,
    Field,
    Schema,
)
from balsadb.kv.search.indexes.segments.texts import TextBuilder
from balsadb.kv.search.indexes.terms import (
    EXPIRES,
    GAP,
    TAG_END,
    WORD_END,
    Row,
    missing,
    normal_tag,
    parse_place,
    undivided_in,
    values_of,
    words_in,
)
from balsadb.kv.search.indexes.vector_format import VectorFormat
from balsadb.kv.search.indexes.words.tokenizers import ASCII
from balsadb.kv.search.indexes.words.undivided import stretches
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.pages import HASH, Collection
from balsadb.kv.types.geohash import score_of
from balsadb.kv.types.hashes import Hash, has_deadlines
from balsadb.kv.types.long_lists import convert
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.limits import SHOWN_BYTES_MAX

TERMS_MAX: Final = 65_536
TERM_BYTES_MAX: Final = 1024 * 1024
TEXT_BYTES_MAX: Final = 8 * 1024 * 1024
"""A document with more terms, more bytes of tags and numbers, or more of text and vectors, is not indexed."""
UNICODE_WORDS_MAX: Final = 524_288
"""The Unicode tokenizer's words have their own limit, as each pair of Chinese characters is one."""
WORDS_BYTES_MAX: Final = 2 * TEXT_BYTES_MAX
"""The limit on all words of a document. Pairs of characters double a text, but ligatures can grow tenfold."""
_STEPS_MIN: Final = 8_192
_TOO_MANY: Final = b"the document has more than %d values and distinct words" % TERMS_MAX
_TOO_LONG: Final = b"the document has more than %d bytes of text and vectors" % TEXT_BYTES_MAX


class _Unfit(Exception):
    """A value does not suit its field's type, or is too large. The argument is the cause, which is stored."""


def row_of(space: RecordSpace, key: bytes, index: Index, value: Collection) -> Row | None:
    """Return the row of a hash or JSON document; None if it can't be indexed."""
    row = row_or_reason(space, key, index, value, None)
    return row if isinstance(row, Row) else None


def row_or_reason(
    space: RecordSpace, key: bytes, index: Index, value: Collection, old: Row | None
) -> Row | bytes:
    """Return a document's row, or why it can't be indexed. Unchanged words are taken from its `old` row."""
    builder = None
    try:
        builder = (_RowBuilder if space.features.text_segments else _LegacyRowBuilder)(space, index, value)
        return builder.build(key, old)
    except _Unfit as unfit:
        cause: bytes = unfit.args[0]
    except CommandFailed as failed:
        cause = failed.refusal.text.removeprefix(b"ERR ")
    return cause if builder is None else b"field '%b': %b" % (builder.field.name[:SHOWN_BYTES_MAX], cause)


class _RowBuilder:
    def __init__(self, space: RecordSpace, index: Index, value: Collection) -> None:
        self._space = space
        self._schema = index.schema
        self._tokenizer = index.tokenizer
        self._value = value
        self.field = index.schema.fields[0]
        """The field that is being read."""
        self._document = None if value.kind == HASH else Document(space, text_of(value), _STEPS_MIN)
        self._terms = _first_expiry(Hash(space, value), index.schema) if has_deadlines(value) else set()
        self._vectors: dict[bytes, int | bytes] = {}
        self._term_bytes = self._text_bytes = self._word_bytes = 0

    def build(self, key: bytes, old: Row | None) -> Row:
        digest = blake2b(digest_size=16, person=b"texts")
        for number, text in self._add_all_but_words():
            self._space.look(1 + len(text) // 4_096)
            digest.update(b"%d %d " % (number, len(text)))
            digest.update(text)
        row = Row(key, sorted(self._terms), [], self._vectors)
        if self._schema.has_text:
            row.digest = digest.digest()
            if old is None or old.digest != row.digest:
                row.new_text = self._read_words()
            elif old.text is not None:
                self._check_terms(old.text.terms)
                row.text = old.text
        return row

    def _add_all_but_words(self) -> Iterator[tuple[int, bytes]]:
        """Yield each text, with the number of its field."""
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
                    self._count_bytes(text := _text(value))
                    yield number, text
                    if not text and INDEX_EMPTY in field.flags:
                        self._add(words_in(number) + WORD_END)

    def _read_words(self) -> TextBuilder | None:
        found = TextBuilder()
        for number, field in enumerate(self._schema.fields):
            for value in self._values(field) if field.type == TEXT and NO_INDEX not in field.flags else ():
                found.add_gap()
                self._add_text(found, number, _text(value))
        return found if found.terms else None

    def _add_text(self, found: TextBuilder, field: int, text: bytes) -> None:
        meter = self._space.meter
        stop_words = self._begin_text(text)
        prefix = words_in(field)
        overlaid = undivided_in(field)
        for undivided, parts in stretches(text, self._tokenizer, self._schema.stop_words, meter):
            if undivided:
                second = found.position + 1
                found.overlay(overlaid, undivided, second - 1, second)
            for some in parts:
                meter.add(len(some) // 8)
                words = [word for word in some if word not in stop_words]
                found.add(prefix, words)
                if undivided:
                    end = found.position
                    found.overlay(overlaid, b"", max(second, end - len(words)), end)
                self._check_words(found, words)
        if symbols := self._tokenizer.symbols(text, meter):
            # The gap after them is marked instead of the first, whose position an undivided word may have.
            found.overlay(overlaid, b"", found.position + 1, found.position + 1 + len(symbols))
            found.add(prefix, symbols)
            self._check_words(found, symbols)

    def _check_words(self, found: TextBuilder, added: list[bytes]) -> None:
        self._check_terms(found.terms)
        self._word_bytes += len(b"".join(added))
        if self._word_bytes > WORDS_BYTES_MAX:
            raise _Unfit(b"the document has more than %d bytes of words" % WORDS_BYTES_MAX)

    def _begin_text(self, text: bytes) -> frozenset[bytes]:
        """Count the steps of a text, and return the words to drop from it."""
        self._space.count_items(1 + len(text) // 16)
        self._space.meter.add(1)
        return self._tokenizer.stop_words(self._schema.stop_words)

    def _values(self, field: Field) -> list[Any]:
        """Return a field's values, without nulls and empty vectors. An array stands for its elements."""
        self.field = field
        if self._document is None:
            found: list[Any] = [Hash(self._space, self._value).get(field.identifier)]
        else:
            found = []
            for node in self._document.find(parse_path(field.identifier)):
                is_array = type(node.value) is list and field.vector is None
                found += node.value[: TERMS_MAX + 1] if is_array else [node.value]
                if len(found) > TERMS_MAX:
                    raise _Unfit(_TOO_MANY)
        return [one for one in found if one is not None and (field.vector is None or one not in (b"", []))]

    def _add(self, term: bytes) -> None:
        self._terms.add(term)
        self._check_terms()

    def _check_terms(self, words: int = 0) -> None:
        if len(self._terms) + (words if self._tokenizer is ASCII else 0) > TERMS_MAX:
            raise _Unfit(_TOO_MANY)
        if words > UNICODE_WORDS_MAX:
            raise _Unfit(b"the document has more than %d distinct words" % UNICODE_WORDS_MAX)

    def _add_value(self, number: int, field: Field, value: Any) -> None:
        self._term_bytes += len(value) if type(value) in (bytes, str) else 8
        if self._term_bytes > TERM_BYTES_MAX:
            raise _Unfit(b"the document has more than %d bytes of tags and numbers" % TERM_BYTES_MAX)
        for encoded in _encoded(field, value):
            self._space.look(1)
            self._add(values_of(number) + encoded)

    def _count_bytes(self, data: bytes) -> None:
        self._text_bytes += len(data)
        if self._text_bytes > TEXT_BYTES_MAX:
            raise _Unfit(_TOO_LONG)

    def _add_vector(self, number: int, format: VectorFormat, value: Any) -> None:
        data = format.pack(value) if type(value) is list else value
        if type(data) is not bytes or len(data) != format.size:
            raise _Unfit(b"the value is not a vector of %d %b numbers" % (format.dimensions, format.type))
        if len(self._vectors) >= TERMS_MAX:
            raise _Unfit(_TOO_MANY)
        self._count_bytes(data)
        self._space.count_items(1 + len(data) // 16)
        self._space.meter.add(1 + len(data) // 512)
        self._vectors[number.to_bytes(2) + blake2b(data, digest_size=16).digest()] = data


class _LegacyRowBuilder(_RowBuilder):
    """Below feature level 6, words are terms of the row, and its digest covers all indexed values."""

    def build(self, key: bytes, old: Row | None) -> Row:
        digest = self._digest() if self._schema.has_text else b""
        if old is not None and digest and digest == old.digest:
            return old
        words: list[bytes] = []  # terms, and an empty one for each gap
        for number, text in self._add_all_but_words():
            prefix = words_in(number)
            if words:
                words.append(b"")
            stop_words = self._begin_text(text)
            for some in self._tokenizer.words(text, self._space.meter):
                self._space.meter.add(len(some) // 8)
                added = [prefix + word + WORD_END for word in some if word not in stop_words]
                words += added
                self._terms.update(added)
                self._check_terms()
        terms = sorted(self._terms)
        places = {term: place for place, term in enumerate(terms)} if words else {}
        order = convert(self._space.meter, words, lambda some: [places.get(term, GAP) for term in some])
        return Row(key, terms, order, self._vectors, digest=digest)

    def _digest(self) -> bytes:
        digest, size = blake2b(b"".join(self._terms), digest_size=16), 0
        for number, field in enumerate(self._schema.fields):
            for value in () if field.type == TEXT and NO_INDEX in field.flags else self._values(field):
                is_array = field.vector is not None and type(value) is list
                data = (field.vector and field.vector.pack(value)) or b"" if is_array else _text(value)
                if (size := size + len(data)) > TEXT_BYTES_MAX + TERM_BYTES_MAX:
                    raise _Unfit(_TOO_LONG)
                self._space.look(1 + len(data) // 4_096)
                digest.update(b"%d %d %d " % (number, type(value) is str, len(data)) + data)
        return digest.digest()


def _first_expiry(fields: Hash, schema: Schema) -> set[bytes]:
    deadlines = [fields.last_deadline, *(fields.deadline(field.identifier) for field in schema.fields)]
    times = [time_ms for time_ms in deadlines if time_ms]
    return {EXPIRES + min(times).to_bytes(8)} if times else set()


def _text(value: Any) -> bytes:
    """Return a value of a hash as it is, and a JSON value other than a string as its JSON text."""
    if type(value) in (list, dict):
        raise _Unfit(b"the value is an object or a nested array")
    return value if type(value) is bytes else value.encode() if type(value) is str else encode(value)


def _encoded(field: Field, value: Any) -> Iterator[bytes]:
    if field.type == NUMERIC:
        yield score_prefix(_number(value))
        return
    text = _text(value)
    if field.type == TAG:
        tags = text.split(field.separator, TERMS_MAX + 1) if field.separator else [text]
        if len(tags) > TERMS_MAX:
            raise _Unfit(_TOO_MANY)
        for tag in map(bytes.strip, tags):
            if tag or INDEX_EMPTY in field.flags:
                yield normal_tag(field, tag) + TAG_END
    elif len(words := text[:256].replace(b",", b" ").split()) == 2 and (place := parse_place(*words)):
        yield score_of(place).to_bytes(8)
    else:
        raise _Unfit(b"the value is not a valid longitude and latitude")


def _number(value: Any) -> float:
    if type(value) is bytes and (number := parse_score(value)) is not None:
        return number
    if type(value) not in NUMBERS:
        raise _Unfit(b"the value is not a number")
    try:
        return float(value)
    except OverflowError:
        return math.inf if value > 0 else -math.inf
