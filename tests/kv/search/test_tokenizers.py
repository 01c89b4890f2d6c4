"""Words are stored, so these tests pin them. Other words need a new tokenizer."""

import random
import subprocess
import sys
import unicodedata
import zlib
from itertools import chain
from pathlib import Path

import pytest

from balsadb.kv.search.indexes.text import WORD_BYTES_MAX, words_of
from balsadb.kv.search.indexes.words import tokenizers, unicode_tables
from balsadb.kv.search.indexes.words.characters import SPELLINGS
from balsadb.kv.search.indexes.words.tokenizers import ASCII, UNICODE, decoded, encoded, term_of
from balsadb.kv.store.work_meter import WorkMeter
from fuzz import code_points

DIGESTS = {
    0: "a7d9ac488f5d9770",
    1: "9357ecc2fa0ac6f4",
    2: "c7bd537018dbe1e7",
    3: "c2922278ae72d416",
    14: "5c0607231b586694",
}
"""By plane."""
WITHOUT_LETTERS = "17998db3825d32c1"
"""The digest of each other plane."""
PIECES = [
    *map(
        encoded, "aZ_9  -\\\\\0éİß\u0301\u0323\u00ad\u2019日本か\u3099\u1100\u1161\u11a8\U0001f64f\U00020000"
    ),
    *(b"\xff", b"\x80", b"\xe2", b"\xf0\x9f"),
]


def words(text, tokenizer=UNICODE):
    return list(chain.from_iterable(tokenizer.words(text, WorkMeter())))


def random_texts():
    rng = random.Random(1)
    return [b"".join(rng.choices(rng.sample(PIECES, 8), k=rng.randrange(200))) for _ in range(300)]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("“Refund” of a customer\u2019s—late…", "refund of a customer s late"),
        ("10\u00a0€ a\u200bb c\u3000d", "10 a b c d"),
        ("\ufeffsoft\u00adware a\u200db\u2060c\u200f", "software abc"),
        ("ok👍🏽yes❤\ufe0fno👩\u200d💻1\ufe0f\u20e3x\U0001fae8y", "ok yes no 1 x y"),
        ("Cafe\u0301 CAFÉ Straße İzmir ΛΈΞΕΙΣ λέξεις", "café café strasse izmir λέξεισ λέξεισ"),
        ("Redis™ \ufb01le \uff21\uff3f\uff11 CO₂ 1½", "redis file a_1 co2 1 1 2"),
        ("¿Qué? «да» हिन्दी। نعم، ไทย", "qué да हिन्दी نعم ไทย"),
        ("東京タワー、iPhone用 ｶﾞｽ", "東京 京タ タワ ワー ー iphone 用 ガス ス"),
        (unicodedata.normalize("NFD", "학교에 がく"), "학교 교에 에 がく く"),
        ("\u2f08\U00031350", "人\U00031350 \U00031350"),
        ("Wi\\-Fi caf\\é a\\\u2019b c\\\\ d\\\0e\\", "wi-fi café a b c\\ d e"),
        ("Caf\udce9 \udcff—x", "caf\udce9 \udcff x"),
    ],
)
def test_a_text_has_its_words(text, expected):
    assert list(map(decoded, words(encoded(text)))) == expected.split()


@pytest.mark.parametrize(
    ("word", "folded"),
    [
        ("łódź", "lodz"),
        ("việt", "viet"),
        ("œuf", "oeuf"),
        ("ёлкой", "елкой"),
        ("が", "が"),
        ("\u0301", "\u0301"),
    ],
)
def test_the_vocabulary_has_a_word_under_its_folded_form(word, folded):
    term = b"\0\x80\2%b\0" % word.encode()
    key = UNICODE.vocabulary_key(term)
    assert key.startswith(b"\0\x80\2%b\0" % folded.encode())
    assert term_of(key) == ASCII.vocabulary_key(term) == term


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 7, 64])
def test_words_do_not_depend_on_where_a_text_is_cut(monkeypatch, size):
    texts = random_texts()
    expected = list(map(words, texts))
    monkeypatch.setattr(tokenizers, "PIECE_BYTES", size)
    assert list(map(words, texts)) == expected


def test_the_shortcuts_give_the_words_of_level_5():
    for text in random_texts():
        assert words(text, ASCII) == list(words_of(text))
        plain = text.decode("ascii", "ignore").encode()
        assert words(plain) == list(words_of(plain))


@pytest.mark.parametrize("unit", ["x", "日", "\u00ad", " ", "\\", "a "])
def test_a_long_text_is_read_in_pieces(unit):
    pauses = []
    text = unit.encode() * (200_000 // len(unit.encode()))
    for some in UNICODE.words(text, WorkMeter(lambda: pauses.append(1))):
        assert len(some) < 2_000
        assert all(0 < len(word) <= WORD_BYTES_MAX for word in some)
    assert len(pauses) > 40


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize(
    "plane", [0, 1, *[pytest.param(plane, marks=pytest.mark.long) for plane in range(2, code_points.PLANES)]]
)
def test_the_words_for_every_code_point_are_pinned(plane):
    assert code_points.digest(plane) == DIGESTS.get(plane, WITHOUT_LETTERS)
    assert len(SPELLINGS) < 20_000


def test_the_symbols_are_pinned():
    text = "".join(map(chr, range(0x20000))).encode(errors="surrogatepass")
    symbols = UNICODE.symbols(text, WorkMeter())
    assert (len(symbols), zlib.crc32(b"".join(symbols))) == (7_463, 0xB978A112)


@pytest.mark.long
@pytest.mark.skipif(unicodedata.unidata_version != "14.0.0", reason="needs the Unicode version of the tables")
def test_the_tables_are_those_of_their_generator():
    generator = Path(__file__).parents[3] / ".ci/unicode_tables.py"
    assert subprocess.check_output([sys.executable, generator]) == Path(unicode_tables.__file__).read_bytes()
