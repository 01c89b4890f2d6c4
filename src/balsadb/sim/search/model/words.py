"""Words, accents and stems, by Python's own Unicode tables."""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache
from itertools import groupby
from typing import Final

_CACHED: Final = 65_536
_STROKES: Final = str.maketrans("łøđ", "lod")


def decode(data: bytes) -> str:
    """Return any bytes as text."""
    return data.decode(errors="surrogateescape")


def lower(text: str) -> str:
    """Return a tag, or a word of the ASCII tokenizer, in lower case."""
    return text.lower().replace("\N{GREEK SMALL LETTER FINAL SIGMA}", "\N{GREEK SMALL LETTER SIGMA}")


@lru_cache(_CACHED)
def is_paired(letter: str) -> bool:
    """Tell whether a character is of a script that is indexed in pairs."""
    return unicodedata.name(letter, "").startswith(("CJK", "HIRAGANA", "KATAKANA", "HANGUL"))


def split(text: str, is_unicode: bool) -> list[str]:
    """Return the normalized pieces between separators. A run that is indexed in pairs is a piece too."""
    if not is_unicode:
        return re.findall(r"(?:\w|[^\0-\x7f])+", lower(text))
    spaced = "".join(one if one == "_" or unicodedata.category(one)[0] in "LMN" else " " for one in text)
    pieces = unicodedata.normalize("NFKC", spaced).casefold().split()
    return ["".join(run) for piece in pieces for _, run in groupby(piece, is_paired)]


def tokenize(text: str, is_unicode: bool) -> list[str]:
    """Return the words of a text, with its stop words."""
    words = []
    for piece in split(text, is_unicode):
        has_pairs = is_unicode and is_paired(piece[0])
        words += [piece[at : at + 2] for at in range(len(piece))] if has_pairs else [piece]
    return words


def symbols(text: str, is_unicode: bool) -> list[str]:
    """Return the symbols of a text, which are indexed after its words."""
    beyond_ascii = {one for one in text if is_unicode and not one.isascii()}
    return sorted(one for one in beyond_ascii if unicodedata.category(one) in ("Sc", "Sm", "So"))


@lru_cache(_CACHED)
def fold(word: str, is_unicode: bool) -> str:
    """Return a word without the accents of its Latin and Greek letters."""
    if not is_unicode:
        return word
    return "".join(
        unicodedata.normalize("NFD", one)[0]
        if unicodedata.name(one, "").startswith(("LATIN", "GREEK"))
        else one
        for one in word.translate(_STROKES)
    )


@lru_cache(_CACHED)
def stems(word: str, language: bytes, is_unicode: bool) -> frozenset[str]:
    """Return the stems of a word with its accents and without them."""
    import Stemmer

    stemmer = Stemmer.Stemmer(language.decode())
    return frozenset(fold(stemmer.stemWord(form), is_unicode) for form in (word, fold(word, is_unicode)))


@lru_cache(_CACHED)
def is_similar(one: str, other: str, edits: int) -> bool:
    """Tell whether at most `edits` insertions, deletions and replacements turn one word into another."""
    if not one or not other:
        return len(one + other) <= edits
    if one[0] == other[0]:
        return is_similar(one[1:], other[1:], edits)
    rests = (one[1:], other), (one, other[1:]), (one[1:], other[1:])
    return edits > 0 and any(is_similar(*rest, edits - 1) for rest in rests)
