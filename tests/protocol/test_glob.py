"""Glob patterns: the same as a matcher that tries one byte after the other, and never long."""

from __future__ import annotations

import fnmatch
from time import process_time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.protocol.glob import PATTERN_BYTES_MAX, Glob, is_literal
from protocol.reference_glob import matches

PATTERNS = st.lists(
    st.sampled_from(
        [b"*", b"?", b"[", b"]", b"^", b"-", b"\\", b"a", b"b", b"c", b"\n", b".", b"(", b"+", b"\xff"]
    ),
    max_size=9,
).map(b"".join)
KEYS = st.lists(st.sampled_from([b"a", b"b", b"c", b"\n", b".", b"(", b"]", b"\xff"]), max_size=7).map(
    b"".join
)


@given(PATTERNS, KEYS)
def test_a_pattern_matches_as_the_simple_matcher_says(pattern, key):
    assert Glob(pattern).matches(key) == matches(pattern, key)


@given(PATTERNS, KEYS)
def test_whatever_matches_begins_with_the_prefix(pattern, key):
    glob = Glob(pattern)
    assert not glob.matches(key) or key.startswith(glob.prefix)


def test_a_prefix_is_the_text_before_the_first_special_character():
    assert [Glob(pattern).prefix for pattern in (b"user:*", rb"a\*b?", b"*x", b"abc", b"[a]b")] == [
        b"user:", b"a*b", b"", b"abc", b"",
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        *(
            (b"*", b""),
            (b"*", b"abc"),
            (b"a*c", b"abbbc"),
            (b"a*b*c", b"axbybc"),
            (b"**", b"x"),
            (b"a?c", b"abc"),
        ),
        *(
            (b"[a-c]x", b"bx"),
            (b"[c-a]x", b"bx"),
            (b"[^a]x", b"bx"),
            (rb"\*", b"*"),
            (rb"[\]]", b"]"),
            (b"[ab", b"a"),
        ),
        *((b"a\\", b"a\\"), (b"maxmemory*", b"maxmemory"), (b"", b"")),
    ],
)
def test_a_pattern_matches(pattern, text):
    assert Glob(pattern).matches(text)


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        *(
            (b"", b"a"),
            (b"a", b""),
            (b"a", b"A"),
            (b"a?c", b"ac"),
            (b"[^a]x", b"ax"),
            (rb"\*", b"a"),
            (b"[", b"a"),
        ),
        *((b"a*b", b"acbc"), (b"?", b""), (b"[]a", b"a")),
    ],
)
def test_a_pattern_does_not_match(pattern, text):
    assert not Glob(pattern).matches(text)


@given(st.text("ab*?", max_size=12), st.text("ab", max_size=12))
def test_stars_and_question_marks_are_those_of_the_shell(pattern, text):
    assert Glob(pattern.encode()).matches(text.encode()) is fnmatch.fnmatchcase(text, pattern)


@given(st.binary(max_size=70), st.binary(max_size=20))
def test_any_pattern_has_an_answer(pattern, text):
    answer = Glob(pattern).matches(text)
    if is_literal(pattern):
        assert answer is (pattern == text)


@pytest.mark.alone
def test_hostile_patterns_take_no_noticeable_time():
    """Bad input 36."""
    key = b"a" * 10_000
    for pattern in (
        b"*a" * 127 + b"b",
        b"a*" * 127 + b"b",
        b"?" * 255 + b"b",
        b"*" * PATTERN_BYTES_MAX + b"b",
    ):
        glob = Glob(pattern)
        start = process_time()
        assert not glob.matches(key)
        assert process_time() - start < 1
