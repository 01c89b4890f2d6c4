"""Checks that all that a search index stores belongs to a document, or to a queued merge or conversion."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from balsadb.kv.search.indexes import layout
from balsadb.kv.search.indexes.catalog import Definition
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.layout import DIGESTS, NUMBER_BYTES, numbered
from balsadb.kv.search.indexes.segments.reader import Segment
from balsadb.kv.search.indexes.segments.texts import SLOTS
from balsadb.kv.search.indexes.segments.vocabulary import NAME_BYTES
from balsadb.kv.search.indexes.terms import Row, decode_row, field_of, is_word
from balsadb.kv.search.indexes.upkeep import stored_document
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import Collection
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.tree_checks import all_items, all_keys, differ


def index_problems(space: Keyspace, definition: Definition, root: Collection) -> Iterator[str]:
    """Yield what is wrong with an index of the selected database."""
    index = Index(space, definition)
    trees = [Tree(space, root, which) for which in range(len(root.roots))]
    numbers = trees[layout.NUMBERS]
    if any(stored_document(space, key, definition.schema) is None for key in all_keys(numbers)):
        yield "a document has no key"
    if differ((item for item in all_items(numbers) if item[1]), ((r.key, r.number) for r in _rows(trees))):
        yield "its rows differ from its documents"
    is_converting = layout.has_segments(root) and index.conversion is not None
    entries = (term + row.number.to_bytes(NUMBER_BYTES) for row in _rows(trees) for term in row.terms)
    if differ(
        (entry for entry in entries if not (is_converting and is_word(entry))),
        (entry for entry in all_keys(trees[layout.ENTRIES]) if not (is_converting and is_word(entry))),
    ):
        yield "its entries differ from its rows"
    yield from _vector_problems(index, trees)
    if layout.has_segments(root):
        yield from _segment_problems(trees)
        if not is_converting and len(trees[layout.OLD_VOCABULARY]):
            yield "it has words of an older layout"


def _rows(trees: list[Tree]) -> Iterator[Row]:
    return (decode_row(data) for _, data in all_items(trees[layout.ROWS]))


def _places(bits: int) -> Iterator[int]:
    return (place for place, digit in enumerate(reversed(f"{bits:b}")) if digit == "1")


def _vector_problems(index: Index, trees: list[Tree]) -> Iterator[str]:
    vectors = trees[layout.VECTORS]
    owned = (
        numbered(field_of(name), int(serial)) for row in _rows(trees) for name, serial in row.vectors.items()
    )
    if differ(owned, all_keys(vectors)):
        yield "its vectors differ from its rows"
    marked = (
        numbered(number, block * field.vector.block_slots + slot)
        for number, field in enumerate(index.schema.fields)
        if field.vector is not None
        for block, bits in index.blocks(number)
        for slot in _places(bits)
    )
    blocks = {(field_of(name), name[2:]) for name in all_keys(trees[layout.BLOCKS])}
    if differ(marked, all_keys(vectors)) or any((at % DIGESTS, one) not in blocks for at, one in blocks):
        yield "its blocks differ from its vectors"


def _segment_problems(trees: list[Tree]) -> Iterator[str]:
    segments = [msgspec.msgpack.decode(data, type=Segment) for _, data in all_items(trees[layout.SEGMENTS])]
    live = (
        one.number * SLOTS + slot for one in segments for slot in _places(int.from_bytes(one.live, "little"))
    )
    texts = (row.text.serial for row in _rows(trees) if row.text is not None)
    if differ(map(str, live), map(str, texts)):  # a number is its own hash
        yield "its live texts differ from its rows"
    queued = {task[1:] for task in all_keys(trees[layout.QUEUE])}
    if any(not one.live and one.name not in queued for one in segments):
        yield "a segment has no live text, and is not queued"
    used = queued | {
        key[:NAME_BYTES]
        for which in (layout.RECENT_WORDS, layout.HEADERS, layout.CHUNKS)
        for key in all_keys(trees[which])
    }
    names = {one.name for one in segments}
    if used - names or len(trees[layout.TAIL]) != sum(one.slots - one.sealed for one in segments):
        yield "it has texts of no segment"
    chunks = (msgspec.msgpack.decode(data) for _, data in all_items(trees[layout.VOCABULARY]))
    if not all(_is_in_segments(value, names) for _, values in chunks for value in values):
        yield "it has words of no segment"


def _is_in_segments(value: bytes | int, names: set[bytes]) -> bool:
    """Tell whether a word's value in the vocabulary lists or counts segments that exist."""
    if isinstance(value, int):
        return 0 < value <= len(names)
    return bool(value) and all(
        value[at : at + NAME_BYTES] in names for at in range(0, len(value), NAME_BYTES)
    )
