"""Home abandons a shard, and maps tell its old log from its new one (rule D11)."""

import msgspec
import pytest
from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import INDEX_GAP, Shard, ShardMap, decode_map, encode_map
from balsadb.kv.store.metadata import decode_metadata
from kv.apply.test_splitting import Parent

HOME = Shard("home", 0, (0, 1))
OLD = Shard("b", 10, (1,), ("old:1",), servers_version=9, first_slot=8192)
NEW = replace(OLD, servers=("new:1",), servers_version=1, restarted=INDEX_GAP)
CHILD = Shard("c", 20, (1,), first_slot=12288)


def map_of(own, *others):
    return ShardMap("family", own.key, tuple(sorted({HOME, own, *others}, key=lambda one: one.born)))


def merge(fed, other):
    return fed.propose([[b"RAFT.SHARD", b"MERGE", encode_map(other)]])[0]


def test_each_log_is_abandoned_once_and_the_next_begins_far_above_it_with_homes_users():
    home = Parent()
    born = home.split()
    home.do("ACL.SETUSER salt ada on")
    assert home.machine.state.shards.behind == ["cache"]
    first = decode_metadata(home.do(f"RAFT.SHARD ABANDON cache@{born} {born} 0"))
    assert first.index >= born + INDEX_GAP
    assert b"ada" in first.users
    assert decode_map(first.shards).itself == home.map.named("cache")
    assert not home.machine.state.shards.behind
    assert "abandoned already" in home.do(f"RAFT.SHARD ABANDON cache@{born} {born} 0")
    second = decode_metadata(home.do(f"RAFT.SHARD ABANDON cache@{born} {first.index} {5 * INDEX_GAP}"))
    assert second.index >= 6 * INDEX_GAP
    assert "too high" in home.do(f"RAFT.SHARD ABANDON cache@{born} {second.index} {2**53}")
    assert "only another shard" in home.do("RAFT.SHARD ABANDON home@0 0 0")


def test_home_takes_nothing_from_the_map_of_an_abandoned_log():
    home = Parent()
    born = home.split()
    stale = replace(home.map.having(replace(CHILD, born=born + 9)), own=f"cache@{born}")
    home.do(f"RAFT.SHARD ABANDON cache@{born} {born} 0")
    assert "abandoned" in merge(home, stale)
    assert home.map.named("c") is None


def test_level_5_stores_and_replies_what_the_last_release_does():
    home = Parent()
    born = home.split()
    home.machine.features.set_level(5)
    assert home.do(f"RAFT.SHARD ABANDON cache@{born} {born} 0") == "-ERR syntax error"
    news = replace(home.map.named("cache"), restarted=INDEX_GAP, servers=("new:1",), servers_version=7)
    stored = msgspec.msgpack.decode(merge(home, home.map.having(news)))["shards"][1]
    assert stored["servers"] == ["new:1"]
    assert "restarted" not in stored


@pytest.mark.parametrize(
    ("own", "known", "is_outdated"),
    [
        (OLD, [NEW], True),
        (NEW, [OLD], False),
        (NEW, [NEW], False),
        (HOME, [NEW], False),
        (CHILD, [NEW, CHILD], False),
        (CHILD, [OLD], False),
        (CHILD, [NEW], True),
        (replace(CHILD, born=INDEX_GAP + 5), [NEW], False),
        (replace(CHILD, first_slot=4096), [NEW], False),
        (Shard("d", 30, (1,), first_slot=14336), [NEW, CHILD], False),
    ],
)
def test_only_the_old_log_and_the_children_that_home_did_not_know_are_outdated(own, known, is_outdated):
    assert map_of(own).is_outdated_by(map_of(HOME, *known)) == is_outdated
    assert not map_of(own).is_outdated_by(replace(map_of(HOME, *known), family="another"))


def test_the_new_log_wins_a_merge_in_either_direction():
    assert map_of(HOME, OLD).merged(map_of(NEW)).named("b") == NEW
    assert map_of(HOME, NEW).merged(map_of(OLD)).named("b") == NEW
