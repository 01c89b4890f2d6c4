"""Finds the words of a vocabulary that may have a stem, without reading all of them.

Stems depend on a library's version, so they are never stored (rule S4). English words begin almost like their
stem. Other stemmers also change the beginning or the middle of a word, so a node keeps a `StemTable`.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterator
from functools import cache
from itertools import compress, filterfalse
from typing import Any, Final
from zlib import crc32

from balsadb.kv.search.indexes.schema import CHINESE, ENGLISH
from balsadb.kv.search.indexes.terms import FIELD_BYTES, WORD_END
from balsadb.kv.search.indexes.words.tokenizers import Tokenizer, term_of
from balsadb.kv.state.keyspace import Keyspace

LIKE_ENGLISH: Final = ENGLISH, CHINESE
"""Chinese has no stems, and its texts have English words."""
BUCKETS: Final = 16_384
NEW_BYTES_MAX: Final = 2 * 1024 * 1024
"""A table is dropped if the words that were added since its last search take more memory."""
_OBJECT_BYTES: Final = 48
_BUCKET_BYTES: Final = 128
_VOWELS: Final = b"a", b"e", b"i", b"o", b"y"
_SHORT_STEM: Final = re.compile(rb"[^aeiouy]+|[^aeiouy]?[aeiouy]")
_INFLECTIONS: Final = WORD_END, b"'", b"ed", b"es", b"ing"
"""How an English word goes on after a `_SHORT_STEM`."""

type Stems = Callable[[bytes], set[bytes]]


@cache
def _snowball(language: bytes) -> Any:
    import Stemmer

    return Stemmer.Stemmer(language.decode(), 0)


@cache
def stemmer(language: bytes, tokenizer: Tokenizer) -> Stems:
    """Return a function that gives the folded stems of a word, as it is written and without its accents."""
    snowball = _snowball(ENGLISH if language in LIKE_ENGLISH else language)

    def stem_of(word: bytes) -> bytes:
        try:
            return tokenizer.folded(snowball.stemWord(word.decode()).encode())
        except UnicodeError:
            return tokenizer.folded(word)

    def stems_of(word: bytes) -> set[bytes]:
        folded = tokenizer.folded(word)
        return {stem_of(word)} if folded == word else {stem_of(word), stem_of(folded)}

    return stems_of


def english_candidates(keys: list[bytes], stems: set[bytes]) -> list[bytes]:
    """Return at least those terms of some vocabulary keys that have a stem. ASCII is stemmed in one call."""
    plain = list(filter(bytes.isascii, _sifted(keys, stems)))
    theirs = _snowball(ENGLISH).stemWords([key[FIELD_BYTES:-1] for key in plain])
    return [
        *compress(plain, map(stems.__contains__, theirs)),
        *map(term_of, filterfalse(bytes.isascii, keys)),
    ]


def _sifted(keys: list[bytes], stems: set[bytes]) -> list[bytes]:
    """Drop most keys that only begin like a stem, which is quicker than stemming them.

    The last letter of a stem may replace a vowel of its word, as in "using" to "use", but not a consonant.
    """
    if any(stem.endswith(b"ie") for stem in stems):  # two letters differ in "dying"
        return keys
    starts = (*stems, *[stem[:-1] + vowel for stem in stems for vowel in _VOWELS])
    return [key for key in keys if key.startswith(starts, FIELD_BYTES)]


def english_prefixes(stem: bytes) -> list[bytes]:
    """Return what the words with a stem begin with. The stemmer rewrites endings, as in "dying" to "die"."""
    if _SHORT_STEM.fullmatch(stem):
        return [stem + ending for ending in _INFLECTIONS]
    if len(stem) == 3 and stem.endswith(b"ie"):
        return [stem[:2], stem[:1] + b"y"]
    return [stem[:-1] if len(stem) > 2 and stem[-1] in b"eily" else stem]


class StemTable:
    """The words of an index by a hash of their stems. None is ever removed, so read views can share it."""

    def __init__(self, noted_since: int) -> None:
        self.noted_since = noted_since
        """`note_word` has reported every word that was added after the view with this number."""
        self.whole_since: int | None = None
        """With `new_keys`, the table has all words of the live state, and of the views from this one on."""
        self.new_keys: deque[bytes] = deque()
        self.new_bytes = 0
        self.entries = 0
        self._buckets: dict[int, bytes] = {}
        """Words, each between two WORD_END."""
        self._word_bytes = 0

    @property
    def size(self) -> int:
        """The table's memory."""
        return self.new_bytes + self._word_bytes + len(self._buckets) * _BUCKET_BYTES

    def take_new_key(self) -> bytes:
        """Remove and return the oldest of `new_keys`."""
        key = self.new_keys.popleft()
        self.new_bytes -= _OBJECT_BYTES + len(key)
        return key

    def add(self, key: bytes, stems_of: Stems) -> None:
        """Add the word of a vocabulary key."""
        ended = term_of(key)[FIELD_BYTES:]
        for stem in stems_of(ended[:-1]):
            bucket = _bucket(key[:FIELD_BYTES], stem)
            words = self._buckets.get(bucket, WORD_END)
            if WORD_END + ended not in words:
                self._buckets[bucket] = words + ended
                self._word_bytes += len(ended)
                self.entries += 1

    def candidates(self, prefix: bytes, stems: set[bytes]) -> Iterator[list[bytes]]:
        """Yield the terms with a field's prefix that have any of some stems, among a few others."""
        for stem in sorted(stems):
            words = self._buckets.get(_bucket(prefix, stem), WORD_END).split(WORD_END)
            yield [prefix + word + WORD_END for word in words[1:-1]]


def _bucket(prefix: bytes, stem: bytes) -> int:
    return int.from_bytes(prefix) * BUCKETS + crc32(stem) % BUCKETS


def note_word(space: Keyspace, index_id: int, key: bytes) -> None:
    """Tell this node's table of an index, if it has one, of a new key in the vocabulary."""
    shared = space.state.search_cache
    shared.last_new_word = shared.views_opened
    table: StemTable | None = shared.stems.get((space.generation, index_id))
    if table is not None:
        table.new_keys.append(key)
        table.new_bytes += _OBJECT_BYTES + len(key)
        if table.new_bytes > NEW_BYTES_MAX:
            del shared.stems[space.generation, index_id]
