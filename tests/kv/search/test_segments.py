"""The stored words of an index equal its documents, and take bounded space and work."""

import dataclasses
import json
import random
import struct
from collections import defaultdict

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.search.indexes import catalog, layout
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.segments.texts import HEADER, header_of, invert
from balsadb.kv.search.indexes.words.tokenizers import ASCII, UNICODE, term_of
from balsadb.kv.store.pages import PAGE_BYTES, make_leaf
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.btree import Tree
from balsadb.protocol.limits import CURRENT, STEP_WORK
from kv.conftest import Fed

TINY = dataclasses.replace(
    CURRENT,
    segment_texts=8,
    segment_words=60,
    tail_texts=3,
    tail_words=20,
    chunk_bytes=70,
    listed_segments=2,
    step_work=100,
)
ALL_TERMS = [(b"", b"\xff")]


class Library(Fed):
    """A machine with an index of texts, and a model of them."""

    def __init__(self, level=NEWEST, limits=TINY):
        super().__init__(level)
        self.may_end_early = True
        self.machine.scale_limits(limits)
        self.rng = random.Random(1)
        self.texts = {}
        self.do("FT.CREATE i SCHEMA text TEXT INDEXEMPTY n NUMERIC")
        self.measure()

    @property
    def index(self):
        return Index(self.machine._space, catalog.named(self.machine._space, b"i"))

    def measure(self):
        for size in "0", "1gb":
            assert self.do(f"CONFIG.SET maxmemory {size}") == "+OK"
        while self.machine.databases.unmeasured is not None:
            self.do("RAFT.MEASURE")
        return self.machine.databases.total_size

    def write(self, key, words):
        self.texts[key] = words
        assert self.do([b"HSET", key, b"text", b" ".join(words)]) in (0, 1)

    def delete(self, key):
        self.texts.pop(key, None)
        self.do([b"DEL", key])

    def change(self):
        key = b"k%d" % self.rng.randrange(40)
        if self.rng.random() < 0.2:
            self.delete(key)
        else:
            count = self.rng.choice([0, 1, 3, 3, 5, 5, 9, 9, 70])
            self.write(key, [self.word() for _ in range(count)])

    def word(self):
        return f"{self.rng.choice('eé')}{int(self.rng.paretovariate(0.3))}".encode()

    def restart(self):
        self.machine.restore(self.machine.store.base, self.checkpoint())

    def settle(self):
        """Return the work of each step."""
        steps = []
        while self.machine.databases.has_unsettled_index:
            steps.append(self.do("RAFT.STEP COMPACT 1"))
            assert len(steps) < 5_000
        return steps

    def stored_words(self):
        """Yield the key, position and term of every live posting."""
        index = self.index
        known = {term_of(key) for keys in index.vocabulary(b"\0") for key in keys}
        for segment in index.texts.all():
            tail = list(index.texts.tail(segment))
            header = list(HEADER.iter_unpack(index.texts.header(segment) + header_of(tail)))
            live = int.from_bytes(segment.live, "little")
            keys = {slot: index.row(one[0]).key for slot, one in enumerate(header) if live >> slot & 1}
            assert all(header[slot][1] == len(self.texts[key]) for slot, key in keys.items())
            unsealed = invert(tail, WorkMeter(), segment.sealed)
            for term, postings in [*index.texts.postings(segment, ALL_TERMS), *unsealed.items()]:
                assert term in known
                listed = index.texts.having(term)
                assert listed is None or segment.number in listed
                for (posting,) in struct.iter_unpack("<I", postings):
                    slot, position = divmod(posting, 1 << segment.position_bits)
                    if slot in keys:
                        yield keys[slot], position, term
        entries = set(index.entries(ALL_TERMS))
        for row in index.rows():
            for position, place in enumerate(row.words):
                assert row.number >= index.old_words.first
                assert (row.terms[place], row.number) in entries
                yield row.key, position, row.terms[place]

    def check(self):
        found = defaultdict(list)
        for key, position, term in sorted(self.stored_words()):
            assert position == len(found[key])
            found[key].append(term[3:-1])
        assert found == {key: words for key, words in self.texts.items() if words}
        assert self.index.words[0] == sum(map(len, self.texts.values()))
        assert self.index.counts[2] == sum(len(set(words)) or 1 for words in self.texts.values())
        assert self.machine.databases.has_unsettled_index != self.index.is_settled

    def check_size(self):
        root = self.index._root
        trees = [Tree(self.machine._space, root, which) for which in range(len(root.roots))]
        leaves = [make_leaf(*items) for tree in trees for items in tree.chunks(0, len(tree))]
        assert root.item_bytes == sum(leaf.size - PAGE_BYTES for leaf in leaves)
        counted = self.machine.databases.total_size
        self.restart()
        assert self.measure() == counted

    def check_nothing_is_left_without_documents(self):
        for key in list(self.texts):
            self.delete(key)
        self.settle()
        assert {root.count for root in self.index._root.roots} == {0} == set(self.index.words)
        assert self.index.size == Library().index.size
        self.do("FT.DROPINDEX i")
        assert (self.data(), self.machine.databases.total_size, self.machine.databases.kinds[0]) == (
            {},
            0,
            (),
        )


@pytest.mark.slow
def test_postings_equal_the_documents_between_all_steps(monkeypatch):
    monkeypatch.setattr("balsadb.kv.search.indexes.upkeep._MAINTENANCE_FACTOR", 0)
    library = Library()
    half_merged = 0
    for number in range(200):
        library.change()
        library.do("RAFT.STEP COMPACT 3")
        half_merged += any(segment.unmerged for segment in library.index.texts.all())
        library.check()
        if number % 50 == 49:
            library.check_size()
    assert half_merged > 20
    library.check_nothing_is_left_without_documents()


@pytest.mark.slow
def test_endless_updates_take_bounded_space_without_any_background_step():
    library = Library(limits=dataclasses.replace(TINY, step_work=STEP_WORK))
    for number in range(1_000):
        key = number if number < 50 else library.rng.randrange(50)
        library.write(b"k%d" % key, [b"w%dx%d" % (number, at) for at in range(5)])
        assert library.index.words[1] <= 5 * (2 * 50 + 8)
        assert library.index._root.roots[layout.TAIL].count < 3
    assert len(library.index.texts) <= 13
    library.check()


@pytest.mark.slow
def test_a_full_segment_is_merged_and_compacted_in_short_steps():
    library = Library(limits=dataclasses.replace(CURRENT, segment_texts=200))
    for number in range(200):
        library.write(b"k%d" % number, [b"w%d" % library.rng.randrange(5_000) for _ in range(100)])
    for number in range(100):
        library.delete(b"k%d" % number)
    assert max(library.settle()) < 4 * STEP_WORK
    assert [segment.slots for segment in library.index.texts.all()] == [100]
    assert library.index.words[1] == len(set().union(*library.texts.values()))
    library.check()


def test_an_old_index_is_converted_beside_writes_and_restarts():
    library = Library(5)
    for _ in range(80):
        library.change()
    library.write(b"empty", [])
    library.do(f"RAFT.LEVEL {NEWEST}")
    shares = []
    while library.index.conversion is not None:
        shares.append(library.index.conversion)
        library.check()
        library.do("RAFT.STEP COMPACT 2")
        if len(shares) % 4 == 0:
            library.change()
            library.check_size()
    assert len(set(shares)) > 10
    assert shares == sorted(shares)
    library.check()
    assert library.index.count(ALL_TERMS) == list(library.texts.values()).count([])
    library.check_nothing_is_left_without_documents()


@pytest.mark.parametrize("level", [5, NEWEST])
def test_halving_the_memory_limit_evicts_about_half_of_the_texts(level):
    library = Library(level, dataclasses.replace(CURRENT, segment_texts=25))
    databases = library.machine.databases
    for number in range(60):
        library.write(b"k%d" % number, [b"w%d" % one for one in library.rng.sample(range(200), 50)])
    limit = databases.total_size // 2
    library.do(f"RAFT.LEVEL {NEWEST}")
    library.do(f"CONFIG.SET maxmemory {limit} maxmemory-policy allkeys-lru")
    for key in library.rng.sample(list(library.texts), 60):
        library.do([b"RAFT.EVICT", b"0", library.machine._space.name(key)])
    assert 24 <= library.read("DBSIZE") <= 30
    while databases.has_unsettled_index:
        library.do("RAFT.STEP COMPACT 1")
        assert databases.total_size <= limit


def test_an_index_keeps_its_tokenizer_until_it_is_created_again():
    library = Library(5)
    library.do(f"RAFT.LEVEL {NEWEST}")
    library.do("FT.ALTER i SCHEMA ADD title TEXT")
    assert (library.index.tokenizer, library.settle()) == (ASCII, [])
    library.batch("FT.DROPINDEX i", "FT.CREATE i SCHEMA text TEXT", "FT.ALTER i SCHEMA ADD title TEXT")
    assert (library.index.tokenizer, library.settle()) == (UNICODE, [])


@pytest.mark.parametrize("level", [5, NEWEST])
def test_an_undone_transaction_leaves_no_trace_in_the_segments(level):
    library = Library(level, dataclasses.replace(TINY, change_bytes=50_000))
    for _ in range(40):
        library.change()
    library.do(f"RAFT.LEVEL {NEWEST}")
    root = library.index._root.encode()
    writes = [f"HSET k{number} text new{number}" for number in range(30)]
    [reply] = library.batch("EXEC 33", *writes, "HSET bad n x", "FT.SEARCH i *", "SET k " + "x" * 50_000)
    assert reply.startswith("-EXECABORT")
    assert library.index._root.encode() == root
    library.check()
    library.check_size()


@pytest.mark.parametrize(
    ("kind", "change"),
    [
        ("HASH", "HINCRBY HASH n 1"),
        ("HASH", "HSET HASH tag new v ab"),
        ("HASH", "HEXPIRE HASH 99 FIELDS 1 text"),
        ("JSON", "JSON.NUMINCRBY JSON $.n 1"),
        ("JSON", 'JSON.MERGE JSON $ {"tag":"new","v":[1,2]}'),
    ],
)
def test_a_change_of_other_fields_leaves_the_words_alone(kind, change, monkeypatch):
    library = Library()
    fields = "$.text TEXT $.n NUMERIC $.tag TAG $.v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2"
    fields = fields if kind == "JSON" else fields.replace("$.", "")
    text = ",".join(map(str, range(500)))
    library.batch("FT.DROPINDEX i", f"FT.CREATE i ON {kind} SCHEMA {fields}", f"HSET HASH text {text}")
    library.do([b"JSON.SET", b"JSON", b"$", json.dumps({"text": [text, text], "n": 1}).encode()])
    before = library.index.row(1)
    monkeypatch.delattr(type(UNICODE), "words")
    library.do(change)
    after = library.index.row(1)
    assert after.terms != before.terms
    assert after.text.serial == before.text.serial == 0
    assert len(after.encode()) < 150


def test_long_words_fill_the_tail_by_their_bytes():
    library = Library(limits=CURRENT)
    for number in range(3):
        library.write(b"k%d" % number, [b"%d" % number * 60_000])
    assert library.index.texts.get(0).sealed == 3
    library.check()


@pytest.mark.long
def test_the_longest_text_has_a_segment_of_its_own():
    library = Library(limits=CURRENT)
    library.batch("FT.DROPINDEX i", "FT.CREATE i ON JSON SCHEMA $[*] TEXT")
    for key, texts in (b"before", ["x"]), (b"long", ["x " * (2**22 - 4), *"bcde", "y z"]), (b"after", ["z"]):
        library.do([b"JSON.SET", key, b"$", json.dumps(texts).encode()])
    assert [segment.position_bits for segment in library.index.texts.all()] == [22, 32, 22]
    for query, found in (b'"y z"', [1, b"long"]), (b'"x z"', [0]), (b"x z", [1, b"long"]):
        assert library.read([b"FT.SEARCH", b"i", query, b"NOCONTENT"]) == found


@pytest.mark.parametrize(
    ("field", "value", "cause"),
    [
        ("NUMERIC", '"1"', b"the value is not a number"),
        ("GEO", '"200,1"', b"the value is not a valid longitude and latitude"),
        ("TEXT", "{}", b"the value is an object or a nested array"),
        (
            "VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2",
            "[1]",
            b"the value is not a vector of 2 INT8 numbers",
        ),
    ],
)
def test_the_last_failure_is_stored(field, value, cause):
    library = Library()
    library.batch("FT.DROPINDEX i", f"FT.CREATE i ON JSON SCHEMA $.a TEXT $.f AS f {field} $.z TAG")
    assert library.index.last_failure is None
    library.batch(*[f'JSON.SET {key} $ {{"f":{value}}}' for key in ("first", "last")], "JSON.SET good $ {}")
    library.restart()
    assert library.index.last_failure == (b"last", b"field 'f': " + cause)
    assert library.machine.databases.total_size == library.measure()


@pytest.mark.patches
def test_ligatures_count_towards_the_limit_as_they_are_spelled_out(monkeypatch):
    monkeypatch.setattr("balsadb.kv.search.indexes.rows.WORDS_BYTES_MAX", 600)
    library = Library()
    library.write(b"pairs", ["東".encode() * 100])
    library.write(b"ligatures", ["\ufdfa".encode() * 100])
    assert library.read("FT.SEARCH i * NOCONTENT") == [1, b"pairs"]
    assert library.index.last_failure[1].endswith(b"more than 600 bytes of words")


def test_a_write_can_be_suspended_between_long_words_with_accents(monkeypatch):
    library = Library(limits=CURRENT)
    events = []
    fold = type(UNICODE).folded
    UNICODE.stop_words(library.index.schema.stop_words)  # which are folded only once
    monkeypatch.setattr(type(UNICODE), "folded", lambda *given: events.append("f") or fold(*given))
    library.machine._space.meter.on_interval = lambda: events.append(" ")
    library.write(b"k", [b"%d" % number + "é".encode() * 30_000 for number in range(5)])
    assert 0 < max(map(len, "".join(events).split())) < 3
