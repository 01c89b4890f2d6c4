"""Reads from a RocksDB state: from its newest content, or from a read view of it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from time import monotonic

from rocksdict import RdictIter, Snapshot

from balsadb.errors import LocalFault
from balsadb.kv.store.key_encoding import Range, is_key, is_page
from balsadb.kv.store.large_values import joined_records, with_values
from balsadb.kv.store.patches import count_orphaned_patches, read_records, whole_records
from balsadb.kv.store.records import Record, decode_deadline, decode_record, holds_stub
from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter
from balsadb.protocol.errors import ViewClosed
from balsadb.storage.io.failures import state_failure
from balsadb.storage.state.checkpoint_batch import (
    EXPIRY,
    EXPIRY_END,
    LARGE_VALUE,
    LARGE_VALUES_END,
    NAMED_RECORD,
    RECORD,
    RECORDS_END,
    REQUEST_PART,
    REQUEST_PARTS_END,
    SESSION,
    SESSIONS_END,
    stored_key,
    stored_name,
    value_key,
)

KEYS_AT_ONCE = 8
"""Keys per RocksDB lookup in `get_deadlines`. It is small because each returned value may be large."""
SLICE_BYTES = 4 * 1024 * 1024
"""A range read ends after this many bytes of keys and values, however few keys it has found."""
NOT_FOUND = "key not found"
"""The message of the plain `Exception` that a rocksdict snapshot raises for a missing key."""


def is_record(key: bytes) -> bool:
    """Tell whether a RocksDB key holds a record, as opposed to a session or metadata, for example."""
    return key.startswith((RECORD, NAMED_RECORD))


def _named(stored: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    for key, data in stored:
        yield stored_name(key), data


def _metered(records: Iterator[tuple[bytes, bytes]], meter: WorkMeter) -> Iterator[tuple[bytes, bytes]]:
    for name, data in records:
        if len(data) >= UNIT_BYTES:
            meter.add(len(data) // UNIT_BYTES)
        yield name, data


class StateReader:
    """The read operations on a state, built on a subclass's point lookups and iterators."""

    def __init__(self, path: str, name: str) -> None:
        self.path = path
        self._name = name

    def _lookup(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return what each RocksDB key holds, or None, all as of one moment."""
        raise NotImplementedError

    def _cursor(self, for_range: bool = False) -> RdictIter:
        """Return a RocksDB iterator. With `for_range`, it keeps its position during other reads."""
        raise NotImplementedError

    def _find(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return self._lookup([stored_key(key) for key in keys])

    def _find_both(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return self._lookup([stored_key(key) for key in keys] + [value_key(key) for key in keys])

    def get(self, key: bytes, is_whole: bool = True, /) -> Record | None:
        """Return the record of a key, or None. Unless `is_whole`, a separate value is left as a stub."""
        records = read_records([key], self._find)
        return with_values([key], records, self._find_both)[0] if is_whole else records[0]

    def get_many(self, keys: Sequence[bytes]) -> list[Record | None]:
        """Return the record of each key, or None. The lookup releases the GIL (rule R5)."""
        return with_values(keys, read_records(keys, self._find), self._find_both)

    def get_shallow(self, keys: Sequence[bytes]) -> list[Record | None]:
        """Like `get_many`, but return stubs for the values that are stored separately."""
        return read_records(keys, self._find)

    def get_deadlines(self, keys: Sequence[bytes]) -> list[int | None]:
        """Return each key's expiry time: 0 if it has none, and None if the key does not exist."""
        return [
            None if data is None else decode_deadline(data)
            for start in range(0, len(keys), KEYS_AT_ONCE)
            for data in self._find(keys[start : start + KEYS_AT_ONCE])
        ]

    def sorted_items(self, meter: WorkMeter | None = None) -> Iterator[tuple[bytes, Record]]:
        """Yield all records in key order. One that a checkpoint changes meanwhile may be old or new."""
        for name, data in self._whole_records(RECORD, RECORDS_END, meter):
            yield name, decode_record(data)

    def _whole_records(
        self, first: bytes, end: bytes, meter: WorkMeter | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        records = joined_records(_named(self._range(first, end)), self._find_both)
        return whole_records(records if meter is None else _metered(records, meter))

    def records_within(self, names: Range) -> Iterator[tuple[bytes, bytes]]:
        """Yield the encoded records of a range with their storage keys, in key order."""
        return self._whole_records(stored_key(names[0]), stored_key(names[1]))

    def sessions(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the id and the encoded data of each session."""
        for key, value in self._range(SESSION, SESSIONS_END):
            yield key[len(SESSION) :], value

    def parts(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the id and the data of each part of a large request."""
        for key, value in self._range(REQUEST_PART, REQUEST_PARTS_END):
            yield key[len(REQUEST_PART) :], value

    def _range(self, first: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        cursor = self._cursor(for_range=True)
        cursor.seek(first)
        while cursor.valid():
            key = cursor.key()
            if key >= end:
                break
            yield key, cursor.value()
            cursor.next()
        # A corrupt block ends the iteration silently, so check the cursor's status.
        self._do("read", cursor.status)

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` keys from `start` on, and the key at which to continue (None at the end).

        Each key is paired with its expiry time, which is 0 if it has none. A slice of user keys ends before
        the pages that follow them, which may be large.
        """
        found: list[tuple[bytes, int]] = []
        cursor = self._cursor()
        cursor.seek(stored_key(start))
        is_for_keys = is_key(start)
        size = 0
        then: bytes | None = None
        while cursor.valid():
            key = cursor.key()
            if key >= RECORDS_END:
                break
            name = stored_name(key)
            if len(found) == count or size > SLICE_BYTES or (is_for_keys and is_page(name)):
                then = name
                break
            record = cursor.value()
            size += len(key) + len(record)
            found.append((name, decode_deadline(record)))
            cursor.next()
        self._do("read", cursor.status)
        return found, then

    def last_key(self, end: bytes) -> bytes | None:
        """Return the greatest key before `end`, or None."""
        cursor = self._cursor()
        cursor.seek_for_prev(stored_key(end))
        if cursor.valid() and cursor.key() == stored_key(end):
            cursor.prev()
        key = cursor.key() if cursor.valid() else None
        self._do("read", cursor.status)
        return stored_name(key) if key is not None and is_record(key) else None

    def expiry_entries(self, start: bytes, count: int) -> list[bytes]:
        """Return up to `count` expiry index entries from `start` on, in order."""
        found: list[bytes] = []
        cursor = self._cursor()
        cursor.seek(EXPIRY + start)
        while len(found) < count and cursor.valid():
            key = cursor.key()
            if key >= EXPIRY_END:
                break
            found.append(key[len(EXPIRY) :])
            cursor.next()
        self._do("read", cursor.status)
        return found

    def count_orphans(self) -> int:
        """Return how many large values and patches belong to no record. This is a full scan."""
        owners = (key[len(LARGE_VALUE) :] for key, _ in self._range(LARGE_VALUE, LARGE_VALUES_END))
        values = sum(1 for key in owners if not holds_stub(self._lookup([key])[0] or b""))
        names = (stored_name(key) for key, _ in self._range(NAMED_RECORD, RECORDS_END))
        return values + count_orphaned_patches(names)

    def raw_records(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all encoded records with their RocksDB keys, in key order.

        Sessions and metadata are left out: they must not pass to a cluster restored from a backup (rule M4).
        """
        return ((stored_key(name), data) for name, data in self._whole_records(RECORD, RECORDS_END))

    def _do[T](self, what: str, work: Callable[[], T]) -> T:
        """Run a RocksDB operation, and translate a failure into an error for the operator."""
        try:
            return work()
        except Exception as error:
            raise self._refusal(what, error) from error

    def _refusal(self, what: str, error: Exception) -> LocalFault:
        return state_failure(what, self._name, str(error).replace(self.path, self._name))


class StateView(StateReader):
    """A read view: the state as of one checkpoint, which later checkpoints don't change (rule R6).

    It consists of a RocksDB snapshot for lookups and two iterators, because rocksdict's iterators ignore an
    explicit snapshot. Until it is closed or freed, RocksDB keeps the files that it reads.
    """

    def __init__(self, path: str, name: str, parts: tuple[RdictIter, RdictIter, Snapshot]) -> None:
        super().__init__(path, name)
        self._parts: tuple[RdictIter, RdictIter, Snapshot] | None = parts
        self._why_closed = ""
        self.opened = monotonic()

    def _opened(self) -> tuple[RdictIter, RdictIter, Snapshot]:
        if self._parts is None:
            raise ViewClosed(f"its read view was closed, because {self._why_closed}")
        return self._parts

    def sorted_items(self, meter: WorkMeter | None = None) -> Iterator[tuple[bytes, Record]]:
        """Yield all records in key order, but don't keep the iterator of a closed view alive."""
        for item in super().sorted_items(meter):
            self._opened()
            yield item

    def _lookup(self, keys: Sequence[bytes]) -> list[bytes | None]:
        # An iterator would not do: a seek uses no Bloom filter, and reads a block of every level.
        snapshot = self._opened()[2]
        found: list[bytes | None] = []
        for key in keys:
            try:
                found.append(snapshot[key])
            except Exception as error:
                if str(error) != NOT_FOUND:
                    raise self._refusal("read", error) from error
                found.append(None)
        return found

    def _cursor(self, for_range: bool = False) -> RdictIter:
        return self._opened()[1] if for_range else self._opened()[0]

    def view(self) -> StateView:
        """Return this view, which never changes."""
        return self

    @property
    def open_views(self) -> int:
        """Number of read views opened from this one: always 0, since `view` returns this view itself."""
        return 0

    def close(self, why: str) -> None:
        """Release the iterators and the snapshot, which keep the database open."""
        self._parts, self._why_closed = None, why
