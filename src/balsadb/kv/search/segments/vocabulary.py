"""The words of an index, each with the segments that it occurs in.

A value lists the segments' names in order. Once a word is in more than `listed_segments`, the value is their
count in 4 bytes and the last name.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from balsadb.kv.search.terms import WORD_END
from balsadb.kv.search.words.tokenizers import Tokenizer
from balsadb.kv.types.btree import ABSENT, Tree

NAME_BYTES: Final = 5
"""A segment's name is its number in this many bytes."""
_COUNT_BYTES: Final = 4


class Vocabulary:
    """A word stays until the last segment that has it is deleted."""

    def __init__(self, tree: Tree, tokenizer: Tokenizer) -> None:
        self.tree = tree
        self._key = tokenizer.vocabulary_key

    def segments(self, term: bytes) -> list[int] | None:
        """Return the numbers of the segments that have a term; None if they are not listed."""
        value = self.tree.get(self._key(term))
        if value is ABSENT:
            return []
        return list(map(int.from_bytes, _names(value))) if _is_list(value) else None

    def add(self, segment: bytes, prefix: bytes, words: Iterable[bytes]) -> list[bytes]:
        """Note that the newest segment has some words of a field. Return the keys that are new."""
        new_keys = []
        tree = self.tree
        listed_max = tree.space.limits.listed_segments
        for word in words:
            key = self._key(prefix + word + WORD_END)
            value = tree.get(key)
            if value is ABSENT:
                tree.put(key, segment)
                new_keys.append(key)
            elif value[-NAME_BYTES:] != segment:
                count = _count(value) + 1
                is_listed = count <= listed_max and _is_list(value)
                tree.put(key, (value if is_listed else count.to_bytes(_COUNT_BYTES)) + segment)
        return new_keys

    def remove(self, segment: bytes, term: bytes) -> None:
        """Note that a segment no longer has a term."""
        key = self._key(term)
        value = self.tree.get(key)
        if (count := _count(value) - 1) == 0:
            self.tree.pop(key)
        elif _is_list(value):
            self.tree.put(key, b"".join([name for name in _names(value) if name != segment]))
        else:
            self.tree.put(key, count.to_bytes(_COUNT_BYTES) + value[_COUNT_BYTES:])


def _is_list(value: bytes) -> bool:
    return len(value) % NAME_BYTES == 0


def _count(value: bytes) -> int:
    return len(value) // NAME_BYTES if _is_list(value) else int.from_bytes(value[:_COUNT_BYTES])


def _names(value: bytes) -> list[bytes]:
    return [value[at : at + NAME_BYTES] for at in range(0, len(value), NAME_BYTES)]
