"""The limits that keep a command within a node's memory from feature level 8 on."""

import dataclasses
import tracemalloc

import pytest

from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.state import scattered_changes
from balsadb.protocol.limits import CURRENT
from kv.conftest import Fed

LAST_BIT = 8 * CURRENT.value_bytes - 1
MANY = scattered_changes.FEW_ELEMENTS + 1


def scaled(level=8, **limits):
    fed = Fed(level)
    fed.machine.scale_limits(dataclasses.replace(CURRENT, **limits))
    return fed


def bitmaps(count):
    return [f"SETBIT bits{number} {LAST_BIT} 1" for number in range(count)]


def test_a_transaction_changes_at_most_two_of_the_longest_strings():
    fed = Fed()
    assert fed.batch("EXEC 3", *bitmaps(3)) == [
        "-EXECABORT Transaction discarded because it would change more than 335544320 bytes."
    ]
    assert fed.read("DBSIZE") == 0
    assert fed.batch("EXEC 2", *bitmaps(2)) == [[0, 0]]
    assert Fed(7).batch("EXEC 7", *bitmaps(7)) == [[0] * 7]


@pytest.mark.parametrize(("level", "count"), [(7, 4), (8, 2)])
def test_an_entry_ends_after_its_second_long_string(level, count):
    fed = Fed(level)
    fed.may_end_early = True
    fed.batch(*bitmaps(8))
    assert fed.read("DBSIZE") == count


def test_a_reply_and_the_elements_of_a_command_have_lower_limits():
    old, new = Fed(7), Fed()
    for fed in old, new:
        fed.do([b"SET", b"k", bytes(2**20)])
        fed.do("SADD s x")
    mget = "MGET" + " k" * 321
    assert len(old.do(mget)) == 321
    assert new.do(mget) == "-ERR reply would exceed 335544320 bytes; nothing was done"
    assert "no more than 10000000 " in old.do("SRANDMEMBER s -10000001")
    assert "no more than 2500000 " in new.do("SRANDMEMBER s -2500001")


@pytest.mark.parametrize(
    "command", ["ZUNIONSTORE z 1 s", f"ZADD z 1 {'x' * 600}", f"ZADD z NX 1 {'x' * 600}"]
)
def test_the_members_of_a_sorted_set_count_twice(command):
    replies = []
    for level in 7, 8:
        fed = scaled(level, change_bytes=1_000)
        fed.do(f"SADD s {'x' * 600}")
        replies.append(fed.do(command))
    assert replies == [1, "-ERR command would change more than 1000 bytes; nothing was done"]


def test_the_records_of_a_transaction_or_script_count_with_their_memory():
    hsets = [f"HSET h{number} f v" for number in range(1_100)]
    script = [b"EVAL", b"for i = 1, 1100 do redis.pcall('HSET', i, 'f', 'v') end", b"0"]
    fed = scaled(buffered_bytes=1_000_000)
    assert "would change more than 1000000 bytes" in fed.batch("EXEC 1100", *hsets)[0]
    assert "would change more than 1000000 bytes" in fed.do(script)
    assert fed.read("DBSIZE") == 0
    assert fed.batch("EXEC 600", *hsets[:600]) == [[1] * 600]
    old = Fed(7)
    assert old.machine.features.limits.buffered_bytes > 2**50
    assert old.batch("EXEC 1100", *hsets) == [[1] * 1_100]


MEMBERS = [b"%0100d" % number for number in range(3 * MANY)]
SCATTERED = {
    "SREM": ([b"SADD", b"k", *MEMBERS], [b"SREM", b"k", *MEMBERS[::3]], "SCARD k"),
    "SPOP": ([b"SADD", b"k", *MEMBERS], f"SPOP k {MANY}", "SCARD k"),
    "LREM": ([b"RPUSH", b"k", *[b"x", b"y", b"z"] * MANY], "LREM k 0 x", "LLEN k"),
    **{
        name: (
            [b"ZADD", b"k", *[word for at, one in enumerate(MEMBERS) for word in (b"%d" % (at % 3), one)]],
            command,
            "ZCARD k",
        )
        for name, command in [("ZPOPMIN", f"ZPOPMIN k {MANY}"), ("ZREMRANGE", "ZREMRANGEBYSCORE k 0 0")]
    },
}


@pytest.mark.slow
@pytest.mark.parametrize("name", SCATTERED)
def test_a_command_that_changes_too_many_pages_changes_nothing(name):
    fill, change, count = SCATTERED[name]
    fed = scaled(buffered_bytes=1_000_000)
    fed.do(fill)
    assert fed.do(change) == "-ERR command would change more than 1000000 bytes; nothing was done"
    assert fed.read(count) == 3 * MANY
    # This limit is below what the pages might take, and above what they do take.
    fed.machine.scale_limits(dataclasses.replace(CURRENT, buffered_bytes=12_000_000))
    assert not isinstance(fed.do(change), str)
    assert fed.read(count) == 2 * MANY


@pytest.mark.slow
def test_the_pages_of_a_command_are_limited_in_a_session_too_but_not_at_an_older_level():
    fill, change, _ = SCATTERED["SREM"]
    old, new = scaled(7, buffered_bytes=1_000_000), scaled(buffered_bytes=1_000_000)
    replies = []
    for fed in old, new:
        fed.do(fill)
        replies.append(fed.do([b"ONCE", fed.do("SESSION OPEN n 60000"), b"1", b"1", *change]))
    assert replies == [MANY, "-ERR command would change more than 1000000 bytes; nothing was done"]


TOO_MANY = "-ERR a JSON document may have 8 values and member names; nothing was done"
TOO_LONG = "-ERR a JSON document may have 100 bytes; nothing was done"


def test_a_document_is_limited_in_its_items_and_bytes():
    fed = scaled(document_items=8, document_bytes=100)
    assert fed.do('JSON.SET k $ {"a":[1,2,"[{,:"],"b":3}') == "+OK"
    assert fed.do("JSON.ARRAPPEND k $.a 4") == TOO_MANY
    assert fed.do(f'JSON.SET k $.b "{"x" * 100}"') == TOO_LONG
    assert fed.do("JSON.MSET new $ 1 k $.c 1") == TOO_MANY
    assert fed.read("JSON.MGET k new .") == [b'{"a":[1,2,"[{,:"],"b":3}', None]


def test_an_argument_with_too_many_items_is_refused_before_it_is_decoded():
    fed = scaled(document_items=8)
    command = [b"JSON.SET", b"k", b"$", b"[%b[]]" % (b"[]," * 100_000)]
    tracemalloc.start()
    try:
        assert fed.do(command) == TOO_MANY
        assert tracemalloc.get_traced_memory()[1] < 3 * 2**20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("text", "refusal"), [("[1,2,3,4,5,6,7,8]", TOO_MANY), (f'[1,"{"x" * 100}"]', TOO_LONG)]
)
def test_a_larger_document_of_an_older_level_can_be_read_replaced_and_deleted(text, refusal):
    fed = scaled(7, document_items=8, document_bytes=100)
    assert fed.do(f"JSON.MSET a $ {text} b $ {text}") == "+OK"
    payload = fed.read("DUMP a")
    fed.do([RAISE_LEVEL, b"%d" % 8])
    assert fed.do("JSON.NUMINCRBY a $[0] 1") == refusal
    assert fed.do("JSON.GET a") == fed.read("JSON.GET a") == text.encode()
    assert fed.read("JSON.GET a $[0]") == b"[1]"
    assert fed.read("DUMP a") == payload
    assert fed.batch("JSON.SET a $ 1", "JSON.DEL b") == ["+OK", 1]
