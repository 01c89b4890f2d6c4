"""The words of an index that was written below feature level 6: they are in its rows, and have entries.

From level 6 on, no write changes those entries. The conversion indexes each such document again, and then
deletes the entries and their vocabulary a leaf at a time.
"""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.kv.search.indexes import layout
from balsadb.kv.search.indexes.layout import NUMBER_BYTES, between
from balsadb.kv.search.indexes.size import discount_entries, uncounted
from balsadb.kv.search.indexes.terms import FIELD_BYTES, WORD_END, Row, decode_row, is_word
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.btree import ABSENT, LEAF_ITEMS, Tree


class OldWords:
    """The unconverted words of one index, until the index is next changed."""

    def __init__(self, space: RecordSpace, root: Collection) -> None:
        self._space = space
        self._root = root
        self._rows = Tree(space, root, layout.ROWS)
        self._entries = Tree(space, root, layout.ENTRIES)
        self._vocabulary = Tree(space, root, layout.OLD_VOCABULARY)

    @property
    def first(self) -> int | None:
        """The least number that an unconverted row can have; None if there is no such row."""
        if not layout.has_segments(self._root):
            return 1
        left: list[int] = self._root.extra[layout.UNCONVERTED]
        return left[0] if left and left[0] <= left[1] else None

    def row(self, number: int) -> Row | None:
        """Return a document's row if it is unconverted."""
        data = self._rows.get(number.to_bytes(NUMBER_BYTES))
        return row if data is not ABSENT and (row := decode_row(data)).words else None

    def numbers(self, meter: WorkMeter) -> Iterator[int]:
        """Yield the numbers of the unconverted rows. That reads all rows from the first of them on."""
        if (first := self.first) is not None:
            for _, rows in between(self._rows, first.to_bytes(NUMBER_BYTES), b"\xff"):
                for row in map(decode_row, rows):
                    meter.add(4 + len(row.terms) // 16)
                    if row.words:
                        yield row.number

    def abandon(self, terms: list[bytes]) -> list[bytes]:
        """Leave the entries of a replaced row's words to the conversion, and return its other terms."""
        words: list[bytes] = []
        others: list[bytes] = []
        for term in terms:
            (words if is_word(term) and term[FIELD_BYTES:] != WORD_END else others).append(term)
        self._root.extra[layout.RECORDS] -= len(words)
        discount_entries(self._root, words)
        return others

    def advance(self) -> int | None:
        """Go on with the conversion. Return the number of a document that the caller must index again."""
        if (first := self.first) is None:
            self._delete_some()
            return None
        left = self._root.extra[layout.UNCONVERTED]
        at = self._rows.rank(first.to_bytes(NUMBER_BYTES))
        number: int = int.from_bytes(self._rows.at(at)[0]) if at < len(self._rows) else left[1]
        left[0] = min(number, left[1]) + 1
        self._space.checksum_input.append(left[0])
        return None if self.row(number) is None else number

    def _delete_some(self) -> None:
        """Delete entries of the first field that the vocabulary has, or else words of that field."""
        if not self._vocabulary:
            self._root.extra[layout.UNCONVERTED] = []
            return
        prefix = self._vocabulary.at(0)[0][:FIELD_BYTES]
        # The entries of empty texts stay.
        with uncounted(self._root):
            count = _delete_first(self._entries, end_of(prefix + WORD_END), end_of(prefix))
        self._root.extra[layout.RECORDS] += count
        if not count:
            _delete_first(self._vocabulary, prefix, end_of(prefix))


def _delete_first(tree: Tree, first: bytes, end: bytes) -> int:
    """Delete the first keys of a range, and return how many. To delete more would make the size inexact."""
    start = tree.rank(first)
    count = min(tree.rank(end) - start, LEAF_ITEMS)
    tree.remove(start, count)
    tree.space.look(count)
    return count
