"""Searches by vectors equal a brute-force answer, whatever a node has in memory (rule X3)."""

import json
import random
import struct
import subprocess
import sys

import numpy as np
import pytest

from balsadb.kv.protocol.batch_types import Caller
from balsadb.kv.search.indexes import vector_format
from balsadb.kv.search.queries import numpy_import
from balsadb.kv.search.queries.vectors import preparation


def create(fed, dimensions, metric="L2", type="FLOAT32", algorithm="FLAT", on="HASH", path="v"):
    vector = f"VECTOR {algorithm} 6 TYPE {type} DIM {dimensions} DISTANCE_METRIC {metric}"
    assert fed.do(f"FT.CREATE i ON {on} SCHEMA {path} AS v {vector} t TAG") == "+OK"
    fed.may_end_early = True


def store(fed, vectors, first=0):
    rows = [
        [b"HSET", b"%d" % at, b"v", np.float32(vector).tobytes(), b"t", b"%d" % (at % 10)]
        for at, vector in enumerate(vectors, first)
    ]
    for start in range(0, len(rows), 100):
        assert len(fed.batch(*rows[start : start + 100])) == len(rows[start : start + 100])


def ask(fed, query, point, options="RETURN 1 d SORTBY d LIMIT 0 9999"):
    data = point if isinstance(point, bytes) else np.float32(point).tobytes()
    reply = fed.read(
        [b"FT.SEARCH", b"i", query.encode(), b"PARAMS", b"2", b"q", data, *options.encode().split()]
    )
    if isinstance(reply, str):
        return reply
    return {key.decode(): float(row[1]) for key, row in zip(reply[1::2], reply[2::2], strict=True)}


def distance(metric, one, other):
    one, other = np.float32(one).astype(float), np.float32(other).astype(float)
    if metric == "L2":
        return ((one - other) ** 2).sum()
    return 1 - one @ other / (np.linalg.norm(one) * np.linalg.norm(other) if metric == "COSINE" else 1)


@pytest.mark.parametrize("budget", [0, 1_500, 2**30])
@pytest.mark.parametrize("metric", ["L2", "IP", "COSINE"])
def test_the_nearest_are_exact_while_vectors_change(fed, monkeypatch, metric, budget):
    monkeypatch.setattr(vector_format, "_BLOCK_SLOTS_MAX", 16)
    monkeypatch.setattr(preparation, "TAIL_MIN", 16)
    rng, vectors, cache = random.Random(1), {}, fed.machine.state.search_cache
    create(fed, 4, metric)
    cache.bytes_max = budget
    for _ in range(30):
        for key in rng.sample(range(90), 8):
            if rng.random() < 0.3:
                fed.do(f"DEL {key}")
                vectors.pop(key, None)
            else:
                vectors[key] = [rng.gauss(0, 1) for _ in range(4)]
                store(fed, [vectors[key]], key)
        point = [rng.gauss(0, 1) for _ in range(4)]
        every = dict(
            sorted(
                ((str(key), distance(metric, one, point)) for key, one in vectors.items()),
                key=lambda pair: pair[1],
            )
        )
        for query, passes in ("*", "0123456789"), ("@t:{3}", "3"), ("-@t:{1|2|3|4|5|6|7}", "089"):
            expected = dict([pair for pair in every.items() if pair[0][-1] in passes][:5])
            assert ask(fed, query + "=>[KNN 5 @v $q AS d]", point) == pytest.approx(expected, abs=1e-5)
        within = {key: far for key, far in every.items() if far <= 0.9}
        assert ask(fed, "@v:[VECTOR_RANGE 0.9 $q]=>{$YIELD_DISTANCE_AS: d}", point) == pytest.approx(
            within, abs=1e-5
        )
        assert (
            sum(block.size for table in cache.vectors.values() for block in table.blocks.values()) <= budget
        )


def test_near_vectors_far_from_zero_are_told_apart(fed):
    create(fed, 2)
    store(fed, [(10_000 + at / 8, 10_000) for at in range(200)])
    assert ask(fed, "*=>[KNN 1 @v $q AS d]", (10_010, 10_000)) == {"80": 0}


def test_a_long_vector_is_within_any_range_of_itself(fed):
    create(fed, 32_768)
    store(fed, [[1.3] * 32_768])
    assert ask(fed, "@v:[VECTOR_RANGE 0 $q]=>{$YIELD_DISTANCE_AS: d}", [1.3] * 32_768) == {"0": 0}


def test_a_hash_keeps_its_place_and_loses_only_the_expired_field_before_that_is_removed(fed):
    create(fed, 1)
    store(fed, [[1], [2], [3]])
    fed.batch(*[f"SET early{number} x PXAT 9000" for number in range(2_000)])
    fed.batch("HPEXPIREAT 0 9999 FIELDS 1 t", "HPEXPIREAT 1 9999 FIELDS 1 v")
    fed.machine.apply_empty(fed.machine.applied_index + 1, 1, 10_000)
    assert fed.read("DBSIZE") > 3, "expiry has not come to the hashes"
    assert fed.read("FT.SEARCH i * NOCONTENT") == [3, b"0", b"1", b"2"]
    assert ask(fed, "@v:[VECTOR_RANGE 99 $q]=>{$YIELD_DISTANCE_AS: d}", [0]) == {"0": 1, "2": 9}


def test_vectors_that_are_no_numbers_come_last(fed):
    create(fed, 2, "COSINE")
    store(fed, [(np.nan, 1), (0, 0), (1e30, 1e30), (1e-30, 0), (-1, 0)])
    found = ask(fed, "*=>[KNN 4 @v $q AS d]", (1, 0))
    assert list(found.items()) == [("3", 0), ("2", pytest.approx(0.292893)), ("1", 1), ("4", 2)]


@pytest.mark.parametrize(
    ("type", "data"),
    [
        ("FLOAT64", struct.pack("<2d", 1, 2)),
        ("FLOAT32", struct.pack("<2f", 1, 2)),
        ("FLOAT16", struct.pack("<2e", 1, 2)),
        ("BFLOAT16", b"\x80\x3f\x00\x40"),
        ("INT8", b"\1\2"),
        ("UINT8", b"\1\2"),
    ],
)
def test_a_document_counts_with_its_nearest_vector(fed, type, data):
    create(fed, 2, type=type, on="JSON", path="$.v[*]")
    documents = {
        "a": [[9, 9], [1, 5], [1, 4]],
        "b": [[1, 2]],
        "none": [[]],
        "short": [[1]],
        "text": [["1", 2]],
    }
    fed.batch(
        *[
            [b"JSON.SET", key.encode(), b"$", json.dumps({"v": some}).encode()]
            for key, some in documents.items()
        ]
    )
    assert ask(fed, "*=>[KNN 9 @v $q AS d]", data) == {"b": 0, "a": 4}
    assert ask(fed, "@v:[VECTOR_RANGE 9 $q]=>{$YIELD_DISTANCE_AS: d}", data) == {"b": 0, "a": 4}
    assert fed.read("FT.INFO i")["+hash_indexing_failures"] == 2


def test_hidden_keys_dont_shorten_a_result(fed):
    create(fed, 1)
    store(fed, [[at] for at in range(100)])
    assert fed.machine.users.change(b"u", b"on +@search ~9?".split(), b"salt", 1) is None
    argv = [*b"FT.SEARCH i".split(), b"*=>[KNN 2 @v $q]", *b"NOCONTENT PARAMS 2 q".split(), bytes(4)]
    assert fed.read([*b"ACL.AS u 1 0".split(), *argv]) == [2, b"90", b"91"]
    assert "can't run in a script" in fed.propose([argv], callers=[Caller(0, 1, b"u", 1)])[0]


def test_a_rollback_forgets_the_vectors_of_the_undone_entries(fed):
    create(fed, 1)
    fed.checkpoint()
    for value in 5, 7:
        store(fed, [[value]])
        assert ask(fed, "*=>[KNN 1 @v $q AS d]", [0]) == {"0": value**2}
        fed.machine.roll_back()
        fed.sequence -= 1


def test_an_unchanged_vector_is_not_stored_again(fed):
    create(fed, 1)
    store(fed, [[1]])
    ask(fed, "*=>[KNN 1 @v $q AS d]", [0])
    [table] = fed.machine.state.search_cache.vectors.values()
    before = table.blocks[0]
    fed.do("HSET 0 t other")
    assert ask(fed, "@t:{other}=>[KNN 1 @v $q AS d]", [0]) == {"0": 1}
    assert table.blocks[0] is before
    fed.do("FT.DROPINDEX i")
    assert not fed.machine.state.search_cache.vectors


@pytest.mark.slow
@pytest.mark.parametrize("is_clustered", [True, False])
def test_codes_are_used_only_where_a_sample_shows_their_recall(fed, monkeypatch, is_clustered):
    monkeypatch.setattr(preparation, "APPROXIMATE_MIN", 1_000)
    rng = np.random.default_rng(1)
    vectors = rng.normal(size=(2_520, 128)) + 5
    vectors += 2 * rng.normal(size=(120, 128))[np.arange(2_520) % 120] * is_clustered
    create(fed, 128, algorithm="HNSW")
    store(fed, vectors[:2_500])
    hits = 0
    for point in vectors[2_500:]:
        expected = np.argsort(((vectors[:2_500] - point) ** 2).sum(axis=1))[:10]
        hits += len(set(map(str, expected)) & set(ask(fed, "*=>[KNN 10 @v $q AS d]", point)))
    [table] = fed.machine.state.search_cache.vectors.values()
    assert (table.blocks[0].codes is not None, hits >= 196) == (is_clustered, True)
    dense = vectors[0] + 9 + rng.normal(size=(300, 128))  # too few for a new sample
    store(fed, dense[1:], 2_500)
    expected = 2_500 + np.argsort(((dense[1:] - dense[0]) ** 2).sum(axis=1))[:10]
    assert set(ask(fed, "*=>[KNN 10 @v $q AS d]", dense[0])) == set(map(str, expected))


@pytest.mark.parametrize(
    ("schema", "words"),
    [
        ("SVS-VAMANA 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2", "'SVS-VAMANA' is unknown or not supported"),
        ("FLAT 6 TYPE INT4 DIM 2 DISTANCE_METRIC L2", "'INT4' is unknown or not supported"),
        ("FLAT 4 TYPE FLOAT32 DIM 2", "needs TYPE, DISTANCE_METRIC and a DIM"),
    ],
)
def test_what_is_refused_is_named(fed, schema, words):
    assert words in fed.do(f"FT.CREATE i SCHEMA v VECTOR {schema}")


def test_a_query_vector_must_have_the_size_of_the_field(fed):
    create(fed, 2)
    assert "size (4) does not match index's expected size (8)" in ask(fed, "*=>[KNN 1 @v $q]", [1])
    assert ask(fed, "*=>[KNN 1 @v $q AS d]", [1, 2]) == ask(fed, "@v:[VECTOR_RANGE 1 $q]", [1, 2], "") == {}


@pytest.mark.parametrize("failure", [RuntimeError, ImportError])
def test_a_node_that_can_not_import_numpy_says_why_and_tries_only_once(fed, monkeypatch, failure):
    tries = []

    def refuse(name):
        tries.append(name)
        raise failure("built for\n(X86_V2)")

    monkeypatch.setattr(numpy_import, "import_module", refuse)
    create(fed, 2)
    store(fed, [[1, 2]])
    said = "-ERR a search by vectors needs numpy, which this node can't import: "
    said += f"{failure.__name__}: built for (X86_V2); "
    said += "on a CPU below x86-64-v2, install numpy==2.3.5 and restart the node"
    assert [ask(fed, "*=>[KNN 1 @v $q AS d]", [1, 2]) for _ in range(2)] == [said, said]
    assert tries == ["numpy"]
    assert fed.read("FT.SEARCH i @t:{0} NOCONTENT") == [1, b"0"]


@pytest.mark.slow
def test_a_node_starts_without_the_libraries_of_search():
    program = "import sys, balsadb.server.process; print({'numpy', 'Stemmer'} & set(sys.modules))"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "set()\n"
