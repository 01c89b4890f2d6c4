"""FUNCTION and FCALL."""

from __future__ import annotations

import gc
from typing import Any

import hiredis
import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.rdb.payload import seal, write_string
from balsadb.kv.state.scripts import Scripts
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata
from balsadb.lua import Host
from balsadb.lua.runtime.values import Table
from balsadb.protocol.limits import LEGACY, SCRIPTS_MAX
from kv.apply.test_machine_checkpoints import write_all
from kv.commands.test_against_redis import Redis
from kv.conftest import Fed

GET = b"redis.register_function{function_name = 'read', flags = {'no-writes'}, callback = function(keys) " + (
    b"return redis.call('GET', keys[1]) end}"
)
SET = b"redis.register_function('write', function(keys, args) return redis.call('SET', keys[1], args[1]) end)"


def load(fed: Fed, name: bytes, *functions: bytes, replace: bool = False) -> object:
    options = [b"REPLACE"] if replace else []
    text = b"#!lua name=%b\n%b" % (name, b"\n".join(functions))
    return fed.do([b"FUNCTION", b"LOAD", *options, text])


def test_functions_of_a_library_run(fed):
    assert load(fed, b"mine", GET, SET) == b"mine"
    assert fed.do("FCALL write 1 k v") == "+OK"
    assert fed.do("FCALL Read 1 k") == b"v"
    assert fed.do("FCALL_RO read 1 k") == fed.read("FCALL_RO read 1 k") == b"v"
    assert fed.read("FCALL_RO write 1 k v") == (
        "-ERR Can not execute a script with write flag using *_ro command."
    )


def test_a_script_says_that_it_writes_nothing(fed):
    writes = b"return redis.call('SET', 'k', 'v')"
    assert fed.do([b"EVAL", b"#!lua flags=no-writes\n" + writes, b"0"]).startswith("-ERR Write commands")
    assert fed.do([b"EVAL", b"#!lua\n" + writes, b"0"]) == "+OK"
    assert fed.read([b"EVAL_RO", b"#!lua\n" + writes, b"0"]).startswith("-ERR Can not execute a script")


def test_libraries_are_described(fed):
    load(fed, b"mine", GET, SET)
    described = {
        b"library_name": b"mine",
        b"engine": b"LUA",
        b"functions": [
            {b"name": b"read", b"description": None, b"flags": ["+no-writes"]},
            {b"name": b"write", b"description": None, b"flags": []},
        ],
    }
    assert fed.do("FUNCTION LIST") == fed.do("FUNCTION LIST LIBRARYNAME M*") == [described]
    assert fed.do("FUNCTION LIST LIBRARYNAME other*") == []
    code = b"#!lua name=mine\n" + GET + b"\n" + SET
    assert fed.do("FUNCTION LIST WITHCODE") == [described | {b"library_code": code}]
    engines = {b"LUA": {b"libraries_count": 1, b"functions_count": 2}}
    assert fed.do("FUNCTION STATS") == {b"running_script": None, b"engines": engines}
    assert fed.machine.statistics.programs == (0, 1, 2)


def test_names_are_taken_once(fed):
    load(fed, b"mine", GET)
    assert load(fed, b"mine", SET) == "-ERR Library 'mine' already exists"
    assert load(fed, b"other", GET) == "-ERR Function read already exists"
    assert load(fed, b"mine", SET, replace=True) == b"mine"
    assert fed.do("FCALL read 1 k") == "-ERR Function not found"
    assert load(fed, b"other", GET) == b"other"
    assert fed.do("FUNCTION DELETE mine") == "+OK"
    assert fed.do("FUNCTION DELETE mine") == "-ERR Library not found"
    assert fed.do("FLUSHALL") == "+OK"
    assert fed.do("FCALL read 1 k") is None
    assert fed.do("FUNCTION FLUSH") == "+OK"
    assert fed.do("FCALL read 1 k") == "-ERR Function not found"


def test_there_is_a_limit_for_all_together(fed):
    fed.machine.scale_limits(LEGACY)
    comment = b"-- " + b"x" * 120_000
    assert [load(fed, b"mine%d" % i, GET.replace(b"read", b"read%d" % i), comment) for i in range(4)][
        3
    ] == b"mine3"
    refusal = load(fed, b"more", SET, comment)
    assert refusal == (
        "-ERR the cluster keeps 1024 libraries of 524288 bytes together at most; use FUNCTION DELETE"
    )
    assert fed.do("FCALL write 1 k v") == "-ERR Function not found"


def test_they_are_in_checkpoints_and_digests(fed):
    other = Fed()
    for machine in fed, other:
        load(machine, b"mine", SET, GET if machine is fed else b"")
        machine.do("FCALL write 1 k v")
    digest = fed.machine.digest()
    assert digest != other.machine.digest()
    base = MemoryBackend()
    fed.machine.freeze()
    write_all(fed.machine, base)
    again = StateMachine([1, 2, 3], base, decode_metadata(base.data))
    assert again.digest() == digest
    assert again.read([b"FCALL_RO", b"read", b"1", b"k"]) == b"v"


def test_a_transaction_that_is_refused_loads_nothing(fed):
    fed.machine.scale_limits(LEGACY)
    source = b"#!lua name=mine\n" + SET
    large = [b"SET", b"k", b"x" * LEGACY.value_bytes]
    commands: list[list[bytes]] = [[EXEC, b"10"], [b"FUNCTION", b"LOAD", source], *[large] * 9]
    assert fed.batch(*commands)[0].startswith("-EXECABORT")
    assert fed.do("FUNCTION LIST") == []
    assert fed.batch([EXEC, b"2"], [b"FUNCTION", b"LOAD", source], b"FCALL write 1 k v".split()) == [
        [b"mine", "+OK"]
    ]


def test_scripts_ask_for_what_a_node_answers(fed):
    script = b"return {redis.call('PING'), redis.call('ping', 'a'), redis.call('ECHO', 'b')}"
    assert fed.do([b"EVAL", script, b"0"]) == ["+PONG", b"a", b"b"]
    assert fed.do([b"EVAL", b"return redis.call('PING', 'a', 'b')", b"0"]).startswith("-ERR wrong number")


def test_a_script_waits_for_nothing(fed):
    read = b"return redis.call('xread', 'BLOCK', 0, 'STREAMS', 's', '$')"
    assert fed.do([b"EVAL", read, b"0"]).startswith(
        "-ERR xread command is not allowed with BLOCK option from scripts"
    )


@pytest.mark.extra
@pytest.mark.slow
def test_a_script_pays_for_what_its_commands_look_at(fed):
    fed.do("CONFIG.SET script-max-steps 20000000")
    fed.do([b"RPUSH", b"l", *[b"%d" % i for i in range(10_000)]])
    fed.do([b"SET", b"s", bytes(8_000_000)])
    loop = "for i = 1, 1000 do redis.call(%s) end return 'done'"
    for cheap in "'LINDEX', 'l', 5000", "'STRLEN', 's'", "'GETBIT', 's', 9":
        assert fed.do([b"EVAL", (loop % cheap).encode(), b"0"]) == b"done"
    for dear in "'LPOS', 'l', 'x'", "'BITCOUNT', 's'", "'SORT', 'l', 'LIMIT', 0, 1":
        assert "more than 5000000 elements" in fed.do([b"EVAL", (loop % dear).encode(), b"0"])


def test_a_dump_is_restored(fed):
    load(fed, b"mine", GET)
    dump = fed.do("FUNCTION DUMP")
    load(fed, b"other", SET)
    listed = fed.do("FUNCTION LIST")
    assert fed.do([b"FUNCTION", b"RESTORE", dump]) == "-ERR Library mine already exists"
    assert fed.do([b"FUNCTION", b"RESTORE", dump, b"REPLACE"]) == "+OK"
    assert sorted(map(str, fed.do("FUNCTION LIST"))) == sorted(map(str, listed))
    assert fed.do([b"FUNCTION", b"RESTORE", dump, b"FLUSH"]) == "+OK"
    assert fed.do("FUNCTION LIST") == listed[:1]
    for damaged in b"", dump[:-1], dump[1:], dump.replace(b"GET", b"SET"):
        reply = fed.do([b"FUNCTION", b"RESTORE", damaged, b"FLUSH"])
        assert reply == "-ERR DUMP payload version or checksum are wrong"
    assert fed.do([b"FUNCTION", b"RESTORE", seal(b"\0\1a\1b", 9)]) == "-ERR given type is not a function"
    twice = seal(b"".join(b"\xf5" + write_string(b"#!lua name=a\n" + code) for code in (GET, SET)), 10)
    assert fed.do([b"FUNCTION", b"RESTORE", twice, b"REPLACE"]) == "-ERR Library a already exists"
    assert fed.do("FUNCTION LIST") == listed[:1]


class Told(Redis):
    """A real Redis whose replies are read."""

    def __call__(self, *argv: bytes) -> Any:
        reader = hiredis.Reader()
        reader.feed(self.ask([[*argv]]))
        return reader.gets()


@pytest.mark.slow
def test_a_real_redis_and_we_read_each_others_dumps(fed, redis_port):
    told = Told(redis_port)
    told(b"FUNCTION", b"FLUSH")  # other tests share this server
    source = b"#!lua name=mine\n" + GET + b"\n" + b"-- to be packed " * 40 + b"x" * 300
    assert told(b"FUNCTION", b"LOAD", source) == b"mine"
    theirs = told(b"FUNCTION", b"DUMP")
    assert len(theirs) < len(source) - 500
    assert fed.do([b"FUNCTION", b"RESTORE", theirs]) == "+OK"
    assert fed.do("FUNCTION LIST WITHCODE")[0][b"library_code"] == source
    assert told(b"FUNCTION", b"RESTORE", fed.do("FUNCTION DUMP"), b"FLUSH") == b"OK"
    assert source in told(b"FUNCTION", b"LIST", b"WITHCODE")[0]
    told.close()


def test_a_script_that_no_entry_has_room_for_is_not_to_be_tried_again(fed):
    fed.machine.scale_limits(LEGACY)
    fed.do("SET a 1")
    grow = b"redis.call('SET', 'a', 2) local s = ('x'):rep(8e6) for i = 1, %d do redis.call('SET', i, s) end"
    too_large = "-ERR script ended because it would change more than 67108864 bytes; nothing was done"
    assert fed.do([b"EVAL", grow % 9, b"0"]) == too_large
    assert fed.read("GET a") == b"1"
    assert fed.do([b"EVAL", grow % 8, b"0"]) is None


@pytest.mark.slow
@pytest.mark.parametrize("end", [b"return 1", b"error(t)", b"return t", b"while true do end"])
@pytest.mark.parametrize("command", [b"EVAL", b"FUNCTION"])
def test_tables_that_know_themselves_are_gone_after_the_script(fed, command, end):
    fed.do("CONFIG.SET script-max-steps 1000000")
    source = b"local t = {mark = ('x'):rep(100000)} t.t = t " + end
    words = [b"LOAD", b"#!lua name=mine\n" + source] if command == b"FUNCTION" else [source, b"0"]
    fed.do([command, *words])
    assert [found for found in gc.get_objects() if type(found) is Table and b"mark" in found] == []


def test_a_script_that_comes_again_is_not_read_again():
    scripts, host = Scripts(), Host()
    text = b"return 1"
    assert scripts.read(text, host) is scripts.read(text, host) is scripts.add(text, False, host)
    for number in range(SCRIPTS_MAX):  # which push it out, but it is still known by its SHA-1
        scripts.read(b"return %d" % (number + 2), host)
    assert scripts.read(text, host) is scripts.find(scripts.read(text, host).sha, host)


@pytest.mark.slow
def test_all_scripts_of_a_transaction_have_a_limit_together(fed):
    fed.do("CONFIG.SET script-max-steps 2000000")
    work = b"for i = 1, 5 do local s = ('x'):rep(55e5) end return 1"  # 1.7 million steps
    replies = fed.batch([EXEC, b"6"], *[[b"EVAL", work, b"0"]] * 6)[0]
    assert replies[:4] == [1] * 4
    assert all("script ended because it took more than" in reply for reply in replies[4:])
    assert [fed.do([b"EVAL", work, b"0"]) for _ in range(6)] == [1] * 6
