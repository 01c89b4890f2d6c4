"""Keys in memory in front of keys on disk.

    changes      of entries applied since the newest checkpoint   -> freeze -> a checkpoint
    checkpoints  frozen, being written, oldest first              -> written -> cached
    cached       what the newest written checkpoints changed, and what was read, as long as memory allows
    base         everything as of the newest written checkpoint, on disk

A key is looked up in one place that holds all of the first three; only a key that is not there is read from
the base, once. So the keys in use are answered without leaving Python, however many others there are.

That place is a dict in many parts. When a dict is full it moves all that it holds, and the node does nothing
else: with three million keys for longer than an election timeout, and all nodes at the same entry.

What was overwritten stays in its group until half of all is such waste, or less when there is no room. Then
the groups are sifted, oldest first. So a few keys that are overwritten for ever need little memory, and never
have to leave it.

Of a long value that is not in memory a command may need the header alone (`kv.store.headers`). Those are kept
apart, until the record itself is read or changed.

A key that is set needs no look at the base, but the number of keys does: was it there? Of the keys that were
set before `presence` remembers the most. The others are counted when their checkpoint is built
(`Checkpoint.blind`).
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

import msgspec

from balsadb.errors import InvariantError
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.changed_keys import Layer
from balsadb.kv.store.checkpoint import SLICE_KEYS, Backend, Checkpoint
from balsadb.kv.store.existence_filter import ExistenceFilter
from balsadb.kv.store.expiry_index import ExpiryIndex
from balsadb.kv.store.headers import CACHED_BYTES_MAX, Headers, is_header
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import Range
from balsadb.kv.store.lazy_free import LazyFree
from balsadb.kv.store.merge import merged, outside
from balsadb.kv.store.metadata import StateMetadata
from balsadb.kv.store.pages import Page, Value
from balsadb.kv.store.records import Record, deadline_of

if TYPE_CHECKING:
    from mypy_extensions import i64

READ_GENERATION_BYTES: Final = 1 << 15
"""Records that were read from the base are forgotten in groups of about this size, below `SLICE_KEYS`."""
PRESENCE_SHARE: Final = 1 / 4
"""Memory for knowing that keys are on disk, as a part of that for records, by default."""
COUNTED_KEYS: Final = 128
"""Keys that are looked up on the disk at a time to count them: up to 20 us each."""
WASTE_FACTOR: Final = 2
"""Groups are sifted when they have this many times as many keys as there are in memory."""
CROWDED_WASTE_FACTOR: Final = 1.25
"""The same when memory has no more room, and keys that are in use would have to leave it."""
RECORD_MEMORY_BYTES: Final = 200
"""What a record in memory takes besides the bytes of key and value."""
PART_KEYS: Final = 4_096
"""Keys in a part of the memory when that is full, or half as many: a part is moved within a millisecond."""
PARTS_MIN: Final = 64
"""There are always at least this many, since keys that are not on disk yet stay in memory however small that
is."""
PARTS_MAX: Final = 4_096
"""FLUSHALL replaces every part. In a memory of more than 3 GiB a part holds more than `PART_KEYS`."""
CHANGE_BYTES: Final = 64
"""What a change within a page counts for that the next checkpoint writes anyway."""
DISCARDED_FACTOR: Final = 4
"""When all records are taken away, at most this many times as many as memory has room for are left behind: a
record is in a part, and in one or two groups."""
CHANGES_ABOUT: Final = 100_000
"""Records that are in memory although there is no room, because they are not on disk."""
CHANGES_BYTES_ABOUT: Final = 128 * 1024 * 1024
"""Their bytes."""
PATCHED_SHARE_BYTES: Final = 256 * 1024 * 1024
PATCHED_SHARE_MAX: Final = 16
"""A page of which only the patch is written stays in memory until then, all of it. So it counts in full
towards the next checkpoint; but with n times this much memory only by the n-th part, up to this one."""
_PART_SHIFT: Final = 24
"""A dict finds its places by the lower bits of a hash; those above choose the part."""


class CachedStore(Records):
    """All keys, with what changed since the newest written checkpoint in memory."""

    def __init__(
        self, base: Backend, keys: int, cache_bytes_max: int, presence: ExistenceFilter | None = None
    ) -> None:
        """Begin with `keys` keys on disk. `cache_bytes_max` bounds what is kept in memory without need.

        `presence` may know keys that are on disk and not in memory; by default a few of them.
        """
        self._cache_bytes_max = cache_bytes_max
        self._patched_share = max(1, min(PATCHED_SHARE_MAX, cache_bytes_max // PATCHED_SHARE_BYTES))
        self._present = presence or ExistenceFilter(int(cache_bytes_max * PRESENCE_SHARE))
        """Keys that are in the base, of those not in memory. Says nothing about the others, and so a key that
        is set is marked at once."""
        parts = 1 << (cache_bytes_max // (RECORD_MEMORY_BYTES * PART_KEYS)).bit_length()
        parts = max(PARTS_MIN, min(PARTS_MAX, parts))
        self._parts = [_new_part() for _ in range(parts)]
        """Records in memory, by some bits of their keys' hashes. None stands for a key that is not there."""
        self._spare_parts = [_new_part() for _ in range(parts)]
        """Empty ones for the next FLUSHALL, which would take milliseconds to make them."""
        self._epoch: i64 = 1
        """Number of the next checkpoint. A cell of it is among the changes, and may be overwritten."""
        self._mask = parts - 1
        self._resident_keys = 0
        """How many are in all of them."""
        self.deadlines = ExpiryIndex(base)
        """Hints at when keys are due."""
        self.base_reads = 0
        """How often a command has had to wait for the base."""
        self.catching_up = False
        """See `catch_up`."""
        self.discarded = LazyFree(
            DISCARDED_FACTOR * (cache_bytes_max // RECORD_MEMORY_BYTES + CHANGES_ABOUT),
            cache_bytes_max + CHANGES_BYTES_ABOUT,
        )
        self._begin(base, keys)

    def restore(self, base: Backend, keys: int) -> None:
        """Begin anew on another base; what was not written to the old one is gone (rule C4)."""
        self.deadlines.restore(base)
        self._discard_all()
        self._begin(base, keys)

    def _begin(self, base: Backend, keys: int) -> None:
        self.base = base
        self._count = keys
        self.complete = keys == 0
        """True while every key is in memory: then one that is not there does not exist."""
        self.forgotten = 0
        """Grows whenever what was in memory may have been forgotten that was written lately."""
        self._present.clear()
        self._unmarked = self.complete or self.catching_up
        """True when some key that was set since the newest checkpoint may have no mark."""
        self._changes: dict[bytes, Cell | None] = {}
        self._layer = Layer(self._changes)
        self._blind: set[bytes] = set()
        self.changed_bytes = 0
        """Bytes of keys and values written since the newest checkpoint."""
        self._discarded_bytes = 0
        """Those of them that were cleared away again."""
        self._held_bytes = 0
        """Memory of the pages among them that is not counted there."""
        self._frozen_held_bytes = 0
        """The same of all checkpoints that are not written."""
        self.checkpoints: deque[Checkpoint] = deque()
        """Frozen and not yet written, oldest first."""
        self._cached: deque[tuple[dict[bytes, Cell | None], int, bool]] = deque()
        """Groups of records that are also in the base, with their bytes, and True where their keys have to be
        marked when they leave memory; the oldest goes first."""
        self._cached_bytes = self._cached_keys = 0
        self._leaving: dict[bytes, Cell | None] = {}
        """What is left of the group that is being forgotten, or sifted."""
        self._leaving_unmarked = False
        self._sifted: dict[bytes, Cell | None] | None = None
        """What stays of the group that is being sifted; None when one is being forgotten."""
        self._sifted_bytes = 0
        self._read: dict[bytes, Cell | None] = {}
        self._read_bytes = 0
        self._headers = Headers()
        self.cleared = False
        """True when all keys were taken away since the newest checkpoint."""
        self._dropped: list[Range] = []
        """Names that were dropped since then."""
        self.dropped_records = 0
        """How many records were dropped or cleared away since then."""
        self._clears = 0
        """How often that has happened since the newest written checkpoint. Meanwhile no look at the base is
        of use: memory is complete, and stays so."""

    @property
    def cached_bytes(self) -> int:
        """Bytes of keys and values in memory that are on disk, too."""
        return self._cached_bytes + self._read_bytes

    def catch_up(self, under_way: bool) -> None:
        """Say whether a start applies again what is in its log, and clients wait for that.

        Meanwhile no key that is set is marked before it leaves memory. It took half of that time, and there
        are hardly any marks to be found yet.
        """
        self.catching_up = under_way
        self._unmarked = self._unmarked or under_way

    # ---------------------------------------------------------------- records

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, or None. What is not in memory is read from the base."""
        cell = self.cell(key)
        return None if cell is None else cell.record()

    def cell(self, key: bytes) -> Cell | None:
        """Return where the record of a key is, or None, like `get`."""
        cell = self._part(key).get(key, _MISSING)
        return self._fetch(key) if cell is _MISSING else cell

    def value(self, key: bytes) -> Value | None:
        """Return the value of a key, or None, like `get`."""
        hashed: i64 = hash(key)
        mask: i64 = self._mask
        cell = self._parts[hashed >> _PART_SHIFT & mask].get(key, _MISSING)
        if cell is _MISSING:
            cell = self._fetch(key)
        return None if cell is None else cell.value

    def peek(self, key: bytes) -> Cell | None:
        """Like `cell`, but of a long value that is not in memory only the header is kept and returned."""
        cell = self._part(key).get(key, _MISSING)
        if cell is not _MISSING:
            return cell
        if self.complete:
            return None
        cell = self._headers.cells.get(key)
        if cell is not None:
            return cell
        self.base_reads += 1
        record = self.base.get(key)
        if record is not None and len(record[0]) > CACHED_BYTES_MAX:
            return self._headers.add(key, record)
        return self._remember(key, record)

    def known(self, key: bytes) -> Value | None:
        """Return the value of a key if it is there and in memory."""
        cell = self._part(key).get(key)
        return None if cell is None else cell.value

    def _part(self, key: bytes) -> dict[bytes, Cell | None]:
        hashed: i64 = hash(key)  # compiled, an `int` of this size would be an object
        mask: i64 = self._mask
        return self._parts[hashed >> _PART_SHIFT & mask]

    def put(self, key: bytes, record: Record) -> None:
        """Set the record of a key."""
        self.write(key, record[0], record[1], record[2], deadline_of(record))

    def write(self, key: bytes, value: Value, index: i64, position: i64, deadline_ms: i64) -> None:
        """Do what `put` does, without returning the record."""
        self.changed_bytes += len(key) + len(value)
        hashed: i64 = hash(key)  # as in `_part`, without a call
        mask: i64 = self._mask
        part = self._parts[hashed >> _PART_SHIFT & mask]
        former = part.get(key, _MISSING)
        if former is not None and former.epoch == self._epoch:
            if isinstance(value, Page):  # a transaction's copy of a page that is written anyway
                self.changed_bytes -= min(value.size, len(former.value))
            former.value, former.index, former.position = value, index, position
            former.deadline_ms = deadline_ms
            return
        if former is _MISSING:
            self._resident_keys += 1
            if not self.complete:
                self._headers.discard(key)
        if former is None or (
            former is _MISSING and (self.complete or self.catching_up or not self._present.add(key))
        ):
            self._count += 1
            if former is _MISSING and not self.complete:
                # No look at the disk for what is overwritten anyway: the checkpoint will count.
                self._blind.add(key)
        part[key] = self._changes[key] = Cell(value, index, position, deadline_ms, self._epoch)

    def own(self, name: bytes, index: i64, position: i64) -> Page:
        """Return the page of a record that is there, to be changed in place by the command at a position.

        A checkpoint that is not written yet gets it encoded first.
        """
        cell = self.cell(name)
        page = None if cell is None else cell.value
        if cell is None or not isinstance(page, Page):
            raise InvariantError(f"no page {name!r} to be changed")
        if cell.epoch == self._epoch:
            cell.index, cell.position = index, position
            self.changed_bytes += CHANGE_BYTES
            return page
        if cell.epoch >= self._epoch - len(self.checkpoints):
            cell.value = page.seal()
        self.write(name, page, index, position, cell.deadline_ms)
        if page.patchable:
            held = page.size - page.size // self._patched_share
            self.changed_bytes -= held
            self._held_bytes += held
        return page

    def drop(self, ranges: list[Range], count: int) -> None:
        """Take away all `count` records in ranges of names that are no longer used.

        In constant time: a range deletion follows the next checkpoint, and in memory they leave like all
        unused records.
        """
        self._dropped += ranges
        self.dropped_records += count
        self._count -= count

    def remove(self, key: bytes) -> None:
        """Take a key away that is present."""
        part = self._part(key)
        if key not in part:
            self._resident_keys += 1
            self._headers.discard(key)
        part[key] = self._changes[key] = None
        self._count -= 1
        self.changed_bytes += len(key)

    def hint(self, hint: bytes, present: bool) -> None:
        """Set or drop a hint at when a key is due."""
        if present:
            self.deadlines.set(hint)
        else:
            self.deadlines.drop(hint)
        self.changed_bytes += len(hint)

    def clear(self) -> None:
        """Take all keys away: a mark, and a range deletion in the next checkpoint (rule S5)."""
        self.dropped_records += self._count
        self.deadlines.clear()
        self._discard_all()
        if not self.complete:  # or else no key has a mark
            self._present.clear()
        self._changes, self._blind, self._leaving, self._read = {}, set(), {}, {}
        self._layer = Layer(self._changes)
        self._sifted = None
        self._cached.clear()
        self._headers = Headers()
        self._cached_bytes = self._cached_keys = self._read_bytes = self._count = 0
        self.forgotten += 1  # what is being read was there before
        self._clears += not self.cleared
        self.cleared = self.complete = self._unmarked = True
        self._dropped = []

    def _discard_all(self) -> None:
        """Take all records out of memory. What they take is given back later."""
        discarded = self.discarded
        if self._resident_keys:
            discarded.bytes += self.cached_bytes + self.changed_bytes - self._discarded_bytes
            self._discarded_bytes = self.changed_bytes
        for group in [self._changes, self._leaving, self._read, *(group for group, _, _ in self._cached)]:
            discarded.add(group)
        if self._sifted is not None:
            discarded.add(self._sifted)
        if self._resident_keys >= len(self._parts) == len(self._spare_parts):
            discarded.add_all(self._parts, self._resident_keys)
            self._parts, self._spare_parts = self._spare_parts, []
        elif self._resident_keys:  # an entry may hold thousands of FLUSHALLs
            for place, part in enumerate(self._parts):
                if part:
                    discarded.add(part)
                    self._parts[place] = _new_part()
        self._resident_keys = 0

    @property
    def changed_keys(self) -> int:
        """Number of keys changed since the newest checkpoint."""
        return len(self._changes)

    @property
    def keys_about(self) -> int:
        """Number of keys, where those that were set blindly and not counted yet count as new."""
        return self._count

    def __len__(self) -> int:
        """Return the number of keys. Looks at the disk for keys that were set blindly."""
        for checkpoint in self.checkpoints:
            while self.count(checkpoint):
                pass
        if self._blind:
            self._count -= self.base.count_present(sorted(self._blind))
            self._blind.clear()
        return self._count

    def __iter__(self) -> Iterator[bytes]:
        """Yield all keys in their order."""
        for key, _ in self.sorted_items():
            yield key

    def sorted_items(self) -> Iterator[tuple[bytes, Record]]:
        """Yield all records in the order of their keys' bytes. Nothing may change meanwhile."""
        changed: dict[bytes, Cell | None] = {}
        for layer in self._layers():
            changed.update(layer.changes)
        base = iter(()) if self._clears else self.base.sorted_items()
        changes = [(key, None if cell is None else cell.record()) for key, cell in sorted(changed.items())]
        items = merged(base, iter(changes))
        dropped = self._dropped_ranges()
        return outside(dropped, items) if dropped else items

    def _dropped_ranges(self) -> list[Range]:
        """Return the names that were dropped and may still be on disk."""
        ranges: list[Range] = []
        for checkpoint in self.checkpoints:
            ranges = checkpoint.dropped if checkpoint.cleared else ranges + checkpoint.dropped
        return self._dropped if self.cleared else ranges + self._dropped

    def _layers(self) -> list[Layer]:
        """Return what is not in the base, oldest first; without what was cleared away."""
        layers: list[Layer] = []
        for checkpoint in self.checkpoints:
            if checkpoint.cleared:
                layers.clear()
            layers.append(checkpoint.layer)
        return [self._layer] if self.cleared else [*layers, self._layer]

    def slice(self, start: bytes, count: int) -> tuple[list[tuple[bytes, int]], bytes | None]:
        """Return up to `count` keys from `start` on, each with its deadline or 0, and where to go on.

        None for the latter when there are no more. Fewer than `count` keys don't mean that there are no more.
        """
        self.base_reads += 1
        found, upper = ([], None) if self._clears else self.base.slice(start, count)
        keys, layers = dict(found), self._layers()
        for at, layer in enumerate(layers):
            layer.lay_over(keys, start, upper, count + 1, layers[at + 1 :])
        some = sorted(keys)
        if len(some) > count:
            return [(key, keys[key]) for key in some[:count]], some[count]
        return [(key, keys[key]) for key in some], upper

    def last_key(self, end: bytes) -> bytes | None:
        """Return the greatest key before `end`, or None; one that was removed since the newest checkpoint may
        stand in."""
        greatest = None if self._clears else self.base.last_key(end)
        for layer in self._layers():
            keys = layer.keys()
            if before := bisect_left(keys, end):
                greatest = max(keys[before - 1], greatest or b"")
        return greatest

    # ------------------------------------------------------------ from the base

    def is_resident(self, key: bytes) -> bool:
        """Tell whether the record of a key, or that it is absent, is known without a look at the base."""
        return self.complete or key in self._part(key)

    def has_header(self, key: bytes) -> bool:
        """Tell whether `peek` needs no look at the base."""
        return self.is_resident(key) or key in self._headers.cells

    def prefetched(self, keys: Sequence[bytes], records: Sequence[Record | None], forgotten: int) -> None:
        """Take records or headers that were read from the base (rule R5), when `forgotten` was what is given.

        A key may have got a new record, been written and forgotten since; then what was read is too old. So
        it is when all keys were taken away and the base does not know it yet.
        """
        if forgotten != self.forgotten or self.complete:
            return
        # Found before any of them is taken, which may make others leave memory that were changed meanwhile.
        missing = [found for found in zip(keys, records, strict=True) if found[0] not in self._part(found[0])]
        for key, record in missing:
            if record is not None and is_header(record):
                self._headers.add(key, record)
            else:
                self._remember(key, record)

    def _fetch(self, key: bytes) -> Cell | None:
        # While memory is complete, a key that is not there needs no note of that.
        if self.complete:
            return None
        self.base_reads += 1
        return self._remember(key, self.base.get(key))

    def _remember(self, key: bytes, record: Record | None) -> Cell | None:
        cell = None if record is None else Cell(record[0], record[1], record[2], deadline_of(record), 0)
        self._part(key)[key] = self._read[key] = cell
        self._headers.discard(key)
        self._resident_keys += 1
        self._read_bytes += len(key) + (0 if record is None else len(record[0])) + RECORD_MEMORY_BYTES
        # After every single record: a group that had more of them than `trim` forgets would let memory grow.
        if self._read_bytes >= READ_GENERATION_BYTES:
            group, size = self._read, self._read_bytes
            self._read, self._read_bytes = {}, 0
            self._keep(group, size, False)
            # In as many slices as make room for it, since one record may be larger than a thousand others.
            for _ in range(0, size, READ_GENERATION_BYTES):
                if not self.trim():
                    break
        return cell

    # ------------------------------------------------------------------- checkpoints

    def freeze(self, bookkeeping: StateMetadata) -> Checkpoint:
        """Take all changes since the newest checkpoint into a new one."""
        checkpoint = Checkpoint(
            msgspec.structs.replace(bookkeeping, keys=self._count),
            self._changes,
            self._blind,
            self.changed_bytes,
            self.deadlines.freeze(),
            self.cleared,
            self._unmarked,
            self._dropped,
        )
        self._unmarked = self.complete or self.catching_up
        self._changes, self._blind, self.changed_bytes, self.cleared = {}, set(), 0, False
        checkpoint.layer, self._layer = self._layer, Layer(self._changes)
        checkpoint.held_bytes, self._held_bytes = self._held_bytes, 0
        self._frozen_held_bytes += checkpoint.held_bytes
        self._dropped, self.dropped_records, self._discarded_bytes = [], 0, 0
        self._epoch += 1
        self.checkpoints.append(checkpoint)
        return checkpoint

    def count(self, checkpoint: Checkpoint) -> bool:
        """Count some keys of a checkpoint that were set blindly; tell whether there are more.

        Every checkpoint before it must be counted, and none of its own may be written: the base has to be
        older.
        """
        some = self.uncounted(checkpoint)
        if some:
            self.counted(checkpoint, some, self.base.count_present(some))
        return bool(checkpoint.blind)

    def uncounted(self, checkpoint: Checkpoint) -> list[bytes]:
        """Return some keys of a checkpoint that were set blindly and are not counted, for `counted`."""
        return sorted(islice(checkpoint.blind, COUNTED_KEYS))

    def counted(self, checkpoint: Checkpoint, keys: Sequence[bytes], present: int) -> None:
        """Note how many of the keys are in the base, which may have been found out in a worker thread."""
        if keys[0] not in checkpoint.blind:
            return  # a caller that needed the exact number has counted all of them meanwhile
        checkpoint.blind.difference_update(keys)
        later = False
        for other in self.checkpoints:
            if later and other.cleared:
                return  # from here on nothing counts that was there before
            later = later or other is checkpoint
            if later:
                left = other.bookkeeping.keys - present
                other.bookkeeping = msgspec.structs.replace(other.bookkeeping, keys=left)
        if not self.cleared:
            self._count -= present

    def written(self, checkpoint: Checkpoint) -> None:
        """Note that the base has the oldest checkpoint."""
        if not self.checkpoints or self.checkpoints[0] is not checkpoint:
            raise InvariantError(f"the checkpoint at {checkpoint.index} is written and is not the oldest")
        self.checkpoints.popleft()
        self._frozen_held_bytes -= checkpoint.held_bytes
        self.deadlines.written()
        self._clears -= checkpoint.cleared
        if self._clears:
            self.discarded.add(checkpoint.changes)  # everything in it was cleared away since
            self.discarded.bytes += checkpoint.size
        else:
            self._keep(
                checkpoint.changes,
                checkpoint.size + len(checkpoint.changes) * RECORD_MEMORY_BYTES,
                checkpoint.unmarked,
            )
            self.trim()

    def _keep(self, group: dict[bytes, Cell | None], size: int, unmarked: bool) -> None:
        """Keep a group that is also in the base in memory, until all others have had their turn."""
        self._cached.append((group, size, unmarked))
        self._cached_bytes += size
        self._cached_keys += len(group)

    @property
    def _crowded(self) -> bool:
        held = self._held_bytes + self._frozen_held_bytes
        return self._cached_bytes > 0 and self._cached_bytes + held > self._cache_bytes_max

    @property
    def _wasteful(self) -> bool:
        """Tell whether much of what the groups hold was overwritten since."""
        factor = CROWDED_WASTE_FACTOR if self._crowded else WASTE_FACTOR
        return self._cached_keys > factor * self._resident_keys

    def trim(self) -> bool:
        """Forget some of what is of no use, or what memory has no room for; tell whether there is more.

        A slice at a time: to forget all of a large checkpoint takes several milliseconds.
        """
        if len(self._spare_parts) < len(self._parts):
            self._spare_parts += [_new_part() for _ in range(PARTS_MIN)]
        left = self.discarded.give_back(SLICE_KEYS)
        if self._clears:
            return bool(self.discarded.groups)
        while left > 0 and (self._leaving or self._begin_group()):
            count = min(left, len(self._leaving))
            left -= count
            self._forget(count)
            if self._sifted and not self._leaving:
                self._keep(self._sifted, self._sifted_bytes, self._leaving_unmarked)
                self._sifted = None
        return bool(self.discarded.groups or self._leaving) or self._crowded or self._wasteful

    def _begin_group(self) -> bool:
        """Take the oldest group, to sift it or to forget it; False when there is no need."""
        wasteful = self._wasteful
        if not wasteful and not self._crowded:
            return False
        self._leaving, size, self._leaving_unmarked = self._cached.popleft()
        self._cached_bytes -= size
        self._cached_keys -= len(self._leaving)
        self._sifted, self._sifted_bytes = None, 0
        if not wasteful:
            self.complete = False
            self.forgotten += 1
            return True
        self._sifted = {}
        if self._cached and self._cached[-1][2] == self._leaving_unmarked:
            newest, size, _ = self._cached[-1]
            if len(newest) < SLICE_KEYS:  # else there might be a thousand groups of one key each
                self._cached.pop()
                self._cached_bytes -= size
                self._cached_keys -= len(newest)
                self._sifted, self._sifted_bytes = newest, size
        return True

    def _forget(self, count: int) -> None:
        """Take some records of the leaving group out of memory; of one that is sifted, what is too old."""
        present, group, sifted = self._present, self._leaving, self._sifted
        needed = [self._changes, *(checkpoint.changes for checkpoint in self.checkpoints)]
        lately = False
        for _ in range(count):
            key, cell = group.popitem()
            # A newer one stays: its own group will take it away.
            part = self._part(key)
            if part.get(key, _MISSING) is not cell:
                continue
            if sifted is not None and cell is not None:
                sifted[key] = cell
                self._sifted_bytes += len(key) + len(cell.value) + RECORD_MEMORY_BYTES
                continue
            for layer in needed:
                if key in layer:
                    break
            else:
                del part[key]
                self._resident_keys -= 1
                if cell is None:
                    # Perhaps it was there until lately, since one None is like another.
                    lately = True
                    present.discard(key)
                elif self._leaving_unmarked:
                    present.add(key)
        self.forgotten += lately


def _new_part() -> dict[bytes, Cell | None]:
    """Return an empty dict that Python's collector of garbage knows already.

    Of others it learns when the first record comes. Then a server can't tell it any more to spare them.
    """
    part: dict[bytes, Any] = {b"": []}
    part.clear()
    return part


_MISSING: Final = Cell(b"", 0, 0, 0, 0)
"""Stands for a key that is not in memory; told from others by being this one."""
