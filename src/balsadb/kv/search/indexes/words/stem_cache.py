"""Builds a node's `StemTable` of an index, and brings it up to date for a search."""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import NO_STEM, TEXT
from balsadb.kv.search.indexes.terms import FIELD_BYTES, WORD_END, is_word, undivided_in, words_in
from balsadb.kv.search.indexes.words.stems import StemTable, stemmer
from balsadb.kv.search.indexes.words.tokenizers import ASCII
from balsadb.kv.state.keyspace import Keyspace


def stem_table(space: Keyspace, index: Index) -> StemTable:
    """Return a table with at least the stemmed words of an index. The first call reads its vocabulary."""
    table = _shared_table(space, index)
    stems_of = stemmer(index.schema.language, index.tokenizer)
    undivided_stems_of = stemmer(index.schema.language, ASCII)

    def add(key: bytes) -> None:
        if key[FIELD_BYTES:] == WORD_END:  # it marks positions, and is no word
            return
        size = table.size
        table.add(key, stems_of if is_word(key) else undivided_stems_of)
        space.meter.reserve(table.size - size)
        space.meter.add(1 + len(key) // 32)

    now = space.state.view_number if space.state.is_view else space.state.search_cache.views_opened
    if table.whole_since is None or now < table.whole_since:
        with space.state.search_cache.building(table, space.meter):
            for key in _stemmed_keys(index):
                add(key)
        if now >= table.noted_since:
            table.whole_since = now
    # The oldest first, since writes go on while a search is suspended.
    for _ in range(len(table.new_keys)):
        if table.new_keys:
            add(table.take_new_key())
    return table


def _stemmed_keys(index: Index) -> Iterator[bytes]:
    for number, field in enumerate(index.schema.fields):
        if field.type == TEXT and NO_STEM not in field.flags:
            for prefix in words_in(number), undivided_in(number):
                for keys in index.vocabulary(prefix):
                    yield from keys


def _shared_table(space: Keyspace, index: Index) -> StemTable:
    """Return an index's table, which is a new one if most of its words have been deleted."""
    shared = space.state.search_cache
    generations = space.databases.generations
    for name in [name for name in shared.stems if name[0] not in generations]:
        del shared.stems[name]  # its database was flushed
    table: StemTable | None = shared.stems.get((space.generation, index.id))
    if table is None or table.entries > 4 * index.words[1]:
        table = shared.stems[space.generation, index.id] = StemTable(shared.last_new_word)
    return table
