"""How the documents that a caller may find differ from the stored rows of an index (rule X2)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.rows import row_of
from balsadb.kv.search.indexes.terms import Row, expired_by
from balsadb.kv.search.indexes.upkeep import keys_from, stored_document
from balsadb.kv.search.queries.conditions import Terms
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.expiry_index import split_expiry_entry
from balsadb.kv.store.key_encoding import generation_of
from balsadb.kv.store.pages import HASH
from balsadb.kv.store.store_view import StoreView
from balsadb.kv.types.hashes import Hash, has_deadlines

DUE_A_CANDIDATE: Final = 4
"""Testing a candidate's key costs as much as looking at this many entries of the expiry index."""
_DOCUMENT_UNITS: Final = 16


class Visibility:
    """For one search in one index."""

    def __init__(self, space: Keyspace, index: Index, keys: frozenset[bytes] | None) -> None:
        self.space = space
        self.index = index
        self.keys = keys
        """Those of INKEYS."""
        ranges = [expired_by(space.log_time_ms)] if index.schema.kind == HASH else []
        self.outdated = Terms(ranges if index.count(ranges) else [])
        """The hashes with a field that has expired, and is hidden, but was not removed yet."""
        caller = space.caller
        # In the log, the steps of a search depend on this, so they must stay those of older versions.
        reads_all = (
            caller is None
            or caller.reads_all_keys
            or (space.is_reader and all(map(caller.reads_prefix, index.schema.prefixes)))
        )
        self._caller = None if reads_all else caller

    @property
    def is_all_stored(self) -> bool:
        """Tell whether each document has a stored row that is current."""
        return not self.outdated.ranges and self.index.unindexed is None

    @property
    def shows_all_rows(self) -> bool:
        """Tell whether the stored rows are the documents that the caller may find, but for expired keys."""
        return self._caller is None and self.keys is None and self.is_all_stored

    def shows(self, key: bytes) -> bool:
        """Tell whether the caller may find a key."""
        if self._caller is not None and not self._caller.may_use(key, False):
            return False
        if self.keys is not None and key not in self.keys:
            return False
        return not self.space.has_overdue or self.space.header(key) is not None

    def hidden_keys(self, candidates: int) -> Iterator[bytes] | None:
        """Return the expired keys, outside the log. None if each of some candidates needs `shows` instead."""
        space = self.space
        if self._caller is not None:
            return None
        if not space.has_overdue:
            return iter(())
        store = space.store
        due = store.due if isinstance(store, StoreView) else store.deadlines.all_due(space.log_time_ms)
        return None if due is None or len(due) > DUE_A_CANDIDATE * candidates else self._expired(due)

    def _expired(self, due: list[bytes]) -> Iterator[bytes]:
        space = self.space
        for entry in due:
            space.meter.add(1)
            for name in split_expiry_entry(entry)[1]:
                key = space.key(name) if generation_of(name) == space.generation else None
                if key is not None and key.startswith(self.index.schema.prefixes):
                    cell = space.records.peek(name)
                    if cell is not None and space.is_due(cell.deadline_ms):
                        yield key

    def is_outdated(self, row: Row) -> bool:
        """Tell whether a stored row has a field that has expired."""
        return self.outdated.holds(row, self.space.meter)

    def unstored_rows(self) -> Iterator[Row]:
        """Yield the rows of the documents whose stored row is outdated, or that have none yet."""
        for row in self.outdated.rows(self.index, self.space.look, self.space.meter):
            yield from self._fresh(row.key, row.number)
        yield from self.unindexed_rows()

    def unindexed_rows(self) -> Iterator[Row]:
        """Yield the rows of the documents that an unfinished index has not seen."""
        index = self.index
        for key in () if index.unindexed is None else keys_from(self.space, index.schema, index.unindexed):
            yield from self._fresh(key)

    def _fresh(self, key: bytes, number: int = 0) -> Iterator[Row]:
        self.space.meter.add(_DOCUMENT_UNITS)
        value = stored_document(self.space, key, self.index.schema)
        if value is None or (has_deadlines(value) and not Hash(self.space, value)):
            return
        if (row := row_of(self.space, key, self.index, value)) is not None:
            row.number = number  # keeps the document's place among the results
            yield row
