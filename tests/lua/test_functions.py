"""Libraries of functions."""

from __future__ import annotations

import sys

import pytest

from balsadb.lua import Library, LuaSyntaxError, ScriptError
from balsadb.lua.runtime.support import NAMESPACE
from lua.scripts import Commands, Legacy

HEAD = b"#!lua name=mine\n"


def library(body: bytes) -> Library:
    return Library(HEAD + body)


def call(body: bytes, keys: list[bytes] | None = None, arguments: list[bytes] | None = None) -> object:
    return library(body).functions[b"f"].run(Commands(), keys or [], arguments or [])


def test_a_function_gets_keys_and_arguments():
    body = b"redis.register_function('f', function (keys, args) return {keys[1], args[2], #args} end)"
    assert call(body, [b"k"], [b"a", b"b"]) == [b"k", b"b", 2]


def test_a_library_says_what_it_offers():
    found = library(
        b"redis.register_function{function_name = 'f', callback = function () end, flags = {'no-writes'},"
        b" description = 'Does nothing'} redis.register_function('g', function () end)"
    )
    assert found.kept.name == b"mine"
    assert found.kept.functions == ((b"f", b"Does nothing", (b"no-writes",)), (b"g", None, ()))


def test_what_a_function_leaves_around_it_is_gone_after_the_call():
    found = library(b"local n = 0 redis.register_function('f', function () n = n + 1 return n end)")
    assert [found.functions[b"f"].run(Commands(), [], []) for _ in range(3)] == [1, 1, 1]


def test_an_error_names_the_function_and_its_line():
    with pytest.raises(ScriptError) as error:
        call(b"redis.register_function('f', function ()\n  error('no')\nend)")
    assert error.value.text == b"ERR user_function:3: no script: f, on @user_function:3."


@pytest.mark.parametrize(
    ("source", "text"),
    [
        (b"", "ERR Missing library metadata"),
        (b"#!lua name=x", "ERR Invalid library metadata"),
        (b"#!lua\n", "ERR Library name was not given"),
        (b"#!js name=x\n", "ERR Engine 'js' not found"),
        (b"#!lua name=a-b\n", "ERR Library names can only contain"),
        (b"#!lua name=x y=z\n", "ERR Invalid metadata value given: y=z"),
        (HEAD, "ERR No functions registered"),
        (HEAD + b"x =", "ERR Error compiling function: user_function:2: unexpected symbol near '<eof>'"),
        (HEAD + b"redis.call('PING')", "nonexistent global variable 'call'"),
        (HEAD + b"local function f() redis.call('PING') end f()", "can't run commands while it loads"),
        (HEAD + b"for i = 1, 0 / 0 do end", "ERR No functions registered"),
        (HEAD + b"local x = math.pi", "nonexistent global variable 'math'"),
        (HEAD + b"redis.register_function('f')", "only applicable to Lua table"),
        (
            HEAD + b"redis.register_function('f', 1)",
            "second argument to redis.register_function must be a function",
        ),
        (HEAD + b"while true do end", "ERR FUNCTION LOAD timeout: the library took more than 4000000 steps"),
    ],
)
def test_a_library_that_is_none_is_refused_in_the_words_of_redis(source, text):
    with pytest.raises(LuaSyntaxError) as error:
        Library(source)
    assert text in error.value.text.decode()


def test_a_mistake_of_the_interpreter_refuses_a_library_in_a_legacy_run_only(monkeypatch):
    monkeypatch.setitem(NAMESPACE, "counted", lambda *_: {}[1])
    with pytest.raises(LuaSyntaxError, match="the interpreter has failed with KeyError"):
        Library(HEAD + b"for i = 1, 2 do end", Legacy())
    with pytest.raises(KeyError):
        library(b"for i = 1, 2 do end")


def test_a_library_that_recurses_while_it_loads_leaves_python_as_it_was():
    before = sys.getrecursionlimit()
    with pytest.raises(LuaSyntaxError, match="No functions registered"):
        library(b"local function f(n) if n > 0 then f(n - 1) end end f(500)")
    assert sys.getrecursionlimit() == before
