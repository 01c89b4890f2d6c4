"""Divides text into words. Words are stored, so this depends on no library and on no Unicode version."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import Final
from unicodedata import ucd_3_2_0

WORD: Final = re.compile(rb"(?:[\w\x80-\xff]+|\\[^\0])++")
"""ASCII punctuation, white space and control characters end a word, unless a backslash escapes them."""
WORD_BYTES_MAX: Final = 64 * 1024
"""Only this much of a word counts, in documents and in queries."""
STOP_WORDS: Final = tuple(
    b"a is the an and are as at be but by for if in into it no not of on or such that their then there these "
    b"they this to was will with".split()
)
_PLAIN_WORD: Final = re.compile(rb"[\w\x80-\xff]+")
"""`WORD` in a text without backslashes, which is quicker."""
_ESCAPE: Final = re.compile(rb"\\(.)", re.DOTALL)


@cache
def lower_case() -> dict[int, str]:
    """Return the lower case of each letter of Unicode 3.2. Python's newer tables differ between nodes."""
    letters = [chr(code) for code in range(0x10500) if ucd_3_2_0.category(chr(code)) != "Cn"]
    pairs = [(letter, letter.lower()[0]) for letter in letters]
    table = {ord(one): low for one, low in pairs if one != low and ucd_3_2_0.category(low) != "Cn"}
    return {**table, ord("\N{GREEK SMALL LETTER FINAL SIGMA}"): "\N{GREEK SMALL LETTER SIGMA}"}


def lowered(text: bytes) -> bytes:
    """Return text in lower case. Bytes that are not UTF-8 stay as they are."""
    if text.isascii():
        return text.lower()
    return text.decode(errors="surrogateescape").translate(lower_case()).encode(errors="surrogateescape")


def unescaped(text: bytes) -> bytes:
    """Remove the backslashes that escape a character."""
    return _ESCAPE.sub(rb"\1", text) if b"\\" in text else text


def normal_word(word: bytes) -> bytes:
    """Return a match of `WORD` as it is indexed."""
    return lowered(unescaped(word[: 2 * WORD_BYTES_MAX])[:WORD_BYTES_MAX])


def words_of(text: bytes) -> Iterator[bytes]:
    """Yield the words of a text as they are indexed, with its stop words."""
    return (normal_word(found[0]) for found in (WORD if b"\\" in text else _PLAIN_WORD).finditer(text))
