"""What commands and scripts observe follows from the log, not from what a node has done besides."""

from __future__ import annotations

import decimal
import sys

import pytest

from balsadb.lua import Script
from kv.commands.test_memory_usage import restart
from kv.conftest import Fed
from kv.old_batches import LEVELS


@pytest.mark.parametrize("level", LEVELS)
def test_a_script_that_was_only_tried_out_for_prefetching_is_not_known(level):
    fed = Fed(level)
    fed.do("RPUSH key" + " x" * 200)
    restart(fed)
    fed.machine.store.cache_bytes_max = 2**20
    fed.do("LLEN key")
    source = b"return redis.call('LINDEX', KEYS[1], 100)"
    assert fed.machine.cold.of_reads([[b"EVAL", source, b"1", b"key"]])
    assert fed.do([b"EVALSHA", Script(source).sha, b"1", b"key"]).startswith("-NOSCRIPT")


def test_reads_that_ride_along_change_nothing():
    reads = [
        (1, "SRANDMEMBER set 2"),
        (1, "SSCAN set 0"),
        (1, "MEMORY USAGE set"),
        (1, [b"EVAL_RO", b"return redis.call('SMEMBERS', 'set'), math.random()", b"0"]),
        (2, [b"EVAL_RO", b"redis.call('SMEMBERS', 'set') error()", b"0"]),
    ]
    script = (
        b"redis.call('SPOP', 'set') return {math.random(1e6), os.clock() * 5e6, redis.call('TTL', 'set')}"
    )
    results = []
    for riding in reads, []:
        fed = Fed()
        fed.batch("SADD set " + " ".join(map(str, range(300))), "EXPIRE set 100")
        if riding:
            fed.machine.tell_time(50_000)
        replies = fed.batch("SPOP set", "SRANDMEMBER set", [b"EVAL", script, b"0"], reads=riding)
        results.append((replies[-1], fed.machine._space.spent, fed.machine.digest()))
    assert results[0] == results[1]


def test_long_numbers_do_not_depend_on_how_many_digits_python_is_set_to_convert():
    fed, before = Fed(), sys.get_int_max_str_digits()
    sys.set_int_max_str_digits(640)
    try:
        assert len(fed.do("INCRBYFLOAT a " + "3" * 2_000)) == 2_000
        source = b"return {tonumber(('0'):rep(900) .. '21', 3), tostring(tonumber(('1'):rep(900), 3))}"
        assert fed.do([b"EVAL", source, b"0"]) == [7, b"1.844674407371e+19"]
    finally:
        sys.set_int_max_str_digits(before)


def test_mathematics_does_not_depend_on_the_decimal_context_of_an_embedding_program():
    source = b"""return ('%.17g '):rep(8):format(1.5 ^ 0.3, math.exp(709.5), math.log(0.1), math.log10(0.3),
        math.sinh(0.1), math.cosh(0.1), math.tanh(0.1), math.tanh(1e-9))"""
    usual = Fed().do([b"EVAL", source, b"0"])
    assert usual.startswith(b"1.1293469354568555 ")
    with decimal.localcontext(prec=1, rounding=decimal.ROUND_UP, traps=[decimal.FloatOperation]):
        assert Fed().do([b"EVAL", source, b"0"]) == usual


def test_a_library_that_was_loaded_before_the_upgrade_answers_alike_after_a_restart():
    """It names its function after the variable that an error blames, which is another one at level 4."""
    source = b"""#!lua name=blame
    local function name()
        local t = setmetatable({}, {__call = function () local x x() end})
        return select(2, pcall(function () t() end)):match("'(.)'")
    end
    redis.register_function(name(), function () return 1 end)"""
    replies = []
    for restarts in False, True:
        fed = Fed(3)
        assert fed.batch([b"FUNCTION", b"LOAD", source], "FCALL t 0") == [b"blame", 1]
        fed.do(f"RAFT.LEVEL {4}")
        if restarts:
            restart(fed)
        replies.append(fed.batch("FCALL t 0", [b"FUNCTION", b"LOAD", b"REPLACE", source], "FCALL x 0"))
    assert replies[0] == replies[1]
    assert replies[0][1:] == [b"blame", 1]


def test_a_function_that_its_library_does_not_register_again_is_not_found():
    fed = Fed()
    source = b"""#!lua name=moody
    local function name() return 'f' .. math.random(1e9) end
    redis.register_function(name(), function () end)"""
    fed.do([b"FUNCTION", b"LOAD", source])
    [library] = fed.do("FUNCTION LIST")
    assert fed.do([b"FCALL", library[b"functions"][0][b"name"], b"0"]).startswith("-ERR Function not found")


@pytest.mark.parametrize("command", ["SCRIPT LOAD return", "FUNCTION FLUSH"])
def test_scripts_and_libraries_are_out_of_the_reach_of_scripts_only_at_level_4(command):
    argv = [b"EVAL", b"redis.call(unpack(ARGV)) return 1", b"0", *command.encode().split()]
    assert Fed(3).do(argv) == 1
    assert "not allowed from script" in Fed(4).do(argv)
    assert Fed().do(argv) == 1


@pytest.mark.parametrize(
    ("call", "calls"),
    [
        ("'SCRIPT', 'LOAD', 'return ' .. string.rep(' ', 10000)", 25),
        ("'FUNCTION', 'LOAD', 'REPLACE', ARGV[1]", 25),
        ("'FUNCTION', 'RESTORE', ARGV[2], 'REPLACE'", 25),
    ],
)
def test_a_script_pays_for_the_code_that_it_loads_whether_or_not_that_was_compiled_before(call, calls):
    fed, library = Fed(), b"#!lua name=one\nredis.register_function('one', function() return 1 end)"
    fed.do([b"FUNCTION", b"LOAD", library])
    source = f"for i = 1, tonumber(ARGV[3]) do pcall(redis.call, {call}) end return 1".encode()
    argv = [b"EVAL", source, b"0", library, fed.do("FUNCTION DUMP")]
    assert "looked at more than" in fed.do([*argv, b"%d" % calls])
    assert fed.do([*argv, b"%d" % (calls - 1)]) == 1


def test_the_library_of_a_script_that_fails_is_not_loaded(fed):
    library = b"#!lua name=one\nredis.register_function('one', function() return 1 end)"
    load = b"redis.call('FUNCTION', 'LOAD', ARGV[1]) "
    assert fed.do([b"EVAL", load + b"error('no')", b"0", library]).startswith("-ERR")
    assert fed.do("FCALL one 0") == "-ERR Function not found"
    fed.do([b"EVAL", load, b"0", library])
    assert fed.do("FCALL one 0") == 1
