"""Keeps indexes equal to their documents (rule X1), and does their background work."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.kv.search.indexes.catalog import Definition, definitions
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.rows import row_or_reason
from balsadb.kv.search.indexes.schema import Schema
from balsadb.kv.search.indexes.terms import Row
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.steps import ELEMENT_WORK, Step, work_so_far
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.key_encoding import generation_of, keys_of
from balsadb.kv.store.pages import SEARCH_INDEX, SETTLED_INDEX, UNFINISHED_INDEX, Collection

BACKFILL: Final = b"RAFT.INDEX"
_BACKFILL_BYTES_MAX: Final = 1024 * 1024
"""Below feature level 6, one step of a backfill ends after documents of this total size."""
_FIRST_SLICE_KEYS: Final = 16
_SLICE_KEYS: Final = 256
"""Slices grow up to this size, since a step may need only a few keys."""
_PARSED_BYTES: Final = 32
"""Parsing this many bytes of a document is one unit of a step's work."""
_WORD_BYTES: Final = 8
"""What a word of a new text is charged to the write budget."""
_TERM_BYTES: Final = 64
"""About the memory of a new tag, number or distinct word until the next checkpoint."""
_TERM_WORK: Final = 5
"""Looking up a word in the vocabulary, and its share of sealing."""
_MAINTENANCE_FACTOR: Final = 2
_QUEUED_MAX: Final = 4
"""For each queued segment up to this many, to store a text also does `_MAINTENANCE_FACTOR` times its own work
for the queue. A dead text causes at most one move, and the merging and deletion of two texts, which is less.
So writers can't outrun compaction."""


def stored_document(space: RecordSpace, key: bytes, schema: Schema) -> Collection | None:
    """Return a key's value if it has the type that an index is on, even if it has expired."""
    name = space.name(key)
    cell = space.records.peek(name)
    if cell is None or not isinstance(cell.value, Collection) or cell.value.kind != schema.kind:
        return None
    value = space.records.value(name)
    assert isinstance(value, Collection)
    return value


def update_indexes(space: Keyspace) -> int:
    """Index the keys that have changed, and return the work (`kv.state.steps`).

    In a transaction, raises CommandFailed if that exceeds the limits on a write (`write_limits.py`).
    Elsewhere this can't fail, so its writes are charged without a check.
    """
    total = 0
    selected = space.database
    for name in space.databases.take_stale():
        database = space.databases.find(generation_of(name))
        if database is None:
            continue
        space.select(database)
        key = space.key(name)
        for definition in definitions(space):
            space.meter.add(1)
            if key.startswith(definition.schema.prefixes):
                index = Index(space, definition)
                if index.unindexed is None or key < index.unindexed:
                    size, work, owed = _index_key(space, index, key)
                    total += work + _keep_up(space, index, owed)
                    if size:  # removing a document can take more than adding it
                        space.state.step_costs.written += work + work // 4
                    if _is_limited(space):
                        space.spend(0)
    space.select(selected)
    return total


def _is_limited(space: Keyspace) -> bool:
    return space.in_transaction and space.features.bounded_memory


def _added_bytes(old: Row | None, row: Row) -> int:
    """Return what a row's new terms and vectors are charged to a write that can still be refused."""
    terms = len(row.terms if old is None else set(row.terms).difference(old.terms))
    terms += 0 if row.new_text is None else row.new_text.terms
    vectors = [data for name, data in row.vectors.items() if old is None or name not in old.vectors]
    return _TERM_BYTES * terms + sum([len(data) for data in vectors if isinstance(data, bytes)])


def _index_key(space: Keyspace, index: Index, key: bytes, *, moves: bool = False) -> tuple[int, int, int]:
    """Bring a key's row up to date. Return the document's size, the work, and the work owed to `_keep_up`.

    With `moves`, its text gets a new slot even if it is unchanged.
    """
    before = work_so_far(space)
    space.meter.add(8)
    value = stored_document(space, key, index.schema)
    was_document, old = index.lookup(key)
    row = None if value is None else row_or_reason(space, key, index, value, None if moves else old)
    if isinstance(row, bytes):
        index.note_failure(key, row)
        row = None
    if row is not None and row is not old:
        space.spent += 2 * (len(key) + sum(map(len, row.terms)) + len(row.words))
        if not _is_limited(space):
            space.spent += sum(len(data) for data in row.vectors.values() if isinstance(data, bytes))
        elif not moves:
            space.spent += _added_bytes(old, row)
    index.update(key, (was_document, old), row, value is not None)
    size = 0 if value is None else len(value)
    work = work_so_far(space) - before + size // _PARSED_BYTES
    if row is not None and row.new_text is not None and row.text is not None:
        space.spent += _WORD_BYTES * row.text.weight
        work += _TERM_WORK * row.text.terms
        return size, work, _MAINTENANCE_FACTOR * min(index.queued_segments, _QUEUED_MAX) * work
    return size, work, 0


def _keep_up(space: Keyspace, index: Index, owed: int) -> int:
    """Do a writer's share of merging and compaction, and return the work."""
    work = 0
    while work < owed and index.queued_segments:
        work += _maintain(space, index, owed - work)
    return work


def _maintain(space: Keyspace, index: Index, work_max: int) -> int:
    """Do one piece of an index's merging, compaction or conversion, and return its work."""
    before = work_so_far(space)
    key = index.maintain(min(work_max, space.limits.step_work))
    work = ELEMENT_WORK + work_so_far(space) - before
    return work if key is None else work + _index_key(space, index, key, moves=True)[1]


def keys_from(space: RecordSpace, schema: Schema, first: bytes) -> Iterator[bytes]:
    """Yield the stored keys with any of an index's prefixes in order, from `first` on."""
    end, last = keys_of(space.generation)[1], None
    count = _FIRST_SLICE_KEYS
    for prefix in sorted(schema.prefixes):
        if last is not None and prefix.startswith(last):
            continue
        last = prefix
        start: bytes | None = space.name(max(first, prefix))
        while start is not None:
            # Where a slice ends differs between replicas, so only the keys themselves may decide anything.
            found, start = space.records.slice(start, count)
            count = min(2 * count, _SLICE_KEYS)
            space.meter.add(1)
            for name, _ in found:
                if name >= end or not (key := space.key(name)).startswith(prefix):
                    start = None
                    break
                space.look(1)
                yield key


def backfill(space: Keyspace, definition: Definition, step: Step) -> None:
    """Index the next keys that an index has not seen."""
    index = Index(space, definition)
    looked_max = space.looked + space.limits.entry_work
    for key in keys_from(space, definition.schema, index.unindexed or b""):
        is_over = step.ends_scan(space.limits.measured_keys, _BACKFILL_BYTES_MAX)
        if is_over or space.looked > looked_max:
            index.advance(key)
            return
        size, work, owed = _index_key(space, index, key)
        step.visit(size)
        step.work += work + _keep_up(space, index, owed)
    index.advance(None)


def _unfinished(space: Keyspace) -> Iterator[Definition]:
    for definition in definitions(space):
        if Index(space, definition).unindexed is not None:
            yield definition


def _unsettled(space: Keyspace) -> Iterator[Index]:
    for definition in definitions(space):
        if not (index := Index(space, definition)).is_settled:
            yield index


def backfill_next(space: Keyspace, step: Step) -> None:
    """Go on with the first index that is unfinished."""
    selected = space.database
    for database in range(DATABASES):
        if space.databases.count_of(database, UNFINISHED_INDEX):
            space.select(database)
            backfill(space, next(_unfinished(space)), step)
            break
    space.select(selected)


def maintain_next(space: Keyspace, step: Step) -> None:
    """Go on with the first index that has segments to merge or compact, or is not converted."""
    selected = space.database
    for database in range(DATABASES):
        if space.databases.count_of(database, SEARCH_INDEX) > space.databases.count_of(
            database, SETTLED_INDEX
        ):
            space.select(database)
            index = next(_unsettled(space))
            while not (step.is_over or index.is_settled):
                step.work += _maintain(space, index, space.limits.step_work)
            break
    space.select(selected)


def measure_indexes(space: Keyspace) -> None:
    """Add all indexes to the sizes of their databases, once the keys are measured."""
    selected = space.database
    for database in range(DATABASES):
        space.select(database)
        for definition in definitions(space):
            space.databases.count_bytes(database, Index(space, definition).size)
    space.select(selected)
