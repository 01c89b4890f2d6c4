"""Searches by clusters, codes and rounded copies, and the codes that a node saves (rule X3)."""

import numpy as np
import pytest

from balsadb.kv.search.indexes import vector_format
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.queries.vectors import calibration, candidates, preparation, search
from kv.conftest import Fed, at_level, words
from kv.search.test_long_reads import begin, calls_of, finish
from kv.search.test_vectors import ask, create, distance, store

COUNT = 800
NEAREST = "*=>[KNN 5 @v $q AS d]"


class Files(dict):
    def read(self, root, field):
        return list(self.get((root, field), []))

    def write(self, root, field, size, records):
        self[root, field] = list(records)


@pytest.fixture(autouse=True)
def small_thresholds(monkeypatch):
    monkeypatch.setattr(vector_format, "_BLOCK_SLOTS_MAX", 32)
    monkeypatch.setattr(preparation, "APPROXIMATE_MIN", 100)
    monkeypatch.setattr(preparation, "TAIL_MIN", 40)
    monkeypatch.setattr(calibration, "_RESCORED_MIN", 30)
    monkeypatch.setattr(calibration, "_RESCORED_SHARE", 8)
    monkeypatch.setattr(candidates, "SLICE_WORDS", 100)
    monkeypatch.setattr(search, "COMPARED_MIN", 150)
    monkeypatch.setattr(search, "UNCODED_MAX", 0)


def points(count, seed):
    """Return vectors around 41 centres."""
    centres = 3 * np.random.default_rng(0).normal(size=(41, 64))
    return centres[np.arange(count) % 41] + np.random.default_rng(seed).normal(size=(count, 64))


def filled(vectors, metric="L2", files=None, fed=None):
    fed = fed or Fed()
    fed.machine.state.search_cache.files = files
    create(fed, 64, metric, algorithm="HNSW")
    store(fed, vectors)
    return fed


def restart(fed):
    fed.checkpoint()
    fed.machine.roll_back()


def best(vectors, point, metric="L2"):
    pairs = vectors.items() if isinstance(vectors, dict) else enumerate(vectors)
    every = sorted((distance(metric, one, point), str(key)) for key, one in pairs)
    return pytest.approx({key: far for far, key in every[:5]}, rel=1e-5)


def command(point):
    return [
        *words("FT.SEARCH i"),
        NEAREST.encode(),
        *words("NOCONTENT PARAMS 2 q"),
        np.float32(point).tobytes(),
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("metric", "budget"), [("L2", 2**30), ("COSINE", 150_000), ("IP", 80_000), ("L2", 0)]
)
def test_the_nearest_are_found_while_vectors_change(metric, budget):
    vectors = dict(enumerate(points(COUNT, 1)))
    fed = filled(list(vectors.values()), metric, Files())
    fed.machine.state.search_cache.bytes_max = budget
    for turn, point in enumerate(points(7, 2)):
        found = ask(fed, NEAREST, point)
        assert found == best(vectors, point, metric)
        gone = next(iter(found))
        fed.do(f"DEL {gone}")
        del vectors[int(gone)]
        assert ask(fed, NEAREST, point) == best(vectors, point, metric)
        added = [point, *points(120, 3 + turn)]
        store(fed, added, 100 * turn)
        vectors.update(enumerate(added, 100 * turn))
        assert ask(fed, NEAREST, point) == best(vectors, point, metric)
        tagged = list(ask(fed, "@t:{0}=>[KNN 5 @v $q AS d]", point))
        assert [key[-1] for key in tagged] == ["0"] * 5
        assert str(100 * turn) in tagged
        [table] = fed.machine.state.search_cache.vectors.values()
        assert table.codebook is not None
        assert (
            table.directory.size + sum(block.size for block in table.blocks.values()) == table.size <= budget
        )
        if turn % 4 == 3:
            restart(fed)


def test_a_search_compares_few_codes_and_after_a_write_reads_one_vector(monkeypatch):
    fed = filled(points(COUNT, 1))
    [point] = points(1, 2)
    ask(fed, NEAREST, point)
    compared = []
    hamming = candidates.hamming
    monkeypatch.setattr(
        candidates, "hamming", lambda *given: compared.extend(map(np.size, given[0])) or hamming(*given)
    )
    reads = calls_of(monkeypatch, Index, "vector")
    layouts = calls_of(monkeypatch, preparation, "Layout")
    directories = calls_of(monkeypatch, preparation, "Directory")
    ask(fed, NEAREST, point)
    assert 0 < sum(compared) < COUNT // 2
    store(fed, [point], 7)
    assert ask(fed, NEAREST, point)["7"] == 0
    assert (len(reads), len(layouts), len(directories)) == (1, 1, 0)


def test_rounded_copies_keep_a_range_exact_and_spare_most_reads(monkeypatch):
    vectors = points(COUNT, 1)
    vectors[5] = [127, *[10.49] * 63]  # all its rounding errors have the same sign
    fed = filled(vectors)
    fed.machine.state.search_cache.bytes_max = 120_000
    ask(fed, NEAREST, vectors[0])
    [table] = fed.machine.state.search_cache.vectors.values()
    table.drop_vectors(table.size)
    reads = calls_of(monkeypatch, Index, "vector")
    assert ask(fed, "@v:[VECTOR_RANGE 0 $q]=>{$YIELD_DISTANCE_AS: d}", vectors[5]) == {"5": 0}
    assert ask(fed, NEAREST, vectors[0]) == best(vectors, vectors[0])
    assert len(reads) < 15


def test_vectors_that_are_no_numbers_spoil_no_cluster():
    vectors = points(COUNT, 1)
    odd = [np.full(64, value) for value in (np.nan, np.inf, 0, 1e30, 1e-30)]
    fed = filled([*odd, *vectors], "COSINE")
    assert ask(fed, NEAREST, vectors[0]) == ask(fed, "*=>[KNN 5 @v $q AS d EF_RUNTIME 999]", vectors[0])
    assert [len(ask(fed, NEAREST, point)) for point in odd] == [5] * 5
    [table] = fed.machine.state.search_cache.vectors.values()
    assert table.directory.sizes.max() < COUNT // 4


def test_after_a_restart_searches_read_only_their_candidates_and_fill_the_cache(monkeypatch):
    vectors = points(COUNT, 1)
    fed = filled(vectors, files=Files())
    expected = fed.read(command(vectors[0]))
    restart(fed)
    reads = calls_of(monkeypatch, Index, "vector")
    files_read = calls_of(monkeypatch, Files, "read")
    assert finish(*[begin(fed, command(vectors[0])) for _ in range(3)]) == [expected] * 3
    assert len(reads) < COUNT // 3
    assert len(files_read) == 1
    for _ in range(COUNT // 32):
        reads.clear()
        assert fed.read(command(vectors[0])) == expected
    assert not reads


def test_a_block_that_was_filled_without_a_deleted_vector_does_not_serve_an_older_view():
    vectors = points(COUNT, 1)
    fed = filled(vectors, files=Files())
    expected = fed.read(command(vectors[0]))
    restart(fed)
    older = begin(fed, command(vectors[0]))
    fed.do("DEL 0")
    assert ask(fed, "@v:[VECTOR_RANGE 0 $q]=>{$YIELD_DISTANCE_AS: d}", vectors[0]) == {}
    assert finish(older) == [expected]


@pytest.mark.slow
def test_saved_codes_of_another_history_are_not_used():
    files = Files()
    vectors = points(COUNT, 1)
    ask(filled(vectors, files=files), NEAREST, vectors[0])
    vectors[70] = vectors[0]
    assert ask(filled(vectors, files=files), NEAREST, vectors[0]) == best(vectors, vectors[0])
    assert len(files) == 1


def test_a_block_that_was_begun_below_level_6_is_not_saved():
    files = Files()
    vectors = points(COUNT, 1)
    fed = filled(vectors[:40], files=files, fed=Fed(5))
    at_level(fed.machine)
    store(fed, vectors[40:], 40)
    ask(fed, NEAREST, vectors[0])
    [[_, *blocks]] = files.values()
    assert len(blocks) == COUNT // 32 - 2
    restart(fed)
    assert ask(fed, NEAREST, vectors[0]) == best(vectors, vectors[0])


@pytest.mark.slow
@pytest.mark.parametrize("change", ["metric", "header", "block"])
def test_a_file_of_another_kind_is_ignored(change):
    files = Files()
    vectors = points(COUNT, 1)
    ask(filled(vectors, "COSINE" if change == "metric" else "L2", files), NEAREST, vectors[0])
    [records] = files.values()
    if change != "metric":
        records[0 if change == "header" else -2] = b"\x90"
    assert ask(filled(vectors, files=files), NEAREST, vectors[0]) == best(vectors, vectors[0])
    assert list(files.values()) != [records]
