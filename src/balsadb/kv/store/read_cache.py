"""The read cache: decides which of the records that are already on disk also stay in memory.

Such records are tracked in *groups*: the changes of one written checkpoint, or about 32 KiB of records that
were read from disk. The groups form a FIFO queue, so a cache hit needs no bookkeeping. When the cache is over
its budget, the oldest group is evicted.

An overwritten record stays in its group as a stale entry. When half of all entries are stale, or fewer if the
cache is over its budget, the oldest group is *compacted* instead: its live records go to the end of the
queue. So a few keys that are overwritten forever need little memory and are never evicted. While all keys
are in memory, the entry of a deleted key is stale too, so that short-lived keys don't push out the others.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

from balsadb.kv.store.cell import Cell
from balsadb.kv.store.checkpoint import SLICE_KEYS, Checkpoint
from balsadb.kv.store.existence_filter import ExistenceFilter
from balsadb.kv.store.headers import Headers, is_header
from balsadb.kv.store.key_encoding import is_key, is_page
from balsadb.kv.store.lazy_free import LazyFree
from balsadb.kv.store.record_table import MISSING, RecordTable
from balsadb.kv.store.records import INDEX, POSITION, VALUE, Record, deadline_of, with_value
from balsadb.kv.store.stubs import is_stub
from balsadb.kv.store.write_buffer import WriteBuffer

RECORD_MEMORY_BYTES: Final = 200
"""Memory overhead of a record, excluding its key and value."""
READ_GROUP_BYTES: Final = 1 << 15
"""Records read from disk are evicted in groups of this many bytes. Such a group has fewer than `SLICE_KEYS`
keys, so one `trim` step can evict it."""
STALE_FACTOR: Final = 2
"""An overwritten record leaves a stale entry in the eviction queue. Stale entries are dropped when the
queue's length exceeds this factor times the number of keys in memory."""
OVER_BUDGET_STALE_FACTOR: Final = 1.25
"""Replaces `STALE_FACTOR` while the cache is over its budget, so that the entries of overwritten records are
dropped sooner, before live keys are evicted."""


class Group:
    """Records that entered the cache together and leave it together."""

    __slots__ = ("cells", "needs_fingerprints", "size")

    def __init__(self, cells: dict[bytes, Cell | None], size: int, needs_fingerprints: bool) -> None:
        self.cells = cells
        """Each key's cell when it joined the group. An entry is stale if the key now has another cell."""
        self.size = size
        """Memory of the records, including their overhead."""
        self.needs_fingerprints = needs_fingerprints
        """True if the keys must be added to the `ExistenceFilter` when they are evicted."""


class ReadCache:
    """Adds records from disk to the `RecordTable`, and evicts those that have no unwritten changes."""

    def __init__(
        self,
        table: RecordTable,
        buffer: WriteBuffer,
        on_disk: ExistenceFilter,
        discarded: LazyFree,
        bytes_max: int,
    ) -> None:
        self._table = table
        self._buffer = buffer
        self._on_disk = on_disk
        self._discarded = discarded
        self.bytes_max = bytes_max
        """The cache's memory budget."""
        self.evictions = 0
        """A counter that changes whenever a recently written key may have left memory. A prefetch that
        started before such a change may have read a stale record (rule R5)."""
        self._start_empty()

    def _start_empty(self) -> None:
        self.headers = Headers()
        """Headers (records without their values) of keys that are not cached in full. A header is
        dropped when its key's value is read or written."""
        self._reading = Group({}, 0, False)
        """The group that collects records read from disk, until it is full and joins the eviction queue."""
        self._queue: deque[Group] = deque()
        self._queued_bytes = 0
        self._queued_keys = 0
        self._draining = Group({}, 0, False)
        """The remaining records of the `Group` that is being evicted or cleared of stale entries."""
        self._survivors: Group | None = None
        """Collects the live records while the oldest `Group` is cleared of stale entries; None while that
        group is evicted instead."""

    @property
    def cached_bytes(self) -> int:
        """Bytes of the cached records that are already on disk."""
        return self._queued_bytes + self._reading.size

    def discard_all(self) -> None:
        """Empty the cache, and queue its records to be freed later. The caller empties the `RecordTable`."""
        for group in [self._draining, self._reading, *self._queue]:
            self._discarded.add(group.cells)
        if self._survivors is not None:
            self._discarded.add(self._survivors.cells)
        self._start_empty()

    # ---------------------------------------------------------------- admission

    def add(self, key: bytes, record: Record | None) -> Cell | None:
        """Cache the result of a disk read for a key that is not in memory, and return the key's cell."""
        if record is not None:
            value = record[VALUE]
            if not isinstance(value, bytes) and is_header(record):
                return self.add_header(key, record)
            if len(value) > self._buffer.features.inline_bytes and (stub := self._buffer.stub(key)):
                record = with_value(stub.stored(), record[VALUE])
        cell = (
            None
            if record is None
            else Cell(record[VALUE], record[INDEX], record[POSITION], deadline_of(record), 0)
        )
        group = self._reading
        self._table.shard(key)[key] = group.cells[key] = cell
        self._table.count += 1
        self._table.absent += cell is None
        self.headers.discard(key)
        group.size += len(key) + (0 if cell is None else len(cell.value)) + RECORD_MEMORY_BYTES
        # Close the group of newly read records as soon as it is full. If it had more keys than one `trim`
        # call evicts, the cache would grow faster than it is trimmed.
        if group.size >= READ_GROUP_BYTES:
            self._reading = Group({}, 0, False)
            self._enqueue(group)
            # Evict in proportion to the bytes just cached, since one record may be larger than a thousand
            # others.
            for _ in range(0, group.size, READ_GROUP_BYTES):
                if not self.trim():
                    break
        return cell

    def add_header(self, key: bytes, record: Record) -> Cell:
        """Like `add`, but cache only the record's header."""
        stub = self._buffer.stub(key)
        return self.headers.add(key, record if stub is None else stub.stored())

    def add_prefetched(self, keys: Sequence[bytes], records: Sequence[Record | None]) -> None:
        """Cache the records or headers of those keys that are not in memory."""
        # Decide which keys are uncached before caching any. Caching one may evict a key that was overwritten
        # after the prefetch read it, and the stale prefetched record would then be cached in its place.
        missing = [at for at, key in enumerate(keys) if key not in self._table.shard(key)]
        for at in missing:
            self.add(keys[at], records[at])

    def forget_header(self, key: bytes) -> None:
        """Drop what is cached of a key that is not in memory."""
        self.headers.discard(key)
        self._on_disk.discard(key)

    def shallow(self, key: bytes) -> Cell | None:
        """Return a key's cell with its value or its stub: None if it is deleted, `MISSING` if unknown."""
        missing = MISSING
        cell = self._table.shard(key).get(key, missing)
        if cell is not missing:
            return cell
        header = None if self._table.complete else self.header(key)
        return header if header is None or is_stub(header.value) else missing

    def header(self, key: bytes) -> Cell | None:
        """Return the header of a key that is not in memory: None if it is deleted, `MISSING` if unknown."""
        missing = MISSING
        cell = self.headers.cells.get(key, missing)
        if cell is not missing:
            return cell
        header = self._buffer.stub(key) or self._on_disk.header(key)
        if header is not missing:
            self.headers.put(key, header)  # a command looks its key up repeatedly, and hashing it is slower
        return header

    def add_written(self, checkpoint: Checkpoint) -> None:
        """Make the records of a checkpoint evictable, now that it is on disk."""
        if checkpoint.large.stubs:
            self.evictions += 1  # a prefetch in flight may have read the expiry times that these replace
        size = checkpoint.size + len(checkpoint.changes) * RECORD_MEMORY_BYTES
        self._enqueue(Group(checkpoint.changes, size, checkpoint.needs_fingerprints))
        self.trim()

    def _enqueue(self, group: Group) -> None:
        self._queue.append(group)
        self._queued_bytes += group.size
        self._queued_keys += len(group.cells)

    def _dequeued(self, group: Group) -> Group:
        """Subtract a group that has left the eviction queue from the queue's totals; return the group."""
        self._queued_bytes -= group.size
        self._queued_keys -= len(group.cells)
        return group

    # ----------------------------------------------------------------- eviction

    @property
    def _over_budget(self) -> bool:
        return self._queued_bytes > 0 and self._queued_bytes + self._buffer.pinned_bytes > self.bytes_max

    @property
    def _mostly_stale(self) -> bool:
        factor = OVER_BUDGET_STALE_FACTOR if self._over_budget else STALE_FACTOR
        table = self._table
        return self._queued_keys > factor * (table.count - table.absent if table.complete else table.count)

    def trim(self) -> bool:
        """Do one step of freeing, compacting and evicting; tell whether there is more to do.

        A step handles about `SLICE_KEYS` records, because evicting a large checkpoint takes milliseconds.
        """
        self._table.refill_spare()
        left = self._discarded.free(SLICE_KEYS)
        if self._buffer.pending_clears:
            return bool(self._discarded.groups)
        while left > 0 and (self._draining.cells or self._start_draining()):
            count = min(left, len(self._draining.cells))
            left -= count
            self._drain(count)
            survivors = self._survivors
            if survivors is not None and survivors.cells and not self._draining.cells:
                self._enqueue(survivors)
                self._survivors = None
        return bool(self._discarded.groups or self._draining.cells) or self._over_budget or self._mostly_stale

    def _start_draining(self) -> bool:
        """Start to compact or evict the oldest group of cached records; return False if neither is needed."""
        compact = self._mostly_stale
        if not compact and not self._over_budget:
            return False
        queue = self._queue
        self._draining = self._dequeued(queue.popleft())
        needs_fingerprints = self._draining.needs_fingerprints
        if not compact:
            self._survivors = None
            self._table.complete = False
            self.evictions += 1
        elif (
            queue and queue[-1].needs_fingerprints == needs_fingerprints and len(queue[-1].cells) < SLICE_KEYS
        ):
            # Move the oldest group's live records into the newest group. With a new group each time, the
            # queue could fill up with groups of one key each.
            self._survivors = self._dequeued(queue.pop())
        else:
            self._survivors = Group({}, 0, needs_fingerprints)
        return True

    def _drain(self, count: int) -> None:
        """Evict `count` entries of `_draining`, or during a compaction move its live records to `_survivors`.

        Compacting a group drops its stale entries, and evicts only negative entries (keys known not to
        exist).
        """
        table, group, survivors, missing = self._table, self._draining, self._survivors, MISSING
        unwritten = [self._buffer.changes, *(checkpoint.changes for checkpoint in self._buffer.checkpoints)]
        evicted_absence = False
        inline_bytes = self._buffer.features.inline_bytes
        for _ in range(count):
            key, cell = group.cells.popitem()
            shard = table.shard(key)
            if shard.get(key, missing) is not cell:
                continue  # the entry is stale: the key's current cell belongs to a later group
            if survivors is not None and cell is not None:
                survivors.cells[key] = cell
                survivors.size += len(key) + len(cell.value) + RECORD_MEMORY_BYTES
                continue
            if cell is None:
                # Every deletion has the same cell, so this entry may be stale although its cell matches.
                if any(key in changes for changes in unwritten):
                    continue
                # The key may be a cached miss or a deleted key. Assume a deleted key, and invalidate the
                # prefetches in flight: they may have read the key before it was deleted.
                evicted_absence = True
                table.absent -= 1
                if not self._on_disk.has_headers:  # else `CachedStore.remove` has told the filter
                    self._on_disk.discard(key)
            elif self._on_disk.has_headers:
                if cell.epoch and not is_page(key):  # a record that was only read has not changed
                    self._on_disk.put(key, cell)
            elif cell.deadline_ms or (len(cell.value) > inline_bytes and is_key(key)):
                if cell.epoch:
                    self._on_disk.discard(key)  # a fingerprint alone stands for a small value without a TTL
            elif group.needs_fingerprints:
                self._on_disk.add(key)
            del shard[key]
            table.count -= 1
        self.evictions += evicted_absence
