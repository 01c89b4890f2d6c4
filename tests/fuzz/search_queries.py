"""Queries and expressions: each is refused with an error reply, or answered as a scan of all rows would."""

from __future__ import annotations

from functools import cache

from balsadb.protocol.errors import READ_FAILED
from balsadb.protocol.reply import ErrorReply
from fuzz.kit import Target
from kv.conftest import Fed

VECTOR = "VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2"
SCHEMA = f"t TAG INDEXMISSING INDEXEMPTY n NUMERIC g GEO w TEXT INDEXEMPTY v {VECTOR}"
PARAMETERS = b"PARAMS 2 p 1".split()


@cache
def machine():
    fed = Fed()
    fed.batch(
        f"FT.CREATE i SCHEMA {SCHEMA}",
        "HSET a t a,b n 1 g 13.4,52.5 w red.cats.run v 1",
        "HSET b t c n -inf w running-red v 3",
        "HSET c n 2.5 g -180,-85",
    )
    return fed.machine


def ask(*argv: bytes):
    reply = machine().read([*argv, *PARAMETERS])
    if reply is READ_FAILED:
        raise AssertionError(machine().observed.failed_reads.pop().traceback)
    return None if isinstance(reply, ErrorReply) else reply.resp2


def search(data: bytes) -> str:
    """Search with the most selective condition, and negated twice, which reads every row."""
    found = ask(b"FT.SEARCH", b"i", data, b"NOCONTENT", b"WITHSCORES")
    if found is None:
        return "refused"
    scanned = ask(b"FT.SEARCH", b"i", b"-(-(%b\n))" % data, b"NOCONTENT")
    assert scanned is None or sorted(found[1::2]) == sorted(scanned[1:]), (found, scanned)
    return str(found[0])


def aggregate(data: bytes) -> str:
    """Evaluate an expression, and group, reduce and sort by its values."""
    steps = b"AS x GROUPBY 1 @x REDUCE TOLIST 1 @x REDUCE STDDEV 1 @x AS y SORTBY 3 @x DESC @y".split()
    found = ask(b"FT.AGGREGATE", b"i", b"*", b"APPLY", data, *steps)
    return "refused" if found is None else str(min(found[0], 4))


QUERIES = (
    b'@t:{a | b\\ c* | *a | "" | $p} -@n:[(1 +inf]',
    b"(@n>=$p | ismissing(@t)) ~@n!=2 AND *",
    b"@g:[13.4 52.5 10 km] | @n:[-$p, 3]",
    b"@g:[-180 -85 30000 km]",
    b'run | ca* *ed %rad% -"red cats" @w|w:(the $p) @w:""',
    b"(red run)=>{$slop: 1; $inorder: true; $weight: 0.5}",
    b"@v:[VECTOR_RANGE 1 $p]=>{$YIELD_DISTANCE_AS: d} | @t:{c}",
    b"(~red)=>[KNN 2 @v $p EF_RUNTIME $p AS d]",
)
EXPRESSIONS = (
    b"-@n * (2 ^ 0.5) % 3 / log(@n) >= 1e3 || !exists(@t) && @w != 'a'",
    b'split(format("%s,%s", upper(@t), substr(@w, -3, $p)), ",.")',
    b'timefmt(month(@n * 1e9), "%F %H") == to_str(floor(@n))',
    b"case(startswith(@w, lower(@t)), geodistance(@g, 1, 2), contains(@__key, NULL))",
)
TOKENS = (*b'@t:{ @n:[ @w: } ] ( ) | - * % ~ , ^ $p \\ " => 1e308 inf nan'.split(), b"\0")
TARGET = Target("search_queries", search, QUERIES, TOKENS)
EXPRESSION_TARGET = Target("search_expressions", aggregate, EXPRESSIONS, TOKENS)
