"""From feature level 6 on, a script's garbage does not count, and all that it holds does, wherever it is."""

from __future__ import annotations

import gc
import sys
import tracemalloc

import pytest

from balsadb.kv.state import libraries, scripts
from balsadb.lua import Script
from balsadb.lua.compiler.loader import Chunk
from balsadb.lua.memory import garbage, limit
from balsadb.lua.memory.census import Census
from balsadb.lua.runtime.holders import holding
from balsadb.lua.runtime.run import Run
from fuzz.levels.large import GARBAGE, garbage_script
from kv.conftest import Fed
from lua.scripts import Commands

LIMIT = 1024 * 1024
ENDED = f"-ERR script ended because it allocated more than {LIMIT} bytes; nothing was done"
TOOLS = (
    "local function big() return ('x'):rep(5e4) end "
    "local function churn() for i = 1, 30 do local s = big() end end "
)
"""`big` returns equal strings that are different objects. `churn` makes the script's memory be counted."""


def limited(*level: int) -> Fed:
    fed = Fed(*level)
    assert fed.do("CONFIG.SET script-max-memory 1mb") == "+OK"
    return fed


def script(source: str, *arguments: int) -> list[bytes]:
    return [b"EVAL", (TOOLS + source).encode(), b"0", *[b"%d" % number for number in arguments]]


def peak_of(source: str) -> tuple[object, int]:
    """Run a script, and return its reply and the most memory that it took."""
    fed = limited()
    sha = fed.do([b"SCRIPT", b"LOAD", script(source)[1]])
    tracemalloc.start()
    try:
        return fed.do([b"EVALSHA", sha, b"0"]), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.fixture(autouse=True)
def _frozen_heap():
    """As in a server, a full collection need not visit what was there before."""
    gc.freeze()


@pytest.mark.extra
@pytest.mark.parametrize("name", GARBAGE)
def test_a_script_that_holds_little_runs_as_at_level_4(name):
    argv = [b"EVAL", garbage_script(name, 3 * LIMIT), b"0"]
    expected = Fed(4).do(argv)
    assert isinstance(expected, list)
    assert "allocated more than" in limited(5).do(argv)
    assert limited().do(argv) == expected


def test_so_do_functions_reads_and_transactions():
    fed, body = limited(), TOOLS.encode() + b"churn() return 1"
    fed.do([b"FUNCTION", b"LOAD", b"#!lua name=a\nredis.register_function('f', function () %b end)" % body])
    assert fed.do("FCALL f 0") == 1
    assert fed.read([b"EVAL_RO", body, b"0"]) == 1
    assert fed.batch("EXEC 2", [b"EVAL", body, b"0"], "FCALL f 0") == [[1, 1]]


@pytest.mark.parametrize(
    "source",
    [
        "local s, t = big(), {} for i = 1, 100 do t[i] = s end churn()",
        "local t = {} for i = 1, 100 do t[i] = big() end",
        "local t = {} for i = 1, 100 do t[i] = {[big()] = true} end",
        "local t = {} for i = 1, 100 do local s = big() t[i] = function () return s end end",
        "local t = {} for i = 1, 100 do local s s = big() t[i] = function () s = s .. '' end end",
        "local t = {} for i = 1, 100 do t[i] = big():gmatch('x') end",
        "local function f(s, n) if n > 0 then f(s, n - 1) else churn() end end f(big(), 100)",
        "for i = 1, 100 do local t = {big() .. i} t.t = t end",
        "for i = 1, 100 do tostring({big() .. i}) end",
        "for i = 1, 100 do next({big() .. i, 1}, 1) end",
        "local t = {} for i = 1, 100 do t[i] = setmetatable(setmetatable({}, {big() .. i}), nil) end",
        "local function f(n) if n > 0 then "
        "xpcall(function () local s = big() error() end, function () f(n - 1) end) end end f(60)",
    ],
)
def test_what_does_not_count_takes_no_memory(source):
    reply, peak = peak_of(source + " return 1")
    assert reply == 1
    assert peak < 1.5 * LIMIT


ENDLESS = {
    "locals": "local function f() local s = big() f() end f()",
    "temporaries": "local function f() return big() .. f() end f()",
    "varargs": "local function f(...) f(big(), ...) end f()",
    "results": "local function f(n) if n > 0 then return big(), f(n - 1) end end "
    "local function g() local t = {f(5)} g() end g()",
    "keys": "local t = {} for i = 1, 1e9 do t[big() .. i] = nil end",
    "removed elements": "local t = {} for i = 1, 1e9 do t[i] = 1 t[i] = nil end",
    "metatables": "local t = {} for i = 1, 1e9 do t = setmetatable({big() .. i}, t) end",
    "userdata": "local u for i = 1, 1e9 do local v = newproxy(true) "
    "getmetatable(v)[1] = {u, big() .. i} u = v end",
    "environments": "local f for i = 1, 1e9 do f = setfenv(function () end, {f, big() .. i}) end",
    "coroutines' parameters": "local t = {} for i = 1, 1e9 do "
    "t[i] = coroutine.wrap(function (s) coroutine.yield() end) t[i](big()) end",
    "coroutines' calls": "local t = {} local function f() local s = big() coroutine.yield() end "
    "for i = 1, 1e9 do t[i] = coroutine.create(function () f() end) coroutine.resume(t[i]) end",
    "running coroutines": "local function f() local s = big() coroutine.wrap(f)() end f()",
    "pairs": "local t local function new(n) t = {big() .. n} end local function drop() t = nil end "
    "local function f(n) new(n) for k in pairs(t) do drop() f(n + 1) end end f(1)",
    "sort": "local function f(n) local t = {1, 2}; (function () t[3] = big() .. n end)() "
    "table.sort(t, function () t[3] = nil f(n + 1) end) end f(1)",
    "metamethods": "local t = setmetatable({}, {__index = function (t, k) "
    "if k == 'a' then return big() end return t.a == t.b end}) return t.b",
    "gsub with a function": "return (('a'):rep(1e4):gsub('.', big))",
    "gsub with captures": "return (big():gsub('.+', ('%0'):rep(1000)))",
    "concat": "local s, t = ('x'):rep(500), {} for i = 1, 3000 do t[i] = s end return table.concat(t, s)",
    "load": "load(big)",
    "cjson.decode": "cjson.decode('[' .. ('[],'):rep(5e4) .. '1]')",
    "cjson.encode": "local t = {big()} for i = 1, 20 do t = {t, t} end cjson.encode(t)",
    "cmsgpack.pack": "local t = {big()} for i = 1, 12 do t = {t, t} end cmsgpack.pack(t)",
    "cmsgpack.unpack": "cmsgpack.unpack('\\220\\10\\0' .. ('\\145\\145\\145\\144'):rep(2560))",
    "format": "local s, t = big(), {} for i = 1, 100 do t[i] = s end ('%q'):rep(100):format(unpack(t))",
    "struct.pack": "local s, t = big(), {} for i = 1, 100 do t[i] = s end "
    "struct.pack(('s'):rep(100), unpack(t))",
    "the result": "local t = {} for i = 1, 30 do t = {t, t} end return t",
    "deleted collections": "for i = 1, 1e9 do for j = 1, 5 do redis.call('RPUSH', 'k', big()) end "
    "redis.call('DEL', 'k') end",
    "deleted keys": "for i = 1, 1e9 do redis.call('SET', i, 1) redis.call('DEL', i) end",
}


@pytest.mark.extra
@pytest.mark.parametrize("place", ENDLESS)
def test_a_script_ends_wherever_it_keeps_its_values(place):
    reply, peak = peak_of(ENDLESS[place])
    assert str(reply).startswith(ENDED)
    assert peak < 2 * LIMIT


def test_a_reply_counts_while_it_is_converted():
    fed = limited()
    fed.batch(*[f"XADD s * {'a b ' * 10}"] * 1_000)
    assert fed.do(script("redis.call('XRANGE', 's', '-', '+')")).startswith(ENDED)


def test_the_other_functions_of_a_library_count():
    fed = limited()
    library = TOOLS + (
        "local all = {} for n = 1, 30 do local own "
        "all[n] = function () own = big() .. n end redis.register_function('g' .. n, all[n]) end "
        "redis.register_function('f', function () for n = 1, 30 do all[n]() all[n] = nil end end)"
    )
    assert fed.do([b"FUNCTION", b"LOAD", b"#!lua name=a\n" + library.encode()]) == b"a"
    assert fed.do("FCALL f 0").startswith(ENDED)


def test_garbage_keeps_its_serial_numbers():
    argv = script(
        "local t = {} local function all() return {tostring(t), tostring(cjson.encode), tostring(string), "
        "tostring(cjson.null), tostring(type), tostring({})} end all() churn() return all()"
    )
    assert limited().do(argv) == Fed(4).do(argv)


@pytest.mark.parametrize(
    ("source", "size"),
    [
        ("", 1_728),
        ("local t = {1, {}, s = big(), big()}", 152_624),
        ("local t = {} t[1] = 1 t[1] = nil", 1_952),
        ("local s = big() local c = s:sub(1) .. ''", 151_728),
        ("local n = 0 local function f(...) n = n + 1 return ... end f(1, 2)", 2_304),
        ("for k in pairs({1, 2}) do break end", 2_240),
        ("local c = coroutine.wrap(function (s) coroutine.yield() end) c(big())", 106_496),
        (
            "redis.call('SET', 'k', big()) redis.call('SET', 'k', 'v') redis.call('HSET', 'h', 'a', 'b')",
            54_359,
        ),
        ("redis.call('SET', 'k', big()) local t = {redis.call('GET', 'k'), redis.call('GET', 'k')}", 252_497),
    ],
)
def test_the_count_is_a_replicated_format(source, size):
    """The last string is so long that it is counted, and just fits beside what the script holds."""
    source = f"(function () local s = ('x'):rep(5e5) end)() {source} return #('x'):rep(ARGV[1])"
    fed = limited()
    assert fed.do(script(source, LIMIT - size)) == LIMIT - size
    assert limited().do(script(source, LIMIT - size + 1)).startswith(ENDED)


@pytest.mark.patches
def test_a_script_just_under_the_limit_is_seldom_counted(monkeypatch):
    counts, count = [], limit._count
    monkeypatch.setattr(limit, "_count", lambda *given: counts.append(count(*given)) or counts[-1])
    source = "local s = ('x'):rep(1040000) for i = 1, 2048 do local t = ('x'):rep(1024) end return 1"
    assert limited().do(script(source)) == 1
    assert min(counts) > 0.99 * LIMIT
    assert len(counts) == 8


def test_the_host_may_suspend_a_script_while_it_is_counted():
    class Pausing(Commands):
        pauses = 0

        def worked(self, steps: int) -> None:
            self.pauses += 1

    def pauses(memory: int) -> int:
        host = Pausing()
        source = b"local t = {} for i = 1, 41000 do t[i] = i end for i = 1, 4 do ('x'):rep(1e6) end"
        Script(source).run(host, [], [], memory=memory)
        return host.pauses

    assert pauses(9 * LIMIT) >= pauses(99 * LIMIT) + 10


def test_many_references_to_a_copy_are_compared_once():
    class Counted(dict):
        lookups = 0

        def setdefault(self, key, default):
            self.lookups += 1
            return super().setdefault(key, default)

    run = Run(Commands())
    run.keys = [bytes(2_000), *[bytes(2_000)] * 100]
    census = Census(run, LIMIT)
    census._strings = Counted()
    census.count(sys._getframe(), 0)
    assert census._strings.lookups == 2


def test_a_mark_names_only_variables_that_exist():
    with pytest.raises(NameError, match="no variable parts"):
        holding("parts")(lambda run: None)


@pytest.mark.parametrize("name", ["b .. i", "zero"])
def test_loaded_chunks_keep_no_long_names(name):
    reply, peak = peak_of(
        "local b, t = big():rep(2), {} local zero = b .. '\\0' "
        f"for i = 1, 100 do t[i] = loadstring('return 1', {name}) end return #t"
    )
    assert (reply, peak < 4 * LIMIT) == (100, True)


def test_garbage_that_was_small_when_it_was_counted_is_freed(monkeypatch):
    monkeypatch.setattr(garbage, "_OLD_GARBAGE_BYTES", LIMIT // 4)
    # Each table is still empty at a count, and is filled afterwards.
    churn = "for n = 1, 60 do local s = page .. n end"
    fill = "for n = 1, 140 do t[n] = page .. n end"
    body = f"local t = {{}} t.t = t {churn} {fill}"
    reply, peak = peak_of(
        f"local page = ('x'):rep(5e3) for i = 1, 9 do (function() {body} end)() end return 1"
    )
    assert reply == 1
    assert peak < 1.5 * LIMIT


@pytest.mark.parametrize("body", ["local function f() return %d end return f()", "return _G and %d"])
@pytest.mark.parametrize("kind", ["script", "library"])
def test_code_that_the_cluster_has_dropped_is_freed_although_the_node_froze_it(kind, body, monkeypatch):
    monkeypatch.setattr(scripts, "SCRIPTS_MAX", 5)
    fed = Fed()

    def blocks_after(numbers: range) -> int:
        for number in numbers:
            code = body.encode() % number
            if kind == "script":
                assert fed.do([b"EVAL", code, b"0"]) == number
            else:
                library = b"#!lua name=a\nredis.register_function('f', function () %b end)" % code
                assert fed.do([b"FUNCTION", b"LOAD", b"REPLACE", library]) == b"a"
                assert fed.do("FCALL f 0") == number
            gc.collect(0)
            gc.freeze()
        return sys.getallocatedblocks()

    before = blocks_after(range(1_000, 1_100))
    assert blocks_after(range(1_100, 1_300)) - before < 1_000


@pytest.mark.parametrize("kind", ["script", "library"])
def test_compiled_code_is_bounded_and_compiled_again_when_it_is_needed(kind, monkeypatch):
    for module in scripts, libraries:
        monkeypatch.setattr(module, "COMPILED_LINES_MAX", 1_000)
    fed, calls = Fed(), []
    for number in range(30):
        code = b"local a = 0 %b return a + %d" % (b"a = tonumber(a) " * 50, number)
        if kind == "script":
            calls.append([b"EVALSHA", fed.do([b"SCRIPT", b"LOAD", code]), b"0"])
        else:
            form = b"#!lua name=l%d\nredis.register_function('f%d', function () %b end)"
            fed.do([b"FUNCTION", b"LOAD", form % (number, number, code)])
            calls.append(f"FCALL f{number} 0")
    for number, call in enumerate(calls):
        assert 0 < sum(one.lines for one in gc.get_objects() if type(one) is Chunk) <= 1_000
        assert fed.do(call) == number
