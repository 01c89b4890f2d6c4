"""Parses the conditions on tags, numbers and places."""

from __future__ import annotations

import re
from math import isfinite
from typing import Final

from balsadb.kv.protocol.scores import parse_score, score_prefix
from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.indexes.schema import GEO, INDEX_EMPTY, INDEX_MISSING, NUMERIC, TAG, Schema
from balsadb.kv.search.indexes.terms import FIELD_BYTES, TAG_END, missing, normal_tag, parse_place, values_of
from balsadb.kv.search.indexes.text import unescaped
from balsadb.kv.search.queries.conditions import AnyOf, Condition, Terms
from balsadb.kv.search.queries.scanner import PARAMETER, QUOTED, Scanner
from balsadb.kv.store.key_encoding import Range, end_of
from balsadb.kv.types.geohash import METERS, Area, place_of
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.reply import ErrorReply

WILDCARD: Final = re.compile(rb"w'")
NO_WILDCARDS: Final = b"wildcard patterns are not supported here"
NO_EMPTY: Final = ErrorReply(
    b"ERR Use `INDEXEMPTY` in field creation in order to index and query for empty strings"
)
_BARE_TAG: Final = re.compile(rb"[^\\|}*\s]*(?:(?:\\.|\s+(?=[^|}*\s]))[^\\|}*\s]*)*", re.DOTALL)
_NUMBER: Final = re.compile(rb"[-+]?\$?[-+.\w]+")
_BOUND: Final = re.compile(rb"\(?\s*[-+]?\$?[-+.\w]+")


def number_range(schema: Schema, name: bytes, least: bytes, most: bytes) -> Condition:
    """Return the condition of `@name:[least most]`, or of the option FILTER."""
    prefix = values_of(field_number(schema, name, NUMERIC))
    terms = []
    for bound in least, most:
        if (number := parse_score(bound.removeprefix(b"("))) is None:
            raise search_error(b"ERR Bad range specifier: %b", bound)
        terms.append(prefix + score_prefix(number))
    first = end_of(terms[0]) if least.startswith(b"(") else terms[0]
    return Terms([(first, terms[1] if most.startswith(b"(") else end_of(terms[1]))])


def circle(schema: Schema, name: bytes, words: list[bytes]) -> Condition:
    """Return the condition of `@name:[longitude latitude radius unit]`, or of the option GEOFILTER."""
    prefix = values_of(field_number(schema, name, GEO))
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


def field_number(schema: Schema, name: bytes, type: bytes = b"") -> int:
    """Return the number of a field, which must have a type if that is given."""
    number = schema.find(name)
    if number is None:
        raise search_error(b"ERR Unknown field '%b'", name)
    if type and schema.fields[number].type != type:
        raise search_error(b"ERR the field '%b' is not of the type %b", name, type)
    return number


def _with_prefix(prefix: bytes) -> Range:
    return prefix, end_of(prefix)


def parse_missing(scanner: Scanner, schema: Schema) -> Condition:
    """Parse what follows `ismissing(`."""
    scanner.expect(b"@")
    number = field_number(schema, name := scanner.name())
    scanner.expect(b")")
    if INDEX_MISSING not in schema.fields[number].flags:
        raise search_error(b"ERR 'ismissing' requires field '%b' to be defined with 'INDEXMISSING'", name)
    return Terms([_with_prefix(missing(number))])


def parse_comparison(scanner: Scanner, schema: Schema, name: bytes, operator: bytes) -> Condition:
    """Parse the number after an operator such as `>=`."""
    number = _number(scanner, _NUMBER)
    if operator == b"!=":
        sides = (b"-inf", b"(" + number), (b"(" + number, b"inf")
        return AnyOf([number_range(schema, name, *side) for side in sides])
    bound = b"(" * (len(operator) == 1) + number
    least, most = b"-inf" if b"<" in operator else bound, b"inf" if b">" in operator else bound
    return number_range(schema, name, least, most)


def parse_brackets(scanner: Scanner, schema: Schema, name: bytes) -> Condition:
    """Parse a range or a circle after its opening bracket."""
    words: list[bytes] = []
    while not scanner.take(b"]") and len(words) <= 4:
        words.append(_number(scanner, _BOUND))
        scanner.take(b",")
    if len(words) == 4:
        return circle(schema, name, words)
    return number_range(schema, name, words[0], words[-1]) if 0 < len(words) < 3 else scanner.fail()


def _number(scanner: Scanner, pattern: re.Pattern[bytes]) -> bytes:
    word = b"".join(scanner.match(pattern).split()) or scanner.fail()
    signs, dollar, name = word.partition(b"$")
    if not dollar:
        return word
    value = scanner.parameter(dollar + name)
    if signs.endswith(b"-"):
        value = value[1:] if value.startswith(b"-") else b"-" + value.removeprefix(b"+")
    return signs.rstrip(b"+-") + value


def parse_tags(scanner: Scanner, schema: Schema, name: bytes) -> Condition:
    """Parse tags after their opening brace."""
    number = field_number(schema, name, TAG)
    parts = [_tag(scanner, schema, number)]
    while scanner.take(b"|"):
        parts.append(_tag(scanner, schema, number))
    scanner.expect(b"}")
    return parts[0] if len(parts) == 1 else AnyOf(parts)


def parse_tag_lists(scanner: Scanner, schema: Schema, name: bytes) -> Condition:
    """Parse `({a} | {b})` after its first brace."""
    parts = [parse_tags(scanner, schema, name)]
    while scanner.take(b"|"):
        scanner.expect(b"{")
        parts.append(parse_tags(scanner, schema, name))
    scanner.expect(b")")
    return parts[0] if len(parts) == 1 else AnyOf(parts)


def _tag(scanner: Scanner, schema: Schema, number: int) -> Condition:
    scanner.meter.add(1)
    field, prefix, is_suffix = schema.fields[number], values_of(number), scanner.take(b"*")
    if scanner.sees(WILDCARD):
        scanner.fail(NO_WILDCARDS)
    if word := scanner.match(PARAMETER):
        tag = scanner.parameter(word)
    elif word := scanner.match(QUOTED):
        tag = unescaped(word[1:-1])
    else:
        tag = unescaped(scanner.match(_BARE_TAG)) or scanner.fail()
    is_prefix = scanner.take(b"*")
    tag = normal_tag(field, tag if is_prefix or is_suffix else tag.strip())
    if is_suffix:
        whole = [_with_prefix(prefix)]
        if is_prefix:
            return Terms(whole, lambda term: tag in term[FIELD_BYTES : -len(TAG_END)])
        return Terms(whole, lambda term: term[FIELD_BYTES:].endswith(tag + TAG_END))
    if not (tag or is_prefix or INDEX_EMPTY in field.flags):
        raise CommandFailed(NO_EMPTY)
    return Terms([_with_prefix(prefix + tag + TAG_END * (not is_prefix))])
