"""What indexes add to a write counts towards its limits from feature level 8 on."""

import dataclasses
import json

import pytest

from balsadb.protocol.limits import CURRENT
from kv.conftest import Fed

WORDS = b" ".join(b"w%d" % number for number in range(2_000))
DOCUMENT = json.dumps({"text": WORDS.decode()}).encode()
WRITES = {
    "HSET": [[b"HSET", b"doc", b"text", WORDS]],
    "mixed case": [[b"Hset", b"doc", b"text", WORDS]],
    "JSON.SET": [[b"JSON.SET", b"doc", b"$", DOCUMENT]],
    "RENAME": ["RENAME other doc"],
    "COPY": ["COPY other doc"],
    "script": [[b"EVAL", b"return redis.call('HSET', 'doc', 'text', ARGV[1])", b"0", WORDS]],
    "transaction": ["EXEC 20", *[[b"HSET", b"doc%d" % n, b"text", WORDS[:500]] for n in range(20)]],
}


def indexed(count, level=8, **limits):
    fed = Fed(level)
    fed.do([b"HSET", b"other", b"text", WORDS])
    for number in range(count):
        fed.do(f"FT.CREATE hash{number} PREFIX 1 doc SCHEMA text TEXT tags TAG")
        fed.do(f"FT.CREATE json{number} ON JSON PREFIX 1 doc SCHEMA $.text AS text TEXT")
    fed.machine.scale_limits(dataclasses.replace(CURRENT, **limits))
    return fed


def found(fed, query="w7"):
    return sum(fed.read(f"FT.SEARCH {index} {query} NOCONTENT")[0] for index in ("hash0", "json0"))


@pytest.mark.parametrize("write", WRITES)
def test_a_write_is_refused_as_a_whole_if_its_indexes_add_too_much(write):
    fed = indexed(8, change_bytes=500_000)
    assert "would change more than 500000 bytes" in fed.batch(*WRITES[write])[0]
    assert (fed.read("DBSIZE"), found(fed)) == (1, 0)
    for fed in indexed(2, change_bytes=500_000), indexed(8, 7, change_bytes=500_000):
        fed.batch(*WRITES[write])
        assert found(fed) == (20 if write == "transaction" else 1)


def test_the_pages_of_indexes_count_when_documents_are_removed_but_one_always_goes():
    fed = indexed(8)
    for number in range(3):
        fed.do([b"HSET", b"doc%d" % number, b"tags", WORDS.replace(b" ", b",")])
    fed.machine.scale_limits(dataclasses.replace(CURRENT, buffered_bytes=100_000))
    assert fed.do("DEL doc0 doc1") == "-ERR command would change more than 100000 bytes; nothing was done"
    assert found(fed, "*") == 3
    assert [fed.do("DEL doc0"), fed.do("DEL doc1 absent"), *fed.batch("EXEC 1", "DEL doc2")] == [1, 1, [1]]
    assert found(fed, "*") == 0


def test_a_transaction_is_not_charged_for_the_vectors_that_it_leaves_alone():
    fed = Fed()
    fed.do("FT.CREATE i SCHEMA n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1000 DISTANCE_METRIC L2")
    fed.batch(*[[b"HSET", b"%d" % number, b"v", b"%04d" % number * 1_000] for number in range(10)])
    fed.machine.scale_limits(dataclasses.replace(CURRENT, change_bytes=10_000))
    assert fed.batch("EXEC 10", *[f"HINCRBY {number} n 1" for number in range(10)]) == [[1] * 10]
    assert fed.read("FT.SEARCH i @n:[1] NOCONTENT")[0] == 10
