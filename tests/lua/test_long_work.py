"""Work on large values fits into the step budget, and can be suspended all the way."""

from __future__ import annotations

import json
import random
import sys

import pytest

from balsadb.lua import Library, LuaSyntaxError, Script, ScriptError
from balsadb.lua.runtime.limits import SCRIPT_STEPS
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.sorting import merge_sort
from balsadb.protocol.reply import MapReply, SetReply
from cycles import no_cycles
from lua.programs import program
from lua.scripts import Commands, Legacy, run

COUNT = 50_000
WORDS = [b"%d" % (number * 7_919 % COUNT) for number in range(COUNT)]
REPLIES = {b"list": WORDS, b"set": SetReply(WORDS), b"map": MapReply([(word, word) for word in WORDS])}


class Pausing(Commands):
    """Counts the points at which it could suspend a script, since the command `mark`."""

    pauses = 0

    def worked(self, steps: int) -> None:
        self.pauses += 1

    def call(self, words):
        self.pauses = 0
        return REPLIES.get(words[0])


HOLES = "local t = {} for i = 1, 50000 do t[-i] = 1 t[-i] = nil end t.last = 1"
LONG_CALLS = {
    "sort": ("", "table.sort(ARGV)"),
    "concat": ("", "table.concat(ARGV)"),
    "maxn": ("", "table.maxn(ARGV)"),
    "pairs": ("", "for k in pairs(ARGV) do break end"),
    "next": ("", "next(ARGV, 50000)"),
    "pairs of holes": (HOLES, "for k in pairs(t) do end"),
    "next of holes": (HOLES, "next(t)"),
    "json of holes": (HOLES, "cjson.encode(t)"),
    "json of a string": ("local s = ('\\n'):rep(2e6)", "cjson.encode(s)"),
    "json of spaces": ("local s = (' '):rep(2e6) .. 1", "cjson.decode(s)"),
    "messagepack of holes": (HOLES, "cmsgpack.pack(t)"),
    "sha1": ("local s = ('x'):rep(2e7)", "redis.sha1hex(s)"),
    "struct": ("local s = (' '):rep(5e4)", "struct.size(s)"),
    "list in": ("", "redis.call('list')"),
    "set in": ("redis.setresp(3)", "redis.call('set')"),
    "map in": ("redis.setresp(3)", "redis.call('map')"),
    "list out": ("", "return ARGV"),
    "set out": ("", "return {set = ARGV}"),
    "map out": ("", "return {map = ARGV}"),
}


@pytest.mark.slow
@pytest.mark.parametrize(("before", "call"), LONG_CALLS.values(), ids=LONG_CALLS)
def test_a_long_library_call_can_be_suspended(before, call):
    host = Pausing()
    Script(f"{before} redis.call('mark') {call}".encode()).run(host, [], WORDS, SCRIPT_STEPS)
    assert host.pauses >= 10


def test_compiling_and_loading_can_be_suspended():
    compiling, loading = Pausing(), Pausing()
    Script(b"redis.call('x') " * 500, compiling)
    Library(b"#!lua name=a\nfor i = 1, 1e5 do end redis.register_function('f', function () end)", loading)
    assert min(compiling.pauses, loading.pauses) >= 10


@pytest.mark.parametrize("count", [8_193, 40_000])
def test_sorting_in_pieces_is_stable(count):
    draw = random.Random(count)
    for items in [draw.choice([0.0, -0.0, draw.random() - 0.5]) for _ in range(count)], WORDS[:count]:
        assert repr(merge_sort(Run(Commands()), items)) == repr(sorted(items))


@pytest.mark.parametrize("count", [1, 255, 256, 257, 512])
def test_concat_puts_one_separator_between_its_groups(count):
    assert run(b"return table.concat(ARGV, ',')", (), WORDS[:count]) == b",".join(WORDS[:count])


@pytest.mark.slow
@pytest.mark.parametrize(
    "item", [7, -1.25, 'a"b\\\n', {"id": 12, "tags": ["a", None, True]}], ids=lambda item: type(item).__name__
)
def test_20_mb_of_json_fit_into_the_budget(item):
    """Steps grow linearly, so a two-hundredth of each will do."""
    one = len(json.dumps(item, separators=(",", ":"))) + 1
    text = json.dumps([item] * (100_000 // one), separators=(",", ":")).encode()
    assert run(b"return cjson.encode(cjson.decode(ARGV[1]))", (), [text], steps=SCRIPT_STEPS // 200) == text


def test_a_long_string_is_escaped_in_pieces():
    text = b'\\"/\0\n\x7f\xffplain' * 6_000
    source = b"local s = cjson.encode(ARGV[1]) return {s, cjson.decode(s)}"
    assert run(source, (), [text]) == [b'"%b"' % (b'\\\\\\"\\/\\u0000\\n\\u007f\xffplain' * 6_000), text]


@pytest.mark.parametrize(
    "source",
    [
        b"return ('x'):rep(2 ^ 28 + 1)",
        b"return table.concat({s, s, s, s, s}, ('x'):rep(2 ^ 26))",
        b"local t = {} for i = 1, 300 do t[i] = s end return cmsgpack.pack(t)",
        b"return ('x'):rep(257):gsub('x', s)",
    ],
)
def test_a_string_has_a_limit(source):
    with pytest.raises(ScriptError, match="it made a string of more than 268435456 bytes"):
        Script(b"local s = ('x'):rep(2 ^ 20) " + source).run(Commands(), [], [], SCRIPT_STEPS)


@pytest.mark.slow
def test_a_long_source_compiles_from_level_4_on_and_keeps_its_line_numbers():
    function = b"t[#t + 1] = function (a) return a.b + 1 end\n"
    source, limit = b"local t = {}\n" + function * 1_500 + b"t[1000]()", sys.getrecursionlimit()
    assert run(source).text.startswith(b"ERR user_script:1001: attempt to index local 'a'")
    with pytest.raises(LuaSyntaxError, match=r"chunk is too long$"):
        Script(source, Legacy())
    assert run(b"return 1" + b" " * 200_000) == 1
    with pytest.raises(LuaSyntaxError, match="chunk has more than 131072 bytes"):
        Script(b" " * 200_000, Legacy())
    assert sys.getrecursionlimit() == limit


def test_compiling_leaves_no_reference_cycles_for_a_node_to_freeze():
    with no_cycles():
        for seed in range(5):
            Script(program(seed).encode())
