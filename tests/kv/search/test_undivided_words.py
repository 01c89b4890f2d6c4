"""What a query finds with the tokenizer of 0.5.0, it finds in a new index too."""

import random

import pytest

from balsadb.kv.search.indexes.words import tokenizers
from balsadb.kv.search.indexes.words.tokenizers import UNICODE, encoded
from balsadb.kv.search.indexes.words.undivided import stretches
from balsadb.kv.search.queries import expansion
from balsadb.kv.store.work_meter import WorkMeter
from kv.conftest import Fed, words
from kv.search.test_tokenizers import random_texts

LETTERS = (
    "run runs cat x 42 한국어 학교에서 한 维生素 行业 東京タワー ｶﾞｽ Cœlacanthe Straße İzmir café cafe\u0301 "
    "thé 5\u00a0km \ufb01le ΛΌΓΟΣ ёлка हिन्दी نَعَم ไทย CO₂ ½ soft\u00adware caf\udce9 wi\\-fi"
)
DROPPED = "IT A the für fur 的 \u2019 “ — 。 🍕 € ™ \u0301 \u200d"
SPACES = "\u00a0", "\u202f", "\u3000"


def find(fed, query, options=""):
    reply = fed.read(
        [*words("FT.SEARCH i"), encoded(query), *encoded(f"NOCONTENT LIMIT 0 99 {options}").split()]
    )
    assert isinstance(reply, list), (query, reply)
    return set(reply[1:])


def indexes(texts, options=""):
    both = Fed(5), Fed()
    for fed in both:
        fed.do(f"FT.CREATE i {options} SCHEMA t TEXT")
        fed.batch(*[[*words(f"HSET {n} t"), encoded(text)] for n, text in enumerate(texts)])
    return both


@pytest.mark.parametrize(
    ("query", "found", "other"),
    [
        ("%한어%", "한국어", "대한민국"),
        ("IT*", "IT行业", "it 行业"),
        ("*A", "维生素A", "维生素B"),
        ("%Clacanthe%", "Cœlacanthe", "Coelacanthe"),
        ("%dont%", "don\u2019t", "do not"),
        ("“being", "“be", "be"),
        ("(🍕* party)=>{$inorder: true}", "🍕 party", "party 🍕"),
        ("“the”", "“The”", "the"),
        ("*\u00a0km", "5\u00a0km", "5"),
        ("x\u00a0th*", "x\u00a0the", "x the"),
        ("(학교에서 공부)=>{$slop: 1}", "학교에서 열심히 공부", "학교에서 아주 열심히 공부"),
        ('"학교에서 공부"=>{$slop: 1}', "학교에서 열심히 공부", "공부 학교에서"),
        ("\u00a0th*", "\u00a0the", "the"),
        ("e-mail\u00a0th*", "e-mail\u00a0the", "e-mail the"),
        ("cat | @t:(\u3000)", "cat", "dog"),
        ("cat | @t:(\u3000*)", "cat", "dog"),
        ("paris\u00a0-\u00a0lyon", "Paris\u00a0-\u00a0Lyon", "Paris"),
        ("東京\u3000-\u3000大阪", "東京\u3000-\u3000大阪", "東京"),
        ("sale\u00a0-50", "sale\u00a0-50%", "sale"),
        ("夜曲\u3000-live", "夜曲\u3000-Live-", "夜曲"),
        ("名簿 -山田\u3000太郎", "名簿 山田\u3000花子", "名簿 山田\u3000太郎"),
        ("summer\u00a0'69", "summer\u00a0'69", "summer"),
        ("hotel -new\u00a0york", "hotel", "hotel New\u00a0York"),
        ("hotel ~new\u00a0york", "hotel", "New\u00a0York"),
        ("OK\u2019ed=>{$inorder: true}", "OK\u2019ing", "ed OK"),
        ('(x "학교에서" y)=>{$slop: 0}', "x 학교에서 y", "x 학교에서 z y"),
    ],
)
def test_both_tokenizers_find_the_same(query, found, other):
    assert [find(fed, query) for fed in indexes([found, other])] == [{b"0"}] * 2


@pytest.mark.parametrize(
    ("language", "one", "other"),
    [
        ("french", "d\u2019amis", "d\u2019amie"),
        ("catalan", "novel·les", "novel·la"),
        ("german", "E\u2011Buch", "E\u2011Bücher"),
        ("greek", "24—ώρα", "24—ωρών"),
    ],
)
@pytest.mark.parametrize("options", ["", "SLOP 0 INORDER"])
def test_a_divided_word_finds_its_other_forms(language, one, other, options):
    for fed in indexes([f"x {other} y"], f"LANGUAGE {language}"):
        for query in one, "$w", f"x ({one} | z) y", f"({one})=>{{$slop: 1}}", f"{one} -z":
            assert find(fed, query, f"PARAMS 2 w {one} {options}") == {b"0"}, query
        fed.do(f"HSET later t {one}")
        assert find(fed, "$w", f"PARAMS 2 w {other}") == {b"0", b"later"}


def test_a_word_finds_a_form_that_differs_from_a_stop_word_only_by_accents():
    both = indexes(["cote", "côté"], "LANGUAGE french STOPWORDS 1 côté")
    assert [find(fed, "cotes") for fed in both] == [{b"0"}] * 2


def pattern(rng, word):
    letters = [one.replace("-", "\\-") for one in word.replace("\\", "")]
    start = rng.randrange(len(letters))
    end = rng.randint(start + 1, len(letters))
    parts = [[*letters[:end], "*"], ["*", *letters[start:]], ["*", *letters[start:end], "*"]]
    marks = "%" * rng.choice((1, 1, 2, 3))
    for _ in marks:
        at = rng.randrange(len(letters) + 1)
        letters[at : at + rng.randrange(2)] = rng.choice(("", "", "e", "국", "œ", "—"))
    return "".join(
        rng.choice(
            [
                *parts,
                word,
                word,
                word + rng.choice(("s", "ing", "en")),
                *[[marks, *(letters or "x"), marks]] * 2,
            ]
        )
    )


def query_for(rng, text):
    start = rng.randrange(len(text))
    some = text[start : start + rng.randint(1, 3)]
    ends = f"{pattern(rng, some[0])} {pattern(rng, some[-1])}"
    return rng.choice(
        [
            *[(pattern(rng, some[0]), rng.choice(("", "VERBATIM", "INORDER")))] * 4,
            (f"@t:({ends})", "DIALECT 2"),
            (ends.replace(" ", " | "), ""),
            (ends, "SLOP 1"),
            (" ".join(f"({one} | dog)" for one in some), "SLOP 0"),
            ("-".join(some), ""),
            ("$w", f"PARAMS 2 w {some[0]}{rng.choice(('', 's'))}"),
            (ends, "SLOP 1 INORDER"),
            (f'"{" ".join(some)}"', ""),
            (f'"{some[0]} {some[-1]}"=>{{$slop: 1}}', ""),
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *[pytest.param(n, marks=pytest.mark.long) for n in range(1, 6)]])
def test_a_new_index_finds_what_an_old_one_does(seed):
    rng = random.Random(seed)
    pieces = [*f"{LETTERS} {DROPPED}".split(), *SPACES]
    texts = [["".join(rng.choices(pieces, k=rng.randint(1, 3))) for _ in range(5)] for _ in range(20)]
    old, new = indexes(list(map(" ".join, texts)), "LANGUAGE german STOPWORDS 3 für 的 a" * (seed % 2))
    queries = [query_for(rng, rng.choice(texts)) for _ in range(400)]
    expected = {query: find(old, *query) for query in queries}
    assert sum(map(bool, expected.values())) > 250
    missed = [(one, texts[int(key)]) for one, keys in expected.items() for key in keys - find(new, *one)]
    assert not missed, "\n".join(map(repr, missed))


@pytest.mark.parametrize("size", [1, 7, 2_048])
def test_the_parts_of_undivided_words_are_the_words_of_the_text(monkeypatch, size):
    meter = WorkMeter()
    texts = random_texts()[:100]
    expected = [[word for some in UNICODE.words(text, meter) for word in some] for text in texts]
    monkeypatch.setattr(tokenizers, "PIECE_BYTES", size)
    for text, whole in zip(texts, expected, strict=True):
        divided = stretches(text, UNICODE, (), meter)
        assert [word for _, parts in divided for some in parts for word in some] == whole


@pytest.mark.parametrize("listed", [0, expansion.LISTED_MAX])
def test_a_word_without_parts_keeps_its_place_however_many_words_a_pattern_has(monkeypatch, listed):
    monkeypatch.setattr(expansion, "LISTED_MAX", listed)
    for fed in indexes(["“the party", "heat party", "party heat"]):
        assert find(fed, "*he* party", "SLOP 0 INORDER") == {b"0", b"1"}
