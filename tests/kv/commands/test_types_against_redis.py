"""Random commands for every type to a real Redis and to the state machine: the same replies.

A line of `GRAMMAR` says how a command is written: names in small letters stand for something drawn
(`WORDS`), `[...]` may be left out, `(...)+` is there once or more. Where Redis orders by its hash table,
the order does not count, and a floating-point number may be written in another way.
"""

from __future__ import annotations

import math
import os
import random
import re
from typing import Any

import hiredis
import pytest

from balsadb.kv.store.pages import Page, decode_page
from balsadb.protocol.reply import Reply
from balsadb.resp.encode import encode_reply
from kv.commands.test_against_redis import Redis, Upgraded, fits, is_read, redis  # noqa: F401 - a fixture
from tiers import few

pytestmark = pytest.mark.slow

COMMANDS_A_SEED = int(os.environ.get("BALSADB_COMMANDS", "17000"))
SEEDS = range(*map(int, os.environ.get("BALSADB_SEEDS", "0 6").split()))
"""The first one and that behind the last."""

GRAMMAR = """
SET key value
SET key value GET
APPEND key value
GET key
DEL key [key]
EXISTS key
TYPE key
RENAME key key
RENAMENX key key
EXPIRE key far
PERSIST key
HSET key (field value)+
HMSET key (field value)+
HSETNX key field value
HGET key field
HMGET key (field)+
HDEL key (field)+
HLEN key
HSTRLEN key field
HEXISTS key field
HINCRBY key field int
HINCRBYFLOAT key field float
HKEYS key
HVALS key
HGETALL key
LPUSH key (member)+
RPUSH key (member)+
LPUSHX key member
RPUSHX key member
LPOP key [count]
RPOP key [count]
LMOVE key key side side
RPOPLPUSH key key
LMPOP 2 key key side [COUNT count]
LLEN key
LINDEX key index
LSET key index member
LRANGE key index index
LTRIM key index index
LREM key index member
LINSERT key BEFORE|AFTER|FOO member member
LPOS key member [RANK index] [COUNT count] [MAXLEN count]
SADD key (member)+
SREM key (member)+
SISMEMBER key member
SMISMEMBER key (member)+
SCARD key
SMEMBERS key
SMOVE key key member
SINTER key [key] [key]
SUNION key [key] [key]
SDIFF key [key] [key]
SINTERSTORE key key [key]
SUNIONSTORE key key [key]
SDIFFSTORE key key [key]
SINTERCARD 2 key key [LIMIT count]
ZADD key (score member)+
ZADD key zopt [zopt] (score member)+
ZADD key [NX|XX|GT|LT] INCR score member
ZINCRBY key score member
ZREM key (member)+
ZSCORE key member
ZMSCORE key (member)+
ZCARD key
ZRANK key member
ZREVRANK key member
ZRANGE key index index [REV] [WITHSCORES]
ZRANGE key limit limit BYSCORE [REV] [LIMIT offset index] [WITHSCORES]
ZREVRANGE key index index [WITHSCORES]
ZRANGEBYSCORE key limit limit [WITHSCORES] [LIMIT offset index]
ZREVRANGEBYSCORE key limit limit [WITHSCORES] [LIMIT offset index]
ZRANGESTORE key key index index [REV]
ZRANGESTORE key key limit limit BYSCORE [LIMIT offset index]
ZCOUNT key limit limit
ZREMRANGEBYRANK key index index
ZREMRANGEBYSCORE key limit limit
ZPOPMIN key [count]
ZPOPMAX key [count]
ZMPOP 2 key key MIN|MAX|FOO [COUNT count]
ZUNION 2 key key [WEIGHTS score score] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]
ZINTER 2 key key [WEIGHTS score score] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]
ZDIFF 2 key key [WITHSCORES]
ZUNIONSTORE key 2 key key [WEIGHTS score score] [AGGREGATE SUM|MIN|MAX]
ZINTERSTORE key 2 key key [WEIGHTS score score]
ZDIFFSTORE key 2 key key
ZINTERCARD 2 key key [LIMIT count]
XADD key [MAXLEN count] id (field value)+
XADD key [NOMKSTREAM] id (field value)+
XLEN key
XDEL key (id)+
XTRIM key MAXLEN|MINID count
XRANGE key from to [COUNT count]
XREVRANGE key to from [COUNT count]
XREAD [COUNT count] STREAMS key key id id
XGROUP CREATE key group id [MKSTREAM]
XGROUP SETID key group id
XGROUP DESTROY key group
XGROUP CREATECONSUMER key group who
XGROUP DELCONSUMER key group who
XINFO GROUPS key
XREADGROUP GROUP group who [COUNT count] STREAMS key new
XREADGROUP GROUP group who [COUNT count] [NOACK] STREAMS key new
XACK key group (id)+
XPENDING key group
XCLAIM key group who 0 (id)+ [JUSTID]
XAUTOCLAIM key group who 0 id [COUNT count] [JUSTID]
PFADD sketch (member)+
PFCOUNT sketch [sketch]
PFMERGE sketch sketch [sketch]
SETBIT key bit one
GETBIT key bit
BITCOUNT key [index index]
BITCOUNT key index index BIT|BYTE
BITPOS key one [index]
BITPOS key one index index [BIT|BYTE]
BITOP AND|OR|XOR key key [key]
BITOP NOT key key
BITFIELD key GET width bit
BITFIELD key [OVERFLOW SAT|FAIL|WRAP] SET width bit int INCRBY width bit int GET width bit
BITFIELD_RO key GET width bit
COPY key key [REPLACE] [DB db]
MOVE key db
SWAPDB db db
DBSIZE
GETSET key value
GETDEL key
SETNX key value
STRLEN key
GETRANGE key index index
SETRANGE key count value
INCRBY key int
INCRBYFLOAT key float
MGET key [key] [key]
MSET key value [key value]
MSETNX key value [key value]
SPOP key 100000
SRANDMEMBER key [index]
HRANDFIELD key [index [WITHVALUES]]
ZRANDMEMBER key [index [WITHSCORES]]
PUBLISH who value
ZADD names 0 member
ZADD names (0 member)+
ZREM names member
ZRANGEBYLEX names name name [LIMIT offset index]
ZREVRANGEBYLEX names name name [LIMIT offset index]
ZRANGE names name name BYLEX [REV] [LIMIT offset index] [WITHSCORES]
ZLEXCOUNT names name name
ZREMRANGEBYLEX names name name
RPUSH ordered (member)+
RPUSH ordered (int)+
LTRIM ordered 0 index
MSET w_m1 value w_m2 value w_m3 value w_m5 int
HSET h_m1 field value
SORT key [LIMIT index index] [ASC|DESC] [ALPHA]
SORT key [LIMIT index index] [ASC|DESC] ALPHA STORE key
SORT key [BY w_*] [GET w_*] [GET #] [GET h_*->f1] [STORE key]
SORT ordered [BY w_*] [ASC|DESC] [ALPHA] [GET #] [GET h_*->f1]
SORT ordered BY nosort [ASC|DESC] [LIMIT index index] [GET #]
SORT_RO ordered [LIMIT index index] [ASC|DESC] [ALPHA] [STORE key]
GEOADD key (place member)+
GEOADD key NX|XX|CH|FOO (place member)+
GEOPOS key (member)+
GEOHASH key (member)+
GEODIST key member member [unit]
GEOSEARCH key FROMLONLAT place BYRADIUS radius unit [ASC|DESC] [COUNT count [ANY]] [WITHDIST]
GEOSEARCH key FROMLONLAT place BYRADIUS radius unit [WITHDIST] [WITHHASH] [WITHCOORD]
GEOSEARCH key FROMMEMBER member BYBOX radius radius unit [ASC|DESC] [COUNT count [ANY]] [WITHDIST]
GEOSEARCH key [FROMMEMBER member] [FROMLONLAT place] [BYBOX radius radius unit] [BYRADIUS radius unit] [ANY]
GEOSEARCHSTORE key key FROMLONLAT place BYRADIUS radius unit [ASC|DESC] [COUNT count [ANY]] [WITHDIST]
GEOSEARCHSTORE distances key FROMLONLAT place BYBOX radius radius unit STOREDIST
GEORADIUS key place radius unit [COUNT count [ANY]] [ASC|DESC] [STORE key]
GEORADIUS key place radius unit [WITHDIST] [STOREDIST distances]
GEORADIUSBYMEMBER key member radius unit [WITHDIST] [COUNT count] [ASC|DESC] [STORE key]
GEORADIUS_RO key place radius unit [COUNT count [ANY]] [ASC|DESC] [STORE key]
GEORADIUSBYMEMBER_RO key member radius unit [WITHDIST] [COUNT count] [ASC|DESC]
ZRANGE distances 0 -1 WITHSCORES
"""

WAITING = """
BLPOP key [key] 0
BRPOP key [key] 0
BLMOVE key key side side 0
BRPOPLPUSH key key 0
BLMPOP 0 2 key key side [COUNT count]
BZPOPMIN key [key] 0
BZPOPMAX key [key] 0
BZMPOP 0 2 key key MIN|MAX [COUNT count]
"""

FIELD_EXPIRY = """
HEXPIREAT key moment [NX|XX|GT|LT] FIELDS 2 field field
HPEXPIREAT key moment_ms [NX|XX|GT|LT] FIELDS 1 field
HEXPIRETIME key FIELDS 2 field field
HPEXPIRETIME key FIELDS 3 field field field
HPERSIST key FIELDS 2 field field
HEXPIRE key 0 FIELDS 1 field
"""
"""Needs a Redis 7.4."""

SINCE_8_4 = """
HSETEX key [FNX|FXX] [EXAT moment] FIELDS 2 field value field value
HSETEX key [FNX|FXX] [KEEPTTL] FIELDS 1 field value [PXAT moment_ms]
HGETEX key [EXAT moment] [PERSIST] FIELDS 2 field field
HGETDEL key FIELDS 2 field field
MSETEX 2 key value key value [NX|XX] [EXAT 4000000000] [KEEPTTL]
SET key value IFEQ|IFNE value [GET] [KEEPTTL]
SET key value IFDEQ|IFDNE 2d06800538d394c2
DELEX key [IFEQ|IFNE|IFDEQ value]
DIGEST key
BITOP DIFF|DIFF1|ANDOR|ONE key key [key] [key]
XADD key [policy] [MAXLEN count] id (field value)+
XTRIM key MAXLEN|MINID count [policy]
XDELEX key [policy] IDS 2 id id
XACKDEL key group [policy] IDS 2 id id
XREADGROUP GROUP group who [COUNT count] CLAIM 1000000 [NOACK] STREAMS key new
"""
"""Needs a Redis 8.4."""

OTHER_BEFORE_7_4 = {b"BITCOUNT", b"BITPOS", b"XREAD", b"XREADGROUP", b"ZRANK", b"ZREVRANK"}
"""Older ones have other words for it, or have their answer before they read all words."""
DRAWN = {b"SRANDMEMBER", b"HRANDFIELD", b"ZRANDMEMBER"}
UNORDERED = {b"SPOP", b"HKEYS", b"HVALS", b"SMEMBERS", b"SINTER", b"SUNION", b"SDIFF"}
PAIRED = {b"HGETALL"}


def some_places(draw: random.Random) -> list[bytes]:
    """Return pairs of coordinates, near each other, all over the world, at its edges, and beyond."""
    far = [b"%.6f %.6f" % (draw.uniform(-180, 180), draw.uniform(-85, 85)) for _ in range(300)]
    near = [b"%.5f %.5f" % (draw.uniform(10, 16), draw.uniform(36, 40)) for _ in range(300)]
    edges = [b"180 85.05112878", b"-180 -85.05112878", b"0 0", b"179.9 -10", b"-179.9 -10"]
    return [*far, *near, *edges, b"x 1", b"1 x", b"181 0", b"0 -86", b"inf 1"]


WORDS: dict[str, list[bytes]] = {
    "key": [b"a", b"b", b"c", b"d", b"a", b"b"],
    "field": [b"f%d" % number for number in range(12)] + [b"", b"\x00\xff", b"x" * 80],
    "value": [b"1", b"5", b"-3", b"3.5", b"text", b"", b"9223372036854775807", b"v" * 100],
    "int": [b"1", b"2", b"-1", b"0", b"100", b"-7", b"9223372036854775807", b"x", b"1.5", b""],
    "float": [b"1", b"0.5", b"-2.25", b"1e3", b"x", b"nan", b"inf", b"3"],
    "member": [b"m%d" % number for number in range(10)] + [b"", b"\x00\xff", b"x" * 80],
    "count": [b"0", b"1", b"2", b"5", b"100", b"-1", b"x"],
    "index": [b"0", b"1", b"2", b"-1", b"-2", b"3", b"7", b"-100", b"100", b"x"],
    "offset": [b"0", b"0", b"1", b"2", b"5", b"100", b"x"],
    "side": [b"LEFT", b"RIGHT", b"left", b"RIGHT", b"FOO"],
    "zopt": [b"NX", b"XX", b"GT", b"LT", b"CH", b"ch"],
    "score": [b"1", b"2", b"3", b"1.5", b"-1", b"0", b"1e2", b"inf", b"-inf", b"0.1", b"x", b"nan", b"3"],
    "limit": [b"1", b"(1", b"2", b"(3", b"-inf", b"+inf", b"0", b"100", b"(x", b"x", b"("],
    "id": [b"%d-%d" % (number // 3, number % 3) for number in range(1, 40)]
    + [b"7", b"0-0", b"x", b"9-*", b"1-x"],
    "from": [b"-", b"3", b"(2-1", b"5-1", b"+", b"x"],
    "to": [b"+", b"9", b"(9-1", b"12-1", b"-", b"x"],
    "new": [b">", b">", b">", b"0", b"3-1", b"$"],
    "sketch": [b"p", b"q", b"r"],
    "bit": [b"0", b"1", b"7", b"8", b"13", b"100", b"-1", b"x"],
    "one": [b"0", b"1", b"1", b"2", b"x"],
    "width": [b"u8", b"i8", b"u1", b"i64", b"u63", b"i5", b"u64", b"x"],
    "group": [b"g", b"h"],
    "policy": [b"KEEPREF", b"DELREF", b"ACKED", b"acked"],
    "who": [b"alice", b"bob"],
    "place": some_places(random.Random(0)),
    "radius": [
        b"0",
        b"0.5",
        b"1",
        b"100",
        b"250",
        b"1000",
        b"5000",
        b"100000",
        b"1e300",
        b"inf",
        b"-1",
        b"x",
    ],
    "unit": [b"m", b"km", b"KM", b"km", b"ft", b"mi", b"parsec"],
    "db": [b"1", b"0", b"1", b"16", b"x"],
    "name": [b"-", b"+", b"[m3", b"(m3", b"[m7", b"(", b"[", b"(\x01", b"m3", b"[x", b""],
    "moment": [b"4000000000", b"4000000001", b"4100000000", b"1", b"0", b"-1", b"x", b"9" * 15],
    "moment_ms": [b"4000000000000", b"4000000000500", b"4100000000001", b"1", b"-1", b"x", b"9" * 15],
    "far": [b"1000000", b"x", b"0"],
}
TOKEN = re.compile(r"\[[^]]*\]|\([^)]*\)\+|\S+")


class Draw:
    """Random commands after the grammar."""

    def __init__(self, seed: int, grammar: str = GRAMMAR) -> None:
        self.random = random.Random(seed)
        self.large = seed % 2 == 1
        """Whether collections have thousands of members, so that their trees have pages."""
        self.lines = [line for line in grammar.strip().splitlines() if line]

    def command(self) -> list[bytes]:
        argv = self.words(self.random.choice(self.lines))
        if self.random.random() < 0.02 and argv[0] != b"SPOP":  # without its count it draws
            argv = argv[:-1] or argv if self.random.random() < 0.5 else [*argv, b"more"]
        return argv

    def words(self, text: str) -> list[bytes]:
        words: list[bytes] = []
        for token in TOKEN.findall(text):
            if token[0] == "[":
                words += self.words(token[1:-1]) if self.random.random() < 0.4 else []
            elif token[0] == "(":
                for _ in range(self.random.choice([1, 1, 100, 300] if self.large else [1, 1, 2, 3, 8])):
                    words += self.words(token[1:-2])
            elif "|" in token:
                words += self.words(self.random.choice(token.split("|")))
            elif token == "place":
                words += self.random.choice(WORDS[token]).split()
            elif self.large and token in ("member", "field"):
                words.append(b"%s%d" % (token.encode(), self.random.randrange(3_000)))
            else:
                words.append(self.random.choice(WORDS[token]) if token in WORDS else token.encode())
        return words


def parse(data: bytes) -> list[Any]:
    reader = hiredis.Reader()
    reader.feed(data)
    replies = []
    while (reply := reader.gets()) is not False:
        replies.append(reply)
    return replies


def same(mine: Any, theirs: Any) -> bool:
    if isinstance(mine, list) and isinstance(theirs, list):
        return len(mine) == len(theirs) and all(map(same, mine, theirs, strict=True))
    if isinstance(mine, Exception) or isinstance(theirs, Exception):
        return type(mine) is type(theirs) and str(mine) == str(theirs)
    if mine == theirs:
        return type(mine) is type(theirs)
    try:
        # Redis writes at most 17 digits behind the point.
        return math.isclose(float(mine), float(theirs), rel_tol=0, abs_tol=1e-17)
    except TypeError, ValueError:
        return False


def agree(redis: Redis, argv: list[bytes], mine: Any, theirs: Any) -> bool:  # noqa: F811
    if redis.version < (7, 4) and argv[0] in OTHER_BEFORE_7_4 and isinstance(mine, Exception):
        return True
    if redis.version < (7, 4) and argv[0] in (b"XGROUP", b"XINFO"):
        return True  # XREADGROUP made no consumer where it found nothing
    if argv[0] in DRAWN and type(mine) is type(theirs) and not isinstance(mine, Exception):
        return not isinstance(mine, list) or len(mine) == len(theirs)
    if isinstance(mine, list) and isinstance(theirs, list):
        if argv[0] in PAIRED:
            pairs = [sorted(zip(side[::2], side[1::2], strict=True)) for side in (mine, theirs)]
            return pairs[0] == pairs[1]
        if argv[0] in UNORDERED:
            return sorted(mine) == sorted(theirs)
        if argv[0] in (b"SORT", b"SORT_RO") and argv[1] != b"ordered" and mine != theirs:
            # Of texts that are equal up to a NUL any may come first from a set.
            texts = [[word.partition(b"\0")[0] for word in side] for side in (mine, theirs)]
            return texts[0] == texts[1]
        if argv[1] == b"distances" and argv[-1] == b"WITHSCORES":  # Redis asks the C library
            return mine[::2] == theirs[::2] and list(map(float, mine[1::2])) == pytest.approx(
                list(map(float, theirs[1::2])), rel=1e-14, abs=1e-7
            )
    return same(mine, theirs)


def compare(redis: Redis, argv: list[bytes], reply: Reply, theirs: Any) -> None:  # noqa: F811
    [mine] = parse(encode_reply(reply, False))
    assert agree(redis, argv, mine, theirs), (argv, mine, theirs)


@pytest.mark.oracle
@pytest.mark.parametrize("seed", few(SEEDS, 2))
def test_random_commands_get_the_replies_of_redis(redis: Redis, seed: int) -> None:  # noqa: F811
    grammar = (
        GRAMMAR
        + (FIELD_EXPIRY if redis.version >= (7, 4) else "")
        + (SINCE_8_4 if redis.version >= (8, 4) else "")
    )
    draw, ours, done = Draw(seed, grammar), Upgraded(), 0
    while done < COMMANDS_A_SEED:
        commands = [draw.command() for _ in range(draw.random.randrange(1, 40))]
        expected = parse(redis.ask(commands))
        replies = ours.ask(commands, [])
        for argv, reply, theirs in zip(commands, replies, expected, strict=True):
            compare(redis, argv, reply, theirs)
        reads = [argv for argv in commands if is_read(argv)]
        for argv, theirs in zip(reads, parse(redis.ask(reads)), strict=True):
            compare(redis, argv, ours.machine.read(argv), theirs)
        done += len(commands)


@pytest.mark.oracle
@pytest.mark.parametrize("seed", few(SEEDS, 2))
def test_random_transactions_get_the_replies_of_redis(redis: Redis, seed: int) -> None:  # noqa: F811
    """Of all types, and with commands that wait elsewhere."""
    draw, ours = Draw(1000 + seed, GRAMMAR + 8 * WAITING), Upgraded()
    for _ in range(COMMANDS_A_SEED // 40):
        block = [argv for argv in (draw.command() for _ in range(draw.random.randrange(1, 9))) if fits(argv)]
        *_, expected = parse(redis.ask([[b"MULTI"], *block, [b"EXEC"]]))
        if isinstance(expected, Exception):
            assert str(expected).startswith("EXECABORT")  # one of them was not even queued
            continue
        [replies] = ours.ask([[b"EXEC", b"%d" % len(block)], *block], [])
        assert isinstance(replies, list)
        for argv, reply, theirs in zip(block, replies, expected, strict=True):
            compare(redis, argv, reply, theirs)


@pytest.mark.parametrize("seed", [0, 1])
def test_every_page_has_the_size_that_it_has_when_it_is_read_from_disk(seed: int) -> None:
    """MEMORY USAGE shows it, and pages split by it."""
    draw, ours = Draw(seed, GRAMMAR + FIELD_EXPIRY + SINCE_8_4), Upgraded()
    for _ in range(100):
        commands = [draw.command() for _ in range(20)]
        ours.ask(commands, [])
        for name, (value, *_) in ours.machine.store.sorted_items():
            if isinstance(value, Page):
                assert value.size == decode_page(value.encode()).size, (name, commands)
