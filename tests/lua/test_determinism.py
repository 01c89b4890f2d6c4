"""The same script gives the same reply after the same number of steps, whatever Python runs it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from lua.scripts import run

DIGEST = """
import hashlib, sys
sys.path[:0] = {paths}
from balsadb.lua import Script, ScriptError
from lua.programs import program
from lua.scripts import Commands, few_commands
digest = hashlib.sha256()
for seed in range(100):
    script = Script(program(seed).encode("latin-1"))
    spent = []
    def call(argv):
        spent.append(argv)
        return few_commands(argv)
    for steps in 4_000_000, 3_000:
        try:
            reply = script.run(Commands(call, seed), [], [], steps)
        except ScriptError as error:
            reply = error.text
        digest.update(repr((reply, spent)).encode())
print(digest.hexdigest())
"""


def digest(hash_seed: str) -> str:
    tests = Path(__file__).parents[1]
    code = DIGEST.format(paths=[str(tests), str(tests.parent / "src")])
    environment = os.environ | {"PYTHONHASHSEED": hash_seed}
    done = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True
    )
    return done.stdout


@pytest.mark.long
def test_replies_and_steps_are_the_same_under_every_hash_seed():
    """With few steps most programs end somewhere in the middle: at the same place, or the digest differs."""
    assert digest("0") == digest("1") == digest("4711")


def test_pairs_goes_from_1_to_the_length_and_then_as_keys_came_in():
    keys = b"local r = {} for k in pairs(t) do r[#r + 1] = tostring(k) end return table.concat(r, ' ')"
    assert run(b"local t = {z = 1, 10, 20, a = 2, [4] = 3} " + keys) == b"1 2 z a 4"
    assert run(b"local t = {} t.b = 1 t[2] = 1 t[1] = 1 t.a = 1 t[3] = 1 " + keys) == b"1 2 3 b a"
    assert run(b"local t = {a = nil, b = 2, c = 1, c = nil} t.a = 1 t.c = 1 " + keys) == b"b a c"
    assert run(b"local t = {a = 1, b = 2} t.a = nil t.c = 3 t.a = 4 " + keys) == b"a b c"


def test_addresses_are_numbered():
    assert run(b"local t = {} return {tostring(t), tostring({}), tostring(t), tostring(type)}") == [
        b"table: 0x000000000001",
        b"table: 0x000000000002",
        b"table: 0x000000000001",
        b"function: 0x000000000003",
    ]


def test_random_numbers_follow_the_seed():
    source = b"return {math.random(1000), math.random(1000), math.random(1000)}"
    seven = run(source, seed=7)
    assert run(source, seed=7) == seven != run(source, seed=8)
    assert run(b"math.randomseed(7) " + source) == seven


def test_the_clock_goes_with_the_steps():
    source = (
        b"local start = os.clock() for i = 1, 1000 do local x = i * 2 end return tostring(os.clock() - start)"
    )
    assert float(run(source)) > 0
    assert run(source) == run(source)


def test_what_is_no_number_is_packed_alike_whatever_its_sign():
    assert len(set(run(b"local n = 1/0 - 1/0 return {struct.pack('d', n), struct.pack('d', -n)}"))) == 1
