"""Pairs the words of the Unicode tokenizer with the undivided words, which are those of the ASCII tokenizer.

An index keeps both where they differ, so that it finds whatever the ASCII tokenizer would.

An undivided word is a word as it stands between ASCII spaces and punctuation, such as "IT行业" or "한국어".
Prefixes, suffixes, infixes and fuzzy words match these too, so `IT*` and `%한어%` find them. For the score,
such a match is one more occurrence. SLOP is met if the distance is small enough in either divided or
undivided words. Each distinct undivided word counts towards the limit on a document's words.

An undivided word is a separate kind of term at the position of its first part. A marker term has the
positions of the other parts, and subtracting the markers gives the distances in undivided words for `SLOP`.
Neither adds to a text's length.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import groupby
from typing import Final

from balsadb.kv.search.indexes.text import WORD, normal_word
from balsadb.kv.search.indexes.words import tokenizers
from balsadb.kv.search.indexes.words.tokenizers import ASCII, SPACED, UNICODE, Tokenizer, paired_characters
from balsadb.kv.store.work_meter import WorkMeter

_CACHED_BYTES: Final = 32
_COMPARED_BYTES: Final = 2_048
"""A longer word is kept undivided even if it has only one part."""
type Stretch = tuple[bytes, Iterable[list[bytes]]]
"""An undivided word and its parts; or no such word, and words on which the tokenizers agree."""


def stretches(
    text: bytes, tokenizer: Tokenizer, listed: tuple[bytes, ...], meter: WorkMeter
) -> Iterator[Stretch]:
    """Divide a text, given the stop words of its schema. The caller drops the tokenizer's stop words."""
    old_stop_words, new_stop_words = _stop_words(listed)
    if tokenizer is ASCII or (text.isascii() and not new_stop_words):
        yield b"", tokenizer.words(text, meter)
        return
    for written in _written(text, meter):
        agreed: list[bytes] = []
        for is_ascii, group in groupby(written, bytes.isascii):
            some = list(group)
            if is_ascii and new_stop_words.isdisjoint(some):
                agreed += some
                continue
            for one in some:
                meter.add(2)
                word, parts = (one, None) if is_ascii else _divided(one, meter)
                if parts is None and word not in new_stop_words:
                    agreed.append(word)
                elif word not in old_stop_words:
                    if agreed:
                        yield b"", [agreed]
                        agreed = []
                    yield word, parts or ()
        yield b"", [agreed]


@lru_cache(maxsize=64)
def _stop_words(listed: tuple[bytes, ...]) -> tuple[frozenset[bytes], frozenset[bytes]]:
    """Return the stop words of the ASCII tokenizer, and those that only the other has."""
    return frozenset(listed), UNICODE.stop_words(listed).difference(listed)


def _written(text: bytes, meter: WorkMeter) -> Iterator[list[bytes]]:
    """Yield the undivided words, some at a time. Only those in ASCII are as they are indexed."""
    start = 0
    while start < len(text):
        end = start + tokenizers.PIECE_BYTES
        piece = text[start:end]
        spaced = piece.translate(SPACED)
        if (escape := piece.find(b"\\")) >= 0 or end < len(text):
            spaced = spaced[: spaced.rfind(b" ", 0, len(piece) if escape < 0 else escape) + 1]
        if spaced:
            meter.add(1 + len(spaced) // 128)
            yield spaced.split()
            start += len(spaced)
        else:  # a word that is long or has an escape
            word = found[0] if (found := WORD.match(text, start)) else b""
            meter.add(2 + len(word) // 128)
            if word:
                yield [normal_word(word) if word.isascii() else word]
            start += len(word) or 1


def _divided(written: bytes, meter: WorkMeter) -> tuple[bytes, Iterable[list[bytes]] | None]:
    """Return an undivided word and its parts; None if it is its only part."""
    if len(written) <= _CACHED_BYTES:
        return _divided_short(written)
    if len(written) <= _COMPARED_BYTES:
        return _compared(written, meter)
    return normal_word(written), UNICODE.words(written, meter)


@lru_cache(maxsize=4_096)
def _divided_short(written: bytes) -> tuple[bytes, list[list[bytes]] | None]:
    return _compared(written, WorkMeter())


def _compared(written: bytes, meter: WorkMeter) -> tuple[bytes, list[list[bytes]] | None]:
    word = normal_word(written)
    parts = [part for some in UNICODE.words(written, meter) for part in some]
    return word, None if parts == [word] and not paired_characters(word) else [parts]
