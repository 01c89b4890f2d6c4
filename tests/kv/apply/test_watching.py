"""WATCH: the versions of keys go into the log with the EXEC and are compared when it is applied (rule S7)."""

from __future__ import annotations

import pytest

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.state.removals import Removals
from balsadb.kv.store.metadata import decode_metadata, encode_metadata
from balsadb.protocol.limits import EXPIRED_PER_ENTRY_MAX, Limits
from balsadb.protocol.wrappers import wrap_transaction
from kv.conftest import Fed


def version(fed, key: str) -> bytes:
    [found] = fed.read(f"RAFT.VERSIONS {key}")
    return found


def execute(fed, key: str, seen: bytes):
    """Run a transaction that wants a key as it was seen."""
    [reply] = fed.batch([b"EXEC", b"1", key.encode(), seen], "SET done yes")
    return reply


def test_an_exec_runs_while_the_watched_keys_are_as_they_were(fed):
    fed.do("SET k 1")
    seen = version(fed, "k")
    fed.do("SET other 1")
    assert execute(fed, "k", seen) == ["+OK"]
    assert execute(fed, "absent", version(fed, "absent")) == ["+OK"]


@pytest.mark.parametrize(
    "command",
    ["SET k 1", "APPEND k x", "DEL k", "EXPIRE k 100", "RENAME k x", "FLUSHALL", "MSET k 1", "INCR k",
     "GETDEL k", "RENAME other k", "PEXPIREAT k 1", "SETRANGE k 0 x", "GETEX k EX 9", "EXEC 1"],
)  # fmt: skip
def test_an_exec_does_nothing_after_a_watched_key_has_changed(fed, command):
    fed.do("MSET k 1 other 2")
    seen = version(fed, "k")
    if command == "EXEC 1":
        fed.batch(command, "SET k 1")
    else:
        fed.do(command)
    assert execute(fed, "k", seen) == "null array"
    assert fed.read("EXISTS done") == 0


def test_a_member_that_a_set_has_already_does_not_change_it(fed):
    fed.batch("SADD source a", "SADD k a")
    seen = version(fed, "k")
    assert fed.do("SMOVE source k a") == 1
    assert execute(fed, "k", seen) == ["+OK"]


def test_a_change_in_the_same_entry_counts(fed):
    fed.do("SET k 1")
    seen = version(fed, "k")
    assert fed.batch("SET k 1", [b"EXEC", b"1", b"k", seen], "SET done yes") == ["+OK", "null array"]


def test_a_transaction_sees_its_watched_keys_before_its_own_changes(fed):
    fed.do("SET k 1")
    assert fed.batch([b"EXEC", b"1", b"k", version(fed, "k")], "SET k 2") == [["+OK"]]
    assert fed.batch([b"EXEC", b"0", b"k", version(fed, "k")]) == [[]]


def test_a_key_that_has_expired_has_changed(fed):
    fed.do("SET k 1 PX 500")  # the next entry comes a second later
    seen = version(fed, "k")
    assert execute(fed, "k", seen) == "null array"


def test_a_key_that_has_expired_has_changed_though_its_entry_removes_others_first(fed):
    """An entry removes no more than `EXPIRED_PER_ENTRY_MAX` of what is due."""
    names = [f"k{number:04}" for number in range(EXPIRED_PER_ENTRY_MAX + 10)]
    fed.batch(*(f"SET {name} 1 PX 500" for name in names))
    seen = version(fed, names[-1])
    assert seen != b"0"
    assert execute(fed, names[-1], seen) == "null array"


CAME_AND_WENT = [
    ["SET k 1", "DEL k"],
    ["SET k 1", "GETDEL k"],
    ["SET k 1 PX 500", "SET other 1"],
    ["SET k 1", "PEXPIREAT k 1"],
    ["RPUSH k a", "LPOP k"],
    ["HSET k a 1", "HPEXPIRE k 500 FIELDS 1 a", "SET other 1"],
    ["SADD k a", "SINTERSTORE k none"],
    ["SET k 1", "RENAME k other"],
    ["SET k 1", "MOVE k 1"],
    ["SET k 1", "FLUSHALL"],
    ["SET k 1", "FLUSHDB"],
    ["SET other 1", "MOVE other 1", "SET k 1", "FLUSHDB"],
    ["SET k 1", "SWAPDB 0 1"],
    ["SET other 1", "COPY other k DB 1", "SWAPDB 1 0", "SWAPDB 1 0"],
    [[b"EVAL", b"redis.call('SET', 'k', 1) redis.call('DEL', 'k')", b"0"]],
]


@pytest.mark.parametrize("went_before", [False, True])
@pytest.mark.parametrize("commands", CAME_AND_WENT, ids=str)
def test_a_key_that_came_and_went_has_changed(fed, commands, went_before):
    if went_before:
        fed.batch("SET k 1", "DEL k")
    seen = version(fed, "k")
    for command in commands:
        fed.do(command)
    assert fed.read("EXISTS k") == 0
    assert fed.read(wrap_transaction([b"k", seen], [[b"GET", b"k"]])) == "null array"
    assert execute(fed, "k", seen) == "null array"
    assert execute(fed, "k", version(fed, "k")) == ["+OK"]


@pytest.mark.parametrize("commands", CAME_AND_WENT, ids=str)
def test_below_level_8_all_missing_keys_are_alike_as_in_release_0_7_0(commands):
    fed = Fed(7)
    for command in commands:
        fed.do(command)
    assert version(fed, "k") == b"0"
    assert fed.checkpoint().removals == b""


def test_a_watch_outlives_the_rise_to_level_8():
    fed = Fed(7)
    fed.batch("MSET k 1 gone 1 other 1", "DEL gone")
    seen = {key: version(fed, key) for key in ("k", "gone")}
    fed.do(f"RAFT.LEVEL {8}")
    fed.do("DEL other")
    assert [execute(fed, *one) for one in seen.items()] == [["+OK"], ["+OK"]]


def test_a_key_that_came_and_was_evicted_has_changed(fed):
    seen = version(fed, "k")
    fed.do("SET k " + "x" * 5000)
    fed.do("CONFIG.SET maxmemory 2000 maxmemory-policy allkeys-lru")
    fed.do(f"RAFT.EVICT {fed.machine.applied_index} k")
    assert fed.read("EXISTS k") == 0
    assert execute(fed, "k", seen) == "null array"


def test_a_key_that_came_and_expired_has_changed_though_it_is_not_removed_yet(fed):
    seen = version(fed, "z")
    fed.batch(*(f"SET k{number} 1 PX 400" for number in range(EXPIRED_PER_ENTRY_MAX + 10)), "SET z 1 PX 500")
    assert execute(fed, "z", seen) == "null array"
    assert fed.machine.store.peek(b"z") is not None


def test_a_swap_changes_a_key_that_has_the_same_revision_in_both_databases(fed):
    fed.do([b"EVAL", b"redis.call('SET', 'k', 0) redis.call('SELECT', 1) redis.call('SET', 'k', 1)", b"0"])
    seen = version(fed, "k")
    fed.do("SWAPDB 0 1")
    assert execute(fed, "k", seen) == "null array"


def test_what_happens_in_other_databases_does_not_count(fed):
    fed.do("SET k 1")
    seen = {key: version(fed, key) for key in ("k", "absent")}
    fed.batch("EXEC 5", "SELECT 1", "SET absent 1", "DEL absent", "FLUSHDB", "SWAPDB 1 2")
    fed.do("SWAPDB 0 0")
    assert [execute(fed, *one) for one in seen.items()] == [["+OK"], ["+OK"]]


def test_a_transaction_counts_only_if_it_commits(fed):
    fed.machine.scale_limits(Limits(reply_bytes=1000))
    fed.do("SET long " + "x" * 600)
    seen = version(fed, "k")
    [refusal] = fed.batch("EXEC 5", "SET k 1", "DEL k", "GET long", "GET long", "FLUSHALL")
    assert refusal.startswith("-")
    fed.batch("EXEC 1", "SET other 1")
    assert execute(fed, "k", seen) == ["+OK"]
    fed.batch("EXEC 2", "SET k 1", "DEL k")
    assert execute(fed, "k", seen) == "null array"


def test_a_restarted_node_decides_as_the_others_do(fed):
    seen = version(fed, "k")
    fed.batch("MSET k 1 a 1 b 1 c 1", "DEL k a b")
    later = version(fed, "k")
    metadata = decode_metadata(encode_metadata(fed.checkpoint()))
    restarted = Fed()
    restarted.machine, restarted.sequence = StateMachine((), fed.machine.store.base, metadata), fed.sequence
    for node in fed, restarted:
        node.do("DEL c")
        assert [execute(node, "k", one) for one in (seen, later)] == ["null array", ["+OK"]]
    assert restarted.machine.digest() == fed.machine.digest()


def test_a_read_view_keeps_its_versions(fed):
    view, seen = fed.machine.open_view(), version(fed, "k")
    fed.batch("SET k 1", "DEL k")
    assert view.read([b"RAFT.VERSIONS", b"k"]) == [seen]


def test_removals_of_other_keys_rarely_abort_a_transaction(fed):
    """By chance, 0.35 % of the missing keys lose both buckets to a thousand removals."""
    seen = {key: version(fed, key) for key in (f"lock:{number}" for number in range(2000))}
    others = [f"lock:{number}" for number in range(2000, 3000)]
    fed.batch("MSET " + " 1 ".join(others) + " 1", "DEL " + " ".join(others))
    replies = fed.batch(*([b"EXEC", b"0", key.encode(), one] for key, one in seen.items()))
    assert replies.count([]) >= 1980


@pytest.mark.slow
def test_the_trace_of_removals_is_bounded():
    removals = Removals()
    for number in range(300_000):
        removals.note_key(number % 16, b"session:%d" % number)
    assert len(removals.encode()) < 2**18


@pytest.mark.parametrize("seen", [b"", b"-", b"0/", b"0/0/0", b"0/0/0/0/0", b"/0/0/0", b"1:0/0/0/0"])
def test_a_malformed_version_aborts(fed, seen):
    fed.batch("SET k 1", "DEL k")
    assert execute(fed, "k", seen) == "null array"


def test_reads_and_what_changes_nothing_don_t_count(fed):
    fed.do("SET k 1")
    seen = version(fed, "k")
    for command in (
        "GET k",
        "SET k 2 NX",
        "DEL absent",
        "PERSIST k",
        "GETEX k",
        "EXPIRE k 100 XX",
        "RENAMENX k k",
    ):
        fed.do(command)
    assert execute(fed, "k", seen) == ["+OK"]


@pytest.mark.parametrize("header", [[b"EXEC", b"1", b"k"], [b"EXEC"], [b"EXEC", b"x", b"k", b"0"]])
def test_a_malformed_header_runs_nothing(fed, header):
    assert fed.batch(header, "SET done yes") == ["-ERR malformed transaction"]
    assert fed.read("EXISTS done") == 0


def test_a_transaction_that_runs_once_compares_too_and_says_so_again(fed):
    fed.do("SET k 1")
    session = fed.do("SESSION OPEN nonce 100000")
    stale, seen = b"0", version(fed, "k")
    once = [[b"ONCE.EXEC", session, b"1", b"1", b"1", b"k", stale], b"APPEND done x".split()]
    assert fed.batch(*once) == ["null array"]
    assert fed.batch(*once) == ["null array"]
    again = [[b"ONCE.EXEC", session, b"2", b"1", b"1", b"k", seen], b"APPEND done x".split()]
    assert fed.batch(*again) == [[1]]
    fed.do("SET k 2")
    assert fed.batch(*again) == [[1]]
