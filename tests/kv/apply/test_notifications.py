"""Keyspace notifications: which messages commands make, and that they are those of a real Redis."""

from __future__ import annotations

import contextlib
import random

import pytest
from redis import Redis, ResponseError

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.protocol.event_classes import parse_classes, show_classes
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata, encode_metadata
from balsadb.sim.commands.generator import CALLABLE, CommandGenerator

SILENT = {
    *(b"FLUSHALL", b"FLUSHDB", b"SWAPDB", b"XACK", b"PUBLISH", b"SPUBLISH", b"EVAL", b"EVALSHA", b"SCRIPT"),
    *(b"ONCE", b"SESSION", b"RAFT.DIGEST", b"CONFIG.EVENTS", b"FCALL", b"FUNCTION", b"XCFGSET"),
    *(
        b"SLOTS.WRITE",
        b"FT.CREATE",
        b"FT.ALTER",
        b"FT.DROPINDEX",
        b"FT.ALIASADD",
        b"FT.ALIASUPDATE",
        b"FT.ALIASDEL",
    ),
}
"""Commands without an event of their own."""

COMMANDS_OF_ALL_TYPES = """
SET a 1
SET a 2 NX
SET a 2 XX GET
SET b 1 NX GET EX 100000
SETEX a 100000 v
GETEX a PERSIST
GETEX a PERSIST
GETEX a EX 100000
GETEX a PXAT 1
PSETEX a 100000000 v
PERSIST a
PERSIST a
SETNX a v
SETNX new v
GETSET a v
MSET a 1 b 2 c 3
MSETNX a 1 d 2
MSETNX d 1 e 2
APPEND a 1
SETRANGE a 1 x
SETRANGE none 0 ""
INCR n
DECRBY n 3
INCRBYFLOAT n 0.5
INCR a
SETBIT bits 7 1
BITFIELD bits GET u8 0
BITFIELD bits SET u8 0 3
BITOP AND dest bits a
BITOP AND dest none
PFADD h a b
PFADD h a
PFMERGE h2 h
GETDEL b
GETDEL b
EXPIRE a 100000
EXPIRE a 100000 NX
EXPIRE a -1
EXPIRE a 100000
DEL c d none
UNLINK e e
SET a 1
SET b 2
RENAME a b
RENAME b b
RENAMENX b a
COPY a b
COPY a b
COPY a b REPLACE
COPY a a DB 3
COPY a DB REPLACE
MSET twice 1 twice 2
MOVE b 3
MOVE b 3
HSET hash f v g w
HSETNX hash f v
HSETNX hash i 1
HINCRBY hash i 3
HINCRBYFLOAT hash i 1.5
HDEL hash none
HDEL hash f
HDEL hash g i
LPUSHX list a
LPUSH list a b c d
RPUSHX list e
RPUSH list e
LPOP list
RPOP list 2
LPOP none
LSET list 0 z
LINSERT list BEFORE z y
LINSERT list BEFORE none y
LREM list 0 none
LREM list 0 y
RPUSH list 1 2 3 4 5 6
LTRIM list 1 -2
LTRIM none 0 1
LMOVE list list2 LEFT RIGHT
RPOPLPUSH list list2
RPOPLPUSH none list2
LMPOP 2 none list LEFT
BLPOP list 1
BRPOP list 1
BLMPOP 1 2 none list2 RIGHT COUNT 5
SADD s 1 2 3
SADD s 1
SREM s 1 9
SREM s 9
SMOVE s s2 2
SADD s 2
SMOVE s s2 2
SPOP s 0
SPOP s
SADD s 1 2 3
SADD t 2 3 4
SINTERSTORE u s t
SUNIONSTORE u s t
SDIFFSTORE u s s
SDIFFSTORE u s s
SPOP t 10
SPOP t 10
ZADD z 1 a 2 b 3 c
ZADD z 1 a
ZADD z 5 a
ZADD z INCR 5 a
ZINCRBY z 1 a
ZINCRBY z 0 a
ZREM z a none
ZREM z none
ZADD z 1 a 2 b 3 c 4 d 5 e 6 f
ZREMRANGEBYRANK z 0 0
ZREMRANGEBYSCORE z 2 2
ZREMRANGEBYLEX z [c [c
ZPOPMIN z
ZPOPMAX z
ZADD z 1 a 2 b 3 c 4 d
ZRANGESTORE z2 z 0 1
ZUNIONSTORE z2 2 z z
ZINTERSTORE z2 1 none
ZDIFFSTORE z2 1 z
ZMPOP 1 z MAX
BZPOPMIN z 1
BZPOPMAX z 1
BZMPOP 1 1 z MIN
SORT z2 BY none STORE sorted
SORT none STORE sorted
GEOADD geo 13 38 a 15 37 b
GEOADD geo 13 38 a
GEOADD geo 13 39 a
GEOSEARCHSTORE near geo FROMMEMBER a BYRADIUS 1 km
GEORADIUS geo 15 37 200 km STORE near
GEORADIUSBYMEMBER geo a 1 km STOREDIST near
GEORADIUS geo 0 0 1 km STORE near
GEORADIUS geo 15 37 200 km
XADD x 1-1 a b
XADD x MAXLEN 1 1-2 a b
XADD y NOMKSTREAM 1-1 a b
XTRIM x MAXLEN 5
XGROUP CREATE x g 0
XGROUP CREATE w g 0 MKSTREAM
XGROUP CREATECONSUMER x g bob
XGROUP CREATECONSUMER x g bob
XREADGROUP GROUP g alice STREAMS x >
XREADGROUP GROUP g alice STREAMS x >
XCLAIM x g carol 0 1-2
XAUTOCLAIM x g dave 0 0
XGROUP DELCONSUMER x g nobody
XGROUP DELCONSUMER x g bob
XGROUP SETID x g 0
XGROUP DESTROY x none
XGROUP DESTROY x g
XSETID x 9-9
XDEL x 1-2 1-3
XDEL x 1-2
XTRIM x MAXLEN 0
""".strip().splitlines()


def argv(line: str) -> list[bytes]:
    return [b"" if word == '""' else word.encode() for word in line.split()]


def told(fed, command) -> list[tuple[bytes, bytes]]:
    """Run a command and return the messages that it makes."""
    fed.machine.observed.messages.clear()
    fed.do(command)
    return [(message.channel, message.content) for message in fed.machine.observed.messages]


def test_nothing_is_told_while_nothing_is_wanted(fed):
    assert told(fed, "SET a 1") == []


def test_an_event_is_told_by_key_and_by_name(fed):
    fed.do("CONFIG.EVENTS KEA")
    assert told(fed, "SET a 1") == [(b"__keyspace@0__:a", b"set"), (b"__keyevent@0__:set", b"a")]
    fed.do("CONFIG.EVENTS El")
    assert told(fed, "SET a 1") == []
    assert told(fed, "LPUSH l 1") == [(b"__keyevent@0__:lpush", b"l")]


def test_a_transaction_tells_in_order_and_a_refused_command_nothing(fed):
    fed.do("CONFIG.EVENTS KA")
    fed.batch("EXEC 3", "SET a 1", "LPUSH a 1", "DEL a")
    messages = [(message.channel, message.content) for message in fed.machine.observed.messages]
    assert messages == [(b"__keyspace@0__:a", b"set"), (b"__keyspace@0__:a", b"del")]


def test_what_expires_is_told(fed):
    fed.do("CONFIG.EVENTS Kx$h")  # each entry is a second later than the one before
    fed.do("PSETEX a 1 v")
    fed.do("HSET h f v g w")
    fed.do("HPEXPIRE h 1 FIELDS 1 f")
    fed.do("HPEXPIRE h 1500 FIELDS 1 g")
    fed.do("CONFIG.EVENTS Kgh")
    fed.do("GET a")
    assert [(message.channel, message.content) for message in fed.machine.observed.messages] == [
        (b"__keyspace@0__:a", b"set"),
        (b"__keyspace@0__:a", b"expired"),
        (b"__keyspace@0__:h", b"hset"),
        (b"__keyspace@0__:h", b"hexpire"),
        (b"__keyspace@0__:h", b"hexpired"),
        (b"__keyspace@0__:h", b"hexpire"),
        (b"__keyspace@0__:h", b"hexpired"),
        (b"__keyspace@0__:h", b"del"),
    ]


def test_a_read_that_finds_nothing_is_told_where_it_is_answered(fed):
    fed.do("CONFIG.EVENTS KEm")
    fed.do("SET a 1")
    fed.machine.observed.messages.clear()
    fed.read("MGET a b")
    assert [message.channel for message in fed.machine.observed.messages] == [
        b"__keyspace@0__:b",
        b"__keyevent@0__:keymiss",
    ]


def test_what_is_wanted_belongs_to_the_state(fed):
    before = fed.machine.digest()
    fed.do("CONFIG.EVENTS KEA")
    assert fed.machine.digest() != before
    checkpoint = fed.machine.freeze()
    found = StateMachine((), MemoryBackend(), decode_metadata(encode_metadata(checkpoint.metadata)))
    assert show_classes(found.state.classes) == b"AKE"


@pytest.mark.parametrize("letters", ["", "AKE", "AKEm", "g$lshzxeKE", "gnKE", "tdK"])
def test_classes_are_shown_as_they_are_read(letters):
    assert show_classes(parse_classes(letters.encode())).decode() == letters


def test_a_blocking_read_publishes_the_consumer_that_it_creates(fed):
    fed.do("XGROUP CREATE x g 0 MKSTREAM")
    fed.do("CONFIG.EVENTS Kt")
    read = "XREADGROUP GROUP g alice BLOCK 5 STREAMS x >"
    assert told(fed, read) == [(b"__keyspace@0__:x", b"xgroup-createconsumer")]
    assert told(fed, read) == []


@pytest.mark.slow
def test_every_write_publishes_events_and_names_the_keys_that_it_creates_or_deletes():
    """Calls are generated from the command table, so a new command is covered without being listed."""
    quiet = {name for name, command in COMMANDS.items() if command.kind is Kind.WRITE} - SILENT
    for seed in range(100):
        rng, machine = random.Random(seed), StateMachine([1])
        generator = CommandGenerator(rng, (0, 1), confined=True)
        waiting = [[b"RAFT.LEVEL", b"%d" % NEWEST], [b"CONFIG.EVENTS", b"KAn"]]
        for index in range(1, 300):
            forms = [form for form in CALLABLE if form.command.name in quiet]
            if not waiting:
                aimed = forms and rng.random() < 0.4
                waiting = [generator.call_of(rng.choice(forms)) if aimed else generator.call()]
            call, before = waiting.pop(0), set(machine.statistics.keys())
            payload = encode_batch(1, 1, index, [call], (), NEWEST)
            generator.learn(call, machine.apply_commands(index, 1, 1, payload).replies[0])
            waiting += generator.remedies()
            events = {(one.channel.partition(b"__:")[2], one.content) for one in machine.observed.messages}
            machine.observed.messages.clear()
            if events:
                quiet.discard(call[0])
            after = set(machine.statistics.keys())
            gone = {
                key for key, event in events if event in (b"del", b"json.del", b"rename_from", b"move_from")
            }
            assert after - before <= {key for key, event in events if event == b"new"}, call
            assert before - after <= gone, call
        if not quiet:
            break
    assert quiet == set()


def test_events_are_those_of_redis(fed, redis_port):
    with Redis(port=redis_port) as redis:
        redis.flushall()
        redis.config_set("notify-keyspace-events", "KEAn")
        fed.do("CONFIG.EVENTS KEAn")
        heard = redis.pubsub()
        heard.psubscribe("__key*")
        assert heard.get_message(timeout=5)["type"] == "psubscribe"
        for line in COMMANDS_OF_ALL_TYPES:
            with contextlib.suppress(ResponseError):
                redis.execute_command(*argv(line))
            redis.publish("__key_end", "")
            expected = []
            while (message := heard.get_message(timeout=5))["channel"] != b"__key_end":
                expected.append((message["channel"], message["data"]))
            assert (line, told(fed, argv(line))) == (line, expected)
