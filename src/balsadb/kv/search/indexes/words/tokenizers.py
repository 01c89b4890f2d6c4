"""Divides text into words. Words are stored, so a released tokenizer never changes (rule S4)."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator
from functools import cache, lru_cache
from itertools import islice
from operator import add
from typing import Final
from unicodedata import normalize

from balsadb.kv.search.indexes.terms import is_word
from balsadb.kv.search.indexes.text import WORD_BYTES_MAX, lowered, words_of
from balsadb.kv.search.indexes.words.characters import BASE_LETTERS, SEPARATOR, SPELLINGS, SYMBOLS
from balsadb.kv.store.work_meter import WorkMeter

PIECE_BYTES: Final = 2_048
"""A text is read in pieces of this size. The time to normalize one can grow with the square of its size."""
_HELD: Final = 32
"""The last characters of a piece wait for the next one, which may begin with their accents."""
_FIELD_BYTES: Final = 3
_ESCAPE: Final = re.compile(rb"\\([\x01-\x7f]?)")
_BEYOND_ASCII: Final = re.compile(r"([^\0-\x7f][^\0-\x7f]*)")
"""Written with a first character, for which the search is quicker."""
SPACED: Final = re.sub(rb"[^\w\x80-\xff]", b" ", bytes(range(256))).lower()
"""For `bytes.translate`: ASCII in lower case, with a space for each separator."""
_SEPARATED: Final = SPACED.replace(b" ", SEPARATOR.encode())


class Tokenizer(ABC):
    """The rules for the words of an index."""

    number: int
    """What an index stores."""
    name: bytes

    @abstractmethod
    def words(self, text: bytes, meter: WorkMeter) -> Iterator[list[bytes]]:
        """Yield the words of a text as they are indexed, with its stop words, some at a time."""

    @abstractmethod
    def symbols(self, text: bytes, meter: WorkMeter) -> list[bytes]:
        """Return the distinct symbols between a text's words. Each is indexed as a word after the last."""

    @abstractmethod
    def stop_words(self, listed: tuple[bytes, ...]) -> frozenset[bytes]:
        """Return the words that are dropped, given the stop words of a schema."""

    @abstractmethod
    def folded(self, word: bytes) -> bytes:
        """Return the form in which a query compares a word."""

    def vocabulary_key(self, term: bytes) -> bytes:
        """Return the term of the folded word, followed by the word itself if that differs."""
        if term.isascii() or not is_word(term):
            return term
        word = term[_FIELD_BYTES:-1]
        folded = self.folded(word)
        return term if folded == word else b"%b%b\0%b\0" % (term[:_FIELD_BYTES], folded, word)


def term_of(key: bytes) -> bytes:
    """Return the term that has a `vocabulary_key`."""
    end = key.find(0, _FIELD_BYTES, -1)
    return key if end < 0 else key[:_FIELD_BYTES] + key[end + 1 :]


class _Ascii(Tokenizer):
    """That of feature level 5: every character beyond ASCII is a letter, and accents count."""

    number = 1
    name = b"ascii"

    def words(self, text: bytes, meter: WorkMeter) -> Iterator[list[bytes]]:
        if len(text) <= PIECE_BYTES and b"\\" not in text:
            meter.add(1 + len(text) // 64)
            yield lowered(text).translate(SPACED).split()
            return
        words = words_of(text)
        while some := list(islice(words, 16)):
            meter.add(len(some) + sum(map(len, some)) // 64)
            yield some

    def symbols(self, text: bytes, meter: WorkMeter) -> list[bytes]:
        return []

    def stop_words(self, listed: tuple[bytes, ...]) -> frozenset[bytes]:
        return frozenset(listed)

    def folded(self, word: bytes) -> bytes:
        return word


class _Unicode(Tokenizer):
    """Follows Unicode 14. Bytes that are not UTF-8 are letters."""

    number = 2
    name = b"unicode"

    def words(self, text: bytes, meter: WorkMeter) -> Iterator[list[bytes]]:
        if len(text) <= PIECE_BYTES and text.isascii() and b"\\" not in text:
            meter.add(1 + len(text) // 256)
            yield text.translate(SPACED).split()
            return
        unfinished = b""
        for piece in _separated(text, meter):
            words = encoded(piece).split(b"\0")
            words[0] = (unfinished + words[0])[:WORD_BYTES_MAX]
            unfinished = words.pop()
            yield list(filter(None, words))

    def symbols(self, text: bytes, meter: WorkMeter) -> list[bytes]:
        if text.isascii():
            return []
        found: set[str] = set()
        start = 0
        while start < len(text):
            end = _end_of_piece(text, start)
            meter.add(1 + (end - start) // 128)
            found.update("".join(_BEYOND_ASCII.findall(decoded(text[start:end]))).translate(SYMBOLS))
            start = end
        return sorted(map(encoded, found))

    def stop_words(self, listed: tuple[bytes, ...]) -> frozenset[bytes]:
        return _unicode_stop_words(listed)

    def folded(self, word: bytes) -> bytes:
        return word if word.isascii() else encoded(decoded(word).translate(BASE_LETTERS)) or word


ASCII: Final[Tokenizer] = _Ascii()
UNICODE: Final[Tokenizer] = _Unicode()
TOKENIZERS: Final = {one.number: one for one in (ASCII, UNICODE)}


def decoded(text: bytes) -> str:
    """Return the characters of a text. Each byte that is not UTF-8 is a character of its own."""
    return text.decode(errors="surrogateescape")


def encoded(text: str) -> bytes:
    """Undo `decoded`."""
    return text.encode(errors="surrogateescape")


def paired_characters(word: bytes) -> int:
    """Return how many Han, kana or Hangul characters a word of `UNICODE` consists of: 0, 1 or 2."""
    run = None if word.isascii() else _paired_run().fullmatch(decoded(word))
    return 0 if run is None else len(run[0])


@cache
def _paired_run() -> re.Pattern[str]:
    """Return the pattern for Han, kana, Bopomofo and Hangul in a text whose separators are replaced."""
    return re.compile(
        "[\u1100-\u11ff\u3005-\u9fff\ua960-\ua97f\uac00-\ud7ff\uf900-\ufaff"
        "\U0001aff0-\U0001b16f\U00020000-\U0003ffff]+"
    )


@lru_cache(maxsize=64)
def _unicode_stop_words(listed: tuple[bytes, ...]) -> frozenset[bytes]:
    # A listed word has no escapes, so its ASCII punctuation is part of it.
    words = [encoded(normalize("NFC", _spelled_beyond_ascii(decoded(one)))) for one in listed]
    # Dropping a pair would hide the longer words that contain it.
    words = [word for word in words if not paired_characters(word)]
    return frozenset([*words, *map(UNICODE.folded, words)])


def _separated(text: bytes, meter: WorkMeter) -> Iterator[str]:
    """Yield the pieces of a text in which each word is spelled as it is indexed, and ends with SEPARATOR."""
    held = ""
    start = 0
    while start < len(text):
        end = _end_of_piece(text, start)
        meter.add(1 + (end - start) // 32)
        # Characters that are newer than the tables have become separators, or are ideographs. For all others
        # Unicode guarantees that its later versions, and so all Pythons, normalize alike.
        piece = normalize("NFC", held + _spelled(text[start:end]))
        held = piece[-_HELD:]
        if end >= len(text):
            yield _paired(piece) + SEPARATOR
        elif len(piece) > _HELD:
            # The first of the held characters completes the last pair.
            yield _paired(piece[: 1 - _HELD]).rpartition(held[0])[0]
        start = end


def _end_of_piece(text: bytes, start: int) -> int:
    """Return an end that divides neither an escape nor a character."""
    piece = text[start : start + PIECE_BYTES]
    end = start + len(piece) + (len(piece) - len(piece.rstrip(b"\\"))) % 2
    for byte in text[end : end + 3]:
        if not 0x80 <= byte < 0xC0:
            break
        end += 1
    return end


def _spelled(text: bytes) -> str:
    """Apply SPELLINGS, except to escaped ASCII. A backslash before another character means nothing."""
    parts = enumerate(_ESCAPE.split(text) if b"\\" in text else [text])
    spelled = [decoded(part.lower() if at % 2 else part.translate(_SEPARATED)) for at, part in parts]
    return _spelled_beyond_ascii("".join(spelled))


def _spelled_beyond_ascii(text: str) -> str:
    if text.isascii():
        return text
    parts = _BEYOND_ASCII.split(text)
    parts[1::2] = [part.translate(SPELLINGS) for part in parts[1::2]]
    return "".join(parts)


def _paired(text: str) -> str:
    """Replace each run of Han, kana and Hangul by its overlapping pairs and its last character."""
    return text if text.isascii() else _paired_run().sub(_pairs, text)


def _pairs(found: re.Match[str]) -> str:
    run = found[0]
    return SEPARATOR.join(["", *map(add, run, run[1:], strict=False), run[-1], ""])
