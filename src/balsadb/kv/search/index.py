"""One index: six B+-trees in a collection that belongs to no key. Its root is its page 0.

    numbers       key -> document number; 0 if the document can't be indexed
    rows          document number -> `Row`, encoded
    entries       term + document number
    vocabulary    each term of an entry that is a word
    vectors       field + serial number -> document number + the vector's bytes
    blocks        field + block number -> a bit for each serial number of the block that is in `vectors`

Document numbers are given in order and never again. They keep entries short, and are the default order of
results. Each new or changed vector gets its field's next serial number, so a serial number always stands for
the same bytes (rule X3).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from balsadb.errors import InvariantError
from balsadb.kv.search.catalog import Definition
from balsadb.kv.search.schema import Schema
from balsadb.kv.search.terms import Row, field_of, is_word
from balsadb.kv.search.words.stems import note_word
from balsadb.kv.search.words.tokenizers import ASCII
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import Range, end_of, page_name, pages_of
from balsadb.kv.store.pages import SEARCH_INDEX, UNFINISHED_INDEX, Collection, empty_leaf
from balsadb.kv.store.usage import key_bytes
from balsadb.kv.types.btree import ABSENT, Tree

NUMBER_BYTES: Final = 8
_TREES: Final = 6
_LEAF_ROWS: Final = 8
"""A search reads rows at random, and each cache miss decodes a whole leaf."""
_LAST_NUMBER, _UNINDEXED, _WORDS, _SERIALS = range(4)
"""Places in `Collection.extra`. The last has each field's next serial number."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Row).decode


def create_index(space: RecordSpace, schema: Schema) -> int:
    """Store an index that has seen no key yet, and return its id."""
    root = Collection(SEARCH_INDEX, [empty_leaf() for _ in range(_TREES)])
    root.collection_id, root.extra = space.allocate_id(), [0, b"", 0, [0] * len(schema.fields)]
    root.measure()
    space.write_page(page_name(space.generation, root.collection_id, 0), root)
    space.count_pages(1)
    space.count_kind(SEARCH_INDEX, 1)
    space.count_kind(UNFINISHED_INDEX, 1)
    _count_bytes(space, key_bytes(b"", root))
    return root.collection_id


def _numbered(field: int, number: int) -> bytes:
    return field.to_bytes(2) + number.to_bytes(NUMBER_BYTES)


def _count_bytes(space: RecordSpace, size: int) -> None:
    """Add to the database's size. While the keys are measured, indexes are left for the end."""
    if space.databases.counts_bytes and space.databases.unmeasured is None:
        space.databases.count_bytes(space.database, size)


class Index:
    """An index of the selected database, for the duration of one command."""

    def __init__(self, space: Keyspace, definition: Definition) -> None:
        self.id, self.schema = definition.id, definition.schema
        self.tokenizer = ASCII
        self._space = space
        self._name = page_name(space.generation, definition.id, 0)
        self._use(space.page(self._name))

    def _use(self, root: object) -> None:
        if not isinstance(root, Collection):
            raise InvariantError(f"the root {self._name!r} of a search index is missing")
        self._root = root
        trees = [Tree(self._space, root, which) for which in range(_TREES)]
        self._numbers, self._rows, self._entries, self._vocabulary, self._vectors, self._blocks = trees
        self._rows.leaf_items = min(self._rows.leaf_items, _LEAF_ROWS)

    def _own(self) -> int:
        """Prepare a change, and return the size before it."""
        self._use(self._space.own_page(self._name))
        self._space.checksum_input.append((self._space.database, self._root.collection_id))
        return self.size

    @property
    def size(self) -> int:
        """What the index counts towards a memory limit."""
        return key_bytes(b"", self._root)

    @property
    def unindexed(self) -> bytes | None:
        """The key from which on documents are not indexed yet; None once all are."""
        start: bytes | None = self._root.extra[_UNINDEXED]
        return start

    @property
    def counts(self) -> tuple[int, int, int]:
        """How many documents are indexed, how many can't be, and how many entries there are."""
        return len(self._rows), len(self._numbers) - len(self._rows), len(self._entries)

    @property
    def words(self) -> tuple[int, int]:
        """How many words all documents have, and how many distinct ones the fields have."""
        return self._root.extra[_WORDS], len(self._vocabulary)

    # ------------------------------------------------------------------ changes

    def advance(self, unindexed: bytes | None) -> None:
        """Note that all keys before `unindexed` are indexed."""
        size = self._own()
        self._root.extra[_UNINDEXED] = unindexed
        self._root.measure()
        self._space.checksum_input.append(unindexed)
        if unindexed is None:
            self._space.count_kind(UNFINISHED_INDEX, -1)
        _count_bytes(self._space, self.size - size)

    def lookup(self, key: bytes) -> tuple[bool, Row | None]:
        """Return whether a key is one of the documents, and its row if it could be indexed."""
        number = self._numbers.get(key)
        return number is not ABSENT, None if number is ABSENT or not number else self.row(number)

    def update(self, key: bytes, before: tuple[bool, Row | None], row: Row | None, is_document: bool) -> None:
        """Replace what `lookup` has returned for a key. Only the entries that differ are written."""
        was_document, old = before
        number = 0 if old is None else old.number
        if row is not None and old is not None:
            row.number = number
            row.vectors = {name: old.vectors.get(name, data) for name, data in row.vectors.items()}
        if row == old and is_document == was_document:
            return
        size, space = self._own(), self._space
        if old is None and row is not None:
            number = row.number = self._root.extra[_LAST_NUMBER] = self._root.extra[_LAST_NUMBER] + 1
        if not is_document:
            self._numbers.pop(key)
        elif old is None or row is None:
            self._numbers.put(key, 0 if row is None else number)
        if row is not None or old is not None:
            self._replace_row(number.to_bytes(NUMBER_BYTES), old, row)
        space.count_items(1)
        _count_bytes(space, self.size - size)

    def _replace_row(self, number: bytes, old: Row | None, row: Row | None) -> None:
        before, after = [] if old is None else old.terms, [] if row is None else row.terms
        kept = set(before).intersection(after)
        for term in before:
            if term not in kept:
                self._entries.pop(term + number)
                if is_word(term) and not self.count([(term, end_of(term))]):
                    self._vocabulary.pop(term)
        for term in after:
            if term not in kept:
                self._entries.add(term + number)
                if is_word(term) and self._vocabulary.get(term) is ABSENT:
                    self._vocabulary.add(term)
                    note_word(self._space, self.id, term)
        self._root.extra[_WORDS] += (0 if row is None else row.length) - (0 if old is None else old.length)
        self._replace_vectors(number, {} if old is None else old.vectors, {} if row is None else row.vectors)
        if row is None:
            self._rows.pop(number)
        else:
            self._rows.put(number, _encode(row))

    def _replace_vectors(
        self, number: bytes, old: dict[bytes, int | bytes], new: dict[bytes, int | bytes]
    ) -> None:
        """Store the vectors of `new` that are bytes, and put their serial numbers in their place."""
        for name, serial in old.items():
            if name not in new and isinstance(serial, int):
                self._vectors.pop(_numbered(field_of(name), serial))
                self._flip(field_of(name), serial)
        for name, data in new.items():
            if isinstance(data, bytes):
                field, serials = field_of(name), self._root.extra[_SERIALS]
                serial = new[name] = serials[field]
                serials[field] += 1
                self._vectors.put(_numbered(field, serial), number + data)
                self._flip(field, serial)

    def _flip(self, field: int, serial: int) -> None:
        format = self.schema.fields[field].vector
        assert format is not None
        block, slot = divmod(serial, format.block_slots)
        before = self._blocks.get(name := _numbered(field, block))
        bits = (0 if before is ABSENT else int.from_bytes(before, "little")) ^ 1 << slot
        if bits:
            self._blocks.put(name, bits.to_bytes((bits.bit_length() + 7) // 8, "little"))
        else:
            self._blocks.pop(name)

    def drop(self) -> None:
        """Delete the index, in constant time."""
        space, root = self._space, self._root
        _count_bytes(space, -self.size)
        space.count_kind(UNFINISHED_INDEX, -(self.unindexed is not None))
        space.count_kind(SEARCH_INDEX, -1)
        space.writable.drop([pages_of(space.generation, root.collection_id)], root.pages + 1)
        space.count_pages(-root.pages - 1)

    # ------------------------------------------------------------------ reads

    def row(self, number: int) -> Row:
        """Return the row of an indexed document."""
        return _decode(self._rows.get(number.to_bytes(NUMBER_BYTES)))

    def load_rows(self, numbers: list[int]) -> None:
        """Cache the pages of some rows in one read. This counts no steps, as nodes cache different pages."""
        if not self._space.in_transaction:
            pages = [self._rows.look_ahead(number.to_bytes(NUMBER_BYTES)) for number in numbers]
            if missing := {page for page in pages if isinstance(page, bytes)}:
                self._space.store.load(sorted(missing))

    def rows(self, start: int = 0) -> Iterator[Row]:
        """Yield the documents' rows in the order of their numbers, from a position on."""
        for _, rows in self._rows.chunks(start, len(self._rows)):
            for row in rows:
                self._space.look(1)
                yield _decode(row)

    def keys(self) -> Iterator[bytes]:
        """Yield the keys of all documents, also of those that can't be indexed."""
        for keys, _ in self._numbers.chunks(0, len(self._numbers)):
            for key in keys:
                self._space.look(1)
                yield key

    def count(self, ranges: list[Range]) -> int:
        """Return how many entries there are in some ranges of terms."""
        return sum([self._entries.rank(end) - self._entries.rank(first) for first, end in ranges])

    def entries(self, ranges: list[Range]) -> Iterator[tuple[bytes, int]]:
        """Yield the term and the document's number of each entry in some ranges."""
        for first, end in ranges:
            for entries, _ in _between(self._entries, first, end):
                for entry in entries:
                    self._space.look(1)
                    yield entry[:-NUMBER_BYTES], int.from_bytes(entry[-NUMBER_BYTES:])

    def numbers(self, ranges: list[Range]) -> bytearray:
        """Return the document numbers of the entries in some ranges, one after the other."""
        found = bytearray()
        for first, end in ranges:
            for entries, _ in _between(self._entries, first, end):
                found += b"".join([entry[-NUMBER_BYTES:] for entry in entries])
        return found

    def vocabulary(self, prefix: bytes) -> Iterator[list[bytes]]:
        """Yield the words' terms that have a prefix, some at a time."""
        return (terms for terms, _ in _between(self._vocabulary, prefix, end_of(prefix)))

    def blocks(self, field: int) -> Iterator[tuple[int, int]]:
        """Yield the number and the bits of each block in which a field has vectors."""
        for names, bitmaps in _between(self._blocks, _numbered(field, 0), _numbered(field + 1, 0)):
            for name, bits in zip(names, bitmaps, strict=True):
                yield int.from_bytes(name[2:]), int.from_bytes(bits, "little")

    def vector(self, field: int, serial: int) -> bytes | None:
        """Return a vector's document number and bytes."""
        found = self._vectors.get(_numbered(field, serial))
        return None if found is ABSENT else found


def _between(tree: Tree, first: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[Any]]]:
    start = tree.rank(first)
    return tree.chunks(start, tree.rank(end) - start)
