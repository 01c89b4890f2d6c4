"""The B+-trees and the metadata of an index: a collection that belongs to no key, whose root is its page 0.

    NUMBERS          key -> document number; 0 if the document can't be indexed
    ROWS             document number -> `Row`, encoded
    ENTRIES          term + document number
    OLD_VOCABULARY   below feature level 6, each term of an entry that is a word
    VECTORS          field + serial number -> document number + the vector's bytes
    BLOCKS           field + block number -> a bit for each serial number of the block that is in VECTORS

The first change at feature level 6 adds the trees for words (`kv.search.indexes.segments`):

    VOCABULARY       upper bound -> the `Tokenizer.vocabulary_key` of some words, and their segments
    RECENT_WORDS     segment + such a key, until the segment is merged
    SEGMENTS         segment -> `Segment`, encoded
    HEADERS          segment -> the document number and the length of each sealed slot
    CHUNKS           segment + run + last term -> terms and their postings
    TAIL             unsealed slot of the open segment -> `Text`, encoded
    QUEUE            merge or compaction + segment
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from balsadb.kv.store.pages import SEARCH_INDEX, Collection, empty_leaf
from balsadb.kv.types.btree import Tree

NUMBER_BYTES: Final = 8
OLD_TREES: Final = 6
_TREES: Final = 13
NUMBERS, ROWS, ENTRIES, OLD_VOCABULARY, VECTORS, BLOCKS = range(OLD_TREES)
VOCABULARY, RECENT_WORDS, SEGMENTS, HEADERS, CHUNKS, TAIL, QUEUE = range(OLD_TREES, _TREES)
DIGESTS: Final = 0x8000
"""Added to a field's number in BLOCKS, for the keys of its blocks' digests."""

# The places in `Collection.extra`.
LAST_NUMBER: Final = 0
UNINDEXED: Final = 1
WORDS: Final = 2
SERIALS: Final = 3
"""Each field's next serial number for a vector. The following places exist from feature level 6 on."""
TOKENIZER: Final = 4
OPEN_SEGMENT: Final = 5
RECORDS: Final = 6
"""The number of terms of all documents, minus the number of entries."""
FAILURE: Final = 7
"""The last key that could not be indexed, and why; or empty."""
UNCONVERTED: Final = 8
"""The first and the last document number that the conversion has yet to visit; empty once it has ended."""
DISTINCT_WORDS: Final = 9
"""The number of words in VOCABULARY."""
UNCOUNTED: Final = 10
"""The bytes of all items, minus what they count towards a memory limit (`kv.search.indexes.size`)."""


def new_root(fields: int) -> Collection:
    """Return the root of an empty index, as it is below feature level 6."""
    root = Collection(SEARCH_INDEX, [empty_leaf() for _ in range(OLD_TREES)])
    root.extra = [0, b"", 0, [0] * fields]
    root.measure()
    return root


def has_segments(root: Collection) -> bool:
    """Tell whether a root has what feature level 6 adds."""
    return len(root.roots) > OLD_TREES


def add_segments(root: Collection, tokenizer: int) -> Collection:
    """Give a root what feature level 6 adds, and return it."""
    unconverted = [1, root.extra[LAST_NUMBER]] if root.roots[OLD_VOCABULARY].count else []
    root.roots += [empty_leaf() for _ in range(OLD_TREES, _TREES)]
    root.extra += [tokenizer, 0, 0, [], unconverted, 0, 0]
    root.measure()
    return root


def numbered(field: int, number: int) -> bytes:
    """Return a key of VECTORS or BLOCKS."""
    return field.to_bytes(2) + number.to_bytes(NUMBER_BYTES)


def between(tree: Tree, first: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[Any]]]:
    """Yield the keys and values in a range, one leaf at a time."""
    start = tree.rank(first)
    return tree.chunks(start, tree.rank(end) - start)
