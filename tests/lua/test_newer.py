"""What Redis 7.4 offers and the Redis of a distribution often lacks. The replies are those of 7.4.1."""

from __future__ import annotations

import pytest

from lua.scripts import run


@pytest.mark.parametrize(
    ("source", "reply"),
    [
        (b"return getfenv() == _G", 1),
        (b"local f = function () return x end setfenv(f, {x = 5}) return f()", 5),
        (
            b"local p = newproxy(true) getmetatable(p).__index = function (_, k) return k end return p.abc",
            b"abc",
        ),
        (b"return os.clock() >= 0", 1),
        (b"local f = loadstring('return x') setfenv(f, {x = 9}) return f()", 9),
    ],
)
def test_newer_functions(source, reply):
    assert run(source) == reply


@pytest.mark.parametrize(
    ("source", "text"),
    [
        (b"return os.time()", b"attempt to call field 'time' (a nil value)"),
        (b"return setfenv(1, 2)", b"bad argument #2 to 'setfenv' (table expected, got number)"),
        (b"return newproxy(5)", b"bad argument #1 to 'newproxy' (boolean or proxy expected)"),
        (b"return redis.log(7, 'x')", b"ERR Invalid log level."),
        (b"return [[ a [[ b ]]", b"nesting of [[...]] is deprecated near '['"),
    ],
)
def test_their_errors(source, text):
    assert text in run(source).text
