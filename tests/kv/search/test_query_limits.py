"""The limits on a query's nesting and words are exact."""

import pytest

from kv.conftest import Fed

TOO_DEEP = "nested 128 levels deep"


def indexed(fed):
    fed.do("FT.CREATE i SCHEMA t TEXT n NUMERIC SORTABLE")
    fed.do("HSET k t word n 1")
    return fed


@pytest.mark.parametrize(
    ("before", "inner", "behind"),
    [("(", "word", ")"), ("(", "@t:word", ")"), ("(", "@n:[1 1]", ")"), ("-", "word", "")],
)
def test_a_query_may_be_nested_128_levels_deep(fed, before, inner, behind):
    indexed(fed)
    assert fed.read(search(before * 128 + inner + behind * 128)) == [1, b"k"]
    assert TOO_DEEP in fed.read(search(before * 129 + inner + behind * 129))


def search(query):
    return [b"FT.SEARCH", b"i", query.encode(), b"NOCONTENT", b"DIALECT", b"2"]


def test_an_expression_may_be_nested_128_levels_deep(fed):
    indexed(fed)
    replies = [fed.read(f"FT.AGGREGATE i * APPLY {'(' * n}@n+1{')' * n} AS m") for n in (128, 129)]
    assert replies[0][1][-2:] == [b"m", b"2"]
    assert TOO_DEEP in replies[1]


def test_at_an_older_level_the_innermost_condition_is_a_level():
    assert TOO_DEEP in indexed(Fed(7)).read(search("(" * 128 + "@n:[1 1]" + ")" * 128))


@pytest.mark.slow
def test_a_query_may_have_64_words_in_1024_fields(fed):
    fed.do("FT.CREATE i SCHEMA" + "".join(f" f{number} TEXT NOSTEM" for number in range(1_024)))
    words = [f"w{number}" for number in range(65)]
    assert fed.read(search(" ".join(words[:64]))) == [0]
    assert "65536 words" in fed.read(search(" ".join(words)))
