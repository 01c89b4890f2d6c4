"""What clients know of the commands that read or write data.

The client package has no handlers, so `make docs` copies the rows below from the nodes' command table. A row
is a command's name, its traits, and after a bar its keys in the notation of `kv.protocol.key_specs`:

    read, write       whether it may change anything
    once              it may run in a session
    quick             a read whose work and reply don't grow with the size of a collection
    script            its reply may be an error that a script has chosen
    timeout=N         it blocks for as many seconds as argument N says; -1 is the last
    timeout=BLOCK     it blocks for the milliseconds after the option BLOCK
"""

from __future__ import annotations

from functools import cache
from typing import Final

from balsadb.kv.protocol.key_specs import KeySpec, key_places, parse_specs

_TABLE: Final = b"""
APPEND write once | 1
BITCOUNT read once | 1
BITFIELD write once | 1
BITFIELD_RO read once quick | 1
BITOP write once | 2; 3..-1
BITPOS read once | 1
BLMOVE write once timeout=-1 | 1; 2
BLMPOP write once timeout=1 | 2#
BLPOP write once timeout=-1 | 1..-2
BRPOP write once timeout=-1 | 1..-2
BRPOPLPUSH write once timeout=-1 | 1; 2
BZMPOP write once timeout=1 | 2#
BZPOPMAX write once timeout=-1 | 1..-2
BZPOPMIN write once timeout=-1 | 1..-2
CHANGES read timeout=BLOCK
COPY write once | 1; 2
DBSIZE read once quick
DECR write once | 1
DECRBY write once | 1
DEL write once | 1..-1
DELEX write once | 1
DELIFEQ write once | 1
DIGEST read once quick | 1
DUMP read once | 1
EVAL write once script | 2#
EVALSHA write once script | 2#
EVALSHA_RO read once script | 2#
EVAL_RO read once script | 2#
EXISTS read once quick | 1..-1
EXPIRE write once | 1
EXPIREAT write once | 1
EXPIRETIME read once quick | 1
FCALL write once script | 2#
FCALL_RO read once script | 2#
FLUSHALL write once
FLUSHDB write once
FUNCTION write once script
GEOADD write once | 1
GEODIST read once | 1
GEOHASH read once | 1
GEOPOS read once | 1
GEORADIUS write once | 1; STORE@6; STOREDIST@6
GEORADIUSBYMEMBER write once | 1; STORE@5; STOREDIST@5
GEORADIUSBYMEMBER_RO read once | 1
GEORADIUS_RO read once | 1
GEOSEARCH read once | 1
GEOSEARCHSTORE write once | 1; 2
GET read once quick | 1
GETBIT read once quick | 1
GETDEL write once | 1
GETEX write once | 1
GETRANGE read once | 1
GETSET write once | 1
HDEL write once | 1
HEXISTS read once quick | 1
HEXPIRE write once | 1
HEXPIREAT write once | 1
HEXPIRETIME read once quick | 1
HGET read once quick | 1
HGETALL read once | 1
HGETDEL write once | 1
HGETEX write once | 1
HINCRBY write once | 1
HINCRBYFLOAT write once | 1
HKEYS read once | 1
HLEN read once quick | 1
HMGET read once quick | 1
HMSET write once | 1
HPERSIST write once | 1
HPEXPIRE write once | 1
HPEXPIREAT write once | 1
HPEXPIRETIME read once quick | 1
HPTTL read once quick | 1
HRANDFIELD read once | 1
HSCAN read | 1
HSET write once | 1
HSETEX write once | 1
HSETNX write once | 1
HSTRLEN read once quick | 1
HTTL read once quick | 1
HVALS read once | 1
INCR write once | 1
INCRBY write once | 1
INCRBYFLOAT write once | 1
KEYS read
LCS read once | 1..1
LINDEX read once | 1
LINSERT write once | 1
LLEN read once quick | 1
LMOVE write once | 1; 2
LMPOP write once | 1#
LPOP write once | 1
LPOS read once | 1
LPUSH write once | 1
LPUSHX write once | 1
LRANGE read once | 1
LREM write once | 1
LSET write once | 1
LTRIM write once | 1
MEMORY read once | 2
MGET read once quick | 1..-1
MOVE write once | 1
MSET write once | 1..-1/2
MSETEX write once | 1#/2
MSETNX write once | 1..-1/2
OBJECT read once | 2
ONCE write
PERSIST write once | 1
PEXPIRE write once | 1
PEXPIREAT write once | 1
PEXPIRETIME read once quick | 1
PFADD write once | 1
PFCOUNT read once | 1..-1
PFMERGE write once | 1; 2..-1
PSETEX write once | 1
PTTL read once quick | 1
PUBLISH write once
RENAME write once | 1; 2
RENAMENX write once | 1; 2
RESTORE write once | 1
RPOP write once | 1
RPOPLPUSH write once | 1; 2
RPUSH write once | 1
RPUSHX write once | 1
SADD write once | 1
SCAN read
SCARD read once quick | 1
SCRIPT write once script
SDIFF read once | 1..-1
SDIFFSTORE write once | 1; 2..-1
SESSION write
SET write once | 1
SETBIT write once | 1
SETEX write once | 1
SETNX write once | 1
SETRANGE write once | 1
SINTER read once | 1..-1
SINTERCARD read once | 1#
SINTERSTORE write once | 1; 2..-1
SISMEMBER read once quick | 1
SMEMBERS read once | 1
SMISMEMBER read once quick | 1
SMOVE write once | 1; 2
SORT write once | 1; ?; ?STORE
SORT_RO read once | 1; ?
SPOP write once | 1
SPUBLISH write once | 1
SRANDMEMBER read once | 1
SREM write once | 1
SSCAN read | 1
STRLEN read once quick | 1
SUBSTR read once | 1
SUNION read once | 1..-1
SUNIONSTORE write once | 1; 2..-1
SWAPDB write once
TOUCH read once quick | 1..-1
TTL read once quick | 1
TYPE read once quick | 1
UNLINK write once | 1..-1
XACK write once | 1
XACKDEL write once | 1
XADD write once | 1
XAUTOCLAIM write once | 1
XCFGSET write once | 1
XCLAIM write once | 1
XDEL write once | 1
XDELEX write once | 1
XGROUP write once | 2
XINFO read once | 2
XLEN read once quick | 1
XPENDING read once | 1
XRANGE read once | 1
XREAD read once timeout=BLOCK | STREAMS@1/2
XREADGROUP write once timeout=BLOCK | STREAMS@4/2
XREVRANGE read once | 1
XSETID write once | 1
XTRIM write once | 1
ZADD write once | 1
ZCARD read once quick | 1
ZCOUNT read once quick | 1
ZDIFF read once | 1#
ZDIFFSTORE write once | 1; 2#
ZINCRBY write once | 1
ZINTER read once | 1#
ZINTERCARD read once | 1#
ZINTERSTORE write once | 1; 2#
ZLEXCOUNT read once quick | 1
ZMPOP write once | 1#
ZMSCORE read once quick | 1
ZPOPMAX write once | 1
ZPOPMIN write once | 1
ZRANDMEMBER read once | 1
ZRANGE read once | 1
ZRANGEBYLEX read once | 1
ZRANGEBYSCORE read once | 1
ZRANGESTORE write once | 1; 2
ZRANK read once quick | 1
ZREM write once | 1
ZREMRANGEBYLEX write once | 1
ZREMRANGEBYRANK write once | 1
ZREMRANGEBYSCORE write once | 1
ZREVRANGE read once | 1
ZREVRANGEBYLEX read once | 1
ZREVRANGEBYSCORE read once | 1
ZREVRANK read once quick | 1
ZSCAN read | 1
ZSCORE read once quick | 1
ZUNION read once | 1#
ZUNIONSTORE write once | 1; 2#
"""
_ROWS: Final = {
    words[0]: (words[1:], keys.strip())
    for traits, _, keys in [row.partition(b"|") for row in _TABLE.strip().splitlines()]
    for words in [traits.split()]
}


def having(*traits: bytes) -> frozenset[bytes]:
    """Return the names of the commands that have all these traits."""
    return frozenset(name for name, (found, _) in _ROWS.items() if all(one in found for one in traits))


def specs_of(name: bytes) -> tuple[KeySpec, ...]:
    """Return the key specifications of the command with a name in upper case."""
    row = _ROWS.get(b"EXISTS" if name == b"WATCH" else name)
    return () if row is None else _parsed(row[1])


@cache
def _parsed(keys: bytes) -> tuple[KeySpec, ...]:
    return parse_specs(keys)


def places_of_keys(argv: list[bytes]) -> list[int]:
    """Return the positions of a command's keys among its arguments."""
    return key_places(specs_of(argv[0].upper()), argv)
