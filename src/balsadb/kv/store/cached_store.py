"""The node's store of records: a write buffer and a read cache on top of the disk.

    write -> WriteBuffer -> freeze -> Checkpoint -> written -> ReadCache -> evicted
                                          |                        ^
                                          +------> Backend -- read +

Every record in memory, at any of these stages, is in the `RecordTable`. So a command needs one dict lookup,
and reads the disk only if the key is not there. `KeyCount` counts the keys, `ExpiryIndex` orders those with a
TTL, and `LazyFree` frees what FLUSHALL leaves behind.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from balsadb.errors import InvariantError
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.checkpoint import Backend, Checkpoint
from balsadb.kv.store.disk_reader import DiskReader
from balsadb.kv.store.edited_string import EditedString
from balsadb.kv.store.existence_filter import ExistenceFilter
from balsadb.kv.store.expiry_index import ExpiryIndex
from balsadb.kv.store.headers import CACHED_BYTES_MAX
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_count import KeyCount
from balsadb.kv.store.key_encoding import Range, is_page
from balsadb.kv.store.lazy_free import LazyFree
from balsadb.kv.store.merge import merged_items
from balsadb.kv.store.metadata import StateMetadata
from balsadb.kv.store.pages import Page, Value
from balsadb.kv.store.read_cache import RECORD_MEMORY_BYTES, ReadCache
from balsadb.kv.store.record_table import MISSING, SHARD_SHIFT, RecordTable
from balsadb.kv.store.records import INDEX, POSITION, VALUE, Record, deadline_of
from balsadb.kv.store.stubs import is_stub
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.store.write_buffer import WriteBuffer

if TYPE_CHECKING:
    from mypy_extensions import i64

FILTER_SHARE: Final = 1 / 4
"""Default size of the `ExistenceFilter`, as a fraction of the cache's budget."""
CHANGE_BYTES: Final = 64
"""Bytes added to the write buffer's size for each further change to a page that is already in the buffer."""
DISCARDED_FACTOR: Final = 4
"""After FLUSHALL, `LazyFree` frees the deleted records in the background. Checkpoints pause while its backlog
of dict entries exceeds this factor times the number of records that fit in memory. One record has up to three
dict entries: one in the `RecordTable`, and one or two in the read cache."""
CHANGES_ABOUT: Final = 100_000
"""Roughly how many unwritten records are in memory on top of the cache's budget."""
CHANGES_BYTES_ABOUT: Final = 128 * 1024 * 1024
"""Roughly how many bytes of unwritten records are in memory on top of the cache's budget."""
PATCHED_SHARE_BYTES: Final = 256 * 1024 * 1024
PATCHED_SHARE_MAX: Final = 16
"""Upper bound of the divisor n that splits a patched page's memory between the write buffer and the cache.

A changed page stays in memory until its checkpoint is written, even if that checkpoint writes only a small
patch. 1/n of the page's size counts towards the write buffer's size, which triggers checkpoints. The rest
counts towards the cache's budget. n is the cache's size divided by `PATCHED_SHARE_BYTES`.
"""

_MISSING: Final = MISSING  # module-level alias: mypyc would look up the imported name on every GET and SET


class CachedStore(Records):
    """All records of a node. Reads and writes go through here; callers may inspect the cache and buffer."""

    def __init__(
        self, base: Backend, keys: int, cache_bytes_max: int, on_disk: ExistenceFilter | None = None
    ) -> None:
        """Open a backend that holds `keys` keys, with a read cache of `cache_bytes_max` bytes."""
        capacity = cache_bytes_max // RECORD_MEMORY_BYTES
        self._patched_share = max(1, min(PATCHED_SHARE_MAX, cache_bytes_max // PATCHED_SHARE_BYTES))
        self._on_disk = on_disk or ExistenceFilter(int(cache_bytes_max * FILTER_SHARE))
        """Keys known to be on disk. This filter is consulted only for keys that are not in memory, so a key
        may be added as soon as a command writes it, before it is on disk."""
        self.discarded = LazyFree(
            DISCARDED_FACTOR * (capacity + CHANGES_ABOUT), cache_bytes_max + CHANGES_BYTES_ABOUT
        )
        self.table = RecordTable(capacity)
        self.buffer = WriteBuffer()
        self.checkpoints = self.buffer.checkpoints
        """Checkpoints that are created but not yet written to disk, oldest first."""
        self.cache = ReadCache(self.table, self.buffer, self._on_disk, self.discarded, cache_bytes_max)
        self.key_count = KeyCount(self.buffer, base, keys)
        self.deadlines = ExpiryIndex(base)
        self.base_reads = 0
        """Number of times that a command had to wait for the disk."""
        self.catching_up = False
        """True while the node replays its log at startup (`catch_up`)."""
        self.meter = WorkMeter()
        """Counts the work of the commands that use this store."""
        self.disk = DiskReader()
        self.views: list[dict[bytes, Cell | None]] = []
        """For each open `StoreView`, the unwritten changes whose cells it shares."""
        self._open(base, keys)

    def restore(self, base: Backend, keys: int) -> None:
        """Switch to another backend, and discard all changes that are not on disk (rule C4)."""
        self.deadlines.restore(base)
        self._discard_all()
        self.buffer.reset()
        self.key_count.reset(base, keys)
        self.cache.evictions = 0
        self._open(base, keys)

    def _open(self, base: Backend, keys: int) -> None:
        self.base = base
        """The on-disk backend: the records as of the last written checkpoint."""
        self.table.complete = keys == 0
        self._on_disk.clear()
        self.buffer.needs_fingerprints = self.table.complete or self.catching_up

    def catch_up(self, under_way: bool) -> None:
        """Set whether the node is replaying its log at startup, while clients wait.

        During the replay, a written key is added to the `ExistenceFilter` only when the cache evicts it.
        Adding keys at once would double the replay time, and the filter is still too empty to save disk
        lookups.
        """
        self.catching_up = under_way
        self.buffer.needs_fingerprints = self.buffer.needs_fingerprints or under_way

    def keep_headers(self, wanted: bool) -> None:
        """Set whether the `ExistenceFilter` keeps headers. A change empties it."""
        if wanted != self._on_disk.has_headers:
            self._on_disk.clear(wanted)

    # -------------------------------------------------------------------- reads

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, or None. Reads the disk if the key is not in memory."""
        cell = self.cell(key)
        return None if cell is None else cell.record()

    def cell(self, key: bytes) -> Cell | None:
        """Return a key's `Cell` (its mutable record), or None. Reads the disk if the key is not in memory."""
        cell = self.table.shard(key).get(key, _MISSING)
        return self._fetch(key) if cell is _MISSING else cell

    def value(self, key: bytes) -> Value | None:
        """Return the value of a key, or None. Reads the disk if the key is not in memory."""
        table = self.table
        hashed: i64 = hash(key)  # `RecordTable.shard`, inlined for GET
        mask: i64 = table.mask
        cell = table.shards[hashed >> SHARD_SHIFT & mask].get(key, _MISSING)
        if cell is _MISSING:
            cell = self._fetch(key)
        if cell is None:
            return None
        value = cell.value  # `Cell.joined`, inlined for GET
        return cell.joined() if isinstance(value, EditedString) else value

    def peek(self, key: bytes) -> Cell | None:
        """Like `cell`, but for a value that is not in memory, return only a header if that is cheaper."""
        cell = self.table.shard(key).get(key, _MISSING)
        if cell is not _MISSING:
            return cell
        if self.table.complete:
            return None
        cell = self.cache.header(key)
        if cell is not _MISSING:
            return cell
        record = self._read(key, False)
        if record is not None and len(record[VALUE]) > CACHED_BYTES_MAX:
            return self.cache.add_header(key, record)
        return self.cache.add(key, record)

    def shallow(self, key: bytes) -> Cell | None:
        """Like `cell`, but return a stub for a value that is stored separately and is not in memory."""
        cell = self.cache.shallow(key)
        return self._fetch(key, False) if cell is _MISSING else cell

    def _fetch(self, key: bytes, is_whole: bool = True) -> Cell | None:
        if self.table.complete:
            # All keys are in memory, so this one does not exist, and its absence need not be cached.
            return None
        return self.cache.add(key, self._read(key, is_whole))

    def _read(self, key: bytes, is_whole: bool = True) -> Record | None:
        """Read a record from disk. The work is counted, but the command is not interrupted here."""
        self.base_reads += 1
        return self.disk.get(self.base, self.meter, key, is_whole)

    # ------------------------------------------------------------------- writes

    def put(self, key: bytes, record: Record) -> None:
        """Set the record of a key."""
        self.write(key, record[VALUE], record[INDEX], record[POSITION], deadline_of(record))

    def write(self, key: bytes, value: Value, index: i64, position: i64, deadline_ms: i64) -> None:
        """Set the record of a key from its fields. Never reads the disk."""
        table, buffer = self.table, self.buffer
        buffer.changed_bytes += len(key) + len(value)
        if isinstance(value, EditedString):
            buffer.longest_edited = max(buffer.longest_edited, value.size)
        hashed: i64 = hash(key)  # `RecordTable.shard`, inlined for SET
        mask: i64 = table.mask
        shard = table.shards[hashed >> SHARD_SHIFT & mask]
        former = shard.get(key, _MISSING)
        if former is not None and former.epoch == buffer.epoch:
            # A transaction's copy of a page, or an `EditedString`, replaces a value that `changed_bytes`
            # already includes. Don't count that size twice.
            if isinstance(value, Page):
                buffer.changed_bytes -= min(value.size, len(former.value))
            if self.views:
                _preserve(self.views, key, former)
            former.value, former.index, former.position = value, index, position
            former.deadline_ms = deadline_ms
            return
        if former is None:
            table.absent -= 1
            self.key_count.estimate += 1
        elif former is _MISSING:
            table.count += 1
            header = None if table.complete else self.cache.headers.discard(key)
            if header is None:
                self.key_count.estimate += 1
            elif header is _MISSING and (self.catching_up or not self._on_disk.add(key)):
                self.key_count.estimate += 1
                buffer.blind.add(key)  # the key may already exist on disk; `KeyCount` checks that later
            elif len(header.value) > buffer.features.inline_bytes or (
                header is _MISSING and self._on_disk.has_headers
            ):
                buffer.large.replaced.add(key)
        elif len(former.value) > buffer.features.inline_bytes:
            buffer.large.replaced.add(key)
        shard[key] = buffer.changes[key] = Cell(value, index, position, deadline_ms, buffer.epoch)

    def set_deadline(self, key: bytes, index: i64, position: i64, deadline_ms: i64) -> None:
        """Set the revision and expiry time of a key with a large value, without moving the value."""
        buffer = self.buffer
        cell = self.shallow(key)
        assert cell is not None
        value = cell.joined()
        if is_stub(value):
            buffer.add_stub(key, Cell(value, index, position, deadline_ms, 0))
            self.cache.forget_header(key)
        elif cell.epoch == buffer.epoch:
            changed_bytes = buffer.changed_bytes
            self.write(key, value, index, position, deadline_ms)
            buffer.changed_bytes = changed_bytes + CHANGE_BYTES
        else:
            kept: Value = value.copy() if isinstance(value, Page) else value  # a checkpoint may hold the page
            self.write(key, kept, index, position, deadline_ms)
            buffer.large.kept[key] = kept

    def ends_ttl(self, key: bytes) -> bool:
        """Tell whether a key that is about to be overwritten has a TTL. Never reads the disk.

        If only the disk knows, return False. The write is then blind, and `KeyCount.ended_ttls` gets the
        answer later.
        """
        cell = self.table.shard(key).get(key, _MISSING)
        if cell is _MISSING:
            if self.table.complete:
                return False
            cell = self.cache.header(key)
            if cell is _MISSING:
                self.buffer.unchecked_ttls.add(key)
        return cell is not None and cell.deadline_ms != 0

    def own(self, name: bytes, index: i64, position: i64) -> Page:
        """Return an existing record's page for in-place modification, and set the record's revision.

        If an unwritten checkpoint holds the page, the page is first encoded for that checkpoint, so that the
        checkpoint does not include the modification.
        """
        buffer = self.buffer
        cell = self.cell(name)
        page = None if cell is None else cell.value
        if cell is None or not isinstance(page, Page):
            raise InvariantError(f"no page {name!r} to be changed")
        if self.views:
            _preserve(self.views, name, cell)
        if cell.epoch == buffer.epoch:
            cell.index, cell.position = index, position
            buffer.changed_bytes += CHANGE_BYTES
            if name in buffer.large.kept:
                del buffer.large.kept[name]
            return page
        if cell.epoch >= buffer.epoch - len(buffer.checkpoints):
            cell.value = page.seal()
        self.write(name, page, index, position, cell.deadline_ms)
        if page.patchable:
            buffer.pin(page.size - page.size // self._patched_share)
        return page

    def remove(self, key: bytes) -> None:
        """Delete a key, which must exist."""
        shard = self.table.shard(key)
        former = shard.get(key, _MISSING)
        shard[key] = self.buffer.changes[key] = None
        if former is _MISSING:
            self.table.count += 1
            former = self.cache.headers.discard(key)
        if former is not None and (
            former is _MISSING or len(former.value) > self.buffer.features.inline_bytes
        ):
            self.buffer.large.replaced.add(key)
        if self._on_disk.has_headers and not self.table.complete and not is_page(key):
            self._on_disk.put(key, None)  # now, while the key's bucket is in the CPU cache
        self.table.absent += 1
        self.key_count.estimate -= 1
        self.buffer.changed_bytes += len(key)

    def drop(self, ranges: list[Range], count: int) -> None:
        """Delete ranges of storage keys, with `count` records in total. These keys must never be used again.

        Takes constant time: the next checkpoint ends with a range deletion, and the cache evicts the records
        like any unused ones.
        """
        self.buffer.dropped += ranges
        self.buffer.dropped_records += count
        self.key_count.estimate -= count

    def set_expiry_entry(self, entry: bytes, present: bool) -> None:
        """Add an entry to the expiry index if `present`, or else delete it."""
        if present:
            self.deadlines.set(entry)
        else:
            self.deadlines.drop(entry)
        self.buffer.changed_bytes += len(entry)

    def clear(self) -> None:
        """Delete all keys without visiting them: the next checkpoint has a range deletion (rule S5)."""
        self.buffer.dropped_records += self.key_count.estimate
        self.key_count.estimate = self.key_count.ended_ttls = 0
        self.deadlines.clear()
        self._discard_all()
        self.buffer.clear()
        # Invalidate prefetches in flight, which may have read records that are now deleted.
        self.cache.evictions += 1
        self._on_disk.clear()
        self.table.complete = True

    def _discard_all(self) -> None:
        """Empty the record table and the read cache, and queue their records to be freed later."""
        buffer = self.buffer
        if self.table.count:
            self.discarded.bytes += self.cache.cached_bytes + buffer.changed_bytes - buffer.discarded_bytes
            buffer.discarded_bytes = buffer.changed_bytes
        self.discarded.add(buffer.changes)
        self.cache.discard_all()
        self.table.discard_all(self.discarded)

    # -------------------------------------------------------------------- scans

    def __len__(self) -> int:
        """Return the number of records. Reads the disk if some written keys may or may not be new."""
        return max(0, self.key_count.exact())  # deleting keys that shared pages has subtracted too many

    def __iter__(self) -> Iterator[bytes]:
        """Yield all keys in order."""
        for key, _ in self.sorted_items():
            yield key

    def sorted_items(self, meter: WorkMeter | None = None) -> Iterator[tuple[bytes, Record]]:
        """Yield all records in key order. The store must not change during the iteration."""
        return merged_items(self.buffer, self.base, meter)

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` keys from `start` on, as (key, expiry time), and the key to resume at."""
        self.base_reads += 1
        return self.disk.slice(self.base, self.meter, self.buffer, start, count)

    # -------------------------------------------------------------- prefetching

    def known(self, key: bytes) -> Value | None:
        """Return the value of a key if it exists and is in memory, or else None."""
        cell = self.table.shard(key).get(key)
        return None if cell is None else cell.value

    def is_resident(self, key: bytes) -> bool:
        """Tell whether `get` can answer for a key without reading the disk."""
        return self.table.complete or key in self.table.shard(key)

    def has_header(self, key: bytes) -> bool:
        """Tell whether `peek` can answer for a key without reading the disk."""
        return self.is_resident(key) or self.cache.header(key) is not _MISSING

    def load(self, keys: list[bytes]) -> None:
        """Cache the records of distinct keys with one read of the disk, which is cheaper than several."""
        self.base_reads += len(keys)
        self.prefetched(keys, self.disk.get_many(self.base, self.meter, keys), self.cache.evictions)

    def prefetched(self, keys: Sequence[bytes], records: Sequence[Record | None], evictions: int) -> bool:
        """Cache the records or headers that a prefetch has read; return False if they may be stale (rule R5).

        `evictions` is `ReadCache.evictions` from before the read. If it has changed, a key may have been
        overwritten, checkpointed and evicted meanwhile. The records are also stale if a FLUSHALL has not
        reached the disk yet. In that case all keys are in memory (`RecordTable.complete`).
        """
        cache = self.cache
        if evictions != cache.evictions or self.table.complete:
            return False
        cache.add_prefetched(keys, records)
        return True

    # -------------------------------------------------------------- checkpoints

    def freeze(self, metadata: StateMetadata) -> Checkpoint:
        """Move all changes since the last checkpoint into a new checkpoint."""
        metadata = msgspec.structs.replace(metadata, keys=self.key_count.estimate)
        checkpoint = self.buffer.freeze(metadata, self.deadlines.freeze())
        self.buffer.needs_fingerprints = self.table.complete or self.catching_up
        return checkpoint

    def written(self, checkpoint: Checkpoint) -> None:
        """Record that the oldest checkpoint is now on disk."""
        self.buffer.written(checkpoint)
        self.deadlines.written()
        if self.buffer.pending_clears:
            # A FLUSHALL since this checkpoint has deleted its records, so free them instead of caching them.
            self.discarded.add(checkpoint.changes)
            self.discarded.bytes += checkpoint.size
        else:
            self.cache.add_written(checkpoint)


def _preserve(views: list[dict[bytes, Cell | None]], key: bytes, cell: Cell) -> None:
    """Give a copy of a cell that is about to be modified to the views that share it (rule R6)."""
    copy: Cell | None = None
    for changes in views:
        if changes.get(key) is cell:
            copy = copy or cell.copy()
            changes[key] = copy
