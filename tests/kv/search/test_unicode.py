"""A query finds what people type, whichever of its Unicode spellings a document has."""

import dataclasses
import re
import shlex
from pathlib import Path

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.search.indexes import rows
from balsadb.kv.search.indexes.words.tokenizers import encoded
from balsadb.kv.search.queries import expansion
from balsadb.protocol.limits import CURRENT
from kv.conftest import RAISE_LEVEL, Fed

TEXTS = {
    "a": "The customer\u2019s “refund”—Berlin\u2013Paris🙏",
    "b": "Un cafe\u0301 à la crème, thé, Éclairs",
    "c": "cafe a la creme for the customer's wi-fi",
    "d": "東京都の大学でiPhoneを買う。학교에서",
    "e": "京都、東京 cafés",
    "f": "wi\\-fi c\\+\\+ caf\udce9",
    "g": "c 1 net",
    "h": "€100 pizza 🍕 party, IT行业 state\u2011of\u2011the\u2011art ada@example.com",
    "i": "£100 pizza party, https://example.com/ada?x=2",
}


@pytest.fixture(scope="module", params=["indexed", "unfinished"])
def texts(request):
    fed = Fed()
    fed.machine.scale_limits(dataclasses.replace(CURRENT, measured_keys=1))
    commands = [f"HSET {n} other 1" for n in range(9)]
    commands += [[b"HSET", key.encode(), b"t", encoded(text)] for key, text in TEXTS.items()]
    commands.insert(0 if request.param == "indexed" else len(commands), "FT.CREATE i SCHEMA t TEXT u TEXT")
    fed.batch(*commands)
    assert int(fed.read("FT.INFO i")["+indexing"]) == (request.param == "unfinished")
    return fed


def find(fed, query, options="", index="i"):
    reply = fed.read([b"FT.SEARCH", index.encode(), encoded(query), b"NOCONTENT", *options.encode().split()])
    return reply if isinstance(reply, str) else b"".join(sorted(reply[1:])).decode()


CASES = [
    ("refund paris", "", "a"),
    ("„refunds“ — 🙏", "", "a"),
    ("@t:— refund", "DIALECT 2", ""),
    ("customer\u2019s", "", "ac"),
    ("customer's", "", "ac"),
    ("cafe -customer\u2019s", "", "be"),
    ("cafe\u3000-customer", "", "c"),
    ("@t:cafe\u00a0-@t:customer", "DIALECT 2", "be"),
    ("café-crème'", "", "bc"),
    ("customer\u2019s refund", "SLOP 0", "a"),
    ("customer\u2019s paris", "SLOP 0", ""),
    ("berlin\u2013par*", "", "a"),
    ("\uff32\uff25fu\u00adnd", "", "a"),
    ("%state\u2011of\u2011the\u2011arts%", "", "h"),
    ("%piza\u00a0party%", "", "hi"),
    ("pizza\u2011a*", "", "hi"),
    ("pizza\u2011an*", "", ""),
    # Symbols
    ("🙏", "", "a"),
    ('🙏* *🙏* "🙏" $w', "PARAMS 2 w 🙏", "a"),
    ("%🍕%", "", "abcghi"),  # one edit from any single character
    ("pizza -🍕", "", "i"),
    ("pizza🍕", "", "hi"),
    ('"100 pizza party"', "", "hi"),
    ("100€", "", "h"),
    ("£10*", "", "i"),
    ("€100 pizza 🍕 party", "SLOP 0 INORDER", "h"),
    # Accents
    ("cafe", "", "bce"),
    ("CAFÉS", "", "bce"),
    ("café", "VERBATIM", "bc"),
    ("eclair", "", "b"),
    ("ecl* cre*", "", "b"),
    ("crè*", "", "bc"),
    ("*eme *rèm*", "", "bc"),
    ("%crèmé% %krem% | %kreme%", "", "bc"),
    ('"cafe a la creme"', "", "bc"),
    ('"café à la crème"', "", "bc"),
    ('"cafe a creme"', "", ""),
    ('"cafe a creme"=>{$slop: 1}', "", "bc"),
    ("thé", "", "b"),
    ("the", "", ""),
    ("$w", "PARAMS 2 w Café", "bce"),
    ("$w*", "PARAMS 2 w CRÈ", "bc"),
    ("$w", "PARAMS 2 w berlin—paris", "a"),
    ("$w", "PARAMS 2 w paris—berlin", ""),
    ("$w refund", "PARAMS 2 w —", ""),
    ("caf\udce9", "", "f"),
    # As libraries escape
    (r"customer\'s", "", "ac"),
    ("\\“refund\\” customer\\\u2019s", "", "a"),
    (r"refunds\? berlin\-paris", "", "a"),
    (r'"customer\'s\ refund"', "", "a"),
    (r"wi\-fi", "", "cf"),
    (r"wi\-f*", "", "f"),
    (r"c\+\+", "", "f"),
    (r"\-1 | \.net | a\-1", "", ""),
    (r"\東\京 caf\é", "", "e"),
    (r"ada\@example\.com", "", "h"),
    (r"https\:\/\/example\.com\/ada\?x\=2", "", "i"),
    # Chinese, Japanese and Korean
    ("東京", "LANGUAGE chinese", "de"),
    ("東京都", "", "d"),
    ("都", "", "de"),
    ("都東", "", ""),
    ("京都。東京", "", "de"),
    ('"大学で iphone を"', "", "d"),
    ('"大学 iphone"', "", ""),
    ("*京都の* 大* %東京%", "", "d"),
    ("$w", "PARAMS 2 w iPhoneを買", "d"),
    ("학교", "", "d"),
    ("*IT行业*", "", "h"),
    ("京都 東京 cafe", "SLOP 0 INORDER", "e"),
    ("cafe 東京", "SLOP 0", "e"),
    ("京都 cafe", "SLOP 0 INORDER", "e"),  # counted in undivided words
    ("都 cafe", "SLOP 1 INORDER", ""),
    ("東京 都の大学で iphone", "SLOP 0 INORDER", "d"),
    ("東京都 大学で", "SLOP 0", ""),
    ("東京都 大学で", "SLOP 1", "d"),
    ("大学で 東京都", "INORDER", ""),
]


@pytest.mark.slow
@pytest.mark.parametrize(("query", "options", "found"), CASES)
def test_a_query_finds_its_words(texts, query, options, found):
    assert find(texts, query, options) == found


@pytest.mark.slow
def test_an_expansion_that_is_too_large_to_list_finds_the_same(texts, monkeypatch):
    monkeypatch.setattr(expansion.Expansion, "_list", lambda *_: None)
    assert [(query, options, find(texts, query, options)) for query, options, _ in CASES] == CASES


@pytest.mark.slow
@pytest.mark.patches
def test_a_chinese_book_has_more_words_than_a_document_may_have_values(fed, monkeypatch):
    letters = [chr(0x4E00 + n) for n in range(370)]
    book = "".join(one + other for one in letters[:185] for other in letters[185:])
    fed.batch("FT.CREATE i SCHEMA t TEXT n NUMERIC", f"HSET a t {book}", "HINCRBY a n 1")
    assert int(fed.read("FT.INFO i")["+num_records"]) > rows.TERMS_MAX
    assert find(fed, book[-5:]) == "a"
    monkeypatch.setattr(rows, "UNICODE_WORDS_MAX", 100)
    fed.do(f"HSET b t {book}")
    assert "more than 100 distinct words" in str(fed.read("FT.INFO i"))


def test_chinese_words_are_not_expanded_by_accents(texts, monkeypatch):
    monkeypatch.delattr(expansion.Expansion, "_accented")
    assert find(texts, "東京都 大") == "d"


def test_a_stop_word_is_dropped_in_each_spelling(fed):
    fed.batch("FT.CREATE i STOPWORDS 3 FU\u0308R daß 我们 SCHEMA t TEXT", "HSET a t für,daß,Katzen,我们的")
    assert [find(fed, query) for query in ("fur", "dass", "fur katzen", "我")] == ["", "", "a", "a"]


def test_accents_count_for_the_stem(fed):
    fed.batch("FT.CREATE i LANGUAGE portuguese SCHEMA t TEXT", "HSET a t informações")
    assert find(fed, "informação") == find(fed, "informacoes") == "a"


def test_chinese_is_a_language_from_level_6_on(fed):
    create = "FT.CREATE i LANGUAGE chinese SCHEMA t TEXT"
    fed.batch(create, "HSET a t 如何申请退款refunds")
    assert find(fed, "退款 refund") == "a"
    old = Fed(5)
    refused, _, logged = old.batch(create, "FT.CREATE i SCHEMA t TEXT", "FT.SEARCH i * LANGUAGE chinese")
    assert refused == logged
    assert "'chinese' is unknown" in refused


@pytest.mark.slow
@pytest.mark.parametrize("way", [0, 1])
def test_the_steps_of_the_manual_change_the_tokenizer_without_a_gap(way):
    manual = (Path(__file__).parents[3] / "docs/search-reference.md").read_text()
    steps = re.findall(r"```\n(.*?)```", manual.partition("# Change the tokenizer")[2], re.DOTALL)[way]
    fed = Fed(5)
    fed.do("FT.CREATE notes PREFIX 1 note: SCHEMA text TEXT")
    fed.batch(*[f"HSET note:{n} text plain,“café”" for n in range(500)])
    fed.do([RAISE_LEVEL, b"%d" % NEWEST])

    def count(word):
        return fed.read(f"FT.SEARCH notes {word} LIMIT 0 0")[0]

    def run(*commands):
        before = count("plain")
        assert "ERR" not in str(fed.batch(*commands, f"HSET note:{before} text plain,“café”"))
        assert count("plain") == before + 1

    assert (count("cafe"), count("café"), count("“café”")) == (0, 0, 500)
    lines = iter(" ".join(shlex.split(line, comments=True)) for line in steps.splitlines())
    for line in lines:
        if line == "MULTI":
            queued = list(iter(lines.__next__, "EXEC"))
            run(f"EXEC {len(queued)}", *queued)
        elif line.startswith("FT.INFO"):
            while int(fed.read(line)["+indexing"]):
                run("RAFT.STEP INDEX 64")
        else:
            run(line)
    assert count("cafe") == count("plain") > 500
