"""What nests deeply gives the same on every Python, however deep the caller is.

Python 3.12.1 bounds calls through C most tightly, and 3.11 not at all.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable

import pytest

from balsadb.protocol.reply import ErrorReply, Reply
from lua.scripts import run

OVERFLOW = b"stack overflow (more than 2000 calls inside one another)"
_CALLED = b"local t = setmetatable({}, {__call = function (t, n) %b end}) "
_CASES = b"if x == 1 then " + b"elseif x == 2 then " * 19
TEXTS = {
    "cases": b"local x = 0 " + _CASES * 12 + b"end " * 12 + b"return 1",
    "cases in cases": b"local x, y = 0, true "
    + (b"if y then " + b"elseif y then " * 19) * 75
    + b"end " * 75
    + b"return 1",
    "functions": b"return " + b"(function () return " * 60 + b"1" + b" end)()" * 60,
    "parentheses": b"return " + b"(" * 190 + b"1" + b")" * 190,
    "tables": b"return #" + b"{" * 190 + b"}" * 190,
    "operators": b"local x = 0 return 1" + b" + x" * 190,
    "arguments": b"local function f(x) return x end return " + b"f(" * 190 + b"1" + b")" * 190,
    "loops": b"local x = 0 " + b"for i = 1, 1 do " * 15 + b"x = x + '1' " + b"end " * 15 + b"return x",
}
"""Each returns 1."""
DEEP: dict[str, tuple[bytes, object]] = {
    "function": (b"local function f(n) return n == 0 and 0 or 1 + f(n - 1) end return f(1900)", 1900),
    "__call": (_CALLED % b"return n == 0 and 0 or 1 + t(n - 1)" + b"return t(1990)", 1990),
    "__call without end": (_CALLED % b"t()" + b"t()", OVERFLOW),
    "__call with all values": (_CALLED % b"t(unpack({1}))" + b"t()", OVERFLOW),
    "__call as a method": (_CALLED % b"t:m()" + b"t.m = t t()", OVERFLOW),
    "__call as an iterator": (_CALLED % b"for _ in t do end" + b"t()", OVERFLOW),
    "__call in coroutines": (_CALLED % b"coroutine.wrap(function () t() end)()" + b"t()", OVERFLOW),
    "__index": (
        b"local t = setmetatable({}, {__index = function (t, k) return t[k + 1] end}) return t[1]",
        OVERFLOW,
    ),
    "__newindex": (b"setmetatable({}, {__newindex = function (t, k) t[k] = 1 end}).a = 1", OVERFLOW),
    "__add": (
        b"return setmetatable({}, {__add = function (t) return -(-(-(-(-(t + 1))))) end}) + 1",
        OVERFLOW,
    ),
    "__eq": (
        b"local m = {__eq = function (a, b) return a == b end} "
        b"return setmetatable({}, m) == setmetatable({}, m)",
        OVERFLOW,
    ),
    "__tostring": (b"return tostring(setmetatable({}, {__tostring = tostring}))", OVERFLOW),
    "pcall": (b"local n = 0 local function f() n = n + 1 pcall(f) end f() return n", 200),
    "xpcall": (b"local n = 0 local function f() n = n + 1 xpcall(f, 1) end f() return n", 200),
    "sort": (b"local function f() table.sort({1, 2, 3}, f) end f()", OVERFLOW),
    "gsub": (b"local function f(s) return (s:gsub('.', f)) end return f('a')", OVERFLOW),
    "coroutines": (b"local function f() coroutine.wrap(f)() end f()", OVERFLOW),
    "coroutine that is resumed ever deeper": (
        b"local function f(n) if n % 1000 == 0 then coroutine.yield() end f(n + 1) end "
        b"local c = coroutine.wrap(f) for i = 1, 60 do c(1) end",
        OVERFLOW,
    ),
    "coroutine that stays suspended": (
        b"local function f(n) if n == 0 then coroutine.yield(1) end f(n - 1) end "
        b"return coroutine.wrap(f)(1900)",
        1,
    ),
    "cjson": (b"return #cjson.encode(cjson.decode(('['):rep(1000) .. '1' .. (']'):rep(1000)))", 2001),
    "cjson without a limit": (b"cjson.decode_max_depth(1e6) cjson.decode(('['):rep(9000))", OVERFLOW),
    "cmsgpack": (b"return #cmsgpack.unpack(('\\145'):rep(1900) .. '\\1')", 1),
    "pattern": (b"return (('ab'):rep(200):find(('a?b'):rep(200)))", 1),
    "reply": (b"local t = 1 for i = 1, 200 do t = {map = {a = t}} end return t", b"reached lua stack limit"),
    "garbage": (b"local t for i = 1, 50000 do local u = t t = {function () return u end} end return 1", 1),
    **{name: (text, 1) for name, text in TEXTS.items()},
}


def with_little_room(function: Callable[[], Reply]) -> Reply:
    """Call a function as if Python's stack were nearly full."""
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(len(inspect.stack(0)) + 50)
    try:
        return function()
    finally:
        sys.setrecursionlimit(limit)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.slow if "cases" in name else ()) for name in DEEP]
)
def test_what_nests_deeply_has_one_result(name):
    source, expected = DEEP[name]
    reply = with_little_room(lambda: run(source))
    if isinstance(expected, bytes):
        assert isinstance(reply, ErrorReply)
        assert expected in reply.text
    else:
        assert reply == expected


@pytest.mark.slow
@pytest.mark.parametrize("name", TEXTS)
def test_a_deep_text_can_be_loaded_at_the_end_of_deep_calls(name):
    source = b"""local function f(n)
        if n == 0 then return assert(loadstring(ARGV[1]))() end
        return coroutine.wrap(f)(n - 1)
    end
    return f(170)"""
    assert with_little_room(lambda: run(source, arguments=[TEXTS[name]], steps=10**8)) == 1
