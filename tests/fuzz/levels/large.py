"""Large requests: scripts that allocate much and hold little, long values and big collections."""

from __future__ import annotations

import random
from collections.abc import Iterator

from fuzz.commands.steps import ADD_ELEMENT

_START = (
    "local n, t, text, word = 0, {}, '', ('w'):rep(1000) "
    "local page = {} for i = 1, 20 do page[i] = {id = i, state = 'new', args = {1, 'a'}} end "
    "local json, packed = cjson.encode(page), cmsgpack.pack(page) "
    "for i = 1, 20 do redis.call('RPUSH', 'garbage:list', word) end "
)
GARBAGE = {
    "appending": (10_000, "text = (i % 20 == 0 and '' or text) .. word n = n + #text"),
    "string functions": (3_000, "n = n + #word:upper():reverse():sub(2)"),
    "format": (2_000, "n = n + #string.format('%s:%s:%d', word, word, i)"),
    "concat": (3_000, "n = n + #table.concat({word, word, i}, word)"),
    "gsub": (2_000, "n = n + #(word .. i):gsub('%d+', function (digits) return word .. digits end)"),
    "gmatch": (1_700, "for digits in (word .. i):gmatch('%d+') do n = n + digits end"),
    "struct": (2_000, "n = n + #struct.unpack('s', struct.pack('s', word))"),
    "cjson": (20_000, "n = n + #cjson.encode(cjson.decode(json))"),
    "cmsgpack": (20_000, "n = n + #cmsgpack.pack(cmsgpack.unpack(packed))"),
    "tables": (1_000, "t[i % 10] = {i, {i}, {a = i}} n = n + #t"),
    "cycles": (1_400, "local u = {word .. i} u.u = u t.last = u"),
    "a queue": (1_400, "t[i] = {word .. i} t[i - 1] = nil"),
    "sort": (600, "local u = {3, i, 1} table.sort(u, function (a, b) return a > b end) n = n + u[1]"),
    "tostring": (1_200, "text = tostring({word .. i})"),
    "next": (1_400, "for k, v in next, {word .. i, 2} do n = n + k end"),
    "closures": (1_500, "local s = word .. i t.f = function () return #s end n = n + t.f()"),
    "coroutines": (1_500, "n = n + coroutine.wrap(function (a) coroutine.yield(a) end)(i)"),
    "errors": (1_000, "n = n + #select(2, pcall(error, word))"),
    "replies": (23_000, "n = n + #redis.call('LRANGE', 'garbage:list', 0, -1)"),
    "dropped replies": (23_000, "redis.pcall('LRANGE', 'garbage:list', 0, -1)"),
    "one string": (1_000, "redis.call('SET', 'garbage:string', word)"),
    "one field": (1_100, "redis.call('HSET', 'garbage:hash', 'field', word)"),
    "one member": (250, "redis.call('ZINCRBY', 'garbage:zset', 1, 'member')"),
    "push and pop": (2_000, "redis.call('RPUSH', 'garbage:list', word) redis.call('LPOP', 'garbage:list')"),
}
"""Bodies of loops that keep little, each with about the bytes that one round allocates."""


def garbage_script(name: str, size: int) -> bytes:
    """Return a script that allocates about `size` bytes. Its reply has its step count."""
    each, body = GARBAGE[name]
    end = "redis.call('DEL', 'garbage:list') return {n, text:sub(-30), os.clock() * 5e6}"
    return f"{_START} for i = 1, {size // each} do {body} end {end}".encode()


def large_commands(rng: random.Random) -> Iterator[list[bytes]]:
    """Yield commands that make a long value or a big collection, pass it through scripts, and delete it."""
    kind, add = rng.choice(list(ADD_ELEMENT.items()))
    name, key, *fixed = (add % b"large").split()
    if kind == b"string" or rng.random() < 0.4:
        yield [name, key, *fixed, rng.randbytes(1_000) * rng.choice((100, 9_000, 20_000))]
    else:
        members = [b"%036d" % number for number in range(rng.choice((6_000, 20_000, 140_000)))]
        paired = kind in (b"hash", b"sorted-set", b"stream")
        words = [word for member in members for word in (member, member)] if paired else members
        yield [name, key, *fixed[:-1], *words]
    read = _READ_ALL[kind].split()
    yield read
    yield [b"EVAL", rng.choice(_AROUND), b"0", *read]
    yield [b"COPY", key, b"large:copy"]
    yield [b"EVAL", b"return redis.call('RESTORE', 'large:dump', 0, redis.call('DUMP', 'large'))", b"0"]
    yield [b"DEL", key, b"large:copy", b"large:dump"]


_READ_ALL = {
    b"string": b"GET large",
    b"hash": b"HGETALL large",
    b"list": b"LRANGE large 0 -1",
    b"set": b"SMEMBERS large",
    b"sorted-set": b"ZRANGE large 0 -1 WITHSCORES",
    b"stream": b"XRANGE large - +",
}
_AROUND = (
    b"return redis.call(unpack(ARGV))",
    b"return #cmsgpack.unpack(cmsgpack.pack(redis.call(unpack(ARGV))))",
    b"return redis.sha1hex(cjson.encode(redis.call(unpack(ARGV))))",
)
