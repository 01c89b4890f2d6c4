"""Lua scripts for the command generator: wrappers around a command, and stress tests of the runtime."""

from __future__ import annotations

import random
from typing import Final

from balsadb.lua.runtime.limits import DEPTH_MAX, LIBRARY_CALL_DEPTH
from balsadb.lua.runtime.values import FrozenTable
from balsadb.lua.stdlib.environment import CONSTANTS

AROUND: Final = (
    b"return redis.call(unpack(ARGV))",
    b"redis.setresp(3) return redis.pcall(unpack(ARGV))",
    b"local reply = redis.pcall(unpack(ARGV)) return {cmsgpack.pack(reply), pcall(cjson.encode, reply)}",
    b"redis.call(unpack(ARGV)) return {redis.pcall(unpack(ARGV)), os.clock() * 5000000}",
    b"redis.pcall(unpack(ARGV)) error('behind the command')",
)
"""Scripts that run the command in ARGV. One also returns `os.clock()`, which must be equal on all nodes."""
LIBRARIES: Final = tuple(
    b"#!lua name=%b\n" % name
    + b"local function run(keys, args) return redis.call(unpack(args)) end\n"
    + b"redis.register_function{function_name='%b', callback=run, flags={%b}}" % (name, flags)
    for name, flags in ((b"writes", b""), (b"reads", b"'no-writes'"))
)
FUNCTIONS: Final = (b"writes", b"reads")
"""The names of the LIBRARIES. Each library has one function of the same name."""

_RECURSIONS: Final = (
    "1 + f(n - 1)",
    "1 + setmetatable({}, {__call = function(_, m) return f(m) end})(n - 1)",
    "setmetatable({}, {__index = function(_, m) return f(m) end})[n - 1]",
    "setmetatable({}, {__add = function(_, m) return f(m) end}) + (n - 1)",
    "setmetatable({}, {__concat = function(_, m) return f(m) end}) .. (n - 1)",
    "tostring(setmetatable({}, {__tostring = function() return tostring(f(n - 1)) end}))",
    "select(2, pcall(f, n - 1))",
    "select(2, xpcall(function() error(n - 1, 0) end, f))",
    "(string.gsub('x', '.', function() return f(n - 1) end))",
    "table.sort({1, 2}, function() if n > 0 then local m = n - 1 n = 0 f(m) end end)",
)
"""Lua expressions by which `f(n)` calls `f(n - 1)`: directly, or through a metamethod or library function."""
_NESTINGS: Final = (
    "local t = setmetatable({}, {__call = function(self, n) return n > 0 and 1 + self(n - 1) or 0 end}) "
    "return t(DEPTH)",
    "local t = {} for i = 1, DEPTH do t = {t} end return t",
    "local t = {} for i = 1, DEPTH do t = {a = t} end return #cjson.encode(t)",
    "local t = {} for i = 1, DEPTH do t = {t} end return #cmsgpack.pack(t)",
    "local t = {1} for i = 1, DEPTH do t = setmetatable({}, {__index = t, __newindex = t}) end "
    "t[2] = 2 return t[1]",
    "return type(cjson.decode(string.rep('[', DEPTH) .. string.rep(']', DEPTH)))",
    "return type(cmsgpack.unpack(string.rep('\\145', DEPTH) .. '\\1'))",
    "return string.find(string.rep('a', DEPTH), string.rep('a?', DEPTH))",
    "return loadstring('return ' .. string.rep('(', DEPTH) .. '1' .. string.rep(')', DEPTH))()",
    "return select('#', unpack({}, 1, DEPTH * 5))",
)
_LIBRARY_DEPTH: Final = DEPTH_MAX // LIBRARY_CALL_DEPTH
_DEPTHS: Final = (3, _LIBRARY_DEPTH - 20, _LIBRARY_DEPTH + 1, DEPTH_MAX // 2, DEPTH_MAX - 20, DEPTH_MAX + 1)
_SHORT_ARGUMENTS: Final = r"""
    nil true 0 1 2 -1 0.5 255 2^31 -2^31 2^53 2^63 -2^63 1e308 1/0 -1/0 0/0 '' 'abc' '10' '\0\255'
    '%d' '%5.2s%q' '%c%x%g' '%99.99f' '(a*)%1' '%b()' '[^' '%f[%w]()' '>I2i8' 'c0sd' '!4bi16' '[1,{}]'
    {} {3,1,2} {'a',{}} {a=1,[2]=0/0} {[2^40]=1} {err='x'} {ok=1} {double=1} {map={1}} _G type
"""
_ARGUMENTS: Final = (
    *_SHORT_ARGUMENTS.split(),
    *("ARGV[1]", "ARGV[2]", "KEYS", "unpack(ARGV)", "function(...) return ... end", "string.rep('ab', 500)"),
    "(function() local t = {} t[1] = t return t end)()",
    "setmetatable({}, {__index = function(_, k) return k end, __call = type, __lt = rawequal})",
)
_LIBRARY: Final = sorted(
    [name.decode() for name, value in CONSTANTS.items() if callable(value)]
    + [
        f"{name.decode()}.{field.decode()}"
        for name, table in CONSTANTS.items()
        if isinstance(table, FrozenTable)
        for field, value in table.items()
        if callable(value) and isinstance(field, bytes)
    ]
)
"""The names of all library functions that a script can call."""


def spelled_out(name: bytes, count: int) -> bytes:
    """Return a script that calls the command `name` with `count` explicit `ARGV[n]` arguments."""
    arguments = b"".join([b", ARGV[%d]" % place for place in range(2, count + 2)])
    return b"return redis.call('%b'%b)" % (name, arguments)


def draw_stress(rng: random.Random) -> bytes:
    """Return a script that nests deeply, or that calls library functions with arbitrary arguments."""
    dice = rng.random()
    if dice < 0.6:
        return f"return {{{', '.join(_library_call(rng) for _ in range(4))}}}".encode()
    if dice < 0.8:
        body = rng.choice(_NESTINGS)
    else:
        odd, even = rng.choice(_RECURSIONS), rng.choice(_RECURSIONS)
        body = (
            "local function f(n) n = tonumber(n) or 0 if n <= 0 then return 0 end "
            f"if n % 2 == 1 then return {odd} end return {rng.choice((odd, even))} end return f(DEPTH)"
        )
    if rng.random() < 0.3:
        body = f"return {{pcall(function() {body} end)}}"
    return body.replace("DEPTH", str(rng.choice(_DEPTHS))).encode()


def _library_call(rng: random.Random) -> str:
    words = [rng.choice(_LIBRARY), *rng.choices(_ARGUMENTS, k=rng.choice((1, 1, 2, 2, 3, 4)))]
    return f"{{select(2, pcall({', '.join(words)}))}}"
