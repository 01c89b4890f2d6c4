"""A step of background work ends by its work, and below feature level 6 where that of 0.5.0 does."""

import pytest

from balsadb.kv.protocol.features import NEWEST
from kv.apply.test_expiring_keys import Timed

CREATE = "FT.CREATE i SCHEMA text TEXT"


def with_texts(level, count, words):
    timed = Timed(level)
    text = ",".join(f"w{number}" for number in range(words))
    for number in range(count):
        timed.batch(f"HSET k{number} text {text}", f"PEXPIRE k{number} 10")
    return timed


def indexed(timed):
    return timed.read("FT.INFO i")["+num_docs"]


def build(timed):
    """Index the words as tags, each of which takes work to remove."""
    timed.do("FT.CREATE i SCHEMA text TAG")
    while timed.machine.databases.has_unfinished_index:
        timed.do("RAFT.INDEX")


@pytest.mark.parametrize(("words", "size", "documents"), [(1, 1, 15), (100, 1, 4), (100, 3, 10)])
def test_a_step_indexes_fewer_documents_the_longer_they_are(words, size, documents):
    timed = with_texts(NEWEST, 150, words)
    timed.do(CREATE)
    before = indexed(timed)
    timed.do(f"RAFT.STEP INDEX {size}")
    assert indexed(timed) - before == documents


def test_level_5_keeps_its_steps():
    timed = with_texts(5, 300, 2)
    timed.do(CREATE)
    assert timed.do("RAFT.STEP INDEX 1").startswith("-ERR unknown command")
    assert indexed(timed) == 256
    timed.clock(10)
    assert timed.read("DBSIZE") == 0


def test_clients_do_not_wait_for_a_backlog_of_expired_documents():
    timed = with_texts(NEWEST, 5, 100)
    build(timed)
    timed.do("SET lock mine PX 11")
    timed.clock(11)
    assert timed.do("SET lock yours NX") == "+OK"
    assert (indexed(timed), timed.read("FT.SEARCH i @text:{w1} NOCONTENT")) == (4, [0])
    timed.restart()
    timed.expire_more()
    assert indexed(timed) == 3


def test_the_fields_of_a_large_hash_expire_in_steps_without_waiting_for_time():
    timed = Timed()
    timed.do("HSETEX h PX 10 FIELDS 200 " + " ".join(f"f{number} v" for number in range(200)))
    timed.clock(10)
    for _ in range(3):
        assert timed.read("DBSIZE") == 1
        timed.expire_more()
    assert timed.read("DBSIZE") == 0


@pytest.mark.parametrize(("level", "left"), [(5, 0), (NEWEST, 2)])
def test_an_eviction_of_documents_ends_by_its_work(level, left):
    timed = with_texts(level, 3, 100)
    build(timed)
    timed.do("CONFIG.SET maxmemory 1 maxmemory-policy allkeys-lru")
    timed.do("RAFT.EVICT 1000 k0 k1 k2")
    assert timed.read("DBSIZE") == left


@pytest.mark.parametrize("words", ["OTHER 1", "INDEX 0", "INDEX x", "INDEX 1025"])
def test_a_malformed_step_is_refused(words):
    assert Timed().do(f"RAFT.STEP {words}") == "-ERR syntax error"
