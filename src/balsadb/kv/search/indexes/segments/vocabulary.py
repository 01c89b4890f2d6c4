"""The words of an index, each with the segments that it occurs in.

A write adds its words to a small tree of recent words. Those of a closed segment move to the chunks of the
vocabulary in order, so each chunk is changed about once for each segment. There a word's value is the names
of its segments, or only their count once it has had more than `listed_segments`.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from typing import Final

import msgspec

from balsadb.kv.search.indexes import layout
from balsadb.kv.search.indexes.terms import WORD_END
from balsadb.kv.search.indexes.words.tokenizers import Tokenizer
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.pages import Collection
from balsadb.kv.types.btree import ABSENT, LEAF_ITEMS, Tree

NAME_BYTES: Final = 5
"""A segment's name is its number in this many bytes."""
_LAST_BOUND: Final = b"\xff"
"""A chunk is stored under a bound that none of its keys exceeds."""
_FOLDED_BYTES: Final = 64
"""Removing the accents from this many bytes is a unit of work."""
type _Value = bytes | int

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(tuple[list[bytes], list[_Value]]).decode
_decode_keys: Final = msgspec.msgpack.Decoder(tuple[list[bytes], msgspec.Raw]).decode
_EMPTY_CHUNK: Final = _encode(([], []))


class Vocabulary:
    """A word stays until the last segment that has it is deleted."""

    def __init__(self, space: RecordSpace, root: Collection, tokenizer: Tokenizer) -> None:
        self._space = space
        self._root = root
        self._chunks = Tree(space, root, layout.VOCABULARY)
        self._recent = Tree(space, root, layout.RECENT_WORDS)
        self._tokenizer = tokenizer

    @property
    def count(self) -> int:
        """An estimate of the number of words."""
        return max(int(self._root.extra[layout.DISTINCT_WORDS]), len(self._recent))

    def _key(self, term: bytes) -> bytes:
        self._space.meter.add(len(term) // _FOLDED_BYTES)
        return self._tokenizer.vocabulary_key(term)

    def _chunk(self, key: bytes) -> tuple[bytes, bytes]:
        """Return the bound and the bytes of the chunk in which a key belongs."""
        at = self._chunks.rank(key)
        if at == len(self._chunks):
            return _LAST_BOUND, _EMPTY_CHUNK
        bound, data = self._chunks.at(at)
        self._space.look(len(data) // 128)
        return bound, data

    def _find(self, key: bytes) -> tuple[bytes, list[bytes], list[_Value]]:
        bound, data = self._chunk(key)
        keys, values = _decode(data)
        return bound, keys, values

    def _recent_segments(self) -> list[bytes]:
        if not self._recent:
            return []
        first = int.from_bytes(self._recent.at(0)[0][:NAME_BYTES])
        return [one.to_bytes(NAME_BYTES) for one in range(first, self._root.extra[layout.OPEN_SEGMENT] + 1)]

    def keys(self, prefix: bytes) -> Iterator[list[bytes]]:
        """Yield the keys with a prefix, some at a time. Those of recent words may come more than once."""
        start = prefix
        end = end_of(prefix)
        while start < end:
            bound, data = self._chunk(start)
            keys = _decode_keys(data)[0]
            if some := keys[bisect_left(keys, start) : bisect_left(keys, end)]:
                yield some
            start = bound + b"\0"
        for name in self._recent_segments():
            for keys, _ in layout.between(self._recent, name + prefix, name + end):
                yield [key[NAME_BYTES:] for key in keys]

    def segments(self, term: bytes) -> list[int] | None:
        """Return the numbers of the segments that have a term, in order; None if they are not listed."""
        key = self._key(term)
        _, keys, values = self._find(key)
        at = bisect_left(keys, key)
        value = values[at] if keys[at : at + 1] == [key] else b""
        if isinstance(value, int):
            return None
        recent = [name for name in self._recent_segments() if self._recent.get(name + key) is not ABSENT]
        return list(map(int.from_bytes, _names(value) + recent))

    def add(self, segment: bytes, prefix: bytes, words: list[bytes]) -> list[bytes]:
        """Note that the open segment has some words of a field. Return the keys that are new to it."""
        start = segment + prefix
        names = [
            start + word + WORD_END if word.isascii() else segment + self._key(prefix + word + WORD_END)
            for word in words
        ]
        return [name[NAME_BYTES:] for name in filter(self._recent.add, names)]

    def move_recent(self, segment: bytes) -> bool:
        """Move a few recent words to the chunks, and tell whether a segment had any. No older one may."""
        listed_bytes = self._space.limits.listed_segments * NAME_BYTES

        def added(value: _Value) -> _Value:
            if isinstance(value, int):
                return value + 1
            return value + segment if len(value) < listed_bytes else len(value) // NAME_BYTES + 1

        # To remove more than a leaf's items at once would make the size of the index inexact.
        count = min(self._recent.rank(segment + _LAST_BOUND), LEAF_ITEMS)
        self._change([name[NAME_BYTES:] for name in self._recent.all_keys(0, count)], added)
        self._recent.remove(0, count)
        return count > 0

    def remove(self, segment: bytes, terms: list[bytes]) -> None:
        """Note that a segment no longer has some terms, none of which is recent."""

        def removed(value: _Value) -> _Value:
            if isinstance(value, int):
                return value - 1
            return b"".join([name for name in _names(value) if name != segment])

        self._space.look(4 * len(terms))
        self._change(sorted(map(self._key, terms)), removed)

    def _change(self, changed: list[bytes], change: Callable[[_Value], _Value]) -> None:
        """Replace the values of some sorted keys. That of a missing key is empty."""
        start = 0
        while start < len(changed):
            bound, keys, values = self._find(changed[start])
            count = len(keys)
            end = bisect_right(changed, bound)
            for key in changed[start:end]:
                at = bisect_left(keys, key)
                if at == len(keys) or keys[at] != key:
                    keys.insert(at, key)
                    values.insert(at, change(b""))
                elif value := change(values[at]):
                    values[at] = value
                else:
                    del keys[at], values[at]
            self._root.extra[layout.DISTINCT_WORDS] += len(keys) - count
            self._store(bound, keys, values)
            start = end

    def _store(self, bound: bytes, keys: list[bytes], values: list[_Value]) -> None:
        data = _encode((keys, values))
        if not keys:
            self._chunks.pop(bound)
        elif len(keys) == 1 or len(data) <= self._space.limits.chunk_bytes:
            self._chunks.put(bound, data)
        else:
            half = len(keys) // 2
            self._store(bound, keys[half:], values[half:])
            self._store(keys[half - 1], keys[:half], values[:half])


def _names(value: bytes) -> list[bytes]:
    return [value[at : at + NAME_BYTES] for at in range(0, len(value), NAME_BYTES)]
