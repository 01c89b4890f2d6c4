"""What clients know of the commands that read or write data.

The client package has no handlers, so `make docs` copies the rows below from the nodes' command table. A row
is a command's name, its arity as in COMMAND INFO, its traits, and after a bar its keys in the notation of
`protocol.key_specs`:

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

from balsadb.protocol.key_specs import KeySpec, key_places, parse_specs

_TABLE: Final = b"""
APPEND 3 write once | 1
BITCOUNT -2 read once | 1
BITFIELD -2 write once | 1
BITFIELD_RO -2 read once quick | 1
BITOP -4 write once | 2; 3..-1
BITPOS -3 read once | 1
BLMOVE 6 write once timeout=-1 | 1; 2
BLMPOP -5 write once timeout=1 | 2#
BLPOP -3 write once timeout=-1 | 1..-2
BRPOP -3 write once timeout=-1 | 1..-2
BRPOPLPUSH 4 write once timeout=-1 | 1; 2
BZMPOP -5 write once timeout=1 | 2#
BZPOPMAX -3 write once timeout=-1 | 1..-2
BZPOPMIN -3 write once timeout=-1 | 1..-2
CHANGES -3 read timeout=BLOCK
COPY -3 write once | 1; 2
DBSIZE 1 read once quick
DECR 2 write once | 1
DECRBY 3 write once | 1
DEL -2 write once | 1..-1
DELEX -2 write once | 1
DELIFEQ 3 write once | 1
DIGEST 2 read once quick | 1
DUMP 2 read once | 1
EVAL -3 write once script | 2#
EVALSHA -3 write once script | 2#
EVALSHA_RO -3 read once script | 2#
EVAL_RO -3 read once script | 2#
EXISTS -2 read once quick | 1..-1
EXPIRE -3 write once | 1
EXPIREAT -3 write once | 1
EXPIRETIME 2 read once quick | 1
FCALL -3 write once script | 2#
FCALL_RO -3 read once script | 2#
FLUSHALL -1 write once
FLUSHDB -1 write once
FT.AGGREGATE -3 read once
FT.ALIASADD 3 write once
FT.ALIASDEL 2 write once
FT.ALIASUPDATE 3 write once
FT.ALTER -6 write once
FT.CREATE -5 write once
FT.CURSOR -4 read once
FT.DROPINDEX -2 write once
FT.INFO 2 read once
FT.SEARCH -3 read once
FT._LIST 1 read once
FUNCTION -2 write once script
GEOADD -5 write once | 1
GEODIST -4 read once | 1
GEOHASH -2 read once | 1
GEOPOS -2 read once | 1
GEORADIUS -6 write once | 1; STORE@6; STOREDIST@6
GEORADIUSBYMEMBER -5 write once | 1; STORE@5; STOREDIST@5
GEORADIUSBYMEMBER_RO -5 read once | 1
GEORADIUS_RO -6 read once | 1
GEOSEARCH -7 read once | 1
GEOSEARCHSTORE -8 write once | 1; 2
GET 2 read once quick | 1
GETBIT 3 read once quick | 1
GETDEL 2 write once | 1
GETEX -2 write once | 1
GETRANGE 4 read once | 1
GETSET 3 write once | 1
HDEL -3 write once | 1
HEXISTS 3 read once quick | 1
HEXPIRE -6 write once | 1
HEXPIREAT -6 write once | 1
HEXPIRETIME -5 read once quick | 1
HGET 3 read once quick | 1
HGETALL 2 read once | 1
HGETDEL -5 write once | 1
HGETEX -5 write once | 1
HINCRBY 4 write once | 1
HINCRBYFLOAT 4 write once | 1
HKEYS 2 read once | 1
HLEN 2 read once quick | 1
HMGET -3 read once quick | 1
HMSET -4 write once | 1
HPERSIST -5 write once | 1
HPEXPIRE -6 write once | 1
HPEXPIREAT -6 write once | 1
HPEXPIRETIME -5 read once quick | 1
HPTTL -5 read once quick | 1
HRANDFIELD -2 read once | 1
HSCAN -3 read | 1
HSET -4 write once | 1
HSETEX -6 write once | 1
HSETNX 4 write once | 1
HSTRLEN 3 read once quick | 1
HTTL -5 read once quick | 1
HVALS 2 read once | 1
INCR 2 write once | 1
INCRBY 3 write once | 1
INCRBYFLOAT 3 write once | 1
JSON.ARRAPPEND -4 write once | 1
JSON.ARRINDEX -4 read once | 1
JSON.ARRINSERT -5 write once | 1
JSON.ARRLEN -2 read once | 1
JSON.ARRPOP -2 write once | 1
JSON.ARRTRIM 5 write once | 1
JSON.CLEAR -2 write once | 1
JSON.DEBUG -2 read once | 2
JSON.DEL -2 write once | 1
JSON.FORGET -2 write once | 1
JSON.GET -2 read once | 1
JSON.MERGE 4 write once | 1
JSON.MGET -3 read once | 1..-2
JSON.MSET -4 write once | 1..-1/3
JSON.NUMINCRBY 4 write once | 1
JSON.NUMMULTBY 4 write once | 1
JSON.OBJKEYS -2 read once | 1
JSON.OBJLEN -2 read once | 1
JSON.RESP -2 read once | 1
JSON.SET -4 write once | 1
JSON.STRAPPEND -3 write once | 1
JSON.STRLEN -2 read once | 1
JSON.TOGGLE -2 write once | 1
JSON.TYPE -2 read once | 1
KEYS 2 read
LCS -3 read once | 1..1
LINDEX 3 read once | 1
LINSERT 5 write once | 1
LLEN 2 read once quick | 1
LMOVE 5 write once | 1; 2
LMPOP -4 write once | 1#
LPOP -2 write once | 1
LPOS -3 read once | 1
LPUSH -3 write once | 1
LPUSHX -3 write once | 1
LRANGE 4 read once | 1
LREM 4 write once | 1
LSET 4 write once | 1
LTRIM 4 write once | 1
MEMORY -2 read once | 2
MGET -2 read once quick | 1..-1
MOVE 3 write once | 1
MSET -3 write once | 1..-1/2
MSETEX -4 write once | 1#/2
MSETNX -3 write once | 1..-1/2
OBJECT -2 read once | 2
ONCE -5 write
PERSIST 2 write once | 1
PEXPIRE -3 write once | 1
PEXPIREAT -3 write once | 1
PEXPIRETIME 2 read once quick | 1
PFADD -2 write once | 1
PFCOUNT -2 read once | 1..-1
PFMERGE -2 write once | 1; 2..-1
PSETEX 4 write once | 1
PTTL 2 read once quick | 1
PUBLISH 3 write once
RENAME 3 write once | 1; 2
RENAMENX 3 write once | 1; 2
RESTORE -4 write once | 1
RPOP -2 write once | 1
RPOPLPUSH 3 write once | 1; 2
RPUSH -3 write once | 1
RPUSHX -3 write once | 1
SADD -3 write once | 1
SCAN -2 read
SCARD 2 read once quick | 1
SCRIPT -2 write once script
SDIFF -2 read once | 1..-1
SDIFFSTORE -3 write once | 1; 2..-1
SESSION -2 write
SET -3 write once | 1
SETBIT 4 write once | 1
SETEX 4 write once | 1
SETNX 3 write once | 1
SETRANGE 4 write once | 1
SINTER -2 read once | 1..-1
SINTERCARD -3 read once | 1#
SINTERSTORE -3 write once | 1; 2..-1
SISMEMBER 3 read once quick | 1
SMEMBERS 2 read once | 1
SMISMEMBER -3 read once quick | 1
SMOVE 4 write once | 1; 2
SORT -2 write once | 1; ?; ?STORE
SORT_RO -2 read once | 1; ?
SPOP -2 write once | 1
SPUBLISH 3 write once | 1
SRANDMEMBER -2 read once | 1
SREM -3 write once | 1
SSCAN -3 read | 1
STRLEN 2 read once quick | 1
SUBSTR 4 read once | 1
SUNION -2 read once | 1..-1
SUNIONSTORE -3 write once | 1; 2..-1
SWAPDB 3 write once
TOUCH -2 read once quick | 1..-1
TTL 2 read once quick | 1
TYPE 2 read once quick | 1
UNLINK -2 write once | 1..-1
XACK -4 write once | 1
XACKDEL -6 write once | 1
XADD -5 write once | 1
XAUTOCLAIM -6 write once | 1
XCFGSET -2 write once | 1
XCLAIM -6 write once | 1
XDEL -3 write once | 1
XDELEX -5 write once | 1
XGROUP -2 write once | 2
XINFO -2 read once | 2
XLEN 2 read once quick | 1
XPENDING -3 read once | 1
XRANGE -4 read once | 1
XREAD -4 read once timeout=BLOCK | STREAMS@1/2
XREADGROUP -7 write once timeout=BLOCK | STREAMS@4/2
XREVRANGE -4 read once | 1
XSETID -3 write once | 1
XTRIM -4 write once | 1
ZADD -4 write once | 1
ZCARD 2 read once quick | 1
ZCOUNT 4 read once quick | 1
ZDIFF -3 read once | 1#
ZDIFFSTORE -4 write once | 1; 2#
ZINCRBY 4 write once | 1
ZINTER -3 read once | 1#
ZINTERCARD -3 read once | 1#
ZINTERSTORE -4 write once | 1; 2#
ZLEXCOUNT 4 read once quick | 1
ZMPOP -4 write once | 1#
ZMSCORE -3 read once quick | 1
ZPOPMAX -2 write once | 1
ZPOPMIN -2 write once | 1
ZRANDMEMBER -2 read once | 1
ZRANGE -4 read once | 1
ZRANGEBYLEX -4 read once | 1
ZRANGEBYSCORE -4 read once | 1
ZRANGESTORE -5 write once | 1; 2
ZRANK -3 read once quick | 1
ZREM -3 write once | 1
ZREMRANGEBYLEX 4 write once | 1
ZREMRANGEBYRANK 4 write once | 1
ZREMRANGEBYSCORE 4 write once | 1
ZREVRANGE -4 read once | 1
ZREVRANGEBYLEX -4 read once | 1
ZREVRANGEBYSCORE -4 read once | 1
ZREVRANK -3 read once quick | 1
ZSCAN -3 read | 1
ZSCORE 3 read once quick | 1
ZUNION -3 read once | 1#
ZUNIONSTORE -4 write once | 1; 2#
"""
_ROWS: Final = {
    words[0]: (words[1:], keys.strip())
    for traits, _, keys in [row.partition(b"|") for row in _TABLE.strip().splitlines()]
    for words in [traits.split()]
}


def having(*traits: bytes) -> frozenset[bytes]:
    """Return the names of the commands that have all these traits."""
    return frozenset(name for name, (found, _) in _ROWS.items() if all(one in found for one in traits))


def has_wrong_arity(argv: list[bytes]) -> bool:
    """Tell whether a node refuses a command for its number of arguments."""
    row = _ROWS.get(argv[0].upper())
    arity = -1 if row is None else int(row[0][0])
    return len(argv) != arity if arity > 0 else len(argv) < -arity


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
