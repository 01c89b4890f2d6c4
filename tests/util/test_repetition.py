"""`Repetition`, and the constructs that it keeps out of the source."""

import ast
import re
import tracemalloc
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.util.repetition import UNITS_AT_ONCE, Repetition

SOURCE = Path(__file__).parents[2] / "src"
UNIT = rb"a+|\\[^\0]|b(?!c)|(?<=a)-(?=a)"
POSSESSIVE_GROUP = re.compile(r"(?<![\\(])(?:\\\\)*\)(?:[*+?]|\{[\d,%d]*\})\+|\(\?>")
"""Also an atomic group, which Python before 3.11.5 matches correctly, but with memory for each repetition."""
TEXTS = st.lists(
    st.tuples(st.text("abc-\\\0 ", max_size=4), st.sampled_from((1, 1, 2, UNITS_AT_ONCE, UNITS_AT_ONCE + 1)))
).map(lambda runs: "".join(piece * times for piece, times in runs).encode())


@given(TEXTS, st.integers(0, 9))
def test_it_matches_like_a_group_that_nothing_follows(text, start):
    start = min(start, len(text))
    assert Repetition(UNIT).end(text, start) == re.compile(b"(?:%b)*" % UNIT).match(text, start).end()
    assert list(Repetition(UNIT).find_all(text)) == re.findall(b"(?:%b)+" % UNIT, text)


def test_a_unit_that_fails_halfway_is_not_taken():
    assert Repetition(rb"ab?c").end(b"aca") == 2


def test_memory_does_not_grow_with_the_input():
    text = b"\\a" * 200_000
    repetition = Repetition(UNIT)
    tracemalloc.start()
    try:
        assert repetition.end(text) == len(text)
        assert tracemalloc.get_traced_memory()[1] < 200_000
    finally:
        tracemalloc.stop()


def possessive_groups(source: str) -> list[int]:
    """Return the lines of the strings that have one. A part of a pattern counts too."""
    if not POSSESSIVE_GROUP.search(source.replace("\\", "")):
        return []
    constants = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Constant)]
    texts = [(node.lineno, node.value) for node in constants if isinstance(node.value, str | bytes)]
    return [
        line
        for line, text in texts
        if POSSESSIVE_GROUP.search(text.decode("latin-1") if isinstance(text, bytes) else text)
    ]


@pytest.mark.parametrize("pattern", [r"(?:a|b)*+", r"(a)++", r"(?:\\)?+", r"(?:ab){1,%d}+", r"(?>a*)"])
def test_the_search_knows_a_possessive_group(pattern):
    assert possessive_groups(f"x = rb'{pattern}'") == [1]


@pytest.mark.parametrize("pattern", [r"\d++", r"[ab]*+", r"\)*+", r"(?:a|b)+"])
def test_a_possessive_repetition_of_one_character_is_allowed(pattern):
    assert possessive_groups(f"x = rb'{pattern}'") == []


@pytest.mark.slow
def test_no_pattern_has_a_possessive_group():
    found = {path: possessive_groups(path.read_text("utf-8")) for path in SOURCE.rglob("*.py")}
    assert SOURCE / "balsadb/util/repetition.py" in found
    assert {name: lines for name, lines in found.items() if lines} == {}, "use util.repetition.Repetition"
