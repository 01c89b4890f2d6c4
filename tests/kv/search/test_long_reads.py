"""Searches, aggregations and JSON reads can be suspended and aborted, and announce their memory (rule R9)."""

import json
import sys
import tracemalloc
import weakref
from contextlib import suppress
from itertools import pairwise

import numpy as np
import pytest
from greenlet import getcurrent, greenlet

from balsadb.kv.documents.joining import enclose
from balsadb.kv.search.indexes import vector_format
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.queries import expansion
from balsadb.kv.search.queries.vectors import preparation
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.resp.encode import encode_pieces, encode_reply
from kv.conftest import Fed, plain, words

COUNT = 640
NEAREST = [*words("FT.SEARCH i"), b"*=>[KNN 2 @v $q]", *words("NOCONTENT PARAMS 2 q"), bytes(256)]
FOUND = [2, b"0", b"1"]
CURSOR = "FT.AGGREGATE i * LOAD 1 n WITHCURSOR COUNT 200"


class Aborted(BaseException):
    pass


@pytest.fixture
def fed(monkeypatch):
    monkeypatch.setattr(vector_format, "_BLOCK_SLOTS_MAX", 32)
    fed = Fed()
    fed.do("FT.CREATE i SCHEMA n NUMERIC v VECTOR HNSW 6 TYPE FLOAT32 DIM 64 DISTANCE_METRIC L2")
    fed.batch(*[[*words(f"HSET {n} n {n} v"), np.full(64, n, "f4").tobytes()] for n in range(COUNT)])
    return fed


def begin(fed, command):
    """Return a read on a view, which each `switch` runs for one interval."""
    view = fed.machine.open_view()
    view.space.meter.on_interval = getcurrent().switch
    return greenlet(lambda: plain(view.read(words(command))))


def finish(*reads):
    replies = {}
    while not all(read.dead for read in reads):
        replies |= {read: read.switch() for read in reads if not read.dead}
    return list(replies.values())


def calls_of(monkeypatch, owner, name):
    calls = []
    function = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *given: calls.append(1) or function(*given))
    return calls


def store_document(fed):
    text = json.dumps([{"id": n, "tags": ["one", "two"], "at": {"x": n / 7}} for n in range(5_000)])
    assert fed.do([*words("JSON.SET d $"), text.encode()]) == "+OK"


def test_first_searches_divide_the_loading_and_calibrate_once(fed, monkeypatch):
    monkeypatch.setattr(preparation, "APPROXIMATE_MIN", 100)
    monkeypatch.setattr(preparation, "sample_size", lambda _: 64)
    loads = calls_of(monkeypatch, Index, "vector")
    calibrations = calls_of(monkeypatch, preparation, "train")
    assert finish(*[begin(fed, NEAREST) for _ in range(4)]) == [FOUND] * 4
    assert len(loads) < 1.5 * COUNT
    assert len(calibrations) == 1


@pytest.mark.slow
@pytest.mark.parametrize("change", ["replace", "shrink", "drop"])
def test_a_suspended_search_keeps_its_state_but_no_vectors_that_have_left_the_cache(fed, change):
    cache = fed.machine.state.search_cache
    read = begin(fed, NEAREST)
    while cache.vector_bytes < 20_000:
        read.switch()
    [table] = cache.vectors.values()
    vectors = weakref.ref(table.blocks[0].vectors)
    if change == "replace":
        fed.batch(*[f"DEL {n}" for n in range(1, 20)])
        assert fed.read(NEAREST) == [2, b"0", b"20"]
    elif change == "shrink":
        assert cache.vector_bytes == cache.shrink(2**30)
    else:
        fed.do("FT.DROPINDEX i")
    assert vectors() is None
    assert finish(read) == [FOUND]
    assert table.size == cache.vector_bytes


def test_vectors_are_kept_only_while_the_process_has_room(fed):
    state = fed.machine.state
    state.budget.limit = 100_000
    state.budget.measure = lambda: state.search_cache.vector_bytes
    assert fed.read(NEAREST) == FOUND
    assert 50_000 < state.search_cache.vector_bytes < 100_000
    state.budget.limit = 1_000_000
    assert fed.read(NEAREST) == FOUND
    assert state.search_cache.vector_bytes > 256 * COUNT


def test_a_second_cursor_needs_room_in_the_process(fed):
    budget = fed.machine.state.budget
    budget.limit = 100_000
    budget.measure = lambda: 90_000
    _, cursor = fed.read(CURSOR)
    assert "memory-bytes" in fed.read(CURSOR)
    fed.read(f"FT.CURSOR DEL i {cursor}")
    assert fed.read(CURSOR)[0][0] == COUNT


def test_an_aborted_transaction_leaves_the_cursors_as_they_were(fed):
    machine = fed.machine
    _, cursor = fed.read(CURSOR)
    commands = [*map(words, [f"FT.CURSOR READ i {cursor}", f"FT.CURSOR DEL i {cursor}", CURSOR]), NEAREST]

    def abort_the_search():
        if machine.state.search_cache.vectors:
            raise Aborted

    machine.meter.on_interval = abort_the_search
    with pytest.raises(Aborted):
        machine.read_transaction(commands)
    machine.abort_read()
    machine.meter.on_interval = None
    (page, _), deleted, _, found = plain(machine.read_transaction(commands))
    assert (page[1], deleted, found) == ([b"n", b"200"], "+OK", FOUND)
    assert len(machine.state.search_cache.cursors) == 1


def test_a_page_that_is_read_twice_at_once_can_still_be_repeated(fed):
    command = f"FT.CURSOR READ i {fed.read(CURSOR)[1]} COUNT 999"
    assert finish(begin(fed, command), begin(fed, command)) == [fed.read(command)] * 2


@pytest.mark.slow
@pytest.mark.parametrize("timeout", [0, 1])
@pytest.mark.parametrize("command", ["FT.SEARCH i * SORTBY n DESC", "FT.AGGREGATE i * SORTBY 2 @n DESC"])
def test_a_timeout_never_shortens_an_answer(fed, command, timeout):
    read = begin(fed, f"{command} TIMEOUT {timeout}")
    read.switch()
    fed.batch()  # a second passes
    [reply] = finish(read)
    assert reply == fed.read(command)
    assert reply[0] == COUNT


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "JSON.GET d $[1].id",
        "JSON.GET d $[*]",
        "FT.SEARCH i * LIMIT 0 999",
        "FT.AGGREGATE i * LOAD * SORTBY 1 @n",
    ],
)
def test_a_read_reserves_about_what_it_allocates(fed, command):
    store_document(fed)
    before = fed.machine.meter.reserved
    tracemalloc.start()
    try:
        fed.machine.read(words(command))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < fed.machine.meter.reserved - before < 3 * peak


@pytest.mark.slow
@pytest.mark.parametrize("is_aborted", [False, True])
def test_a_document_is_built_and_freed_in_steps(fed, is_aborted):
    store_document(fed)
    objects = [sys.getallocatedblocks()]
    aborts = [Aborted] * is_aborted

    def note():
        objects.append(sys.getallocatedblocks())
        if aborts and objects[-1] > objects[0] + 30_000:
            raise aborts.pop()

    fed.machine.meter.on_interval = note
    with suppress(Aborted):
        fed.machine.read(words("JSON.GET d $[*].id"))
    note()
    assert not aborts
    assert max(abs(after - before) for before, after in pairwise(objects)) < 15_000


@pytest.mark.parametrize("sizes", [[], [0] * 513, [3] * 1_024, [1, 600_000, 0, 2]])
def test_texts_are_joined_in_slices_as_at_once(sizes):
    items = [bytes([n % 251]) * size for n, size in enumerate(sizes)]
    assert b"[%b]" % b", ".join(items) == enclose(WorkMeter(), b"[", items, b", ", b"]")


def test_a_full_cache_of_vectors_leaves_the_postings_alone(fed):
    cache = fed.machine.state.search_cache
    cache.bytes_max = 20_000
    fed.batch("FT.CREATE texts PREFIX 1 t SCHEMA t TEXT", "HSET t t word")
    assert fed.read("FT.SEARCH texts word NOCONTENT") == [1, b"t"]
    postings = cache.segment_bytes
    assert fed.read(NEAREST) == FOUND
    assert cache.vector_bytes <= cache.bytes_max
    assert cache.segment_bytes == postings > 0


@pytest.mark.slow
def test_a_long_expansion_can_be_suspended(monkeypatch):
    fed = Fed()
    fed.do("FT.CREATE i SCHEMA t TEXT")
    fed.do("HSET k t " + ",".join(f"é{n}" for n in range(6_000)))
    ranges = calls_of(monkeypatch, expansion, "_range")
    read = begin(fed, "FT.SEARCH i e* NOCONTENT")
    done = [0]
    while not read.dead:
        read.switch()
        done.append(len(ranges))
    assert max(after - before for before, after in pairwise(done)) < 6_000 <= len(ranges)


@pytest.mark.slow
@pytest.mark.parametrize("resp3", [False, True])
@pytest.mark.parametrize("more", ["", "SORTBY 2 @n DESC", "WITHCURSOR COUNT 9999"])
def test_a_streamed_aggregation_equals_a_whole_one(fed, more, resp3):
    command = words(f"FT.AGGREGATE i * LOAD * {more}")
    streamed = fed.machine.open_view().read(command, 1)
    assert b"".join(encode_pieces(streamed, resp3)) == encode_reply(fed.machine.read(command), resp3)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("more", "size", "streamed_bytes"),
    [("", 20_000, 0), ("", 20_000, 1), ("", 1, 1), ("WITHCURSOR COUNT 1", 20_000, 0)],
)
def test_an_aggregation_holds_its_result_once(fed, more, size, streamed_bytes):
    command = words("FT.AGGREGATE i * " + "APPLY 1 AS a APPLY 2 AS b " * 2)
    command += [b"APPLY", b"'%b'" % (b"x" * size), b"AS", b"text", *words(more)]
    view = fed.machine.open_view()
    view.read(command)  # loads the pages
    tracemalloc.start()
    try:
        sent = sum(map(len, encode_pieces(view.read(command, streamed_bytes), False)))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert sent > size
    assert peak < 1.2 * COUNT * size + 250_000
