"""FUNCTION and FCALL to a real Redis and to the state machine: the same replies, errors word for word."""

from __future__ import annotations

import pytest

from balsadb.kv.protocol.batch import encode_batch
from balsadb.resp.encode import encode_reply
from kv.conftest import Fed
from lua.test_beside_redis import Redis, comparable

pytestmark = pytest.mark.slow

HEADS = """
x
#!lua
#!lua|
#!lua name=|
#!lua name=a name=b|
#!lua name=a foo|
#!lua name=a-b|
#! name=a|
#!js name=a|
#!LUA NAME='a'|redis.register_function('quoted', function() return 1 end)
"""
"""Libraries; `|` stands for the end of the first line."""
BODIES = """
x x
x = 1
redis.call('GET', 'a')
error('x')
error({err = 'X y'})
local a = nil a()
return redis.foo
return math.pi
setmetatable(_G, {})
redis.x = 1
register()
register(1)
register('f', 1)
register({}, function() end)
register('a-b', function() end)
register('f', function() end, 3)
register('f', function() end) register('f', function() end)
register{}
register{function_name = {}, callback = function() end}
register{function_name = 'f', callback = 1}
register{function_name = 'f'}
register{callback = function() end}
register{function_name = 'f', callback = function() end, foo = 1}
register{function_name = 'f', callback = function() end, flags = 1}
register{function_name = 'f', callback = function() end, flags = {'x'}}
register{function_name = 'f', callback = function() end, description = {}}
register{FUNCTION_NAME = 'f', callback = function() return 5 end, flags = {'NO-WRITES'}, description = 'd'}
"""
"""Libraries that stand behind a right first line."""
FUNCTIONS = """
error('x')
error({err = 'X y'})
local a = nil return a.b
return redis.call('GET')
return redis.call('NOPE')
return redis.pcall('SET', 'a')
return KEYS
x = 1
return x
redis.call('SET', 'l', '1') return redis.call('LPUSH', 'l', 1)
return {keys, args}
return redis.register_function
"""
COMMANDS = """
FCALL f 0
FCALL F 0
FCALL f x
FCALL f -1
FCALL f 2 a
FCALL none x
FCALL f 1.5
FCALL_RO f 0
FCALL_RO quoted 0
FCALL f
FUNCTION LIST LIBRARYNAME B
FUNCTION LIST LIBRARYNAME b WITHCODE
FUNCTION LIST WITHCODE WITHCODE
FUNCTION LIST LIBRARYNAME
FUNCTION LIST x
FUNCTION DELETE
FUNCTION DELETE none
FUNCTION STATS
FUNCTION STATS x
FUNCTION KILL
FUNCTION FLUSH x
FUNCTION FLUSH sync x
FUNCTION RESTORE x
FUNCTION RESTORE x y
FUNCTION RESTORE x FLUSH z
FUNCTION LOAD
FUNCTION LOAD replace
FUNCTION LOAD x y
FUNCTION NONE
FUNCTION
"""


def lines(text: str) -> list[bytes]:
    return text.strip().encode().splitlines()


def commands() -> list[list[bytes]]:
    found = [[b"FUNCTION", b"LOAD", head.replace(b"|", b"\n")] for head in lines(HEADS)]
    for body in lines(BODIES):
        code = b"#!lua name=b\n" + body.replace(b"register", b"redis.register_function")
        found.append([b"FUNCTION", b"LOAD", code])
    found += [line.split() for line in lines(COMMANDS)]
    for body in lines(FUNCTIONS):
        code = b"#!lua name=c\nredis.register_function('c', function(keys, args)\n%b\nend)" % body
        found += [[b"FUNCTION", b"LOAD", b"REPLACE", code], [b"FCALL", b"c", b"1", b"k", b"v"]]
    return found


def test_functions_answer_as_in_redis(fed: Fed, redis_port: int) -> None:
    redis = Redis(redis_port)
    redis.ask(b"FUNCTION", b"FLUSH")
    for argv in commands():
        fed.sequence += 1
        [reply] = fed.apply(encode_batch(1, 1, fed.sequence, [argv])).replies
        assert comparable(encode_reply(reply, resp3=False)) == comparable(redis.ask(*argv)), argv
    redis.close()
