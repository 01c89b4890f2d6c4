"""`script-max-memory` bounds what a script allocates and writes at level 5, and what it holds at level 6."""

from __future__ import annotations

import tracemalloc

import pytest

from balsadb.lua.runtime import run
from kv.conftest import Fed

LIMIT = 1024 * 1024
ENDED = f"-ERR script ended because it allocated more than {LIMIT} bytes; nothing was done"
START = "local t, n, s = {}, 0, ('x'):rep(1000) while true do n = n + 1 "


@pytest.fixture(params=[pytest.param(5, marks=pytest.mark.extra), 6])
def fed(request) -> Fed:
    fed = Fed(request.param)
    assert fed.do("CONFIG.SET script-max-memory 1mb script-max-steps 2000000") == "+OK"
    return fed


def peak_of(fed: Fed, source: str) -> tuple[str, int]:
    """Run a script, and return its reply and the most memory that it took."""
    sha = fed.do([b"SCRIPT", b"LOAD", source.encode()])
    tracemalloc.start()
    try:
        return fed.do([b"EVALSHA", sha, b"0"]), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.extra
@pytest.mark.parametrize(
    "body",
    [
        "t[n] = n",
        "t['key' .. n] = 'value' .. n",
        "t = {t}",
        "table.insert(t, n)",
        "rawset(t, n, n)",
        "t[n] = s .. n",
        "s = s .. s",
        "t[n] = s:gmatch('x')",
        "t[n] = select(2, pcall(assert, false, s))",
        "local u = t t = function () return u end",
        "t[n] = coroutine.wrap(function () coroutine.yield() end) t[n]()",
        "t[n] = cjson.decode('[[1], {\"a\": 2}]')",
        "t[n] = cmsgpack.unpack('\\146\\145\\1\\144')",
        "t[n] = redis.call('MGET', 'a', 'b')",
        "redis.call('SET', n, 'a')",
        "redis.call('SET', n, s, 'EX', 100)",
        "redis.call('HSET', n, 'a', 'b')",
        "redis.call('ZADD', n, 1, 'b')",
        "redis.call('XADD', n, '*', 'a', 'b')",
        "redis.call('SADD', 'k', n)",
        "redis.call('ZADD', 'k', n, n)",
        "redis.call('RPUSH', 'k', n, n + 1, n + 2, n + 3)",
        "redis.call('XADD', 'k', '*', 'a' .. n, n, 'b' .. n, n, 'c' .. n, n, 'd' .. n, n)",
        "redis.call('SADD', 's', n % 500) redis.call('ZUNIONSTORE', n, 1, 's')",
        "redis.call('PUBLISH', 'c', 'm')",
        "pcall(function () while true do t = {t} end end)",
    ],
)
def test_an_endless_script_ends_near_the_limit(fed, body):
    reply, peak = peak_of(fed, f"{START}{body} end")
    assert reply.startswith(ENDED)
    assert peak < 1.5 * LIMIT
    assert fed.do("DBSIZE") == 0


def test_keyspace_notifications_count_too(fed):
    assert fed.do("CONFIG.SET notify-keyspace-events KEA") == "+OK"
    reply, peak = peak_of(fed, f"{START}redis.call('INCR', 'n') end")
    assert reply.startswith(ENDED)
    assert peak < 1.5 * LIMIT


@pytest.mark.patches
def test_a_concatenation_of_many_strings_is_refused_before_it_is_built(fed, monkeypatch):
    monkeypatch.setattr(run, "STRING_BYTES_MAX", LIMIT)
    reply, peak = peak_of(fed, "local s = ('x'):rep(5e5) return s" + " .. s" * 20)
    assert "made a string of more than" in reply
    assert peak < LIMIT


@pytest.mark.parametrize(
    "body", ["t[1] = i", "t.a = 'key' .. i", "s:find('y', 1, true)", "redis.call('MGET', 'a')"]
)
def test_work_that_keeps_no_memory_does_not_count(fed, body):
    source = f"local t, s = {{}}, ('x'):rep(500) for i = 1, 10000 do {body} end return 1"
    assert fed.do([b"EVAL", source.encode(), b"0"]) == 1


@pytest.mark.parametrize("fed", [5], indirect=True)
def test_the_count_is_a_replicated_format(fed):
    """A string of 1,000 bytes, two tables with three elements, a function, an upvalue and a written key."""
    source = (
        b"local s, t = ('x'):rep(1000), {1, {}} t.f = function () return t end redis.call('SET', 'k', 'v') "
        b"return #('x'):rep(ARGV[1])"
    )
    left = LIMIT - (1_000 + 2 * 128 + 3 * 160 + 384 + 160 + 322)
    assert fed.do([b"EVAL", source, b"0", b"%d" % left]) == left
    assert fed.do([b"EVAL", source, b"0", b"%d" % (left + 1)]).startswith(ENDED)


def test_functions_and_reads_have_the_limit_too(fed):
    body = b"return #('x'):rep(2e6)"
    fed.do([b"FUNCTION", b"LOAD", b"#!lua name=a\nredis.register_function('f', function () %b end)" % body])
    assert fed.do("FCALL f 0").startswith(ENDED)
    assert fed.read([b"EVAL_RO", body, b"0"]).startswith(ENDED)


def test_level_4_has_neither_the_setting_nor_the_limit():
    fed, script = Fed(4), [b"EVAL", b"return #('x'):rep(2e6)", b"0"]
    assert fed.do("CONFIG.SET script-max-memory 1mb") == "-ERR syntax error"
    fed.machine.state.settings.script_memory, default = LIMIT, fed.machine.state.settings.script_memory
    try:
        assert fed.do(script) == 2_000_000
        assert fed.batch("RAFT.LEVEL 5", script)[1].startswith(ENDED)
    finally:
        fed.machine.state.settings.script_memory = default
