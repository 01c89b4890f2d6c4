"""One index. `kv.search.indexes.layout` lists its B+-trees.

Document numbers are given in order and never again. They keep entries short, and are the default order of
results. Each new or changed vector gets its field's next serial number, so a serial number always stands for
the same bytes (rule X3).
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from balsadb.errors import InvariantError
from balsadb.kv.search.indexes import layout
from balsadb.kv.search.indexes.catalog import Definition
from balsadb.kv.search.indexes.layout import NUMBER_BYTES, between, numbered
from balsadb.kv.search.indexes.schema import Schema
from balsadb.kv.search.indexes.segments.legacy import OldWords
from balsadb.kv.search.indexes.segments.reader import Segments
from balsadb.kv.search.indexes.segments.writer import SegmentWriter
from balsadb.kv.search.indexes.size import count_text, counted_bytes, uncounted
from balsadb.kv.search.indexes.terms import Row, decode_row, is_word
from balsadb.kv.search.indexes.vector_writer import VectorWriter
from balsadb.kv.search.indexes.words.stems import note_word
from balsadb.kv.search.indexes.words.tokenizers import ASCII, TOKENIZERS, Tokenizer
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import Range, end_of, page_name, pages_of
from balsadb.kv.store.pages import SEARCH_INDEX, SETTLED_INDEX, UNFINISHED_INDEX, Collection
from balsadb.kv.types.btree import ABSENT, Tree

_LEAF_ROWS: Final = 8
"""A search reads rows at random, and each cache miss decodes a whole leaf."""
_NO_SEGMENTS: Final = layout.add_segments(layout.new_root(0), ASCII.number)
"""Is read for what a root from below feature level 6 lacks."""


def create_index(space: RecordSpace, schema: Schema, tokenizer: Tokenizer) -> int:
    """Store an index that has seen no key yet, and return its id. Below level 6, its tokenizer is `ASCII`."""
    root = layout.new_root(len(schema.fields))
    root.collection_id = space.allocate_id()
    if space.features.text_segments:
        layout.add_segments(root, tokenizer.number)
        space.count_kind(SETTLED_INDEX, 1)
    space.write_page(page_name(space.generation, root.collection_id, 0), root)
    space.count_pages(1)
    space.count_kind(SEARCH_INDEX, 1)
    space.count_kind(UNFINISHED_INDEX, 1)
    _count_bytes(space, counted_bytes(root))
    return root.collection_id


def _count_bytes(space: RecordSpace, size: int) -> None:
    """Add to the database's size. While the keys are measured, indexes are left for the end."""
    if space.databases.counts_bytes and space.databases.unmeasured is None:
        space.databases.count_bytes(space.database, size)


class Index:
    """An index of the selected database, for the duration of one command."""

    def __init__(self, space: Keyspace, definition: Definition) -> None:
        self.id, self.schema = definition.id, definition.schema
        self._space = space
        self._name = page_name(space.generation, definition.id, 0)
        self._use(space.page(self._name))

    def _use(self, root: object) -> None:
        if not isinstance(root, Collection):
            raise InvariantError(f"the root {self._name!r} of a search index is missing")
        self._root = root
        self._new_root = root if layout.has_segments(root) else _NO_SEGMENTS
        self.tokenizer = TOKENIZERS[self._new_root.extra[layout.TOKENIZER]]
        self._texts: Segments | None = None
        trees = [Tree(self._space, root, which) for which in range(layout.OLD_TREES)]
        self._numbers, self._rows, self._entries, self._vocabulary, self._vectors, self._blocks = trees
        self._rows.leaf_items = min(self._rows.leaf_items, _LEAF_ROWS)

    @contextmanager
    def _changing(self) -> Iterator[None]:
        """Allow changes, and bring the counts of the database up to date after them."""
        space = self._space
        size = self.size
        was_settled = self.is_settled
        self._use(space.own_page(self._name))
        space.checksum_input.append((space.database, self._root.collection_id))
        if space.features.text_segments and not layout.has_segments(self._root):
            self._use(layout.add_segments(self._root, ASCII.number))
        yield
        if self.is_settled != was_settled:
            space.count_kind(SETTLED_INDEX, -1 if was_settled else 1)
        _count_bytes(space, self.size - size)

    @property
    def size(self) -> int:
        """What the index counts towards a memory limit."""
        return counted_bytes(self._root)

    @property
    def unindexed(self) -> bytes | None:
        """The key from which on documents are not indexed yet; None once all are."""
        start: bytes | None = self._root.extra[layout.UNINDEXED]
        return start

    @property
    def counts(self) -> tuple[int, int, int]:
        """How many documents are indexed, how many can't be, and how many terms they have."""
        terms = len(self._entries) + self._new_root.extra[layout.RECORDS]
        return len(self._rows), len(self._numbers) - len(self._rows), terms

    @property
    def words(self) -> tuple[int, int]:
        """How many words all documents have, and about how many distinct ones the fields have."""
        return self._root.extra[layout.WORDS], max(len(self._vocabulary), self.texts.vocabulary.count)

    @property
    def last_number(self) -> int:
        """The greatest document number that was ever given."""
        return int(self._root.extra[layout.LAST_NUMBER])

    @property
    def last_failure(self) -> tuple[bytes, bytes] | None:
        """The last key that could not be indexed, and why."""
        failure = self._new_root.extra[layout.FAILURE]
        return (failure[0], failure[1]) if failure else None

    @property
    def conversion(self) -> float | None:
        """The share of the conversion to feature level 6 that is done; None once it has ended."""
        if not layout.has_segments(self._root):
            return 0.0
        left: list[int] = self._root.extra[layout.UNCONVERTED]
        return (left[0] - 1) / (left[1] + 1) if left else None

    @property
    def queued_segments(self) -> int:
        """How many merges and compactions of segments are pending."""
        return self._new_root.roots[layout.QUEUE].count

    @property
    def is_settled(self) -> bool:
        """Whether `maintain` has nothing to do."""
        return self.conversion is None and not self.queued_segments

    @property
    def texts(self) -> Segments:
        """The words that are in segments."""
        if self._texts is None:
            self._texts = Segments(self._space, self._new_root, self.tokenizer)
        return self._texts

    @property
    def old_words(self) -> OldWords:
        """The words that are not converted yet."""
        return OldWords(self._space, self._root)

    # ------------------------------------------------------------------ changes

    def advance(self, unindexed: bytes | None) -> None:
        """Note that all keys before `unindexed` are indexed."""
        with self._changing():
            self._root.extra[layout.UNINDEXED] = unindexed
            self._root.measure()
        self._space.checksum_input.append(unindexed)
        if unindexed is None:
            self._space.count_kind(UNFINISHED_INDEX, -1)

    def note_failure(self, key: bytes, reason: bytes) -> None:
        """Store why a key can't be indexed."""
        if self._space.features.text_segments and self.last_failure != (key, reason):
            with self._changing():
                self._root.extra[layout.FAILURE] = [key, reason]
                self._root.measure()
            self._space.checksum_input.append(reason)

    def maintain(self, work: int) -> bytes | None:
        """Merge, compact or convert for up to about `work`. Return any key whose text needs a new slot."""
        with self._changing():
            if self.queued_segments:
                with uncounted(self._root):
                    number = SegmentWriter(self._space, self._root, self.tokenizer).advance(work)
            else:
                number = self.old_words.advance()
        return None if number is None else self.row(number).key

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
        with self._changing():
            if old is None and row is not None:
                self._root.extra[layout.LAST_NUMBER] += 1
                number = row.number = self._root.extra[layout.LAST_NUMBER]
            if not is_document:
                self._numbers.pop(key)
            elif old is None or row is None:
                self._numbers.put(key, 0 if row is None else number)
            if row is not None or old is not None:
                self._replace_row(number.to_bytes(NUMBER_BYTES), old, row)
        self._space.count_items(1)

    def _replace_row(self, number: bytes, old: Row | None, row: Row | None) -> None:
        before = [] if old is None else old.terms
        after = [] if row is None else row.terms
        is_legacy = not layout.has_segments(self._root)
        if not is_legacy and old is not None and old.words:
            before = self.old_words.abandon(before)
        kept = set(before).intersection(after)
        for term in before:
            if term not in kept:
                self._entries.pop(term + number)
                if is_legacy and is_word(term) and not self.count([(term, end_of(term))]):
                    self._vocabulary.pop(term)
        for term in after:
            if term not in kept:
                self._entries.add(term + number)
                if is_legacy and is_word(term) and self._vocabulary.get(term) is ABSENT:
                    self._vocabulary.add(term)
                    note_word(self._space, self.id, term)
        self._replace_text(old, row)
        self._root.extra[layout.WORDS] += (row.length if row else 0) - (old.length if old else 0)
        vectors = VectorWriter(self._space, self._root, self.schema)
        vectors.replace(number, {} if old is None else old.vectors, {} if row is None else row.vectors)
        if row is None:
            self._rows.pop(number)
        else:
            self._rows.put(number, row.encode())

    def _replace_text(self, old: Row | None, row: Row | None) -> None:
        if row is not None and row.new_text is not None:
            with uncounted(self._root):
                row.text = SegmentWriter(self._space, self._root, self.tokenizer).add(
                    row.new_text, row.number
                )
            count_text(self._root, row.text.weight)
        if old is not None and old.text is not None and (row is None or row.text != old.text):
            with uncounted(self._root):
                SegmentWriter(self._space, self._root, self.tokenizer).remove(old.text)
            count_text(self._root, -old.text.weight)

    def drop(self) -> None:
        """Delete the index, in constant time."""
        space, root = self._space, self._root
        _count_bytes(space, -self.size)
        space.count_kind(UNFINISHED_INDEX, -(self.unindexed is not None))
        if self.is_settled:
            space.count_kind(SETTLED_INDEX, -1)
        space.count_kind(SEARCH_INDEX, -1)
        space.writable.drop([pages_of(space.generation, root.collection_id)], root.pages + 1)
        space.count_pages(-root.pages - 1)

    # ------------------------------------------------------------------ reads

    @property
    def document_trees(self) -> tuple[Tree, Tree, Tree]:
        """The trees of the numbers, rows and entries, for a search that reads them by position."""
        return self._numbers, self._rows, self._entries

    def row(self, number: int) -> Row:
        """Return the row of an indexed document."""
        return decode_row(self._rows.get(number.to_bytes(NUMBER_BYTES)))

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
                yield decode_row(row)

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
            for entries, _ in between(self._entries, first, end):
                for entry in entries:
                    self._space.look(1)
                    yield entry[:-NUMBER_BYTES], int.from_bytes(entry[-NUMBER_BYTES:])

    def numbers(self, ranges: list[Range]) -> bytearray:
        """Return the document numbers of the entries in some ranges, one after the other."""
        found = bytearray()
        for first, end in ranges:
            for entries, _ in between(self._entries, first, end):
                found += b"".join([entry[-NUMBER_BYTES:] for entry in entries])
        return found

    def vocabulary(self, prefix: bytes) -> Iterator[list[bytes]]:
        """Yield the vocabulary's keys with a prefix, some at a time. Some come more than once."""
        for keys, _ in between(self._vocabulary, prefix, end_of(prefix)) if self._vocabulary else ():
            yield keys
        yield from self.texts.vocabulary.keys(prefix)

    def blocks(self, field: int) -> Iterator[tuple[int, int]]:
        """Yield the number and the bits of each block in which a field has vectors."""
        for names, bitmaps in between(self._blocks, numbered(field, 0), numbered(field + 1, 0)):
            for name, bits in zip(names, bitmaps, strict=True):
                yield int.from_bytes(name[2:]), int.from_bytes(bits, "little")

    def block_digests(self, field: int) -> Iterator[tuple[int, bytes]]:
        """Yield the number and the digest of each block that was begun at feature level 6 or later."""
        for block, digest in self.blocks(layout.DIGESTS + field):
            yield block, digest.to_bytes(16, "little")

    @property
    def vector_version(self) -> tuple[int, int]:
        """How many vectors were ever stored, and how many still are. No change of them keeps both."""
        return sum(self._root.extra[layout.SERIALS]), len(self._vectors)

    def vector(self, field: int, serial: int) -> bytes:
        """Return a stored vector's document number and bytes."""
        found: bytes = self._vectors.get(numbered(field, serial))
        return found
