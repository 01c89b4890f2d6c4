"""Checkpoints: the state machine's changes between two moments of the log, on their way to the disk.

A checkpoint holds every key that changed since the checkpoint before it, and the bookkeeping as of its own
index. It is written as one batch, so what is on disk is always the state right after some entry, whole (rule
C1): an entry is never half there, and is never applied twice.

A checkpoint is built in slices, so that clients don't wait for the sorting of thousands of keys:

    count     how many of the keys that were set blindly had been there before
    sort      deal the keys out between some of them, and sort one part after the other
    encode    keys and records into the batch, and the hints at when keys are due in the same way
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, Protocol

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.changed_keys import Layer
from balsadb.kv.store.key_encoding import Range, is_page, patch_name
from balsadb.kv.store.metadata import StateMetadata, encode_bookkeeping
from balsadb.kv.store.pages import Page
from balsadb.kv.store.records import Record, encode_record

SLICE_KEYS: Final = 256
"""Keys that one slice of the work handles: well below a millisecond."""
PASSED_KEYS: Final = 16 * SLICE_KEYS
"""The same where most keys are only passed by."""

SLICE_SESSION_BYTES: Final = 16 * 1024
"""The same for sessions, in bytes, because each of them may have a window full of replies."""


class Encodable(Protocol):
    """A session, as far as a checkpoint knows it."""

    def encode(self) -> bytes:
        """Return it as it is stored."""


class Batch(Protocol):
    """One atomic write that is being put together.

    Records come first, then bookkeeping, sessions and hints; each kind in ascending order.
    """

    def put(self, key: bytes, record: bytes) -> None:
        """Set a key to an encoded record."""

    def remove(self, key: bytes) -> None:
        """Take a key away, present or not."""

    def hint(self, hint: bytes, present: bool) -> None:
        """Set a hint at when a key is due, or take it away, present or not."""

    def clear(self) -> None:
        """Take all keys and hints away that are there, without a look at them. Comes first."""

    def put_session(self, id: bytes, data: bytes) -> None:
        """Set a session."""

    def remove_session(self, id: bytes) -> None:
        """Take a session away, present or not."""

    def bookkeeping(self, data: bytes) -> None:
        """Replace the bookkeeping."""

    def drop(self, ranges: Sequence[Range]) -> None:
        """Take ranges of names away once everything else is written. Comes last."""


class Backend(Protocol):
    """What checkpoints are written to: the keys as of the newest written checkpoint. Raises LocalFault when
    it fails."""

    def get(self, key: bytes, /) -> Record | None:
        """Return the record of a key, or None."""

    def get_many(self, keys: Sequence[bytes]) -> list[Record | None]:
        """Return the records of keys, in their order. May be called from a worker thread."""

    def count_present(self, keys: Sequence[bytes]) -> int:
        """Return how many of the keys are there."""

    def sorted_items(self) -> Iterator[tuple[bytes, Record]]:
        """Yield all records in the order of their keys' bytes."""

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return keys from `start` on, in their order, each with its deadline or 0, and where to go on.

        At most `count` keys, and fewer when their values are large; None when there are no more.
        Patches are among them. May be called from a worker thread.
        """

    def last_key(self, end: bytes) -> bytes | None:
        """Return the greatest key before `end`, or None."""

    def hints(self, start: bytes, count: int) -> list[bytes]:
        """Return up to `count` hints from `start` on, in their order. May be called from a worker thread."""

    def sessions(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all sessions, encoded, by their ids."""


class Checkpoint:
    """Everything that changed since the checkpoint before, frozen."""

    __slots__ = (
        "blind",
        "bookkeeping",
        "changes",
        "cleared",
        "dropped",
        "held_bytes",
        "hints",
        "layer",
        "sessions",
        "size",
        "unmarked",
    )

    def __init__(
        self,
        bookkeeping: StateMetadata,
        changes: dict[bytes, Cell | None],
        blind: set[bytes],
        size: int,
        hints: dict[bytes, bool] | None = None,
        cleared: bool = False,
        unmarked: bool = False,
        dropped: list[Range] | None = None,
    ) -> None:
        self.bookkeeping = bookkeeping
        """As of the checkpoint's index. Its number of keys is certain once `blind` is empty."""
        self.changes = changes
        """The new record of every changed key; None for one that was removed. Never changed any more."""
        self.layer = Layer(changes)
        """The same for scans."""
        self.blind = blind
        """Keys that were set and counted as new without a look whether they were there."""
        self.size = size
        """Bytes of keys and values that were written. An overwritten value counts, too, until it is built."""
        self.held_bytes = 0
        """Memory of its pages beyond `size`, until it is written."""
        self.hints = hints or {}
        """Hints that were set (True) and dropped (False)."""
        self.cleared = cleared
        """True when all keys and hints were taken away before the changes (rule S5)."""
        self.unmarked = unmarked
        """True when `ExistenceFilter` may not know the keys yet."""
        self.dropped = dropped or []
        """Names that were dropped (`CachedStore.drop`): the checkpoint deletes them as ranges."""
        self.sessions: Mapping[bytes, Encodable | None] = {}
        """The sessions that changed; None for one that ended. Never changed any more either."""

    @property
    def index(self) -> int:
        """Applied index of the state that this checkpoint completes."""
        return self.bookkeeping.index

    def build(self, batch: Batch) -> Iterator[None]:
        """Fill a batch, slice by slice, once; all keys must be counted before (`CachedStore.count`)."""
        if self.cleared:
            batch.clear()
        changes = self.changes
        size = 0
        for keys in _in_order(changes):
            yield
            for key in keys:
                cell = changes[key]
                size += len(key)
                if cell is None:
                    batch.remove(key)
                    if is_page(key):
                        batch.remove(patch_name(key))
                else:
                    size += len(cell.value)
                    _put(batch, key, cell)
        self.size = size
        yield
        batch.bookkeeping(encode_bookkeeping(self.bookkeeping))
        yield from self._build_sessions(batch)
        for hints in _in_order(self.hints):
            yield
            for hint in hints:
                batch.hint(hint, self.hints[hint])
        if self.dropped:
            batch.drop(self.dropped)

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


def _put(batch: Batch, name: bytes, cell: Cell) -> None:
    """Write a record, or its patch."""
    value = cell.value
    if not isinstance(value, Page):
        batch.put(name, encode_record(cell.record()))
        return
    sealed = value.seal()
    if sealed.is_patch:
        batch.put(patch_name(name), encode_record((sealed.data, cell.index, cell.position)))
    elif cell.deadline_ms:
        batch.put(name, encode_record((sealed, cell.index, cell.position, cell.deadline_ms)))
    else:
        batch.put(name, encode_record((sealed, cell.index, cell.position)))


def _in_order(names: Collection[bytes]) -> Iterator[list[bytes]]:
    """Yield names in their order, a slice at a time or less.

    First they are dealt out between some of them, in slices that yield nothing; then each part is sorted when
    its turn comes. To sort all at once, to merge what is sorted, or only to look at all takes milliseconds.
    """
    bounds: list[bytes] = []
    rest = iter(names)
    while some := list(islice(rest, SLICE_KEYS - 1, PASSED_KEYS, SLICE_KEYS)):
        bounds += some
        yield []
    bounds.sort()
    # Dicts, because the collector of garbage looks at all that a list holds, and for that at each key.
    parts: list[dict[bytes, None]] = [{} for _ in range(len(bounds) + 1)]
    left = SLICE_KEYS
    for name in names:
        parts[bisect_right(bounds, name)][name] = None
        left -= 1
        if not left:
            left = SLICE_KEYS
            yield []
    for part in parts:
        ordered = sorted(part)
        for start in range(0, len(ordered), SLICE_KEYS):
            yield ordered[start : start + SLICE_KEYS]
