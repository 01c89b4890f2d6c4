"""One index: three B+-trees in a collection that belongs to no key. Its root is its page 0.

    numbers    key -> document number; 0 if the document can't be indexed
    rows       document number -> `Row`, encoded
    entries    term + document number

Numbers are given in order and never again. They keep entries short, and are the default order of results.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from balsadb.errors import InvariantError
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import Range, page_name, pages_of
from balsadb.kv.store.pages import SEARCH_INDEX, UNFINISHED_INDEX, Collection, empty_leaf
from balsadb.kv.store.usage import key_bytes
from balsadb.kv.types.btree import ABSENT, Tree

NUMBER_BYTES: Final = 8
_LAST_NUMBER, _UNINDEXED = range(2)
"""Places in `Collection.extra`."""


class Row(msgspec.Struct, array_like=True, gc=False):
    """What an index knows of a document. With it, a deleted key's entries are found without its value."""

    key: bytes
    terms: list[bytes]


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Row).decode


def create_index(space: RecordSpace) -> int:
    """Store an index that has seen no key yet, and return its id."""
    root = Collection(SEARCH_INDEX, [empty_leaf() for _ in range(3)])
    root.collection_id, root.extra = space.allocate_id(), [0, b""]
    root.measure()
    space.write_page(page_name(space.generation, root.collection_id, 0), root)
    space.count_pages(1)
    space.count_kind(SEARCH_INDEX, 1)
    space.count_kind(UNFINISHED_INDEX, 1)
    _count_bytes(space, Index(space, root.collection_id).size)
    return root.collection_id


def _count_bytes(space: RecordSpace, size: int) -> None:
    """Add to the database's size. While the keys are measured, indexes are left for the end."""
    if space.databases.counts_bytes and space.databases.unmeasured is None:
        space.databases.count_bytes(space.database, size)


class Index:
    """An index of the selected database, for the duration of one command."""

    def __init__(self, space: RecordSpace, id: int) -> None:
        self._space = space
        self._name = page_name(space.generation, id, 0)
        self._use(space.page(self._name))

    def _use(self, root: object) -> None:
        if not isinstance(root, Collection):
            raise InvariantError(f"the root {self._name!r} of a search index is missing")
        self._root = root
        self._numbers, self._rows, self._entries = [Tree(self._space, root, which) for which in range(3)]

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

    # ------------------------------------------------------------------ changes

    def advance(self, unindexed: bytes | None) -> None:
        """Note that all keys before `unindexed` are indexed."""
        size = self._own()
        self._root.extra = [self._root.extra[_LAST_NUMBER], unindexed]
        self._root.measure()
        self._space.checksum_input.append(unindexed)
        if unindexed is None:
            self._space.count_kind(UNFINISHED_INDEX, -1)
        _count_bytes(self._space, self.size - size)

    def update(self, key: bytes, row: Row | None, is_document: bool) -> None:
        """Give a key its new row, or none. Only the entries that differ are written."""
        number = self._numbers.get(key)
        old = None if number is ABSENT or not number else self.row(number.to_bytes(NUMBER_BYTES))
        if row == old and is_document == (number is not ABSENT):
            return
        size, space = self._own(), self._space
        if old is None and row is not None:
            number = self._root.extra[_LAST_NUMBER] = self._root.extra[_LAST_NUMBER] + 1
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
        for term in after:
            if term not in kept:
                self._entries.add(term + number)
        if row is None:
            self._rows.pop(number)
        else:
            self._rows.put(number, _encode(row))

    def drop(self) -> None:
        """Delete the index, in constant time."""
        space, root = self._space, self._root
        _count_bytes(space, -self.size)
        space.count_kind(UNFINISHED_INDEX, -(self.unindexed is not None))
        space.count_kind(SEARCH_INDEX, -1)
        space.writable.drop([pages_of(space.generation, root.collection_id)], root.pages + 1)
        space.count_pages(-root.pages - 1)

    # ------------------------------------------------------------------ reads

    def row(self, number: bytes) -> Row:
        """Return the row of an indexed document."""
        return _decode(self._rows.get(number))

    def rows(self, start: int = 0) -> Iterator[tuple[bytes, Row]]:
        """Yield the documents' numbers and rows in order, from a position on."""
        for numbers, rows in self._rows.chunks(start, len(self._rows)):
            for number, row in zip(numbers, rows, strict=True):
                self._space.look(1)
                yield number, _decode(row)

    def keys(self) -> Iterator[bytes]:
        """Yield the keys of all documents, also of those that can't be indexed."""
        for keys, _ in self._numbers.chunks(0, len(self._numbers)):
            for key in keys:
                self._space.look(1)
                yield key

    def count(self, ranges: list[Range]) -> int:
        """Return how many entries there are in some ranges of terms."""
        return sum([self._entries.rank(end) - self._entries.rank(first) for first, end in ranges])

    def entries(self, ranges: list[Range]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the term and the document's number of each entry in some ranges."""
        for first, end in ranges:
            start = self._entries.rank(first)
            for entries, _ in self._entries.chunks(start, self._entries.rank(end) - start):
                for entry in entries:
                    self._space.look(1)
                    yield entry[:-NUMBER_BYTES], entry[-NUMBER_BYTES:]
