"""Parses the query of FT.SEARCH and FT.AGGREGATE.

a b    a | b    -a    ~a    (a)    *        an intersection binds tighter than a union, as in dialect 2
word    pre*    *fix    %fuzzy%    "a phrase"    @text:word    @one|other:(some words)
(a b)=>{$weight: 2; $slop: 1; $inorder: true}
@tags:{one | two* | *three | "a b" | $name}    ismissing(@field)
@number:[1 (5]    @number>=3    @place:[longitude latitude radius unit]
@vector:[VECTOR_RANGE radius $name]    filter=>[KNN count @vector $name AS distance]
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from math import isfinite
from typing import Final

from balsadb.kv.protocol.scores import parse_score
from balsadb.kv.search.arguments import search_error, unsupported
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import NO_INDEX, TEXT
from balsadb.kv.search.queries.conditions import EVERYTHING, NOTHING, AllOf, AnyOf, Condition, Not, Optional
from balsadb.kv.search.queries.estimates import announce_words
from balsadb.kv.search.queries.options import QueryOptions, check_unlogged
from balsadb.kv.search.queries.scanner import NESTING_MAX, Scanner
from balsadb.kv.search.queries.scoring import Scorer
from balsadb.kv.search.queries.text_conditions import ANY_SLOP, Dispensable, Near, Parts, Word
from balsadb.kv.search.queries.value_query import (
    NO_WILDCARDS,
    WILDCARD,
    field_number,
    parse_brackets,
    parse_comparison,
    parse_missing,
    parse_tag_lists,
    parse_tags,
)
from balsadb.kv.search.queries.vector_query import (
    Nearest,
    VectorClause,
    Within,
    parse_attributes,
    parse_nearest,
    parse_within,
)
from balsadb.kv.search.queries.word_query import SUFFIX, WordParser, literal
from balsadb.kv.state.keyspace import Keyspace

VECTOR_CLAUSES_MAX: Final = 16

_COMPARISON: Final = re.compile(rb"[=!<>]=|[<>]")
_END: Final = re.compile(rb"\)|=>\s*\[|\Z")
_ATTRIBUTES: Final = re.compile(rb"=>\s*(?=\{)")
_TAG_LISTS: Final = re.compile(rb"\(\s*\{")
_VECTOR_RANGE: Final = re.compile(rb"VECTOR_RANGE\b", re.IGNORECASE)


@dataclass
class Query:
    """A parsed query."""

    condition: Condition
    nearest: Nearest | None
    distances: dict[bytes, VectorClause]
    """The clauses whose distances are part of each result, by name."""
    scorer: Scorer


def parse_query(text: bytes, space: Keyspace, index: Index, options: QueryOptions) -> Query:
    """Parse a query. Raises CommandFailed."""
    return _Parser(text, space, index, options).whole()


class _Parser:
    """Its methods return None for bare stop words, which are dropped."""

    def __init__(self, text: bytes, space: Keyspace, index: Index, options: QueryOptions) -> None:
        self._scanner = Scanner(text, options.parameters, space.meter, space.features)
        self._space = space
        self._index = index
        self._schema = index.schema
        self._options = options
        self._fields = self._group_fields = options.fields
        """The fields of the words that come next, and those at the start of their parentheses."""
        self._words = WordParser(self._scanner, space, index, options)
        self._unannounced = text
        self._clauses: list[VectorClause] = []

    def whole(self) -> Query:
        scanner = self._scanner
        self._words.skip_punctuation()
        condition, nearest = None if scanner.sees(_END) else self._union(), None
        if scanner.take(b"=>"):
            self._clauses.append(nearest := parse_nearest(scanner, self._space, self._index))
        scanner.expect_end()
        distances = {clause.name: clause for clause in self._clauses if clause.name}
        for name in distances:
            if self._schema.find(name) is not None:
                raise search_error(b"ERR Property `%b` already exists in schema", name)
        scorer = Scorer(self._options.scorer, self._index)
        return Query(condition or NOTHING, nearest, distances, scorer)

    # ------------------------------------------------------------------ combinations

    def _union(self) -> Condition | None:
        """Parse up to a closing parenthesis or the end."""
        scanner, outer = self._scanner, self._group_fields
        self._group_fields = self._fields
        groups = [[self._single()]]
        while True:
            self._words.skip_punctuation()
            if scanner.sees(_END):
                break
            if scanner.take(b"|"):
                groups.append([])
            groups[-1].append(self._single())
        self._fields, self._group_fields = self._group_fields, outer
        parts = [self._intersection(kept) for group in groups if (kept := [one for one in group if one])]
        return AnyOf(parts) if len(parts) > 1 else parts[0] if parts else None

    def _intersection(self, parts: list[Condition]) -> Condition:
        slop, in_order = self._options.slop, self._options.in_order
        if all(isinstance(part, Dispensable) for part in parts):
            return parts[0] if len(parts) == 1 else AllOf(parts)  # they have no positions of their own
        parts = [part for part in parts if not isinstance(part, Dispensable)]
        if len(parts) == 1 and not isinstance(parts[0], Parts):
            return parts[0]
        return self._words.near(parts, slop, in_order) if in_order or slop != ANY_SLOP else AllOf(parts)

    def _single(self) -> Condition | None:
        scanner = self._scanner
        with scanner.nested():
            self._words.skip_punctuation()
            if scanner.take(b"@"):
                condition = self._of_field(name := scanner.name(self._space.features.langchain_filters))
                field = self._schema.fields[field_number(self._schema, name)]
                if NO_INDEX in field.flags and field.type != TEXT:  # its terms are only for sorting
                    condition = NOTHING
            elif scanner.take_parenthesis():
                condition = self._union()
                scanner.expect(b")")
            elif scanner.take(b"-"):
                condition = (inner := self._single()) and Not(inner)
            elif scanner.take(b"~"):
                condition = Optional(self._single() or NOTHING)
            elif scanner.take(b"ismissing("):
                condition = parse_missing(scanner, self._schema)
            elif not scanner.sees(SUFFIX) and scanner.take(b"*"):
                condition = EVERYTHING
            else:
                condition = self._text()
        condition = self._attributed(condition) if scanner.match(_ATTRIBUTES) else condition
        if condition is not None and condition.depth > NESTING_MAX + self._space.features.full_nesting:
            scanner.fail_for_depth()
        return condition

    def _attributed(self, condition: Condition | None) -> Condition | None:
        first = literal(condition)
        slop = first.slop if isinstance(first, Near) else ANY_SLOP
        in_order = isinstance(first, Near) and first.in_order
        weight = 1.0
        for name, value in parse_attributes(self._scanner):
            number = parse_score(value)
            if isinstance(condition, Within) and name != b"WEIGHT":
                condition.tune(name, value)
            elif name == b"INORDER" and value.lower() in (b"true", b"false"):
                in_order = value.lower() == b"true"
            elif name not in (b"WEIGHT", b"SLOP"):
                raise unsupported(name)
            elif number is None or not isfinite(number) or (number < 0 and name == b"WEIGHT"):
                raise search_error(b"ERR Invalid value (%b) for `%b`", value, name)
            elif name == b"WEIGHT":
                weight = number
            elif number >= 0:
                slop = int(number)
        if condition is not None and (in_order or slop != ANY_SLOP):
            condition = self._words.positioned(condition, slop, in_order)
            if isinstance(condition, Near):
                condition.weight *= weight
                return condition
        return condition if condition is None or weight == 1 else AllOf([condition], weight)

    # ------------------------------------------------------------------ fields

    def _of_field(self, name: bytes) -> Condition | None:
        scanner, schema, names = self._scanner, self._schema, [name]
        self._fields = self._group_fields
        if operator := scanner.match(_COMPARISON):
            return parse_comparison(scanner, schema, name, operator)
        while scanner.take(b"|"):
            names.append(scanner.name(self._space.features.langchain_filters))
            scanner.meter.add(1)
        scanner.expect(b":")
        if len(names) == 1 and scanner.take(b"{"):
            return parse_tags(scanner, schema, name)
        if len(names) == 1 and self._space.features.langchain_filters and scanner.match(_TAG_LISTS):
            return parse_tag_lists(scanner, schema, name)
        if len(names) == 1 and scanner.take(b"["):
            return (
                self._within(name) if scanner.match(_VECTOR_RANGE) else parse_brackets(scanner, schema, name)
            )
        self._fields = sorted({field_number(schema, one, TEXT) for one in dict.fromkeys(names)})
        condition = self._single()
        if self._options.dialect > 1:  # in dialect 1 a field applies to the words after it too
            self._fields = self._group_fields
        # Dropping it would widen a filter, also that of a deletion.
        return (
            Word(condition.ranges, condition.check)
            if isinstance(condition, Dispensable)
            else condition or NOTHING
        )

    def _within(self, name: bytes) -> Condition:
        if len(self._clauses) >= VECTOR_CLAUSES_MAX:
            raise search_error(b"ERR a query may have %d vector ranges" % VECTOR_CLAUSES_MAX)
        self._clauses.append(within := parse_within(self._scanner, self._space, self._index, name))
        return within

    # ------------------------------------------------------------------ words

    def _text(self) -> Condition | None:
        scanner, fields = self._scanner, self._fields
        if fields is None:
            every = enumerate(self._schema.fields)
            fields = [at for at, field in every if field.type == TEXT and NO_INDEX not in field.flags]
        if scanner.sees(WILDCARD):
            scanner.fail(NO_WILDCARDS)
        check_unlogged(self._space, b"a search by words")
        announce_words(self._space, self._index, self._unannounced)
        self._unannounced = b""
        return self._words.parse(fields)
