"""Queries of FT.SEARCH: each is refused with an error reply, or gives a condition that can be evaluated."""

from __future__ import annotations

from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.search.query import parse_query
from balsadb.kv.search.schema import parse_schema
from balsadb.kv.search.terms import values_of
from balsadb.kv.search.words import Words
from balsadb.kv.store.work_meter import WorkMeter
from fuzz.kit import Target

SCHEMA = parse_schema(Words(b"SCHEMA t TAG INDEXMISSING INDEXEMPTY n NUMERIC g GEO".split()))
TERMS = [values_of(0) + b"a\0\0", values_of(1) + bytes(8), values_of(2) + bytes(8)]


def target(data: bytes) -> str:
    """Parse a query, plan it and test a document."""
    try:
        condition = parse_query(data, SCHEMA, {b"p": b"1"}, WorkMeter())
    except CommandFailed:
        return "refused"
    narrowest, holds = condition.narrowest(len, WorkMeter()), condition.holds(TERMS, WorkMeter())
    assert not holds or narrowest is None or narrowest.holds(TERMS, WorkMeter())
    return str(holds)


SEEDS = (
    b'@t:{a | b\\ c* | *a | "" | $p} -@n:[(1 +inf]',
    b"(@n>=$p | ismissing(@t)) ~@n!=2 AND *",
    b"@g:[13.4 52.5 10 km] | @n:[-$p, 3]",
    b"@g:[-180 -85 30000 km]",
)
TOKENS = (
    b"@t:{",
    b"@n:[",
    b"}",
    b"]",
    b"(",
    b")",
    b"|",
    b"-",
    b"*",
    b"$p",
    b"\\",
    b'"',
    b"=>",
    b"1e308",
    b"nan",
    b"\0",
)
TARGET = Target("search_queries", target, SEEDS, TOKENS)
