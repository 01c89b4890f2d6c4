"""The JSON commands. redis-py's own tests of them are in `make suites`."""

import dataclasses
import tracemalloc

import pytest

from balsadb.protocol.limits import CURRENT
from balsadb.protocol.reply import decode_reply, encode_reply
from balsadb.resp import encode
from kv.conftest import Fed, words

DOCUMENT = '{"a":[1,2,3],"b":{"a":"é","c":true},"n":1}'


@pytest.mark.parametrize(
    ("command", "reply", "after"),
    [
        ("SET k $..a 0", "+OK", '{"a":0,"b":{"a":0,"c":true},"n":1}'),
        ("SET k $.b.new [] NX", "+OK", '{"a":[1,2,3],"b":{"a":"é","c":true,"new":[]},"n":1}'),
        ("SET k $.n 2 NX", None, DOCUMENT),
        ("SET k $ 2 NX", None, DOCUMENT),
        ("SET k $.x 2 XX", None, DOCUMENT),
        ("SET k $.x.y 2", None, DOCUMENT),
        ("SET k $.a[3] 2", "-ERR array index out of range", DOCUMENT),
        ("SET new $.a 2", "-ERR new objects must be created at the root", DOCUMENT),
        ("SET k $ 1 FPHA FP32", "-ERR FPHA is not supported", DOCUMENT),
        ("MSET k $.* {} k $.a.x 1", "+OK", '{"a":{"x":1},"b":{},"n":{}}'),
        ("MSET k $.n 5 k $.x.y 1", "-ERR Path '$.x.y' does not exist", DOCUMENT),
        ('MERGE k $ {"b":{"a":null,"d":{"e":null}},"a":[0]}', "+OK", '{"a":[0],"b":{"c":true,"d":{}},"n":1}'),
        ("MERGE k $..a null", "+OK", '{"b":{"c":true},"n":1}'),
        ("DEL k $.a[0,2,0]", 2, '{"a":[2],"b":{"a":"é","c":true},"n":1}'),
        ("DEL k $..*", 3, "{}"),
        ("FORGET k", 1, None),
        ("CLEAR k $..*", 3, '{"a":[],"b":{},"n":0}'),
        ("NUMINCRBY k $.a[0,0,1] 0.5", b"[1.5,1.5,2.5]", '{"a":[1.5,2.5,3],"b":{"a":"é","c":true},"n":1}'),
        ("NUMINCRBY k $.b.c 1", b"[null]", DOCUMENT),
        (
            "NUMMULTBY k $.a[*] 1e308",
            "-ERR the result is neither a 64-bit integer nor a finite number",
            DOCUMENT,
        ),
        ("TOGGLE k b.c", b"false", '{"a":[1,2,3],"b":{"a":"é","c":false},"n":1}'),
        ('STRAPPEND k $..a "x"', [None, 3], '{"a":[1,2,3],"b":{"a":"éx","c":true},"n":1}'),
        ("ARRINSERT k a -1 7 8", 5, '{"a":[1,2,7,8,3],"b":{"a":"é","c":true},"n":1}'),
        ("ARRINSERT k a 4 7", "-ERR index out of bounds", DOCUMENT),
        ("ARRPOP k $.a -99", [b"1"], '{"a":[2,3],"b":{"a":"é","c":true},"n":1}'),
        ("ARRTRIM k a 1 1", 1, '{"a":[2],"b":{"a":"é","c":true},"n":1}'),
        (
            "ARRAPPEND k n 1",
            "-WRONGTYPE wrong type of path value - expected an array but found integer",
            DOCUMENT,
        ),
        ("ARRINDEX k $.a true", [-1], DOCUMENT),
        ("GET k n b.c", b'{"n":1,"b.c":true}', DOCUMENT),
        ("GET k n $.x", b'{"n":[1],"$.x":[]}', DOCUMENT),
        ("GET k INDENT > NEWLINE | SPACE _ $.b", '[|>{|>>"a":_"é",|>>"c":_true|>}|]'.encode(), DOCUMENT),
        ("MGET k none n", [b"1", None], DOCUMENT),
        ("RESP k b", ["+{", b"a", "é".encode(), b"c", "+true"], DOCUMENT),
        ("DEBUG MEMORY k a", 7, DOCUMENT),
    ],
)
def test_a_command_gives_its_reply_and_keeps_the_ttl(fed, command, reply, after):
    fed.batch(f"JSON.SET k $ {DOCUMENT}", "PEXPIREAT k 9000000")
    assert fed.do(f"JSON.{command}") == reply
    assert fed.read("JSON.GET k") == (after and after.encode())
    assert fed.read("PEXPIRETIME k") == (9_000_000 if after else -2)


def test_a_document_is_a_type_like_the_others(fed):
    fed.batch(f"JSON.SET k $ {DOCUMENT}", "SET s 1", "COPY k copy", "RENAME copy moved", "JSON.DEL k n")
    assert fed.do([b"RESTORE", b"restored", b"0", fed.read("DUMP moved")]) == "+OK"
    assert fed.read("JSON.MGET moved restored s .") == [DOCUMENT.encode(), DOCUMENT.encode(), None]
    assert fed.read("SCAN 0 TYPE ReJSON-RL")[1] == [b"k", b"moved", b"restored"]
    assert fed.machine.statistics.keys_by_type["ReJSON-RL"] == 3
    for command in "GET k", "HGETALL k", "SORT k", "JSON.SET s $ 1", "JSON.GET s":
        assert fed.do(command).startswith("-WRONGTYPE")


def test_a_document_cannot_outgrow_its_limits(fed):
    fed.machine.scale_limits(dataclasses.replace(CURRENT, value_bytes=1_000))
    deep = "[" * 100 + "]" * 100
    fed.do(f"JSON.SET k $ {deep}")
    assert "128 levels" in fed.do(f"JSON.SET k ${'[0]' * 29} {deep}")
    assert "1000 bytes" in fed.do(f'JSON.ARRAPPEND k $..* "{"x" * 10}"')
    assert fed.read("JSON.GET k") == deep.encode()


def test_each_protocol_gets_its_shape_also_from_a_session(fed):
    fed.do("JSON.SET k $ 1")
    reply = fed.machine.read(words("JSON.TYPE k"))
    assert decode_reply(encode_reply(reply)) == reply
    shapes = [encode.encode_reply(reply, resp3) for resp3 in (False, True)]
    assert shapes == [b"$7\r\ninteger\r\n", b"*1\r\n$7\r\ninteger\r\n"]
    assert fed.do([b"EVAL", b"return redis.call('JSON.NUMINCRBY', 'k', '$', 2)", b"0"]) == b"[3]"


def test_the_content_enters_the_running_checksum():
    machines = Fed(), Fed()
    for number, one in enumerate(machines):
        one.do(f"JSON.SET k $ {number}")
    assert machines[0].machine.checksum != machines[1].machine.checksum


def test_an_older_level_knows_nothing_of_documents(fed):
    fed.do("JSON.SET k $ 1")
    older = Fed(4)
    assert older.do([b"RESTORE", b"k", b"0", fed.read("DUMP k")]) == "-ERR Bad data format"
    for rule in b"+@json", b"+@search", b"+json.get", b"+json.debug|memory":
        assert older.machine.users.change(b"u", [rule], b"salt", 1, 4) is not None
        assert fed.machine.users.change(b"u", [rule], b"salt", 1) is None
    older.do("HSET h f v")
    assert len(older.machine.databases.kinds[0]) == 6


@pytest.mark.parametrize(
    ("path", "value"),
    [("$[*]." + "n" * 8_000, "1"), ("$[*].n", "[" + "1e15," * 150 + "1]")],
    ids=["name", "numbers"],
)
def test_a_short_command_that_would_make_a_huge_document_is_refused_before_it_is_built(fed, path, value):
    fed.machine.scale_limits(dataclasses.replace(CURRENT, value_bytes=2**20))
    fed.do("JSON.SET d $ [" + "{}," * 2_500 + "{}]")
    tracemalloc.start()
    try:
        assert "may have 1048576 bytes" in fed.do(f"JSON.SET d {path} {value}")
        assert tracemalloc.get_traced_memory()[1] < 4 * 2**20
    finally:
        tracemalloc.stop()
