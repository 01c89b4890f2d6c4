"""DUMP and RESTORE: payloads of several versions of Redis, damaged ones, and the way there and back."""

from __future__ import annotations

import random

import pytest
from redis import Redis

from balsadb.kv.rdb.checksum import checksum
from balsadb.kv.rdb.payload import seal, unseal
from balsadb.protocol.reply import Pairs
from balsadb.util.doubles import shortest
from kv.conftest import Fed
from kv.dumped import LATER, LATER_FUNCTIONS, PAYLOADS, STREAM, STREAM_OF_5, TEMPLATED, TEMPLATED_FIELDS

MAKING = [
    "SET k hello",
    "SET k -12345",
    "RPUSH k a 1 -1 -3000 70000 5000000000 " + "x" * 5_000,
    "RPUSH k " + " ".join(map(str, range(3_000))),
    "SADD k 1 2 70000",
    "SADD k a b c 4",
    "SADD k " + " ".join(f"m{number}" for number in range(600)),
    "ZADD k 1 a 2.5 b -inf c inf d 1e10 e",
    "ZADD k " + " ".join(f"{number / 2} m{number}" for number in range(200)),
    "HSET k a 1 b two",
    "HSET k " + " ".join(f"f{number} v{number}" for number in range(600)),
]
READING = {
    b"string": "GET k",
    b"list": "LRANGE k 0 -1",
    b"set": "SORT_RO k ALPHA",
    b"zset": "ZRANGE k 0 -1 WITHSCORES",
    b"hash": "HGETALL k",
}


def read(fed, command: str):
    """Return what a client of RESP2 gets, maps as such."""
    reply = fed.read(command)
    if isinstance(reply, Pairs):
        return [word for member, score in reply.pairs for word in (member, shortest(score))]
    return reply


def restore(fed, payload: bytes, *options: bytes):
    return fed.do([b"RESTORE", b"k", b"0", payload, *options])


@pytest.mark.parametrize("name", PAYLOADS)
def test_payloads_of_redis_are_read(fed, name):
    payload, reading, expected = PAYLOADS[name]
    assert restore(fed, bytes.fromhex(payload)) == "+OK"
    assert read(fed, reading) == expected
    again = fed.read("DUMP k")
    assert restore(fed, again, b"REPLACE") == "+OK"
    assert read(fed, reading) == expected
    assert fed.read("DUMP k") == again


@pytest.mark.parametrize("name", LATER)
def test_payloads_of_redis_8_and_valkey_9_are_read_from_level_4_on(name):
    fed = Fed(3)
    text, reading, expected = LATER[name]
    payload = bytes.fromhex(text)
    assert restore(fed, payload) == "-ERR DUMP payload version or checksum are wrong"
    if "stream" in name or name == "Valkey 9.1 hash with deadlines":  # forms that Redis 7.4 lacks
        assert restore(fed, seal(unseal(payload), 12)) == "-ERR Bad data format"
    fed.do(f"RAFT.LEVEL {4}")
    assert restore(fed, payload) == "+OK"
    assert read(fed, reading) == expected
    assert restore(fed, fed.read("DUMP k"), b"REPLACE") == "+OK"
    assert read(fed, reading) == expected


@pytest.mark.parametrize("name", LATER_FUNCTIONS)
def test_so_are_their_functions(name):
    fed = Fed(3)
    command = [b"FUNCTION", b"RESTORE", bytes.fromhex(LATER_FUNCTIONS[name])]
    assert fed.do(command) == "-ERR DUMP payload version or checksum are wrong"
    fed.do(f"RAFT.LEVEL {4}")
    assert (fed.do(command), fed.do("FCALL f 0")) == ("+OK", 7)


def test_a_type_means_what_the_version_says(fed):
    for name, other in (("Valkey 9.1", 12), ("Redis 8.8", 80)):
        body = unseal(bytes.fromhex(LATER[f"{name} hash with deadlines"][0]))
        assert restore(fed, seal(body, other)) == "-ERR Bad data format"
    for later in (16, 79, 82):
        assert restore(fed, seal(b"\0\1v", later)) == "-ERR DUMP payload version or checksum are wrong"


@pytest.mark.parametrize("version", [15, 81])
def test_the_versions_of_redis_8_10_and_valkey_9_2_need_level_5(fed, version):
    payload = seal(b"\0\1v", version)
    assert restore(fed, payload) == "+OK"
    assert restore(Fed(4), payload) == "-ERR DUMP payload version or checksum are wrong"


@pytest.mark.parametrize("body", TEMPLATED)
def test_a_hash_with_a_template_needs_level_5(fed, body):
    assert restore(Fed(4), seal(body, 14)) == restore(fed, seal(body, 81)) == "-ERR Bad data format"
    for damaged in *(body[:size] for size in range(len(body))), body + b"\1x", body[:1] + b"\2" + body[2:]:
        assert restore(fed, seal(damaged, 15)) == "-ERR Bad data format"
    assert restore(fed, seal(body, 15)) == "+OK"
    assert fed.read("HGETALL k") == TEMPLATED_FIELDS


@pytest.mark.parametrize(
    ("body", "reading", "expected"),
    [
        (b"\x09\x09\x01\x01f\x01\x02v..\xff", "HGET k f", b"v"),  # a zipmap with two unused bytes
        (b"\xf3\x01kmet\x02\x05\x00" + b"\x00\x01v", "GET k", b"v"),  # a module's number before the type
    ],
)
def test_zipmaps_and_key_metadata_are_read_from_level_4_on(body, reading, expected):
    fed = Fed(3)
    assert restore(fed, seal(body, 12)) == "-ERR Bad data format"
    fed.do(f"RAFT.LEVEL {4}")
    assert (restore(fed, seal(body, 12)), read(fed, reading)) == ("+OK", expected)


def test_a_stream_comes_with_its_groups(fed):
    assert restore(fed, bytes.fromhex(STREAM)) == "+OK"
    for _ in range(2):
        assert fed.read("XRANGE k - +") == [[b"1-1", [b"a", b"1", b"b", b"2"]], [b"5-0", [b"c", b"5"]]]
        assert fed.read("XPENDING k g") == [1, b"1-1", b"1-1", [[b"bob", b"1"]]]
        assert fed.do("XREADGROUP GROUP g al NOACK STREAMS k >").pairs == [(b"k", [[b"5-0", [b"c", b"5"]]])]
        assert fed.do("XADD k 1-3 a b").startswith("-ERR The ID specified in XADD is equal or smaller")
        assert fed.do("XGROUP SETID k g 1-1") == "+OK"
        assert restore(fed, fed.read("DUMP k"), b"REPLACE") == "+OK"


def test_what_groups_have_read_is_worked_out_where_an_old_format_does_not_say_it(fed):
    assert restore(fed, bytes.fromhex(STREAM_OF_5)) == "+OK"
    described = fed.read("XINFO STREAM k FULL")
    counted = [(group[b"entries-read"], group[b"lag"]) for group in described[b"groups"]]
    assert (described[b"entries-added"], counted) == (2, [(1, 1), (0, 2)])


def test_a_damaged_payload_changes_nothing(fed):
    fed.do("SET k v")
    payload = bytearray.fromhex(PAYLOADS["7.4 list"][0])
    for at in range(len(payload)):
        payload[at] ^= 1
        refusal = restore(fed, bytes(payload), b"REPLACE")
        assert refusal == "-ERR DUMP payload version or checksum are wrong"
        payload[at] ^= 1
    assert fed.read("GET k") == b"v"


@pytest.mark.slow
@pytest.mark.parametrize("payload", [*(text for text, _, _ in PAYLOADS.values()), STREAM])
def test_nonsense_with_a_right_checksum_is_refused_or_is_a_value(fed, payload):
    chance = random.Random(payload)
    body = bytes.fromhex(payload)[:-10]
    for _ in range(300):
        spoilt = bytearray(body)
        for _ in range(chance.randint(1, 3)):
            spoilt[chance.randrange(len(spoilt))] = chance.choice((0, 1, 0x7F, 0x80, 0xC3, 0xFF))
        if chance.random() < 0.2:
            del spoilt[chance.randrange(len(spoilt))]
        reply = restore(fed, seal(bytes(spoilt), 12), b"REPLACE")
        assert reply in ("+OK", "-ERR Bad data format") or "would have to look at" in reply
        if reply == "+OK":
            fed.machine.digest()  # it can be encoded
            assert restore(fed, fed.read("DUMP k"), b"REPLACE") == "+OK"


def test_options(fed):
    payload = bytes.fromhex(PAYLOADS["integer"][0])
    fed.do("SET k v")
    assert restore(fed, payload) == "-BUSYKEY Target key name already exists."
    assert fed.do([b"RESTORE", b"k", b"-1", payload, b"REPLACE"]) == "-ERR Invalid TTL value, must be >= 0"
    assert restore(fed, payload, b"REPLACE", b"IDLETIME", b"-1").startswith("-ERR Invalid IDLETIME")
    assert restore(fed, payload, b"REPLACE", b"FREQ", b"256").startswith("-ERR Invalid FREQ")
    assert restore(fed, payload, b"REPLACE", b"FREQ", b"1", b"IDLETIME", b"1") == "-ERR syntax error"
    assert fed.do([b"RESTORE", b"k", b"60000", payload, b"REPLACE", b"IDLETIME", b"1"]) == "+OK"
    assert fed.read("PTTL k") == 60_000
    assert fed.do([b"RESTORE", b"k", b"4000000000000", payload, b"REPLACE", b"ABSTTL"]) == "+OK"
    assert fed.read("PEXPIRETIME k") == 4_000_000_000_000
    assert fed.do([b"RESTORE", b"k", b"1", payload, b"REPLACE", b"ABSTTL"]) == "+OK"
    assert fed.read("EXISTS k") == 0


@pytest.mark.parametrize("size", [0, 1, 8, 63, 64, 65, 1_793, 5_000, 131_073])
def test_the_checksum_of_long_data_is_that_of_the_polynomial(size):
    data = random.Random(size).randbytes(size)
    expected = 0
    for byte in data:
        expected ^= byte
        for _ in range(8):
            expected = expected >> 1 ^ (0x95AC9329AC4BC9B5 if expected & 1 else 0)
    assert checksum(data) == expected
    assert checksum(memoryview(data)[size // 3 :], checksum(data[: size // 3])) == expected
    assert checksum(b"123456789") == 0xE9C6D914C4B8D9CA


def test_values_go_to_a_real_redis_and_come_from_there(fed, redis_port):
    with Redis(port=redis_port, protocol=2) as redis:
        for line in MAKING:
            redis.delete("k")
            redis.execute_command(*line.split())
            reading = READING[redis.type("k")]
            assert restore(fed, redis.dump("k"), b"REPLACE") == "+OK"
            expected = (
                redis.hgetall("k") if reading == "HGETALL k" else redis.execute_command(*reading.split())
            )
            assert read(fed, reading) == expected
            assert redis.restore("back", 0, fed.read("DUMP k"), replace=True)
            assert redis.object("encoding", "back") == redis.object("encoding", "k")
            redis.rename("back", "k")
            assert restore(fed, redis.dump("k"), b"REPLACE") == "+OK"
            assert read(fed, reading) == expected
