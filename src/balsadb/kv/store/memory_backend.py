"""An in-memory `Backend`, used by tests and by the simulator's disk."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from heapq import nsmallest

from balsadb.errors import InvariantError
from balsadb.kv.store.key_encoding import Range, is_within
from balsadb.kv.store.large_values import inline_value, joined_records, with_values
from balsadb.kv.store.patches import count_orphaned_patches, read_records, whole_records
from balsadb.kv.store.records import Record, decode_deadline, decode_record, holds_stub
from balsadb.kv.store.work_meter import WorkMeter


class MemoryBatch:
    """An atomic write batch under construction."""

    __slots__ = (
        "changes",
        "cleared",
        "data",
        "dropped",
        "expiry_changes",
        "kept",
        "parts",
        "sessions",
        "values",
    )

    def __init__(self) -> None:
        self.changes: list[tuple[bytes, bytes | None]] = []
        self.expiry_changes: list[tuple[bytes, bool]] = []
        self.sessions: list[tuple[bytes, bytes | None]] = []
        self.parts: list[tuple[bytes, bytes | None]] = []
        self.values: list[tuple[bytes | Range, bytes | None]] = []
        """Changes of the separate values, in order."""
        self.kept: list[bytes] = []
        self.cleared = False
        self.dropped: Sequence[Range] = ()
        self.data = b""

    def put(self, key: bytes, record: bytes) -> None:
        """Set a key to an encoded record."""
        self.changes.append((key, record))

    def put_large(self, key: bytes, stub: bytes, value: bytes) -> None:
        """Set a key to an encoded record with a stub, and store its value separately."""
        self.put(key, stub)
        self.values.append((key, value))

    def keep_value(self, key: bytes) -> None:
        """Store separately the value that a key had before this batch, if that is still in its record."""
        self.kept.append(key)

    def remove_value(self, key: bytes) -> None:
        """Delete a key's separate value if it has one."""
        self.values.append((key, None))

    def drop_values(self, names: Range) -> None:
        """Delete the separate values of a range of storage keys, including those added so far."""
        self.values.append((names, None))

    def remove(self, key: bytes) -> None:
        """Delete a key if it exists."""
        self.changes.append((key, None))

    def set_expiry_entry(self, entry: bytes, present: bool) -> None:
        """Add an entry to the expiry index if `present`, or else delete it if it exists."""
        self.expiry_changes.append((entry, present))

    def clear(self) -> None:
        """Delete all keys and expiry entries. Call this before adding other changes to the batch."""
        self.cleared = True

    def put_session(self, id: bytes, data: bytes) -> None:
        """Store an encoded session under its id."""
        self.sessions.append((id, data))

    def remove_session(self, id: bytes) -> None:
        """Delete a session if it exists."""
        self.sessions.append((id, None))

    def set_part(self, id: bytes, part: bytes | None) -> None:
        """Store a part of a large request under its id; None deletes it if it exists."""
        self.parts.append((id, part))

    def metadata(self, data: bytes) -> None:
        """Replace the encoded `StateMetadata`."""
        self.data = data

    def drop(self, ranges: Sequence[Range]) -> None:
        """Delete ranges of storage keys, after the batch's other changes are applied."""
        self.dropped = ranges


class MemoryBackend:
    """A `Backend` that keeps its encoded records in a dict instead of on disk."""

    def __init__(self) -> None:
        self.records: dict[bytes, bytes] = {}
        self.values: dict[bytes, bytes] = {}
        """The separate values, by the storage keys of their records."""
        self.expiry_index: set[bytes] = set()
        self.stored_sessions: dict[bytes, bytes] = {}
        self.stored_parts: dict[bytes, bytes] = {}
        self.data = b""
        """The encoded metadata of the last checkpoint; empty before the first."""

    def get(self, key: bytes, is_whole: bool = True, /) -> Record | None:
        """Return the record of a key, or None. Unless `is_whole`, a separate value is left as a stub."""
        records = read_records([key], self._find)
        return with_values([key], records, self._find_both)[0] if is_whole else records[0]

    def get_many(self, keys: Sequence[bytes]) -> list[Record | None]:
        """Return the record of each key, or None."""
        return with_values(keys, read_records(keys, self._find), self._find_both)

    def get_shallow(self, keys: Sequence[bytes]) -> list[Record | None]:
        """Like `get_many`, but return stubs for the values that are stored separately."""
        return read_records(keys, self._find)

    def _find_both(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return self._find(keys) + [self.values.get(key) for key in keys]

    def _find(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return [self.records.get(key) for key in keys]

    def get_deadlines(self, keys: Sequence[bytes]) -> list[int | None]:
        """Return each key's expiry time: 0 if it has none, and None if the key does not exist."""
        return [None if data is None else decode_deadline(data) for data in self._find(keys)]

    def sorted_items(self, meter: WorkMeter | None = None) -> Iterator[tuple[bytes, Record]]:
        """Yield all records in key order."""
        for key, data in whole_records(joined_records(sorted(self.records.items()), self._find_both)):
            yield key, decode_record(data)

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` keys from `start` on, as (key, expiry time), and the key to resume at."""
        keys = nsmallest(count + 1, (key for key in self.records if key >= start))
        found = [(key, decode_deadline(self.records[key])) for key in keys[:count]]
        return found, keys[count] if len(keys) > count else None

    def last_key(self, end: bytes) -> bytes | None:
        """Return the greatest key before `end`, or None."""
        return max((key for key in self.records if key < end), default=None)

    def expiry_entries(self, start: bytes, count: int) -> list[bytes]:
        """Return up to `count` sorted expiry index entries from `start` on."""
        return nsmallest(count, (entry for entry in self.expiry_index if entry >= start))

    def count_orphans(self) -> int:
        """Return how many large values and patches belong to no record."""
        values = sum(1 for name in self.values if not holds_stub(self.records.get(name, b"")))
        return values + count_orphaned_patches(sorted(self.records))

    def sessions(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield (id, encoded session) for all sessions."""
        return iter(sorted(self.stored_sessions.items()))

    def parts(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield (id, part) for all parts of large requests, ordered by id."""
        return iter(sorted(self.stored_parts.items()))

    def view(self) -> MemoryBackend:
        """Return a read view: a copy of this backend that later writes don't change."""
        return self.copy()

    @property
    def open_views(self) -> int:
        """Always 0, since a view is an independent copy."""
        return 0

    def batch(self) -> MemoryBatch:
        """Return an empty write batch."""
        return MemoryBatch()

    def write(self, batch: MemoryBatch) -> None:
        """Apply a write batch."""
        self._write_values(batch)
        if batch.cleared:
            self.records.clear()
            self.expiry_index.clear()
        tables = self.records, self.stored_sessions, self.stored_parts
        for table, changes in zip(tables, (batch.changes, batch.sessions, batch.parts), strict=True):
            for key, data in changes:
                if data is None:
                    table.pop(key, None)
                else:
                    table[key] = data
        for entry, present in batch.expiry_changes:
            if present:
                self.expiry_index.add(entry)
            else:
                self.expiry_index.discard(entry)
        for first, end in batch.dropped:
            for key in [key for key in self.records if first <= key < end]:
                del self.records[key]
        self.data = batch.data
        if self.values or batch.values:
            self._check_values(batch)

    def _write_values(self, batch: MemoryBatch) -> None:
        for key in batch.kept:
            if (moved := inline_value(self.records.get(key))) is not None:
                self.values[key] = moved
        for where, value in batch.values:
            if not isinstance(where, bytes):
                self.values = {key: data for key, data in self.values.items() if not is_within(key, [where])}
            elif value is None:
                self.values.pop(where, None)
            else:
                self.values[where] = value

    def _check_values(self, batch: MemoryBatch) -> None:
        """Raise InvariantError unless exactly the records with stubs have separate values."""
        keys = [key for key, _ in batch.changes]
        if batch.cleared or batch.dropped:
            keys += self.values
        for key in keys:
            if (key in self.values) != holds_stub(self.records.get(key, b"")):
                raise InvariantError(f"the large value of {key!r} is orphaned or missing")

    def copy(self) -> MemoryBackend:
        """Return an independent copy of this backend."""
        copy = MemoryBackend()
        copy.records, copy.expiry_index, copy.data = dict(self.records), set(self.expiry_index), self.data
        copy.stored_sessions, copy.stored_parts = dict(self.stored_sessions), dict(self.stored_parts)
        copy.values = dict(self.values)
        return copy
