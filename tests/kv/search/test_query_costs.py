"""A query costs what its answer needs, and every shortcut gives the answer that the rows give."""

import dataclasses
import math
import random
import re
import tomllib
from itertools import product
from pathlib import Path

import pytest

from balsadb.kv.apply.read_view import ReadIsLong
from balsadb.kv.search.indexes import index
from balsadb.kv.search.queries import matching
from balsadb.kv.search.queries.evaluation import (
    arrays,
    entries,
    evaluator,
    postings,
    scopes,
    segment_cache,
    sorting,
)
from balsadb.kv.search.queries.evaluation.group import GROUPED_BITS
from balsadb.protocol.limits import CURRENT
from kv.apply.test_acl import Ruled
from kv.conftest import Fed, plain, words

pytestmark = pytest.mark.extra

SMALL = 600
SCHEMA = "PREFIX 1 d SCHEMA t TEXT kind TAG user TAG n NUMERIC tie NUMERIC at GEO note TAG INDEXMISSING"


def filled(count):
    """Return an index in which each rare value has 40 documents, however many there are."""
    fed = Ruled()
    fed.do(f"FT.CREATE i {SCHEMA}")
    for start in range(0, count, 200):
        fed.batch(*[document(n, count) for n in range(start, start + 200)])
    return fed


def document(n, count):
    rest = "t rare,word user ada at 9,9" if n % (count // 40) == 0 else "t common,word user bob at 1,1 note x"
    return f"HSET d{n} n {n} tie {n % 2} kind k{n % 3} {rest}"


@pytest.fixture(scope="module")
def sizes():
    return filled(SMALL), filled(10 * SMALL)


@pytest.fixture
def cost(monkeypatch):
    """Returns the units of work of a read, and how many rows it has decoded."""
    monkeypatch.setattr(segment_cache, "COPIED_WORDS", 0)
    decoded = []
    decode = index.decode_row
    monkeypatch.setattr(index, "decode_row", lambda data: decoded.append(1) or decode(data))

    def measure(fed, command):
        meter = fed.machine.meter
        before = meter.units - meter.left
        decoded.clear()
        reply = plain(fed.machine.read(command))
        assert reply[0] > 0, reply
        return meter.units - meter.left - before, len(decoded)

    return measure


def search(query, options="", command="FT.SEARCH"):
    return [command.encode(), b"i", query.encode(), *options.encode().split()]


def aggregate(query, steps):
    return search(query, steps, "FT.AGGREGATE")


def name_of(command):
    return b" ".join(command).decode()


@pytest.mark.parametrize(
    "command",
    [
        search("@kind:{k1}", "LIMIT 0 0"),
        search("@kind:{k1}", "LIMIT 150 10"),
        search("@user:{ada | eve}"),
        search("@user:{a*}"),
        search("@user:{*da}"),
        search("@n:[5 +inf]"),
        search("@n!=7", "LIMIT 0 0"),
        search("*", "FILTER n 100 +inf LIMIT 0 0"),
        search("@at:[9 9 5 km]"),
        search("-@user:{ada}", "LIMIT 400 10"),
        search("-rare -@n:[1 2]"),
        search("ismissing(@note)"),
        search("@tie:[0 0] @user:{ada}"),
        search("@user:{ada} -@kind:{k1}"),
        search("rare"),
        search("rare @kind:{k0}"),
        search("rare | @n:[1 9]", "SORTBY n DESC"),
        search("@kind:{k1}", "INKEYS 2 d1 d2"),
        search("*", "INKEYS 2 d1 d2"),
        search("*", "LIMIT 500 10"),
        search("*", "SORTBY n LIMIT 300 10"),
        search("*", "SORTBY n DESC"),
        search("*", "SORTBY tie DESC"),
        search("*", "SORTBY kind DESC"),
        search("@kind:{k1}", "SORTBY n DESC"),
        search("@n:[-inf 300]", "SORTBY n DESC"),
        search("-@user:{ada}", "SORTBY n"),
        aggregate("*", "LIMIT 0 0"),
        aggregate("@kind:{k1}", "GROUPBY 0 REDUCE COUNT 0 AS count"),
        aggregate("@kind:{k1}", "LOAD 1 n LIMIT 150 10"),
        aggregate("*", "SORTBY 2 @n DESC LIMIT 0 10"),
    ],
    ids=name_of,
)
def test_ten_times_the_documents_do_not_make_the_same_answer_dearer(sizes, cost, command):
    (small, _), (large, rows) = (cost(fed, command) for fed in sizes)
    assert large < 2 * small + 200
    assert rows <= 50


@pytest.mark.parametrize(
    "command",
    [
        search("common | word | rare", "LIMIT 300 10"),
        search('"common word"'),
        search("word common", "SLOP 1 SCORER TFIDF"),
        search("rare word"),
        search("co* @kind:{k1}", "SORTBY n DESC"),
        search("@kind:{k1 | k2}"),
        search("@kind:{k*} @tie:[1 1]"),
        search("@at:[1 1 5 km]"),
        search("-@user:{bob}"),
        aggregate("word", "ADDSCORES SORTBY 2 @__score DESC MAX 10"),
    ],
    ids=name_of,
)
def test_a_match_that_is_only_counted_costs_no_row(sizes, cost, command):
    units, rows = cost(sizes[1], command)
    assert rows == 10
    assert units < 10 * SMALL


def as_user(fed, pattern, command):
    assert fed.set_user("ada", f"on +@all {pattern}") == "+OK"
    return [*words(f"ACL.AS ada {fed.machine.applied_index} 0"), *command]


def test_a_pattern_that_covers_the_index_costs_nothing(cost):
    fed = filled(SMALL)
    command = search("@kind:{k1}", "SORTBY n DESC")
    assert cost(fed, as_user(fed, "~d*", command)) == cost(fed, command)


@pytest.mark.parametrize("query", ["*", "word", "@tie:[0 1]", "-@kind:{none}"])
def test_a_narrower_pattern_hides_keys_from_counts_and_pages(query):
    fed = filled(200)
    command = as_user(fed, "~d5*", search(query, "NOCONTENT SORTBY n DESC LIMIT 1 2"))
    assert fed.read(command) == [11, b"d58", b"d57"]


def test_a_backlog_of_expired_keys_is_hidden_without_reading_rows(cost):
    fed = filled(SMALL)
    fed.batch(*[f"PEXPIREAT d{n} {50_000 + n}" for n in range(400, SMALL)])
    fed.do("PEXPIREAT d599 999999")  # which leaves its entry in the expiry index
    fed.machine.apply_empty(fed.machine.applied_index + 1, 1, 60_000)
    assert fed.read("FT.INFO i")["+num_docs"] > 500
    view = fed.machine.open_view()
    for query in "*", "word", "@tie:[0 1]":
        command = search(query, "NOCONTENT SORTBY n DESC LIMIT 0 2")
        assert fed.read(command) == plain(view.read(command)) == [401, b"d599", b"d399"]
        assert cost(fed, command)[1] == 2


@pytest.fixture(params=[1, 32])
def tiny(monkeypatch, request):
    monkeypatch.setattr(entries, "ROW_ENTRIES", request.param)
    monkeypatch.setattr(entries, "LISTED_ENTRIES", 5)
    monkeypatch.setattr(matching, "FEW_CANDIDATES", 0)
    monkeypatch.setattr(sorting, "FIRST_ENTRIES", 1)
    monkeypatch.setattr(arrays, "UNITED_ITEMS", 1)
    monkeypatch.setattr(arrays, "SPARSE", request.param - 1)
    monkeypatch.setattr(postings, "WINDOW_ITEMS", request.param)
    monkeypatch.setattr(scopes, "BATCH_ITEMS", 300)
    monkeypatch.setattr(evaluator, "KEPT_POSTINGS", 40)


def test_pages_with_ties_and_several_or_no_values_are_those_of_a_search_in_the_log(fed, tiny):
    chance = random.Random(1)
    fed.do("FT.CREATE i SCHEMA g TAG n NUMERIC")
    for _ in range(90):
        tags = ",".join(chance.sample("abcde", chance.randrange(3)))
        fed.do(f"HSET {chance.randrange(70)} g ,{tags} {chance.choice('nnnm')} {chance.randrange(9)}")
    fed.batch("DEL 3 4 5 6", "HSET 7 n unfit")
    queries = ["*", "@g:{c}", "@g:{b|d}", "-@g:{a}", "@n:[2 6]", "@n!=4 -@g:{*e}", "@n>5 | -@g:{b}"]
    orders = ["", "SORTBY n", "SORTBY n DESC", "SORTBY g", "SORTBY g DESC"]
    for query, order, page in product(queries, orders, ["0 3", "4 5", "30 40", "99 1", "2 0"]):
        command = search(query, f"NOCONTENT {order} LIMIT {page}")
        assert plain(fed.machine.read(command)) == fed.do(command), command


def with_texts(level=6, is_late=False, **limits):
    chance = random.Random(2)
    fed = Fed(level)
    fed.machine.scale_limits(dataclasses.replace(CURRENT, **limits))
    create = "FT.CREATE i SCHEMA t TEXT WEIGHT 0.3 u TEXT INDEXEMPTY n NUMERIC"
    for n in [*range(10, 50), *range(10, 50, 3)]:
        texts = [
            " ".join(chance.choices(["run", "runs", "x", "y", "z"], k=chance.randrange(5))) for _ in "tu"
        ]
        write = [*words(f"HSET {n} n {n} t"), texts[0].encode(), b"u", texts[1].encode()]
        fed.batch(*[create] * (not is_late), write)
    fed.do(create)
    return fed


def test_scores_are_equal_however_an_index_is_stored(tiny):
    converting = with_texts(5, step_work=2_000)
    converting.batch("RAFT.LEVEL 6")
    converting.do("RAFT.STEP COMPACT 1")
    unfinished = with_texts(is_late=True, measured_keys=9)
    assert unfinished.machine.databases.has_unfinished_index
    others = [with_texts(segment_texts=7, tail_texts=2), with_texts(5), converting, unfinished]
    fed = with_texts()
    queries = ["run|x|y", '"x y" ~z', "-x | ru*", "(z run)=>{$slop: 1}", "y | @n<20", "%x%", '@u:"" -y']
    for query, scorer in product(queries, ["BM25", "TFIDF", "DISMAX"]):
        command = search(query, f"NOCONTENT WITHSCORES SCORER {scorer} LIMIT 1 20")
        expected = fed.read(command)
        assert len(expected) > 1
        assert [plain(other.machine.read(command)) for other in others] == [expected] * 4, command


QUESTION = search('"x y" | ru* | z', "NOCONTENT WITHSCORES LIMIT 0 99")


def test_views_and_the_live_state_share_copies_while_segments_grow_and_merge(monkeypatch):
    monkeypatch.setattr(segment_cache, "SEARCHES_BEFORE_COPY", 0)
    monkeypatch.setattr(segment_cache, "BLOCK_TERMS", 2)
    fed = with_texts(segment_texts=10, tail_texts=3)
    uncached = with_texts(5)
    views = []
    for n in range(30):
        for one in fed, uncached:
            one.do(f"HSET {10 + n} t x,y,run{n}")
        views.append((fed.machine.open_view(), plain(uncached.machine.read(QUESTION))))
        for view, expected in views[:-7:-2]:
            assert plain(view.read(QUESTION)) == expected
    assert plain(views[0][0].read(QUESTION)) == views[0][1]


@pytest.mark.parametrize("position", [2**GROUPED_BITS - 1, 2**GROUPED_BITS])
def test_the_last_position_of_a_group_does_not_reach_the_next_slot(position):
    fed = Fed()
    fed.do("FT.CREATE i SCHEMA t TEXT")
    fed.batch([b"HSET", b"long", b"t", b"x " * position + b"last"])
    fed.do("HSET next t x")
    for _ in range(segment_cache.SEARCHES_BEFORE_COPY + 2):
        assert plain(fed.machine.read([b"FT.SEARCH", b"i", b'"x last"', b"NOCONTENT"])) == [1, b"long"]


def test_copies_spare_pages_and_stay_within_the_budget(pages_read):
    fed = with_texts(segment_texts=4, chunk_bytes=1)
    state = fed.machine.state

    def pages():
        for _ in range(4):
            pages_read.clear()
            fed.machine.read(QUESTION)
        return len(pages_read)

    state.budget.limit = 1
    without_room = pages()
    state.budget.limit = 2**30
    assert pages() < without_room / 2
    assert state.search_cache.segment_bytes == state.search_cache.shrink(2**30) > 0
    pages()
    fed.do("FT.DROPINDEX i")
    assert state.search_cache.segment_bytes == 0


def test_a_long_question_leaves_the_live_state_before_it_reads_a_word(sizes, pages_read, monkeypatch):
    def leave(units, work):
        raise ReadIsLong

    machine = sizes[1].machine
    machine.read(search("rare"))
    monkeypatch.setattr(machine.meter, "on_offload", leave)
    assert plain(machine.read(search("rare")))[0] == 40
    pages_read.clear()
    with pytest.raises(ReadIsLong):
        machine.read(search("|".join(["common"] * 12)))
    machine.abort_read()
    assert not pages_read


def test_without_numpy_tags_are_found_and_words_name_a_version_that_may_be_installed():
    fed = filled(200)
    fed.machine.state.search_cache.has_numpy = False
    fed.machine.state.search_cache.numpy_problem = b"too old"
    assert fed.read(search("@kind:{k1}", "NOCONTENT SORTBY n DESC LIMIT 0 1")) == [67, b"d199"]
    said = fed.read(search("rare"))
    assert said.startswith("-ERR a search by words needs numpy, which this node can't import: too old; ")
    project = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]
    assert re.search(r"install (numpy==[\d.]+)", said)[1].replace("==", ">=") in project["dependencies"]


def test_thousands_of_entries_for_a_word_in_few_documents_leave_it_rare(fed):
    fields = [f"f{n}" for n in range(100)]
    fed.do("FT.CREATE i SCHEMA " + " ".join(f"{field} TEXT" for field in fields))
    for n in range(50):
        fed.batch(f"HSET a{n} " + " ".join(f"{field} boots" for field in fields), f"HSET b{n} f0 hat")
    _, _, score = fed.read(search("boots", "NOCONTENT WITHSCORES LIMIT 0 1"))
    assert score == pytest.approx(math.log(2) * 100 * 2.2 / (100 + 1.2 * (0.25 + 0.75 * 100 / 50.5)))
