"""Small parsers shared by the command families."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from balsadb.server.clients.context.replies import is_plain, shown, word


@given(st.binary(max_size=300))
def test_what_is_repeated_in_an_error_is_short_and_printable(text):
    assert len(shown(text)) <= 128
    assert is_plain(shown(text).replace(b" ", b""))


def test_a_word_is_found_in_any_case_and_a_long_one_is_not_converted():
    assert word(b"SetName") == b"SETNAME"
    assert len(word(b"a" * 10_000_000)) < 100
