"""The running checksum of effects tells different results apart, and is a format (rule S10)."""

from __future__ import annotations

import pytest

from kv.conftest import Fed

LONG = "x" * 5_000
SETUP = (
    "MSET a 1 b 2",
    "RPUSH list" + " x" * 200,
    "HSET hash f 1 g 2",
    "SADD set x y",
    "ZADD zset 1 x 2 y",
    "XADD stream 1-1 f v",
    "XADD stream 2-1 f v",
    "XGROUP CREATE stream g 0",
)
# What a right handler does, and what one with a bug might.
PAIRS = [
    ("SET a 1", "SET a 2"),
    ("SET a 1", "SET b 1"),
    (f"SET a {LONG}1", f"SET a {LONG}2"),
    ("SET a 1 PX 90000", "SET a 1 PX 90001"),
    ("DEL a", "DEL b"),
    ("MOVE a 1", "MOVE a 2"),
    ("SWAPDB 0 1", "SWAPDB 0 2"),
    ("LPUSH list y", "RPUSH list y"),
    ("LSET list 100 y", "LSET list 100 z"),
    ("LPOP list", "RPOP list"),
    ("LTRIM list 0 10", "LTRIM list 0 11"),
    ("HSET hash f 2", "HSET hash f 3"),
    ("HDEL hash f", "HDEL hash g"),
    ("HPEXPIRE hash 90000 FIELDS 1 f", "HPEXPIRE hash 90001 FIELDS 1 f"),
    ("SADD set v", "SADD set w"),
    ("ZINCRBY zset 1 x", "ZINCRBY zset 1.5 x"),
    ("SUNIONSTORE to set", "SUNIONSTORE other set"),
    ("XTRIM stream MAXLEN 1", "XTRIM stream MAXLEN 0"),
    ("XGROUP SETID stream g 1-1", "XGROUP SETID stream g 2-1"),
    ("XREADGROUP GROUP g c COUNT 1 NOACK STREAMS stream >", "XREADGROUP GROUP g c NOACK STREAMS stream >"),
    ("EVAL redis.call('sadd','set','v') 0", "EVAL redis.call('sadd','set','w') 0"),
    ("SESSION OPEN nonce 60000", "GET a"),
    ("FLUSHALL", "GET a"),
]


def checksum_after(*commands: str, fed: Fed | None = None) -> int:
    fed = fed or Fed()
    for command in (*SETUP, *commands):
        assert not str(fed.do(command)).startswith("-"), command
    return fed.machine.checksum


@pytest.mark.parametrize(("right", "wrong"), PAIRS, ids=lambda command: command[:30])
def test_another_effect_gives_another_checksum_for_ever(right, wrong):
    assert checksum_after(right) != checksum_after(wrong)
    assert checksum_after(right, "FLUSHALL") != checksum_after(wrong, "FLUSHALL")


def test_reads_that_ride_along_change_nothing():
    fed = Fed()
    for command in SETUP:
        fed.batch(
            command, reads=[(0, "LRANGE list 0 -1"), (1, "XINFO STREAM stream"), (1, "SRANDMEMBER set")]
        )
    assert fed.machine.checksum == checksum_after()


def test_there_is_none_while_older_nodes_may_be_members():
    fed = Fed(3)
    fed.do("SET a 1")
    assert fed.machine.checksum == 0


@pytest.mark.parametrize("leaf_items", [None, pytest.param(4, marks=pytest.mark.patches)])
def test_it_is_a_format_of_level_4_whatever_the_pages_are(leaf_items, monkeypatch):
    """Nodes that disagree on this figure replace each other's state. A change needs a new feature level."""
    if leaf_items:
        monkeypatch.setattr("balsadb.kv.types.btree.LEAF_ITEMS", leaf_items)
    fed = Fed(3)
    fed.do(f"RAFT.LEVEL {4}")
    commands = [right for right, _ in PAIRS if not right.startswith(("SWAPDB", "MOVE"))]
    assert checksum_after(*commands, fed=fed) == 622987066
