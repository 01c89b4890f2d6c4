"""Hostile scripts end by themselves, with an error that names the limit."""

from __future__ import annotations

import sys
import time

import pytest

from balsadb.lua import Script, ScriptError
from lua.scripts import Commands, Legacy, run

STEPS = 300_000
"""Fewer than a script has, so that the test is short: what counts is that each kind of work is counted."""

ENDLESS = {
    "while": b"while true do end",
    "for": b"for i = 1, 1e18 do end",
    "repeat": b"repeat until false",
    "branch": b"local t while true do if not t or t[1] then t = {1, 2, 3, 4, 5, 6, 7, 8, 9} end end",
    "caught": b"while true do pcall(function () while true do end end) end",
    "doubling": b"local s = 'x' while true do s = s .. s end",
    "repetition": b"return string.rep('x', 2 ^ 28)",
    "tables": b"local t = {} for i = 1, 1e9 do t[i] = {} end",
    "insert far below": b"table.insert({}, -2 ^ 31, 1)",
    "insert": b"local t = {} while true do table.insert(t, 1, 1) end",
    "sort": b"local t = {} for i = 1, 2000 do t[i] = -i end while true do table.sort(t) end",
    "pairs": b"local t = {} for i = 1, 9000 do t[i] = 1 end while true do for k in pairs(t) do break end end",
    "next": b"local t = {} for i = 1, 5000 do t['k' .. i] = 1 end while next(t) do t[next(t)] = nil end",
    "length": b"local t = {x = 1, y = 2, 1} while true do local n = #t end",
    "pattern": b"return ('a'):rep(5000):find('.-.-.-.-.-b')",
    "greedy pattern": b"return ('a'):rep(5000):match('.*.*.*.*x')",
    "text behind choices": b"return ('a'):rep(2000):find('.-.-' .. ('a'):rep(1000) .. 'b')",
    "classes behind choices": b"return ('a'):rep(2000):find('.-.-' .. ('%a'):rep(1000) .. 'b')",
    "gsub": b"return ('a'):rep(50000):gsub('a', 'bb')",
    "json": b"local t = {} for i = 1, 30 do t = {t, t} end return cjson.encode(t)",
    "json in": b"return cjson.decode('[' .. ('1,'):rep(50000) .. '1]')",
    "messagepack": b"return cmsgpack.unpack('\\223\\255\\255\\255\\255' .. ('\\1'):rep(100000))",
    "formats": b"while true do string.format('%99.99f', 1e300) end",
    "errors": b"while true do pcall(error, 'x') end",
    "texts as numbers": b"while true do local x = '1' + '2' end",
    "angles": b"while true do math.sin(1e300) end",
    "coroutines": b"while true do coroutine.wrap(function () coroutine.yield() end)() end",
    "loaded text": b"while true do loadstring('return 1') end",
    "commands": b"while true do redis.call('ECHO', 'x') end",
    "long strings": b"local a = ('x'):rep(1e6) local b = a .. 'y' while true do local c = a < b end",
    "long pattern": b"local p = ('a'):rep(1e4) while true do ('b'):find(p .. '.') end",
    "handing on": b"local function f(...) while true do type(...) end end f(unpack({}, 1, 7000))",
    "no json": b"local s = (' '):rep(1e6) while true do pcall(cjson.decode, s) end",
    "error replies": b"local s = ('x'):rep(1e6) while true do redis.error_reply(s) end",
    "references": b"local s = ('x'):rep(1e5) return s:gsub('.+', ('%0'):rep(1e5))",
    "levels": b"local function f(n) while n == 0 do pcall(error, 'x', 999) end f(n - 1) end f(1500)",
    "powers": b"local i = 1 while true do i = i + 0.01 local x = i ^ 0.37 end",
    "patterns": b"local i = 1 while true do i = i + 1 string.find('a', i .. '.') end",
    "reply": b"local t = {} for i = 1, 30 do t = {t, t} end return t",
    "handlers of errors": b"while true do xpcall(error, error) end",
}
DEEP = {
    "function": b"local function f() return 1 + f() end return f()",
    "tail call": b"local function f() return f() end return f()",
    "metamethod": b"local t = setmetatable({}, {__index = function (t, k) return t[k .. 1] end}) return t.a",
    "gsub": b"local function f(s) return (s:gsub('.', f)) end return f('a')",
    "sort": b"local function f() table.sort({1, 2, 3}, f) end f()",
    "messagepack": b"return cmsgpack.unpack(('\\145'):rep(100000))",
}


@pytest.mark.slow
@pytest.mark.parametrize("source", ENDLESS.values(), ids=ENDLESS)
def test_a_script_that_takes_too_much_ends(source):
    limits = f"it took more than {STEPS} steps|its commands looked at more than {STEPS // 4} elements"
    with pytest.raises(ScriptError, match=f"^ERR script ended because ({limits})"):
        Script(source).run(Commands(), [], [], steps=STEPS)


@pytest.mark.parametrize("source", DEEP.values(), ids=DEEP)
def test_calls_inside_one_another_have_an_end(source):
    before = sys.getrecursionlimit()
    with pytest.raises(ScriptError, match="more than 2000 calls inside one another"):
        Script(source).run(Commands(), [], [])
    assert sys.getrecursionlimit() == before


@pytest.mark.parametrize("piece", ["a", "%a", "[ab]", "%f[a]", "%b()", "a?", "a%f[a]", "(a)%1"])
def test_a_long_pattern_takes_no_room_that_python_lacks(piece):
    text = b"return {pcall(string.find, ('a'):rep(3000), ('%b'):rep(3000))}" % piece.encode()
    errors = b"pattern has more than 200 repetitions", b"too many captures"
    assert run(text) in ([1, 1, 3000], [1], *([None, error] for error in errors))


ERRORS = {
    "has itself": b"local e = {} e.err, e[1] = e, e error(e)",
    "fails when it is shown": b"error(setmetatable({}, {__tostring = error}))",
    "never ends when it is shown": b"error(setmetatable({}, {__tostring = function() repeat until nil end}))",
}


@pytest.mark.parametrize("source", ERRORS.values(), ids=ERRORS)
def test_an_error_that_is_a_table_is_named_as_one(source):
    with pytest.raises(ScriptError, match=r"^ERR table: 0x000000000001 script: "):
        Script(source).run(Commands(), [], [])


@pytest.mark.slow
@pytest.mark.parametrize(
    "item", [b"s", b"{s}", b"{err = s}", b"{ok = s}", b"{map = {a = s}}", b"{big_number = s}"]
)
def test_a_reply_has_an_end_though_one_string_may_stand_in_it_many_times(item):
    source = b"local s, t = ('x'):rep(1e6), {} for i = 1, %d do t[i] = " + item + b" end return t"
    assert len(run(source % 67)) == 67
    assert run(source % 68).text.startswith(
        b"ERR reply would exceed 67108864 bytes; nothing was done script: "
    )


def failing(error: type[BaseException]):
    def fail(_: list[bytes]) -> object:
        raise error

    return fail


def test_a_mistake_of_the_interpreter_ends_a_legacy_run_with_an_error():
    with pytest.raises(ScriptError, match=r"^ERR the interpreter has failed with KeyError; nothing was done"):
        Script(b"return pcall(redis.call, 'x')").run(Legacy(failing(KeyError)), [], [])


CATCHING = {
    "plain": b"f()",
    "pcall": b"pcall(f)",
    "handler of errors": b"xpcall(error, f)",
    "coroutine": b"coroutine.resume(coroutine.create(f))",
    "table": b"local t = setmetatable({}, {__call = f}) pcall(function () t() end)",
    "metamethod": b"local t = setmetatable({}, {__index = f}) pcall(function () return t.a + 1 end)",
    "reader": b"load(f)",
}


@pytest.mark.parametrize("source", CATCHING.values(), ids=CATCHING)
def test_no_script_catches_an_exception_of_python(source):
    script, before = Script(b"local function f() redis.pcall('x') end " + source), sys.getrecursionlimit()
    for error in RecursionError, MemoryError, TypeError, KeyError, OverflowError:
        with pytest.raises(error):
            script.run(Commands(failing(error)), [], [])
    for error in RecursionError, MemoryError:
        with pytest.raises(error):
            script.run(Legacy(failing(error)), [], [])
    assert sys.getrecursionlimit() == before


@pytest.mark.parametrize(
    ("value", "kind"), [(b"nil", b"nil"), (b"{}", b"table"), (b"setmetatable({}, {})", b"table")]
)
@pytest.mark.parametrize(
    "caller",
    [
        b"coroutine.resume(coroutine.create(f))",
        b"pcall(function () local t = setmetatable({}, {__call = f}) t() end)",
    ],
)
def test_a_call_of_what_is_no_function_is_an_error_of_lua_everywhere(value, kind, caller):
    source = b"local function f() local x = %b x() end return {%b}" % (value, caller)
    assert run(source) == [None, b"user_script:1: attempt to call local 'x' (a %b value)" % kind]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "text"),
    [
        (b"return " + b"(" * 300 + b"1" + b")" * 300, "chunk has too many syntax levels"),
        (b"return 1" + b"+x" * 1_000, "chunk has too many syntax levels"),
        (b"while true do " * 50 + b"end " * 50, "chunk has too many syntax levels"),
        (b"if x then " * 150 + b"end " * 150, "chunk has too many syntax levels"),
        (b"local a = {} " * 90_000, "chunk has more than"),
        (b"redis.call('ECHO', 'x') " * 21_000, "chunk is too long (more than 20000 lines of generated code)"),
        (b"x" * 2_000_000, "chunk has more than"),
        (b"local " + b",".join(b"a%d" % i for i in range(201)), "more than 200 local variables"),
    ],
)
def test_a_text_that_is_too_much_is_refused(source, text):
    reply = run(source)
    assert reply.text.startswith(b"ERR Error compiling script (new function): user_script:1: ")
    assert text in reply.text.decode()


def test_a_long_chain_of_cases_is_no_problem():
    cases = b" elseif x == %d then return %d" * 300 % tuple(i for n in range(300) for i in (n, n * 2))
    assert run(b"local x = tonumber(ARGV[1]) if not x then return -1" + cases + b" end", (), [b"299"]) == 598


def test_what_a_run_leaves_is_gone_in_the_next():
    script = Script(
        b"setfenv(1, setmetatable({}, {__index = getfenv()})) x = (rawget(getfenv(), 'x') or 0) + 1 return x"
    )
    assert [script.run(Commands(), [], []) for _ in range(3)] == [1, 1, 1]
    script = Script(b"local old = cjson.encode_max_depth() cjson.encode_max_depth(5) return old")
    assert [script.run(Commands(), [], []) for _ in range(2)] == [1000, 1000]


CHEAP = {
    "nearly hexadecimal": b"local s = '0x' .. ('1'):rep(997) .. 'z' for i = 1, 1000 do tonumber(s) end",
    "length with holes": b"local t = {[1000] = 1} for i = 0, 998 do t[1001 * 2 ^ i] = 1 end "
    b"for i = 1, 30000 do local n = #t end",
}


@pytest.mark.alone
@pytest.mark.parametrize("source", CHEAP.values(), ids=CHEAP)
def test_what_costs_few_steps_takes_little_time(source):
    began = time.process_time()
    assert run(source) is None
    assert time.process_time() - began < 5
