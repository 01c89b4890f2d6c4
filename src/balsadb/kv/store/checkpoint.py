"""Checkpoints: the state machine's changes between two log indexes, ready to be written to disk.

A checkpoint holds every key that changed since the previous checkpoint, and the metadata as of its own index.
It is written as one atomic batch, so the disk always holds the complete state right after some entry (rule
C1): an entry is never partly stored, and never applied twice.

A checkpoint is built in short steps, so that clients don't wait while thousands of keys are sorted:

    count     find out how many keys that were written without a read already existed on disk
    sort      partition the keys at sampled boundaries, and sort one partition at a time
    encode    add keys and records to the batch, then the entries of the expiry index
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, Protocol

from balsadb.kv.protocol.features import ALL_INLINE
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.changed_keys import Layer
from balsadb.kv.store.key_encoding import ALL_NAMES, Range, is_key, is_of_pages, is_page, patch_name
from balsadb.kv.store.large_values import encode_stub
from balsadb.kv.store.metadata import StateMetadata, encode_metadata
from balsadb.kv.store.pages import Page, Sealed, Value, decode_page
from balsadb.kv.store.records import VALUE, Record, encode_record, with_value
from balsadb.kv.store.stubs import is_stub
from balsadb.kv.store.work_meter import WorkMeter

SLICE_KEYS: Final = 256
"""Keys processed in one step of background work, which then takes well under a millisecond."""
PASSED_KEYS: Final = 16 * SLICE_KEYS
"""A checkpoint's keys are sorted in partitions, whose boundaries are sampled from the keys. One step of the
sampling iterates over this many keys. That is more than `SLICE_KEYS`, because most are just skipped."""

SLICE_VALUE_BYTES: Final = 256 * 1024
"""While a checkpoint is built, a value longer than this is encoded in one step and added to the write batch
in another, so that each step stays short."""
STEP_BYTES: Final = 2 * 1024 * 1024
"""Bytes of large values that one step adds to the write batch."""
SLICE_SESSION_BYTES: Final = 16 * 1024
"""Bytes of sessions encoded per step. The limit is in bytes because a session may hold many replies."""


class Encodable(Protocol):
    """The part of a session's interface that a checkpoint needs."""

    def encode(self) -> bytes:
        """Return the session's on-disk form."""


class Batch(Protocol):
    """An atomic write batch under construction.

    Records come first, then metadata, parts, sessions and expiry entries; each kind in ascending order.
    """

    def put(self, key: bytes, record: bytes) -> None:
        """Set a key to an encoded record."""

    def remove(self, key: bytes) -> None:
        """Delete a key if it exists."""

    def put_large(self, key: bytes, stub: bytes, value: bytes) -> None:
        """Set a key to an encoded record with a stub, and store its value separately."""

    def keep_value(self, key: bytes) -> None:
        """Store separately the value that a key had before this batch, if that is still in its record."""

    def remove_value(self, key: bytes) -> None:
        """Delete a key's separate value if it has one. Call it after replacing or deleting the record."""

    def drop_values(self, names: Range) -> None:
        """Delete the separate values of a range of storage keys, including those added so far."""

    def set_expiry_entry(self, entry: bytes, present: bool) -> None:
        """Add an entry to the expiry index if `present`, or else delete it if it exists."""

    def clear(self) -> None:
        """Delete all keys and expiry entries without reading them. Call it only while the batch is empty."""

    def put_session(self, id: bytes, data: bytes) -> None:
        """Store an encoded session under its id."""

    def remove_session(self, id: bytes) -> None:
        """Delete a session if it exists."""

    def set_part(self, id: bytes, part: bytes | None) -> None:
        """Store a part of a large request (`kv.state.parts`) under its id; None deletes it if it exists."""

    def metadata(self, data: bytes) -> None:
        """Replace the encoded `StateMetadata`."""

    def drop(self, ranges: Sequence[Range]) -> None:
        """Delete ranges of storage keys after the batch's other writes. No record may follow."""


class Backend(Protocol):
    """The on-disk store: all records as of the last written checkpoint. Methods raise LocalFault on
    failure."""

    def get(self, key: bytes, is_whole: bool = True, /) -> Record | None:
        """Return the record of a key, or None. Unless `is_whole`, a separate value is left as a stub."""

    def get_many(self, keys: Sequence[bytes]) -> list[Record | None]:
        """Return the record of each key, or None. May be called from a worker thread."""

    def get_shallow(self, keys: Sequence[bytes]) -> list[Record | None]:
        """Like `get_many`, but return stubs for the values that are stored separately."""

    def get_deadlines(self, keys: Sequence[bytes]) -> list[int | None]:
        """Return each key's expiry time: 0 if it has none, and None if the key does not exist."""

    def sorted_items(self, meter: WorkMeter | None = None) -> Iterator[tuple[bytes, Record]]:
        """Yield all records in key order. `meter` is told of the bytes that are read from disk."""

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return sorted keys from `start` on, as (key, expiry time), and the key to resume at.

        The expiry time is 0 for a key without one. Returns at most `count` keys, fewer if their values are
        large. The resume key is None at the end. The storage keys of patches are included. May be called from
        a worker thread.
        """

    def last_key(self, end: bytes) -> bytes | None:
        """Return the greatest key before `end`, or None."""

    def expiry_entries(self, start: bytes, count: int) -> list[bytes]:
        """Return up to `count` sorted expiry index entries from `start` on. Safe in a worker thread."""

    def count_orphans(self) -> int:
        """Return how many large values and patches belong to no record. This is a full scan."""

    def sessions(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield (id, encoded session) for all sessions."""

    def parts(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield (id, part) for all parts of large requests, ordered by id."""

    def view(self) -> Backend:
        """Return a read view: a backend that keeps the current content, whatever is written later."""

    @property
    def open_views(self) -> int:
        """Number of read views that still hold resources of the backend."""


class LargeChanges:
    """What a checkpoint must know about the large values of its keys (`kv.store.large_values`)."""

    __slots__ = ("kept", "replaced", "stubs")

    def __init__(self) -> None:
        self.replaced: set[bytes] = set()
        """Changed keys that may have had a separate value."""
        self.kept: dict[bytes, Value] = {}
        """Cached values that got a new expiry time. One that is still its key's value is not written."""
        self.stubs: dict[bytes, Cell] = {}
        """The records of uncached values that got a new expiry time."""


class Checkpoint:
    """An immutable set of all changes since the previous checkpoint."""

    __slots__ = (
        "blind",
        "changes",
        "cleared",
        "dropped",
        "expiry_changes",
        "inline_bytes",
        "large",
        "layer",
        "metadata",
        "needs_fingerprints",
        "parts",
        "pinned_bytes",
        "sessions",
        "size",
        "unchecked_ttls",
    )

    def __init__(
        self,
        metadata: StateMetadata,
        changes: dict[bytes, Cell | None],
        blind: set[bytes],
        size: int,
        expiry_changes: dict[bytes, bool] | None = None,
        cleared: bool = False,
        needs_fingerprints: bool = False,
        dropped: list[Range] | None = None,
    ) -> None:
        self.metadata = metadata
        """Metadata as of the checkpoint's index. Its key count is exact only after the keys that were written
        without a read (`blind`) have been looked up on disk."""
        self.changes = changes
        """The new record of every changed key; None for a deleted key. Immutable."""
        self.layer = Layer(changes)
        """Sorted view of `changes`, for scans."""
        self.blind = blind
        """Blind writes: keys that were counted as new without checking whether they existed on disk."""
        self.unchecked_ttls: set[bytes] = set()
        """Keys that were overwritten without knowing whether they had a TTL."""
        self.large = LargeChanges()
        self.inline_bytes = ALL_INLINE
        """Longer values are stored separately."""
        self.size = size
        """Bytes of keys and values written. Until `build` recomputes it, overwritten values count too."""
        self.pinned_bytes = 0
        """Memory of the changed pages that `size` leaves out, because only their patches are written. It is
        held until the checkpoint is on disk."""
        self.expiry_changes = expiry_changes or {}
        """Expiry index entries that were added (True) or deleted (False)."""
        self.cleared = cleared
        """True if all keys and expiry entries were deleted before `changes` were made (rule S5)."""
        self.needs_fingerprints = needs_fingerprints
        """True if some of the keys may not have been added to the `ExistenceFilter` yet."""
        self.dropped = dropped or []
        """Ranges of storage keys to delete (`CachedStore.drop`)."""
        self.sessions: Mapping[bytes, Encodable | None] = {}
        """The sessions that changed; None for one that ended. Immutable."""
        self.parts: dict[bytes, bytes | None] = {}
        """The parts of large requests that were added or deleted (None)."""

    @property
    def index(self) -> int:
        """Log index of the last entry whose changes this checkpoint includes."""
        return self.metadata.index

    def build(self, batch: Batch) -> Iterator[None]:
        """Fill a write batch, yielding after each short step.

        Call this once, after `KeyCount.count` has looked up on disk the keys that were written without a read
        (`blind`): the key count in the metadata is exact only then.
        """
        separates = self.inline_bytes != ALL_INLINE
        if self.cleared:
            batch.clear()
            if separates:
                batch.drop_values(ALL_NAMES)
        yield from self._build_records(batch, self.large.replaced if separates else set())
        yield
        batch.metadata(encode_metadata(self.metadata))
        for id in sorted(self.parts):
            batch.set_part(id, self.parts[id])
            yield
        yield from self._build_sessions(batch)
        for entries, is_present in _in_order(self.expiry_changes):
            yield
            for entry in entries:
                batch.set_expiry_entry(entry, is_present[entry])
        if self.dropped:
            batch.drop(self.dropped)
        for names in self.dropped:
            if separates and not is_of_pages(names):
                batch.drop_values(names)

    def _build_records(self, batch: Batch, replaced: set[bytes]) -> Iterator[None]:
        size = 0
        step_end = STEP_BYTES
        for keys, cells in _in_order(self.changes):
            yield
            for key in keys:
                cell = cells[key]
                size += len(key)
                if cell is None:
                    batch.remove(key)
                    if is_page(key):
                        batch.remove(patch_name(key))
                elif (length := len(cell.value)) > self.inline_bytes and is_key(key):
                    size += 0 if is_stub(cell.value) else length
                    if size > step_end:
                        step_end = size + STEP_BYTES
                        yield
                    yield from self._put_large(batch, key, cell)
                    continue
                elif length > SLICE_VALUE_BYTES:
                    size += length
                    yield from _put_in_steps(batch, key, cell)
                else:
                    size += length
                    batch.put(*_encoded(key, cell))
                if key in replaced and is_key(key):
                    batch.remove_value(key)
        self.size = size

    def _put_large(self, batch: Batch, key: bytes, cell: Cell) -> Iterator[None]:
        record = cell.for_checkpoint().record()
        value = record[VALUE]
        if is_stub(value) or value is self.large.kept.get(key):
            if not is_stub(value):
                batch.keep_value(key)
            batch.put(key, encode_stub(record))
            return
        data = value.encode() if isinstance(value, Page) else value
        if len(data) <= self.inline_bytes:  # a collection of many short items is large only in memory
            batch.put(key, encode_record(with_value(record, Sealed(data, False, len(value)))))
            if key in self.large.replaced:
                batch.remove_value(key)
            return
        stub = encode_stub(with_value(record, decode_page(data)) if isinstance(value, Sealed) else record)
        if len(data) > SLICE_VALUE_BYTES:
            yield
        batch.put_large(key, stub, data)

    def _build_sessions(self, batch: Batch) -> Iterator[None]:
        size = 0
        for id in sorted(self.sessions):
            if size >= SLICE_SESSION_BYTES:
                size = 0
                yield
            session = self.sessions[id]
            if session is None:
                batch.remove_session(id)
                size += len(id)
            else:
                data = session.encode()
                batch.put_session(id, data)
                size += len(data)


def _encoded(name: bytes, cell: Cell) -> tuple[bytes, bytes]:
    """Return the storage key and bytes to write for a record, or for its patch if only that is written."""
    value = cell.joined()
    if not isinstance(value, Page):
        return name, encode_record(cell.record())
    sealed = value.seal()
    if sealed.is_patch:
        return patch_name(name), encode_record((sealed.data, cell.index, cell.position))
    if cell.deadline_ms:
        return name, encode_record((sealed, cell.index, cell.position, cell.deadline_ms))
    return name, encode_record((sealed, cell.index, cell.position))


def _put_in_steps(batch: Batch, name: bytes, cell: Cell) -> Iterator[None]:
    """Encode a long record and add it to a write batch. Both copy the value, so yield between the two."""
    yield
    stored, record = _encoded(name, cell.for_checkpoint())
    yield
    batch.put(stored, record)
    del record
    yield


def _in_order[T](changes: dict[bytes, T]) -> Iterator[tuple[list[bytes], dict[bytes, T]]]:
    """Yield storage keys in sorted order, at most `SLICE_KEYS` at a time, with a dict of their values.

    The keys are first partitioned at sampled boundaries, in steps that yield an empty list. Then each
    partition is sorted when it is needed. A single sort, a merge of sorted runs, or even one pass over all
    keys would block the event loop for milliseconds. A lookup in a partition is faster than one in `changes`,
    which misses the CPU cache.
    """
    bounds: list[bytes] = []
    rest = iter(changes)
    while some := list(islice(rest, SLICE_KEYS - 1, PASSED_KEYS, SLICE_KEYS)):
        bounds += some
        yield [], {}
    bounds.sort()
    # The partitions are dicts, not lists: the garbage collector would visit every key in a list, but skips a
    # dict of bytes and compiled cells.
    parts: list[dict[bytes, T]] = [{} for _ in range(len(bounds) + 1)]
    left = SLICE_KEYS
    for name, value in changes.items():
        parts[bisect_right(bounds, name)][name] = value
        left -= 1
        if not left:
            left = SLICE_KEYS
            yield [], {}
    for part in parts:
        ordered = sorted(part)
        for start in range(0, len(ordered), SLICE_KEYS):
            yield ordered[start : start + SLICE_KEYS], part
        part.clear()  # freeing all partitions at the end would be one long step
