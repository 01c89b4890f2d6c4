"""Heavy invocations of every read command whose cost grows with the data. This module does no I/O.

They read the data of `heavy_data.py`. A new read command belongs either here or in `BOUNDED`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass

from heavy_data import LONG_DIMENSIONS, SCRIPT, SHORT_DIMENSIONS, WORDS, Argv, DataSet, argv, member, vector

BOUNDED = frozenset(
    argv("TTL PTTL EXPIRETIME PEXPIRETIME TYPE OBJECT DBSIZE HLEN LLEN SCARD ZCARD XLEN")  # metadata
    + argv("HGET HSTRLEN HEXISTS LINDEX SISMEMBER ZSCORE GEODIST")  # one or two elements
    + argv("ZRANK ZREVRANK ZCOUNT ZLEXCOUNT")  # one or two paths through a tree
    + argv("FT._LIST CHANGES")  # a limited number of indexes or of changes
)
"""The read commands whose cost does not grow with the data."""

CURSOR = b"<cursor>"
"""An argument that stands for the cursor at the end of the previous command's reply."""


@dataclass(frozen=True)
class HeavyRead:
    """Commands that a client sends together, except that one with `CURSOR` awaits the previous reply."""

    name: str
    """A command's name, followed by a colon and a variant if it has several."""
    commands: list[Argv]


def catalogue(data: DataSet) -> list[HeavyRead]:
    """Return all heavy reads of a data set."""
    families = _keys, _strings, _collections, _sorted_sets, _streams, _json, _searches, _aggregations, _groups
    return [read for family in families for read in family(data)]


def _read(text: str, *more: bytes) -> HeavyRead:
    """Return a read of one command, whose text begins with the read's name."""
    name, _, rest = text.partition(" ")
    return HeavyRead(name, [argv(f"{name.partition(':')[0]} {rest}", *more)])


def _some_members(data: DataSet) -> Argv:
    return [member(number) for number in range(0, data.elements // 2, 5)]


def _some_keys(data: DataSet) -> Argv:
    return [b"key:" + member(number) for number in range(0, data.keys, 2)]


def _keys(data: DataSet) -> Iterator[HeavyRead]:
    yield _read("KEYS:all *")
    yield _read("KEYS:rare *absent*")
    yield _read(f"SCAN:count 0 COUNT {data.keys}")
    yield _read(f"SCAN:rare 0 MATCH *absent* COUNT {2 * data.keys}")
    yield _read(f"SCAN:type 0 TYPE stream COUNT {2 * data.keys}")
    for name in ("EXISTS", "TOUCH", "MGET:many"):
        yield _read(name, *_some_keys(data))
    for key in ("string", "hash", "list", "set", "zset", "stream", "document"):
        yield _read(f"DUMP:{key} {key}")
    for key in ("hash", "stream", "document"):
        yield _read(f"MEMORY:{key} USAGE {key} SAMPLES 0")


def _strings(data: DataSet) -> Iterator[HeavyRead]:
    for name in ("GET", "STRLEN", "DIGEST", "BITCOUNT"):
        yield _read(f"{name} string")
    yield _read("MGET:large string bitmap")
    yield _read("GETRANGE string 1 -2")
    yield _read("SUBSTR string 1 -2")
    yield _read(f"GETBIT bitmap {data.string_bytes * 8 - 1}")
    yield _read("BITPOS bitmap 1")
    yield _read("BITFIELD_RO string " + " ".join(f"GET u8 #{n}" for n in range(0, data.string_bytes, 2048)))
    yield _read("LCS:text lcs:0 lcs:1")
    yield _read("LCS:matches lcs:0 lcs:1 IDX WITHMATCHLEN")
    yield _read("PFCOUNT", *(b"hll:%d" % number for number in range(data.hyperloglogs)))


def _collections(data: DataSet) -> Iterator[HeavyRead]:
    members = _some_members(data)
    for name in ("HGETALL", "HKEYS", "HVALS"):
        yield _read(f"{name} hash")
    for name in ("HTTL", "HPTTL", "HEXPIRETIME", "HPEXPIRETIME"):
        yield _read(f"{name} hash FIELDS {len(members)}", *members)
    for head in ("HMGET hash", "SMISMEMBER set", "ZMSCORE zset", "GEOPOS geo", "GEOHASH geo"):
        yield _read(head, *members)
    for name, key in (("HRANDFIELD", "hash"), ("SRANDMEMBER", "set"), ("ZRANDMEMBER", "zset")):
        yield _read(f"{name}:distinct {key} {data.elements // 2}")
        yield _read(f"{name}:repeated {key} -{data.elements // 2}")
    for name, key in (("HSCAN", "hash"), ("SSCAN", "set"), ("ZSCAN", "zset")):
        yield _read(f"{name}:count {key} 0 COUNT {data.elements}")
        yield _read(f"{name}:rare {key} 0 MATCH *absent* COUNT {data.elements}")
    yield _read("LRANGE:all list 0 -1")
    yield _read(f"LRANGE:part list 0 {data.elements // 4}")
    yield _read("LPOS:rare list absent COUNT 0")
    yield _read("SMEMBERS set")
    for name in ("SINTER", "SUNION", "SDIFF", "SINTERCARD 2"):
        yield _read(f"{name} set set:other")
    yield _read("SORT_RO:alpha list ALPHA")
    yield _read("SORT_RO:by set BY key:* GET key:* DESC LIMIT 0 1000")


def _sorted_sets(data: DataSet) -> Iterator[HeavyRead]:
    yield _read("ZRANGE:all zset 0 -1 WITHSCORES")
    yield _read(f"ZRANGE:part zset -inf +inf BYSCORE LIMIT {data.elements // 2} {data.elements // 4}")
    yield _read("ZREVRANGE zset 0 -1")
    yield _read("ZRANGEBYSCORE zset -inf +inf WITHSCORES")
    yield _read("ZREVRANGEBYSCORE zset +inf -inf")
    yield _read("ZRANGEBYLEX zset:lex - +")
    yield _read("ZREVRANGEBYLEX zset:lex + -")
    for name in ("ZUNION", "ZINTER", "ZDIFF"):
        yield _read(f"{name} 2 zset zset:lex WITHSCORES")
    yield _read("ZINTERCARD 2 zset set:other")
    yield _read("GEOSEARCH geo FROMLONLAT 13 52 BYBOX 200 200 km ASC WITHCOORD WITHDIST")
    yield _read("GEORADIUS_RO geo 13 52 100 km COUNT 10 DESC")
    yield _read("GEORADIUSBYMEMBER_RO geo", member(0), b"100", b"km")


def _streams(data: DataSet) -> Iterator[HeavyRead]:
    yield _read("XRANGE stream - +")
    yield _read("XREVRANGE stream + -")
    yield _read("XREAD:all STREAMS stream 0")
    yield _read("XREAD:block BLOCK 1000 STREAMS stream 0")
    yield _read("XPENDING:summary stream group")
    yield _read(f"XPENDING:all stream group - + {data.stream_entries}")
    yield _read("XPENDING:rare stream group IDLE 1000000000000 - + 10")
    yield _read("XINFO:stream STREAM stream FULL COUNT 0")
    yield _read("XINFO:groups GROUPS stream")
    yield _read("XINFO:consumers CONSUMERS stream group")


def _json(data: DataSet) -> Iterator[HeavyRead]:
    yield _read("JSON.GET:root document")
    yield _read("JSON.GET:value document $.items[1].name")
    yield _read("JSON.GET:descent document $..price")
    yield _read("JSON.GET:filter document $.items[?(@.price<10)]")
    yield _read("JSON.GET:indented document INDENT", b"  ", b"NEWLINE", b"\n", b"$")
    yield _read("JSON.MGET:large document document $.title")
    yield _read("JSON.MGET:many", *(b"order:%d" % number for number in range(data.orders)), b"$..name")
    yield _read("JSON.TYPE document $.items[*].id")
    yield _read("JSON.STRLEN document $.title")
    yield _read("JSON.ARRLEN document $.items")
    yield _read("JSON.OBJLEN document $")
    yield _read("JSON.OBJKEYS document $.items[*]")
    yield _read("JSON.ARRINDEX document $.items 0")
    yield _read("JSON.RESP document")
    yield _read("JSON.DEBUG MEMORY document $.items")


def _searches(data: DataSet) -> Iterator[HeavyRead]:
    queries = {
        "words": "|".join(WORDS[:10]),
        "phrase": f'"{WORDS[0]} {WORDS[1]}"',
        "prefix": f"{WORDS[0][:4]}*",
        "infix": f"*{WORDS[1][2:]}*",
        "fuzzy": f"%{WORDS[0]}%",
        "negation": "-@topic:{topic1}",
        "tags": "@topic:{*pic*}",
        "geo": "@place:[13 52 100 km]",
    }
    for variant, query in queries.items():
        yield _read(f"FT.SEARCH:{variant} passages", query.encode(), b"WITHSCORES")
    yield _read(f"FT.SEARCH:sorted passages * SORTBY text LIMIT 0 {data.passages}")
    yield _read("FT.SEARCH:json orders", b"@total:[0 +inf]", *argv(f"RETURN 1 $.items LIMIT 0 {data.orders}"))
    for variant, query, dimensions in (
        ("flat", "*=>[KNN 10 @long $v]", LONG_DIMENSIONS),
        ("filtered", "@number:[2 +inf]=>[KNN 10 @long $v]", LONG_DIMENSIONS),
        ("range", "@long:[VECTOR_RANGE 1 $v]", LONG_DIMENSIONS),
        ("hnsw", "*=>[KNN 100 @short $v]", SHORT_DIMENSIONS),
    ):
        options = argv("DIALECT 2 PARAMS 2 v", vector(0, dimensions))
        yield _read(f"FT.SEARCH:{variant} vectors", query.encode(), *options)
    yield _read("FT.INFO passages")


def _aggregations(data: DataSet) -> Iterator[HeavyRead]:
    yield _read("FT.AGGREGATE:sorted passages * LOAD * SORTBY 2 @text DESC")
    yield _read("FT.AGGREGATE:groups passages * GROUPBY 1 @topic REDUCE TOLIST 1 @text AS texts")
    steps = argv("AS word GROUPBY 1 @word REDUCE COUNT_DISTINCT 1 @number AS passages")
    yield _read("FT.AGGREGATE:words passages * APPLY", b'split(@text, " ")', *steps)
    yield _read(f"FT.AGGREGATE:large vectors * LOAD 1 @long LIMIT 0 {data.vectors // 3}")
    first = argv("FT.AGGREGATE passages * LOAD * WITHCURSOR COUNT 1 MAXIDLE 60000")
    rest = argv("FT.CURSOR READ passages", CURSOR, *argv(f"COUNT {data.passages}"))
    yield HeavyRead("FT.AGGREGATE:cursor", [first])
    yield HeavyRead("FT.CURSOR", [first, rest])


def _groups(data: DataSet) -> Iterator[HeavyRead]:
    """Yield scripts, transactions and pipelines."""
    loop = b"local t = {} for i = 1, redis.call('LLEN', KEYS[1]) do t[i] = {i} end return #t"
    yield _read("EVAL_RO", loop, b"1", b"list")
    yield _read(f"EVALSHA_RO {hashlib.sha1(SCRIPT).hexdigest()} 1 list")
    yield _read("FCALL_RO members 1 set")
    groups = {
        "collections": [argv("HGETALL hash"), argv("SINTER set set:other")],
        "search": [argv(f"FT.SEARCH passages {word}") for word in WORDS[:3]],
        "json": [argv("JSON.GET document $.title")] * 2,
        "pages": [argv(f"LRANGE list {start} {start + 999}") for start in range(0, data.elements, 1000)],
        "gets": [[b"GET", key] for key in _some_keys(data)[::2]],
    }
    for variant, commands in groups.items():
        yield HeavyRead(f"MULTI:{variant}", [[b"MULTI"], *commands, [b"EXEC"]])
        yield HeavyRead(f"pipeline:{variant}", commands)
