"""A spread database in the state machine: slots, sessions, the sweep and memory limits (rules D8 to D10)."""

import pytest

from balsadb.client.protocol import command_table
from balsadb.kv.commands.table import COMMANDS
from balsadb.kv.protocol.batch_types import SelectedCaller
from balsadb.kv.state.scan_cursors import Cursors
from balsadb.kv.store.key_encoding import key_prefix
from balsadb.protocol.command_slots import MANY_SLOTS, NO_SLOT, first_cursor, slot_of, slot_of_cursor
from balsadb.protocol.hash_slots import key_slot
from balsadb.protocol.limits import Limits
from kv.apply.test_splitting import Parent
from kv.conftest import words

KEYS = [b"key:%d" % number for number in range(60)]
KEPT = sorted([b"k", *[key for key in KEYS if key_slot(key) < 8192]])
CROSSSLOT = "-CROSSSLOT Keys in request"


class Spreading(Parent):
    """Database 1 has `KEYS`. The keys `b` and `c` stay in a spread, and `a` moves."""

    def __init__(self):
        super().__init__()
        self.machine.scale_limits(Limits(measured_keys=2))
        self.inside(1, *[[b"SET", key, b"v"] for key in KEYS])

    def spread(self, database=1):
        index = self.do(f"RAFT.SHARD SPREAD cache {database} 0")
        self.batch(f"RAFT.SHARD PREPARED {index} 4", f"RAFT.SHARD PREPARED {index} 5")
        return self

    def sweep(self):
        batches = 0
        while self.map.sweeps:
            batches += self.do("RAFT.SHARD SWEEP") == "+OK"
        return batches

    def one(self, *commands):
        callers = [SelectedCaller(0, len(commands), b"default", 0, 1)]
        (reply,) = self.propose([words(command) for command in commands], (), callers)
        return reply


@pytest.fixture
def parent():
    return Spreading()


@pytest.mark.parametrize(
    ("command", "slot"),
    [
        ("get a", key_slot(b"a")),
        ("MSET {a}1 b {a}2 c", key_slot(b"a")),
        ("MSET a 1 b 2", MANY_SLOTS),
        ("EVAL script 0 a b", NO_SLOT),
        ("XREAD COUNT 1 STREAMS a {a}2 0 0", key_slot(b"a")),
        ("SORT a BY nosort GET # LIMIT 0 1", key_slot(b"a")),
        ("SORT a BY {a}:* GET {a}:*->field STORE {a}s", key_slot(b"a")),
        ("SORT a BY *{a}", MANY_SLOTS),
        ("SORT_RO a GET {a*}", MANY_SLOTS),
        ("SPUBLISH a message", key_slot(b"a")),
        ("PUBLISH a message", 0),
        ("SCRIPT LOAD text", MANY_SLOTS),
        ("SCRIPT HELP", NO_SLOT),
        (f"SCAN {first_cursor(8192)}", 8192),
        ("SCAN nonsense", 0),
        ("CHANGES a $", MANY_SLOTS),
    ],
)
def test_the_slot_of_a_command(command, slot):
    assert slot_of(words(command), command_table.specs_of) == slot


def test_clients_and_nodes_find_the_same_keys():
    for name, command in COMMANDS.items():
        if (command.handler and not command.is_internal) or name == b"WATCH":
            for argv in [name, *[b"2"] * 9], [name, *[b"STREAMS", b"STORE", b"STOREDIST"] * 4]:
                ours, theirs = (
                    [list(spec.places(argv)) for spec in specs]
                    for specs in (command.specs, command_table.specs_of(name))
                )
                assert ours == theirs, name


def test_a_cursor_names_its_shard_and_fits_a_double():
    cursor = Cursors().cursor(b"key", 16_383)
    assert (slot_of_cursor(cursor), cursor < 2**53, Cursors().position(cursor)) == (16_383, True, b"k")
    assert (slot_of_cursor(Cursors().cursor(b"\xff\xff\xff")), Cursors().position(first_cursor(1))) == (
        0,
        b"",
    )


def test_a_shard_serves_one_of_its_slots_at_a_time(parent):
    parent.spread()
    assert parent.one("MSET {b}1 x {b}2 y") == "+OK"
    assert parent.one("SET a x").startswith(
        f"-ELSEWHERE slot {key_slot(b'a')} of database 1 is in shard cache@"
    )
    assert parent.read_in(1, "GET a").startswith("-ELSEWHERE slot")
    for commands in (
        ["MSET b x c y"],
        ["EXEC 2", "SET b x", "SET c y"],
        ["EXEC 1 c 0", "SET b x"],
        ["FLUSHDB"],
    ):
        assert parent.one(*commands).startswith(CROSSSLOT)
    assert parent.one("EXEC 2", "SET b x", [b"EVAL", b"redis.pcall('GET', 'c')", b"1", b"b"]).startswith(
        "-CROSSSLOT"
    )
    assert parent.one("MOVE {b}1 2").startswith("-ERR the command would use")
    assert (parent.read_in(1, "GET b"), parent.inside(2, "MSET a x b y")) == (None, "+OK")


def test_database_0_redirects_as_redis_cluster_does(parent):
    assert parent.spread(0).do("SET a x") == f"-MOVED {key_slot(b'a')} client:4"


def test_a_session_has_the_reply_of_a_write_from_before_or_lets_nothing_overtake_its_refusal(parent):
    session = parent.one("SESSION OPEN nonce 600000").decode()
    assert parent.one(f"ONCE {session} 1 1 DEL key:1 key:2 key:3") == 3
    parent.spread()
    assert parent.one(f"ONCE {session} 1 1 DEL key:1 key:2 key:3") == 3
    assert parent.one(f"ONCE {session} 2 1 MSET b x c y", f"ONCE {session} 3 1 SET b later").startswith(
        CROSSSLOT
    )
    assert parent.one(f"ONCE {session} 2 1 SET b x") == "+OK"


def test_a_command_for_all_slots_must_name_the_shards_own(parent):
    parent.spread()
    assert parent.one("SLOTS.WRITE 0-16383 FLUSHDB").startswith(CROSSSLOT)
    assert parent.one("SLOTS.WRITE 0-8191 FLUSHDB") == "+OK"
    assert parent.read_in(1, "SLOTS.READ own DBSIZE") == 0


def test_foreign_keys_are_hidden_at_once_and_deleted_in_batches(parent):
    parent.spread()
    batches = 0
    while True:
        assert parent.read_in(1, "SLOTS.READ own KEYS *") == KEPT
        assert parent.read_in(1, "SLOTS.READ own DBSIZE") == len(KEPT)
        assert parent.read_in(1, "SCAN 0 COUNT 100") == [b"%d" % first_cursor(8192), KEPT]
        assert parent.read_in(1, "SLOTS.READ own RANDOMKEY") in KEPT
        assert list(parent.machine.statistics.keys(1)) == KEPT
        if not parent.map.sweeps:
            break
        batches += parent.do("RAFT.SHARD SWEEP") == "+OK"
    assert (batches, parent.machine.databases.keys[1]) == (8, len(KEPT))


def test_a_hidden_key_expires_without_a_notification(parent):
    parent.do("CONFIG.EVENTS KEx")
    parent.inside(1, "SET a x PX 3500", "SET b x PX 3500")
    parent.spread().batch("PING")
    parent.batch("PING")
    assert {one.content for one in parent.machine.observed.messages} == {b"expired", b"b"}
    assert parent.machine.databases.keys[1] == len(KEYS) + 1


def test_a_hidden_key_is_evicted_without_a_notification(parent):
    parent.inside(1, "SET a x", "SET b x")
    parent.spread().batch("CONFIG.EVENTS Ee", "CONFIG.SET maxmemory-policy allkeys-lru maxmemory 1")
    prefix = key_prefix(parent.machine.databases.generations[1])
    parent.batch([b"RAFT.EVICT", b"0", prefix + b"a", prefix + b"b"])
    assert [one.content for one in parent.machine.observed.messages] == [b"b"]
    assert parent.machine.databases.keys[1] == len(KEYS) + 1


@pytest.mark.parametrize(
    ("setting", "is_alone", "after"),
    [("maxmemory-db1", False, 5), ("maxmemory", True, 5), ("maxmemory", False, 10)],
)
def test_the_memory_limit_is_halved_once_the_foreign_keys_are_gone(parent, setting, is_alone, after):
    parent.do(f"CONFIG.SET {setting} 10000000")
    for database in (0, 2) * is_alone:
        parent.inside(database, "FLUSHDB")
    assert parent.spread().machine.state.settings.shown[setting.encode()] == b"10000000"
    parent.sweep()
    assert parent.machine.state.settings.shown[setting.encode()] == b"%d000000" % after


def test_newcomers_that_are_referred_to_another_shard_cannot_join_until_they_are_called_back(parent):
    other = f"cache@{parent.split()}"
    join = "RAFT.SHARD JOIN family more 6 peer:6 client:6"
    assert parent.batch(join, f"RAFT.SHARD REFER more {other}") == ["+OK", "+OK"]
    assert (parent.map.newcomers, parent.do(join).endswith(f"must join the shard {other}")) == ((), True)
    assert parent.batch("RAFT.SHARD REFER more home@0", join) == ["+OK", "+OK"]
