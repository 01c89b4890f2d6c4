"""Searches by words, and their scores."""

import dataclasses
import math

import pytest

from balsadb.kv.search.indexes.text import words_of
from balsadb.kv.search.queries import expansion
from balsadb.kv.search.queries.expansion import edit_distance
from balsadb.protocol.limits import CURRENT

SCHEMA = "SCHEMA title TEXT WEIGHT 2 body TEXT NOSTEM INDEXEMPTY n NUMERIC"
BOOKS = {
    "a": ("Running a small garden", "Roses, tulips"),
    "b": ("The garden runs wild", "small ÄPFEL dying"),
    "c": (r"Small engines\, repaired", "running"),
    "d": ("die", ""),
}


def fill(fed):
    for key, (title, body) in BOOKS.items():
        fed.do([b"HSET", key.encode(), b"title", title.encode(), b"body", body.encode()])


@pytest.fixture(params=["indexed", "unfinished"])
def books(fed, request):
    fed.machine.scale_limits(
        dataclasses.replace(CURRENT, measured_keys=1 if request.param == "unfinished" else 9)
    )
    fill(fed)
    fed.do(f"FT.CREATE i {SCHEMA}")
    return fed


def find(fed, query, options=""):
    reply = fed.read([b"FT.SEARCH", b"i", query.encode(), b"NOCONTENT", *options.encode().split()])
    return reply if isinstance(reply, str) else b"".join(reply[1:]).decode()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "options", "found"),
    [
        ("GARDEN small", "", "ab"),
        ("äpfel", "", "b"),
        ("the", "", ""),
        ("the garden | of", "", "ab"),
        ("@title:the garden", "DIALECT 2", ""),
        ('"the" garden', "", ""),
        ("$word garden", "PARAMS 2 word the", ""),
        ('-@title:"the"', "", "abcd"),
        ('"garden small"=>{$inorder: true}', "", ""),
        ("-@body:small garden", "", ""),
        ("@title:die @body:small | tulips", "", "a"),
        ("garden-wild", "", "b"),
        ("run", "", "ab"),
        ("running", "", "abc"),
        ("running", "VERBATIM", "ac"),
        ("dying", "", "bd"),
        ("garden, -wild!", "", "a"),
        ('"running small"', "", "a"),
        ('"garden small"', "", ""),
        ('"garden roses"', "", ""),
        (r"engines\,", "", "c"),
        ("engines", "", ""),
        ("gard* *ips", "", "a"),
        ("*gin*", "", "c"),
        ("%gardan% %%wolf%%", "", "b"),
        ("%wolf%", "", ""),
        ("@body:small", "", "b"),
        ("small", "INFIELDS 1 title", "ac"),
        ("@title|body:(tulips | wild)", "", "ab"),
        ("@body:small garden", "", ""),
        ("@body:small garden", "DIALECT 2", "b"),
        ("@body:small -@title:die", "", "b"),
        ('@body:""', "", "d"),
        ("garden wild", "SLOP 0", ""),
        ("wild garden", "SLOP 1", "b"),
        ("(wild garden)=>{$slop: 1; $inorder: true}", "", ""),
        ("garden (tulips | wild)", "INORDER", "ab"),
        ("$word", "PARAMS 2 word wild|die", ""),
        ("$word*", "PARAMS 2 word Gar", "ab"),
    ],
)
def test_a_query_finds_its_words(books, query, options, found):
    assert "".join(sorted(find(books, query, options))) == found


def test_texts_are_sorted_without_regard_to_case(books):
    assert (find(books, "*", "SORTBY title"), find(books, "*", "SORTBY body DESC")) == ("dacb", "bcad")


def test_the_score_is_bm25_with_the_weights_of_fields_and_words(fed):
    fed.do(f"FT.CREATE i {SCHEMA}")
    fill(fed)
    lengths, rarity = {b"a": 5, b"b": 6, b"c": 4, b"d": 1}, math.log(1 + 1.5 / 3.5)
    _, *found = fed.read("FT.SEARCH i small NOCONTENT WITHSCORES")
    assert found[::2] == [b"c", b"a", b"b"]
    for key, score, frequency in zip(found[::2], found[1::2], (2, 2, 1), strict=True):
        assert score == pytest.approx(
            rarity * frequency * 2.2 / (frequency + 1.2 * (0.25 + 0.75 * lengths[key] / 4))
        )
    assert find(fed, "small ~wild=>{$weight: 9}") == "bca"
    assert find(fed, "small ~wild=>{$weight: 0}") == "cab"


def test_a_word_leaves_the_vocabulary_with_its_last_segment(fed):
    fed.batch(f"FT.CREATE i {SCHEMA}", "HSET a title one,two", "HSET b title two", "HSET a title three")
    assert (fed.read("FT.INFO i")["+num_terms"], find(fed, "*wo")) == (3, "b")
    fed.batch("DEL a b", "RAFT.STEP COMPACT 1")
    assert fed.read("FT.INFO i")["+num_terms"] == 0


def test_an_expansion_beyond_the_limit_tests_each_word(books, monkeypatch):
    monkeypatch.setattr(expansion, "LISTED_MAX", 4)
    monkeypatch.setattr(expansion, "WORDS_MAX", 4)
    assert sorted(find(books, "*e*")) == list("abcd")
    assert "may have 4 words" in find(books, "one two three four five")


def test_the_forms_of_a_word_in_one_document_count_as_one_document(fed):
    fed.batch(
        "FT.CREATE i SCHEMA t TEXT", "HSET a t run,runs,running", "HSET b t walk,walk,walk", "HSET c t x"
    )
    _, _, one, _, other = fed.read("FT.SEARCH i run|walk NOCONTENT WITHSCORES")
    assert one == other


def test_a_change_of_another_field_reads_no_text_again(fed):
    fed.batch(f"FT.CREATE i {SCHEMA}", "HSET a n 1 title " + "word," * 5_000)
    before = fed.machine.meter.units
    fed.do("HINCRBY a views 1")
    assert fed.machine.meter.units - before < 500
    fed.do("HINCRBY a n 1")
    assert find(fed, "word @n==2") == "a"


def test_long_words_with_the_same_beginning_differ(fed):
    fed.batch(f"FT.CREATE i {SCHEMA}", f"HSET a title {'x' * 999}a", f"HSET b title {'x' * 999}b")
    assert (find(fed, "x" * 999 + "b"), find(fed, "*xa")) == ("b", "a")


def test_an_index_has_its_own_language_and_stop_words(fed):
    fed.batch("FT.CREATE i LANGUAGE German STOPWORDS 1 DIE SCHEMA t TEXT", "HSET a t die,Häuser,the")
    assert [find(fed, query) for query in ("haus", "the", "die")] == ["a", "a", ""]
    assert (find(fed, "häusern"), find(fed, "häusern", "LANGUAGE english")) == ("a", "")
    assert fed.read("FT.INFO i")["+stopwords_list"] == [b"die"]


def test_no_stem_or_score_becomes_replicated_state(books):
    [[written, found]] = books.batch("EXEC 2", "HSET e title runs", "FT.SEARCH i run")
    assert (written, "in a transaction that writes" in found) == (1, True)
    assert "can't run in a script" in books.do("FT.AGGREGATE i *")


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("FT.CREATE x SCHEMA t TEXT PHONETIC dm:en", "'PHONETIC' is unknown or not supported"),
        ("FT.CREATE x LANGUAGE klingon SCHEMA t TEXT", "'klingon' is unknown or not supported"),
        ("FT.CREATE x SCHEMA t GEOSHAPE", "'GEOSHAPE' is unknown or not supported"),
        ("FT.CREATE x SCHEMA t TEXT WEIGHT nan", "needs a number"),
    ],
)
def test_what_is_refused_is_named(fed, command, words):
    assert words in fed.do(command)


def test_words_are_pinned():
    text = "It's 3.5\u00a0km_h\tÀ-İ\\ x\n日本語。\\".encode() + b"\xff \\\0 " + b"Z" * 99_999
    assert list(words_of(text)) == [
        *[word.encode() for word in ("it", "s", "3", "5\u00a0km_h", "à", "i x")],
        "日本語。".encode() + b"\xff",
        b"z" * 65_536,
    ]


def test_edit_distance():
    assert [edit_distance("kitten", other) for other in ("kitten", "sitting", "", "iktten")] == [0, 3, 6, 2]


@pytest.mark.parametrize("option", [b"SLOP 0", b"INORDER"])
def test_a_limit_on_positions_does_not_apply_to_an_empty_text(fed, option):
    fed.do("FT.CREATE i SCHEMA note TEXT INDEXEMPTY body TEXT")
    fed.batch([b"HSET", b"a", b"note", b"", b"body", b"red"], "HSET b note x body red")
    assert fed.read([b"FT.SEARCH", b"i", b'red @note:""', b"NOCONTENT", *option.split()]) == [1, b"a"]
