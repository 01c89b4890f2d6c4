"""A stem finds what stemming every word would find, and reads little of the vocabulary."""

import random
from itertools import product

import pytest

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import LANGUAGES
from balsadb.kv.search.indexes.words import stems
from balsadb.kv.search.indexes.words.stems import english_prefixes, stemmer
from balsadb.kv.search.indexes.words.tokenizers import ASCII, UNICODE
from kv.conftest import Fed, plain, words

FORMS = [
    "haus",
    "häuser",
    "haeuser",
    "hauses",
    "maken",
    "gemaakt",
    "maakte",
    "sapu",
    "menyapu",
    "disapu",
    "bád",
    "mbád",
    "bhád",
    "informação",
    "informações",
    "informacao",
    "كتاب",
    "الكتاب",
    "والكتاب",
    "млеко",
    "mlijeko",
    "mleka",
    "новый",
    "новая",
    "λέξη",
    "λέξεισ",
    "dying",
    "die",
    "café",
    "cafes",
]
ENDINGS = "s es ed ing ingly edly ly y ies ied e ility ational ization fulness ency ably ogy ogist 's eed al"


def search(word):
    return [b"FT.SEARCH", b"i", word.encode(), *words("NOCONTENT LIMIT 0 99")]


def found(fed, word):
    return sorted(key.decode() for key in fed.read(search(word))[1:])


@pytest.fixture
def german(fed):
    fed.batch("FT.CREATE i LANGUAGE german SCHEMA t TEXT", "HSET a t Häuser")
    fed.do("HSET others t " + ",".join(f"haus{n},s{n}" for n in range(500)))
    return fed


@pytest.fixture
def keys_read(monkeypatch):
    keys = []
    read = Index.vocabulary
    monkeypatch.setattr(Index, "vocabulary", lambda *given: (keys.extend(one) or one for one in read(*given)))
    return keys


@pytest.mark.slow
@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize(("level", "tokenizer"), [(5, ASCII), (6, UNICODE)])
def test_every_language_equals_brute_force(monkeypatch, language, level, tokenizer):
    fed = Fed(level)
    monkeypatch.setattr(stems, "NEW_BYTES_MAX", 200)
    rng = random.Random(language)
    stems_of = stemmer(language, tokenizer)
    fed.do(f"FT.CREATE i LANGUAGE {language.decode()} SCHEMA t TEXT u TEXT")
    stored = set()
    for query in FORMS:
        for word in rng.sample(FORMS, rng.randrange(8)):
            fed.do(f"DEL {word}" if word in stored else f"HSET {word} {rng.choice('tu')} {word}")
            stored ^= {word}
        wanted = stems_of(query.encode())
        assert found(fed, query) == sorted(word for word in stored if stems_of(word.encode()) & wanted)


def test_an_english_word_begins_with_a_prefix_of_its_stem():
    roots = ["".join(letters) for size in (1, 2, 3) for letters in product("abeilsty", repeat=size)]
    roots += ["sk", "d", "happ", "possib", "hop", "hopp", "geol", "gent", "new", "1", "résum", "naïv"]
    for root, ending in product(roots, ["", *ENDINGS.split()]):
        word = (root + ending).encode()
        for stem in stemmer(b"english", UNICODE)(word):
            assert (UNICODE.folded(word) + b"\0").startswith(tuple(english_prefixes(stem))), (word, stem)
            term = b"\0\0\2" + word + b"\0"
            assert stems.english_candidates([UNICODE.vocabulary_key(term)], {stem}) == [term]


def test_only_the_first_search_reads_the_vocabulary(german, keys_read):
    assert found(german, "haus") == ["a"]
    assert len(keys_read) > 1_000
    keys_read.clear()
    german.do("HSET b t Hauses")
    assert found(german, "haus") == ["a", "b"]
    assert german.machine.open_view().read(search("haus")) == german.machine.read(search("haus"))
    assert len(keys_read) < 10


def test_an_english_letter_does_not_read_the_words_that_begin_with_it(fed, keys_read):
    fed.batch("FT.CREATE i SCHEMA t TEXT", "HSET a t s," + ",".join(f"s{n}" for n in range(99)))
    assert found(fed, "s") == ["a"]
    assert len(keys_read) < 10


@pytest.mark.parametrize("order", [1, -1])
def test_a_view_and_the_live_state_each_find_their_words(order):
    fed = Fed(5)  # which removes a word from the vocabulary at once
    fed.batch("FT.CREATE i LANGUAGE german SCHEMA t TEXT", "HSET a t Häuser")
    fed.read("PING")
    view = fed.machine.open_view()
    fed.batch("DEL a", "HSET b t Hauses")
    for reader, key in [(view, b"a"), (fed.machine, b"b")][::order] * 2:
        assert plain(reader.read(search("haus"))) == [1, key]


def test_an_aborted_search_leaves_no_partial_table(german):
    def abort():
        raise KeyboardInterrupt

    german.do("HSET z t Züge")
    view = german.machine.open_view()
    view.space.meter.on_interval = abort
    with pytest.raises(KeyboardInterrupt):
        view.read(search("zug"))
    assert german.machine.state.search_cache.stems
    assert found(german, "zug") == ["z"]


def test_a_table_gives_its_memory_back(german, monkeypatch):
    cache = german.machine.state.search_cache
    monkeypatch.setattr(stems, "NEW_BYTES_MAX", 1)
    for free in (
        lambda: cache.shrink(cache.segment_bytes + 1),
        lambda: german.do("HSET b t neu"),
        lambda: german.do("FT.DROPINDEX i"),
    ):
        assert found(german, "haus") == ["a"]
        assert cache.stem_bytes > 5_000
        free()
        assert not cache.stems
