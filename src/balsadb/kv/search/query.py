"""Parses the query of FT.SEARCH.

a b    a | b    -a    ~a    (a)    *        an intersection binds tighter than a union, as in dialect 2
@tags:{one | two* | *three | "a b" | $name}
@number:[1 (5]    @number:[3]    @number>=3
@place:[longitude latitude radius unit]
ismissing(@field)
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from math import isfinite
from typing import Final, NoReturn

from balsadb.kv.protocol.scores import parse_score, score_prefix
from balsadb.kv.search.conditions import EVERYTHING, AllOf, AnyOf, Condition, Not, Terms
from balsadb.kv.search.schema import GEO, INDEX_EMPTY, INDEX_MISSING, NO_INDEX, NUMERIC, TAG, Schema
from balsadb.kv.search.terms import FIELD_BYTES, TAG_END, missing, normal_tag, parse_place, values_of
from balsadb.kv.search.words import search_error
from balsadb.kv.store.key_encoding import Range, end_of
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.geohash import METERS, Area, place_of

QUERY_BYTES_MAX: Final = 1024 * 1024
"""The limit on a query, with each use of a parameter."""
NESTING_MAX: Final = 128

_SPACE: Final = re.compile(rb"\s*")
_NAME: Final = re.compile(rb"[\w\x80-\xff]*(?:\\.[\w\x80-\xff]*)*", re.DOTALL)
_QUOTED: Final = re.compile(rb""""[^"\\]*(?:\\.[^"\\]*)*"|'[^'\\]*(?:\\.[^'\\]*)*'""", re.DOTALL)
_BARE_TAG: Final = re.compile(rb"[^\\|}*\s]*(?:(?:\\.|\s+(?=[^|}*\s]))[^\\|}*\s]*)*", re.DOTALL)
_ESCAPE: Final = re.compile(rb"\\(.)", re.DOTALL)
_PARAMETER: Final = re.compile(rb"\$\w+")
_NUMBER: Final = re.compile(rb"[-+]?\$?[-+.\w]+")
_BOUND: Final = re.compile(rb"\(?\s*[-+]?\$?[-+.\w]+")
_COMPARISON: Final = re.compile(rb"[=!<>]=|[<>]")
_AND: Final = re.compile(rb"AND\b")
"""Redis skips this as a stop word, so clients use it."""
_NO_TEXT: Final = b"full-text search is not supported here; name a field, as in @field:{tag}"


def parse_query(
    text: bytes, schema: Schema, parameters: Mapping[bytes, bytes], meter: WorkMeter
) -> Condition:
    """Parse a query. Raises CommandFailed."""
    return _Parser(text, schema, parameters, meter).whole()


def number_range(schema: Schema, name: bytes, least: bytes, most: bytes) -> Condition:
    """Return the condition of `@name:[least most]`, or of the option FILTER."""
    prefix = values_of(_field_number(schema, name, NUMERIC))
    terms = []
    for bound in least, most:
        if (number := parse_score(bound.removeprefix(b"("))) is None:
            raise search_error(b"ERR Bad range specifier: %b", bound)
        terms.append(prefix + score_prefix(number))
    first = end_of(terms[0]) if least.startswith(b"(") else terms[0]
    return Terms([(first, terms[1] if most.startswith(b"(") else end_of(terms[1]))])


def circle(schema: Schema, name: bytes, words: list[bytes]) -> Condition:
    """Return the condition of `@name:[longitude latitude radius unit]`, or of the option GEOFILTER."""
    prefix = values_of(_field_number(schema, name, GEO))
    place, radius, meters = parse_place(*words[:2]), parse_score(words[2]), METERS.get(words[3][:3].upper())
    if place is None or radius is None or meters is None or radius < 0 or not isfinite(radius * meters):
        raise search_error(
            b"ERR a GEO filter needs a longitude, a latitude, a radius and one of m, km, ft and mi"
        )
    area = Area(place, radius * meters)
    return Terms(
        [(prefix + first.to_bytes(8), prefix + end.to_bytes(8)) for first, end in area.ranges()],
        lambda term: area.distance(place_of(float(int.from_bytes(term[FIELD_BYTES:])))) is not None,
    )


def _field_number(schema: Schema, name: bytes, type: bytes = b"") -> int:
    number = schema.find(name)
    if number is None:
        raise search_error(b"ERR Unknown field '%b'", name)
    if type and schema.fields[number].type != type:
        raise search_error(b"ERR the field '%b' is not of the type %b", name, type)
    if NO_INDEX in schema.fields[number].flags:
        raise search_error(b"ERR the field '%b' is NOINDEX, and can only be sorted by", name)
    return number


def _with_prefix(prefix: bytes) -> Range:
    return prefix, end_of(prefix)


class _Parser:
    def __init__(
        self, text: bytes, schema: Schema, parameters: Mapping[bytes, bytes], meter: WorkMeter
    ) -> None:
        self._text = text
        self._schema = schema
        self._parameters = parameters
        self._meter = meter
        self._at = self._nesting = self._size = 0

    def whole(self) -> Condition:
        self._count(self._text)
        condition = self._union()
        if self._at < len(self._text):
            self._fail()
        return condition

    def _count(self, text: bytes) -> bytes:
        self._size += len(text)
        if self._size > QUERY_BYTES_MAX:
            raise search_error(b"ERR a query may have %d bytes, with its parameters" % QUERY_BYTES_MAX)
        return text

    def _fail(self, problem: bytes = b"") -> NoReturn:
        if self._text.startswith(b"=>", self._at):
            problem = b"vector queries and query attributes are not supported here"
        words = b"%d" % self._at, self._text[self._at : self._at + 16], problem or b"unexpected text"
        raise search_error(b"ERR Syntax error at offset %b near '%b': %b", *words)

    def _match(self, pattern: re.Pattern[bytes]) -> bytes:
        """Skip white space, and take what matches a pattern."""
        self._at = _SPACE.match(self._text, self._at).end()  # type: ignore[union-attr]  # it always matches
        found = pattern.match(self._text, self._at)
        self._at = self._at if found is None else found.end()
        return b"" if found is None else found[0]

    def _take(self, word: bytes) -> bool:
        self._match(_SPACE)
        is_next = self._text.startswith(word, self._at)
        self._at += len(word) * is_next
        return is_next

    def _expect(self, word: bytes) -> None:
        if not self._take(word):
            self._fail()

    def _parameter(self, word: bytes) -> bytes:
        if (value := self._parameters.get(word[1:])) is None:
            raise search_error(b"ERR No such parameter `%b`", word[1:])
        return self._count(value)

    # ------------------------------------------------------------------ combinations

    def _union(self) -> Condition:
        """Parse up to a closing parenthesis or the end."""
        start = self._at
        unions: list[list[Condition]] = [[self._single()]]
        while self._match(_SPACE) or self._text[self._at : self._at + 1] not in (b"", b")"):
            if self._take(b"|"):
                unions.append([])
            self._match(_AND)
            unions[-1].append(self._single())
        self._meter.add((self._at - start) // 16)
        parts = [parts[0] if len(parts) == 1 else AllOf(parts) for parts in unions]
        return parts[0] if len(parts) == 1 else AnyOf(parts)

    def _single(self) -> Condition:
        self._meter.add(1)
        self._nesting += 1
        if self._nesting > NESTING_MAX:
            self._fail(b"conditions may be nested %d levels deep" % NESTING_MAX)
        if self._take(b"@"):
            condition = self._of_field(self._name())
        elif self._take(b"("):
            condition = self._union()
            self._expect(b")")
        elif self._take(b"-"):
            condition = Not(self._single())
        elif self._take(b"~"):  # it would only raise the score
            condition = AnyOf([self._single(), EVERYTHING])
        elif self._take(b"*"):
            condition = EVERYTHING
        elif self._take(b"ismissing("):
            condition = self._missing()
        else:
            self._fail(_NO_TEXT * (self._text[self._at : self._at + 1] not in b")|"))
        self._nesting -= 1
        return condition

    # ------------------------------------------------------------------ fields

    def _name(self) -> bytes:
        return _ESCAPE.sub(rb"\1", self._match(_NAME)) or self._fail()

    def _missing(self) -> Condition:
        self._expect(b"@")
        number = _field_number(self._schema, name := self._name())
        self._expect(b")")
        if INDEX_MISSING not in self._schema.fields[number].flags:
            raise search_error(b"ERR 'ismissing' requires field '%b' to be defined with 'INDEXMISSING'", name)
        return Terms([_with_prefix(missing(number))])

    def _of_field(self, name: bytes) -> Condition:
        if operator := self._match(_COMPARISON):
            number = self._number(_NUMBER)
            bound = b"(" * (len(operator) == 1) + number
            least, most = b"-inf" if b"<" in operator else bound, b"inf" if b">" in operator else bound
            if operator != b"!=":
                return number_range(self._schema, name, least, most)
            sides = (b"-inf", b"(" + number), (b"(" + number, b"inf")
            return AnyOf([number_range(self._schema, name, *side) for side in sides])
        self._expect(b":")
        if self._take(b"{"):
            return self._tags(_field_number(self._schema, name, TAG))
        if not self._take(b"["):
            _field_number(self._schema, name)
            self._fail(_NO_TEXT)
        words: list[bytes] = []
        while not self._take(b"]") and len(words) <= 4:
            words.append(self._number(_BOUND))
            self._take(b",")
        if len(words) == 4:
            return circle(self._schema, name, words)
        return number_range(self._schema, name, words[0], words[-1]) if 0 < len(words) < 3 else self._fail()

    def _number(self, pattern: re.Pattern[bytes]) -> bytes:
        word = b"".join(self._match(pattern).split()) or self._fail()
        signs, dollar, name = word.partition(b"$")
        if not dollar:
            return word
        value = self._parameter(dollar + name)
        if signs.endswith(b"-"):
            value = value[1:] if value.startswith(b"-") else b"-" + value.removeprefix(b"+")
        return signs.rstrip(b"+-") + value

    def _tags(self, number: int) -> Condition:
        parts = [self._tag(number)]
        while self._take(b"|"):
            parts.append(self._tag(number))
        self._expect(b"}")
        return parts[0] if len(parts) == 1 else AnyOf(parts)

    def _tag(self, number: int) -> Condition:
        self._meter.add(1)
        field, prefix, is_suffix = self._schema.fields[number], values_of(number), self._take(b"*")
        if self._text.startswith(b"w'", self._at):
            self._fail(b"wildcard patterns are not supported here")
        if word := self._match(_PARAMETER):
            tag = self._parameter(word)
        elif word := self._match(_QUOTED):
            tag = _ESCAPE.sub(rb"\1", word[1:-1])
        else:
            tag = _ESCAPE.sub(rb"\1", self._match(_BARE_TAG)) or self._fail()
        is_prefix = self._take(b"*")
        tag = normal_tag(field, tag if is_prefix or is_suffix else tag.strip())
        if is_suffix:
            whole = [_with_prefix(prefix)]
            if is_prefix:
                return Terms(whole, lambda term: tag in term[FIELD_BYTES : -len(TAG_END)])
            return Terms(whole, lambda term: term[FIELD_BYTES:].endswith(tag + TAG_END))
        if not (tag or is_prefix or INDEX_EMPTY in field.flags):
            raise search_error(
                b"ERR Use `INDEXEMPTY` in field creation in order to index and query for empty strings"
            )
        return Terms([_with_prefix(prefix + tag + TAG_END * (not is_prefix))])
