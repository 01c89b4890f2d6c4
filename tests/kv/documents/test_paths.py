"""Paths select what an independent implementation of RFC 9535 selects."""

import json
import random

import jsonpath_rfc9535
import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.sim.commands.documents import draw_segments, draw_value
from kv.conftest import Fed


def get(fed, document, path):
    assert fed.do([b"JSON.SET", b"k", b"$", json.dumps(document).encode()]) == "+OK"
    reply = fed.read([b"JSON.GET", b"k", path.encode()])
    return json.loads(reply) if isinstance(reply, bytes) else reply


def test_random_paths_select_the_same_values(fed):
    rng, matched = random.Random(1), 0
    for _ in range(1_500):
        document, path = draw_value(rng), "$" + draw_segments(rng)
        expected = jsonpath_rfc9535.find(path, document).values()
        assert json.dumps(get(fed, document, path)) == json.dumps(expected), (document, path)
        matched += bool(expected) and path != "$"
    assert matched > 200


@given(st.lists(st.none() | st.integers(-7, 7), min_size=3, max_size=3), st.text(max_size=4))
def test_slices_and_quoted_names_select_the_same_values(bounds, name):
    steps = ":".join("" if one is None else str(one) for one in bounds)
    document, path = {name: list(range(5))}, f"$[{json.dumps(name, ensure_ascii=False)}][{steps}]"
    assert get(Fed(), document, path) == ([] if bounds[2] == 0 else list(range(5))[slice(*bounds)])
    if name.isprintable():
        assert get(Fed(), document, path) == jsonpath_rfc9535.find(path, document).values()


@pytest.mark.parametrize(
    ("path", "found"),
    [
        (".", {"a": [{"b-c": 1}], "$ref": 2, "it's": 3}),
        ("a[0].b-c", 1),
        (".a.[0]['b-c']", 1),
        ("..b-c", 1),
        ("$ref", 2),
        (r"['it\'s']", 3),
        ("$.a[?(@.b-c>0)].b-c", [1]),
    ],
)
def test_the_forms_that_only_redis_has(fed, path, found):
    assert get(fed, {"a": [{"b-c": 1}], "$ref": 2, "it's": 3}, path) == found


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "words"),
    [
        ("$.a[", "syntax error"),
        ("$.a.", "syntax error"),
        ("$[?(@.a =~ 'x')]", "regular expressions"),
        ("$[?length(@) > 1]", "functions"),
        ("$.a.sum()", "functions"),
        ("$[?" + "(" * 40 + "@" + ")" * 40 + "]", "nested"),
        ("$" + ".a" * 40_000, "8192 bytes"),
        ("$" + "..*" * 9, "too many steps"),
        ("$[?@..a != 1]", "only names and indexes"),
        (".nowhere", "does not exist"),
    ],
    ids=lambda one: one[:20],
)
def test_what_is_refused_is_named(fed, path, words):
    assert words in get(fed, json.loads("[" * 40 + "]" * 40), path)
