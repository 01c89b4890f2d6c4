"""The rows of `commands.py`: for each command family, the data and the commands that are measured on it.

Commands are templates, whose words are separated by spaces:

    {n}         the row's size
    {i}         the number of the repetition
    {r}         a random number below the size
    {k}         a random number below KEYS
    {s}         a random number below SKETCHES
    {bit}       a random bit offset in a string of that many bytes
    {value}     a string of that many bytes
    {line}      a string of 50 bytes
    {place}     a random longitude and latitude in a square of about 100 km

`[words]` stands for these words as many times as the size says, with `{j}` counting from 0.
"""

from __future__ import annotations

import json
import random
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from harness import pack_command

KEYS: Final = 1_000
SKETCHES: Final = 10
EXPIRY: Final = "expiry"
"""The name of the row that measures no command, but the removal of expired keys."""
TTL_SECONDS: Final = 3


@dataclass(frozen=True)
class Workload:
    """One row of the table."""

    name: str
    size: int
    """The usual size."""
    unit: str
    """What the size counts."""
    repeats: int
    """How often `work` is repeated in one measurement at the usual size."""
    work: str
    """The measured commands, separated by semicolons. Together they count as one operation."""
    setup: tuple[tuple[int, str], ...] = ()
    """Commands that make the data, each with its number of repetitions; 0 stands for the size."""
    linear: bool = False
    """Whether an operation's cost grows with the size, so that a greater size gets fewer repetitions."""
    script: str = ""
    """The Lua source that `{script}` stands for."""

    def count(self, size: int, share: float) -> int:
        """Return the number of operations in one measurement."""
        return max(1, int(share * self.repeats * (self.size / size if self.linear else 1)))

    def commands(self, template: str, size: int, count: int, seed: int) -> Iterator[bytes]:
        """Yield the packed commands of `count` repetitions of a template."""
        fields = _Fields(size, seed)
        whole = {"{script}": self.script, "{json}": _document(size) if "{json}" in template else ""}
        parts = [re.split(r"[\[\]]", command) for command in template.split(";")]
        for fields["i"] in range(count):
            for part in parts:
                text = part[0].format_map(fields)
                if len(part) > 1:
                    text += " ".join([part[1].format_map(fields) for fields["j"] in range(size)]) + part[2]
                yield pack_command(*[whole.get(word, word) for word in text.split()])


class _Fields(dict[str, object]):
    """The values of a template's fields. The random ones are drawn anew at each use."""

    def __init__(self, size: int, seed: int) -> None:
        super().__init__(n=size, value="x" * size, line="y" * 50, script="{script}", json="{json}")
        self._size = size
        self._random = random.Random(seed).random

    def __missing__(self, name: str) -> object:
        if name == "place":
            return f"{13 + 1.5 * self._random():.6f} {52 + 0.9 * self._random():.6f}"
        return int(self._random() * {"r": self._size, "k": KEYS, "s": SKETCHES, "bit": 8 * self._size}[name])


def _document(size: int) -> str:
    return json.dumps([{"id": n, "name": f"job {n}", "done": False, "tags": ["a", "b"]} for n in range(size)])


_VALUES: Final = ((KEYS, "SET key:{i} {value}"),)
_KEYS: Final = ((0, "SET key:{i} 10"),)
_STRING: Final = ((1, "SET s {value}; SET t {value}"),)
_SKETCHES: Final = ((SKETCHES, "PFADD p{i} [{i}:{j}]"),)
_HASH: Final = ((1, "HSET h [field:{j} {j}]"),)
_LIST: Final = ((1, "RPUSH l [{r}]"),)
_SETS: Final = ((1, "SADD s [member:{j}]; SADD t [member:{r}]"),)
_RANKING: Final = ((1, "ZADD z [{r} member:{j}]; ZADD y [{r} member:{r}]"),)
_STREAM: Final = ((0, "XADD x * job {line}"), (1, "XGROUP CREATE x g 0"))
_PLACES: Final = ((1, "GEOADD g [{place} member:{j}]"),)
_TEXT: Final = ((1, "SET text start"), (0, "APPEND text ,word{r}"))

_RELEASE: Final = (
    "for _, key in ipairs(KEYS) do if redis.call('get', key) == ARGV[1] then redis.call('del', key) end end"
)
_GMATCH: Final = "local n = 0 for _ in string.gmatch(redis.call('get', KEYS[1]), '[^,]+') do n = n + 1 end"
_GSUB: Final = "return #string.gsub(redis.call('get', KEYS[1]), '%d+', '#')"
_JSON: Final = "return #cjson.encode(cjson.decode(ARGV[1]))"
_LOOP: Final = "local sum = 0 for i = 1, tonumber(ARGV[1]) do sum = sum + i % 7 end return sum"

WORKLOADS: Final = (
    Workload("GET", 100, "bytes", 20_000, "GET key:{k}", _VALUES),
    Workload("SET", 100, "bytes", 20_000, "SET key:{k} {value}", _VALUES),
    Workload("SET EX", 1_000, "keys", 10_000, "SET key:{r} {line} EX 1000", _KEYS),
    Workload("MGET", 10, "keys", 5_000, "MGET [key:{k}]", _VALUES, linear=True),
    Workload("MSET", 10, "keys", 3_000, "MSET [key:{k} {line}]", linear=True),
    Workload("INCR", 1_000, "keys", 20_000, "INCR key:{r}", _KEYS),
    Workload("INCRBYFLOAT", 1_000, "keys", 5_000, "INCRBYFLOAT key:{r} 0.{k}", _KEYS),
    Workload("APPEND", 100_000, "bytes", 3_000, "APPEND s {line}", _STRING),
    Workload("SETRANGE", 100_000, "bytes", 3_000, "SETRANGE s {r} {line}", _STRING),
    Workload("SETBIT", 100_000, "bytes", 3_000, "SETBIT s {bit} 1", _STRING),
    Workload("GETBIT", 100_000, "bytes", 10_000, "GETBIT s {bit}", _STRING),
    Workload("BITFIELD", 100_000, "bytes", 3_000, "BITFIELD s INCRBY u8 #{r} 1", _STRING),
    Workload("BITCOUNT", 100_000, "bytes", 300, "BITCOUNT s", _STRING, linear=True),
    Workload("BITOP", 100_000, "bytes", 200, "BITOP AND u s t", _STRING, linear=True),
    Workload("PFADD", 1_000, "elements", 2_000, "PFADD p{s} new:{r}:{i}", _SKETCHES),
    Workload("PFCOUNT", 1_000, "elements", 2_000, "PFCOUNT p1", _SKETCHES),
    Workload("PFADD, PFCOUNT", 1_000, "elements", 300, "PFADD p1 new:{r}:{i}; PFCOUNT p1", _SKETCHES),
    Workload("PFCOUNT of 7 keys", 1_000, "elements", 100, "PFCOUNT p1 p2 p3 p4 p5 p6 p7", _SKETCHES),
    Workload("HSET", 1_000, "fields", 10_000, "HSET h field:{r} {line}", _HASH),
    Workload("HGET", 1_000, "fields", 20_000, "HGET h field:{r}", _HASH),
    Workload("HGETALL", 100, "fields", 2_000, "HGETALL h", _HASH, linear=True),
    Workload("LPUSH, RPOP", 1_000, "elements", 5_000, "LPUSH l {line}; RPOP l", _LIST),
    Workload("LRANGE", 100, "elements", 3_000, "LRANGE l 0 -1", _LIST, linear=True),
    Workload("SORT", 100, "elements", 500, "SORT l", _LIST, linear=True),
    Workload("SADD, SREM", 1_000, "members", 5_000, "SADD s member:{r}; SREM s member:{r}", _SETS),
    Workload("SINTER", 100, "members", 1_000, "SINTER s t", _SETS, linear=True),
    Workload("ZADD", 1_000, "members", 10_000, "ZADD z {r} member:{r}", _RANKING),
    Workload("ZRANGE", 100, "members", 1_000, "ZRANGE z 0 -1 WITHSCORES", _RANKING, linear=True),
    Workload("ZUNIONSTORE", 100, "members", 200, "ZUNIONSTORE u 2 z y", _RANKING, linear=True),
    Workload("XADD", 1_000, "entries", 5_000, "XADD x MAXLEN ~ {n} * job {line}", _STREAM),
    Workload("XRANGE", 100, "entries", 500, "XRANGE x - +", _STREAM, linear=True),
    Workload(
        "XREADGROUP",
        10,
        "entries",
        1_000,
        "XREADGROUP GROUP g c COUNT {n} STREAMS x >",
        ((10_000, "XADD x * job {line}"), (1, "XGROUP CREATE x g 0")),
        linear=True,
    ),
    Workload("GEOADD", 1_000, "members", 5_000, "GEOADD g {place} member:{r}", _PLACES),
    Workload(
        "GEOSEARCH",
        1_000,
        "members",
        500,
        "GEOSEARCH g FROMLONLAT {place} BYRADIUS 10 km ASC COUNT 10",
        _PLACES,
        linear=True,
    ),
    Workload("EXPIRE", 1_000, "keys", 10_000, "EXPIRE key:{r} 1{k}00", _KEYS),
    Workload(EXPIRY, 20_000, "keys", 1, f"SET key:{{i}} {{line}} EX {TTL_SECONDS}"),
    Workload("KEYS", 1_000, "keys", 100, "KEYS key:*7", _KEYS, linear=True),
    Workload("DUMP", 100, "fields", 500, "DUMP h", _HASH, linear=True),
    Workload("MULTI", 1_000, "keys", 3_000, "MULTI; INCR key:{r}; SET key:{r} 1; EXEC", _KEYS),
    Workload("PUBLISH", 100, "bytes", 10_000, "PUBLISH channel {value}"),
    Workload("EVAL", 1, "keys", 1_000, "EVAL {script} {n} [key:{k}] token", _VALUES, True, _RELEASE),
    Workload("Lua loop", 1_000, "rounds", 500, "EVAL {script} 0 {n}", (), True, _LOOP),
    Workload("string.gmatch", 100, "words", 500, "EVAL {script} 1 text", _TEXT, True, _GMATCH),
    Workload("string.gsub", 100, "words", 200, "EVAL {script} 1 text", _TEXT, True, _GSUB),
    Workload("cjson", 10, "objects", 500, "EVAL {script} 0 {json}", (), True, _JSON),
)
