"""Reads from a RocksDB state: from its newest content, or from a read view of it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from time import monotonic
from typing import TypeVar

from rocksdict import RdictIter, Snapshot

from balsadb.errors import LocalFault
from balsadb.kv.protocol.errors import ViewClosed
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.patches import read_records, whole_records
from balsadb.kv.store.records import Record, decode_deadline, decode_record
from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter
from balsadb.storage.io.failures import state_failure
from balsadb.storage.state.checkpoint_batch import (
    EXPIRY,
    EXPIRY_END,
    NAMED_RECORD,
    RECORD,
    RECORDS_END,
    REQUEST_PART,
    REQUEST_PARTS_END,
    SESSION,
    SESSIONS_END,
    stored_key,
    stored_name,
)

KEYS_AT_ONCE = 8
"""Keys per RocksDB lookup in `get_deadlines`. It is small because each returned value may be large."""
SLICE_BYTES = 4 * 1024 * 1024
"""A range read ends after this many bytes of keys and values, however few keys it has found."""
NOT_FOUND = "key not found"
"""The message of the plain `Exception` that a rocksdict snapshot raises for a missing key."""

_T = TypeVar("_T")


def is_record(key: bytes) -> bool:
    """Tell whether a RocksDB key holds a record, as opposed to a session or metadata, for example."""
    return key.startswith((RECORD, NAMED_RECORD))


class StateReader:
    """The read operations on a state, built on a subclass's point lookups and iterators."""

    def __init__(self, path: str, name: str) -> None:
        self.path = path
        self._name = name

    def _find(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the encoded record of each storage key, or None."""
        raise NotImplementedError

    def _cursor(self, for_range: bool = False) -> RdictIter:
        """Return a RocksDB iterator. With `for_range`, it keeps its position during other reads."""
        raise NotImplementedError

    def get(self, key: bytes, /) -> Record | None:
        """Return the record of a key, or None."""
        return self.get_many([key])[0]

    def get_many(self, keys: Sequence[bytes]) -> list[Record | None]:
        """Return the records of `keys`, in the same order. The lookup releases the GIL (rule R5)."""
        return read_records(keys, self._find)

    def get_deadlines(self, keys: Sequence[bytes]) -> list[int | None]:
        """Return each key's expiry time: 0 if it has none, and None if the key does not exist."""
        return [
            None if data is None else decode_deadline(data)
            for start in range(0, len(keys), KEYS_AT_ONCE)
            for data in self._find(keys[start : start + KEYS_AT_ONCE])
        ]

    def sorted_items(self, meter: WorkMeter | None = None) -> Iterator[tuple[bytes, Record]]:
        """Yield all records in key order, as of the start of the iteration."""
        for name, data in self._records(meter):
            yield name, decode_record(data)

    def _records(self, meter: WorkMeter | None = None) -> Iterator[tuple[bytes, bytes]]:
        return whole_records(
            (stored_name(key), data) for key, data in self._range(RECORD, RECORDS_END, meter)
        )

    def records_within(self, names: Range) -> Iterator[tuple[bytes, bytes]]:
        """Yield the encoded records of a range with their storage keys, in key order."""
        stored = self._range(stored_key(names[0]), stored_key(names[1]))
        return whole_records((stored_name(key), data) for key, data in stored)

    def sessions(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the id and the encoded data of each session."""
        for key, value in self._range(SESSION, SESSIONS_END):
            yield key[len(SESSION) :], value

    def parts(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the id and the data of each part of a large request."""
        for key, value in self._range(REQUEST_PART, REQUEST_PARTS_END):
            yield key[len(REQUEST_PART) :], value

    def _range(
        self, first: bytes, end: bytes, meter: WorkMeter | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        cursor = self._cursor(for_range=True)
        cursor.seek(first)
        while cursor.valid():
            key = cursor.key()
            if key >= end:
                break
            value = cursor.value()
            if meter is not None and len(value) >= UNIT_BYTES:
                meter.add(len(value) // UNIT_BYTES)
            yield key, value
            cursor.next()
        # A corrupt block ends the iteration silently, so check the cursor's status.
        self._do("read", cursor.status)

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` keys from `start` on, and the key at which to continue (None at the end).

        Each key is paired with its expiry time, which is 0 if it has none.
        """
        found: list[tuple[bytes, int]] = []
        cursor = self._cursor()
        cursor.seek(stored_key(start))
        size = 0
        then: bytes | None = None
        while cursor.valid():
            key = cursor.key()
            if key >= RECORDS_END:
                break
            if len(found) == count or size > SLICE_BYTES:
                then = stored_name(key)
                break
            record = cursor.value()
            size += len(key) + len(record)
            found.append((stored_name(key), decode_deadline(record)))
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

    def raw_records(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all encoded records with their RocksDB keys, in key order.

        Sessions and metadata are left out: they must not pass to a cluster restored from a backup (rule M4).
        """
        return ((stored_key(name), data) for name, data in self._records())

    def _do(self, what: str, work: Callable[[], _T]) -> _T:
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

    def _find(self, keys: Sequence[bytes]) -> list[bytes | None]:
        # An iterator would not do: a seek uses no Bloom filter, and reads a block of every level.
        snapshot = self._opened()[2]
        found: list[bytes | None] = []
        for key in keys:
            try:
                found.append(snapshot[stored_key(key)])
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
