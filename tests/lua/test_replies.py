"""Replies of commands become values of Lua and back, in RESP2 and after `redis.setresp(3)`."""

from __future__ import annotations

import pytest

from balsadb.lua import Script
from balsadb.protocol.reply import (
    ErrorReply,
    MapReply,
    NullArray,
    Pairs,
    Reply,
    SetReply,
    Status,
    Verbatim,
)
from lua.scripts import Commands, run

SHOW = b"""
local function show(v)
  if type(v) ~= "table" then return type(v) .. ":" .. tostring(v) end
  local r = {}
  for k, x in pairs(v) do r[#r + 1] = tostring(k) .. "=" .. show(x) end
  return "{" .. table.concat(r, ",") .. "}"
end
"""


@pytest.mark.parametrize(
    ("reply", "in_resp2", "in_resp3"),
    [
        (b"x", b"string:x", b"string:x"),
        (5, b"number:5", b"number:5"),
        (None, b"boolean:false", b"nil:nil"),
        (NullArray(), b"boolean:false", b"nil:nil"),
        (True, b"number:1", b"boolean:true"),
        (2.5, b"string:2.5", b"{double=number:2.5}"),
        (Status(b"OK"), b"{ok=string:OK}", b"{ok=string:OK}"),
        ([b"a", None, 3], b"{1=string:a,2=boolean:false,3=number:3}", b"{1=string:a,3=number:3}"),
        (MapReply([(b"k", 1)]), b"{1=string:k,2=number:1}", b"{map={k=number:1}}"),
        (SetReply([b"m"]), b"{1=string:m}", b"{set={m=boolean:true}}"),
        (Pairs([(b"m", 1.5)]), b"{1=string:m,2=string:1.5}", b"{1={1=string:m,2={double=number:1.5}}}"),
        (Verbatim(b"t"), b"string:t", b"{verbatim_string={string=string:t,format=string:txt}}"),
    ],
)
def test_replies_of_commands(reply: Reply, in_resp2, in_resp3):
    source = SHOW + b"return show(redis.call('X'))"
    assert run(source, call=lambda _: reply) == in_resp2
    assert run(b"redis.setresp(3) " + source, call=lambda _: reply) == in_resp3


@pytest.mark.parametrize(
    ("source", "reply"),
    [
        (b"return {map = {a = 1}}", MapReply([(b"a", 1)])),
        (b"return {set = {a = true}}", SetReply([b"a"])),
        (b"return {double = 2.5}", 2.5),
        (b"return {ok = 'fine'}", Status(b"fine")),
        (b"return {err = 'ERR no'}", ErrorReply(b"ERR no")),
        (b"return {verbatim_string = {format = 'txt', string = 'x'}}", Verbatim(b"x")),
        (b"return {1, 2, nil, 4}", [1, 2]),
        (b"return {true, false, 3.9}", [1, None, 3]),
        (b"redis.setresp(3) return {true, false}", [True, False]),
    ],
)
def test_what_a_script_returns(source, reply):
    assert run(source) == reply


def test_a_command_gets_numbers_as_redis_writes_them():
    seen: list[list[bytes]] = []
    Script(b"redis.call('X', 1, 1.5, 1e20, 0.1, 2 ^ 62, 1700000000.123456)").run(
        Commands(seen.append), [], []
    )
    assert seen == [[b"X", b"1", b"1.5", b"1e+20", b"0.1", b"4611686018427387904", b"1700000000.123456"]]


def test_an_error_of_a_command_ends_the_script_unless_it_is_caught():
    refuse = lambda _: ErrorReply(b"WRONGTYPE no")  # noqa: E731
    assert run(b"redis.call('X')", call=refuse).text.startswith(b"WRONGTYPE no script: ")
    assert run(b"return redis.pcall('X').err", call=refuse) == b"WRONGTYPE no"
    assert run(b"return select(2, pcall(redis.call, 'X'))", call=refuse) == b"WRONGTYPE no"


def test_the_log_and_the_question_of_rights_go_to_the_caller():
    lines: list[tuple[int, bytes]] = []
    run(b"redis.log(redis.LOG_WARNING, 'a', 5)", log=lambda level, text: lines.append((level, text)))
    assert lines == [(3, b"a 5")]
    assert run(b"return {redis.acl_check_cmd('GET', 'k')}", may=lambda argv: argv == [b"GET", b"k"]) == [1]
    assert b"Invalid command passed" in run(b"return redis.acl_check_cmd('X')", may=lambda _: None).text


def test_flags_stand_in_the_first_line():
    assert Script(b"return 1").flags is None
    assert Script(b"#!lua flags=no-writes,allow-stale\nreturn 1").flags == {b"no-writes", b"allow-stale"}
    assert run(b"#!lua flags=x\n") == ErrorReply(b"ERR Unexpected flag in script shebang: x")
    assert run(b"#!py\n") == ErrorReply(b"ERR Unexpected engine in script shebang: #!py")


def test_a_whole_score_reaches_a_script_without_an_exponent():
    assert run(b"return redis.call('ZSCORE')", call=lambda _: 1.7e9) == b"1700000000"
