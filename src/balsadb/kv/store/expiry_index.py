"""The expiry index: sorted by expiry time on disk, with its earliest entries cached in memory.

An *expiry entry* is an expiry time (8 bytes, big endian) followed by a key. It only says which key to check,
and may be stale. A command that has read the key's old record deletes the old entry. A SET that has not read
the old record leaves the entry, which is discarded when it is due and the record has another expiry time
(rule C1). Extending a TTL also leaves the entry, which is moved to the record's expiry time when it is due.
If many entries are stale, `kv.apply.pruning` does both earlier. The set of entries depends only on the log,
so all replicas delete the same keys at the same log index.

    near      the earliest entries, sorted, at most NEAR_MAX        -> due -> checked and deleted
    changes   entries added or deleted since the last checkpoint    -> freeze -> a checkpoint
    frozen    the changes of checkpoints that are not written yet
    base      all entries as of the last written checkpoint, on disk

All entries below the *horizon* are in `near`; later ones are read from disk when they are needed. So a
million keys with a TTL take no more memory than a few thousand.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Iterator
from heapq import heapify, heappop, heappush
from typing import Final, Protocol

from balsadb.kv.store.key_encoding import FIRST_OTHER, quoted, unquoted
from balsadb.kv.store.sorted_bytes import SortedBytes
from balsadb.protocol.limits import EXPIRED_PER_ENTRY_MAX

NEAR_MAX: Final = 16_384
"""Limit on the expiry index entries that are cached in memory. Above it the latest quarter is evicted, to be
read from disk again. The remaining three quarters must exceed `EXPIRED_PER_ENTRY_MAX`, the most keys that one
log entry expires."""
NEAR_BYTES_MAX: Final = 8 * 1024 * 1024
"""Byte limit on the expiry index entries that are cached in memory, since keys may be long. At least
`EXPIRED_PER_ENTRY_MAX` entries are kept regardless."""
REFILL_ENTRIES: Final = 512
"""Expiry index entries that are read from disk at a time, which takes about a millisecond."""
DEADLINE_MAX: Final = 2**63 - 1
"""The latest possible expiry time."""

_DEADLINE: Final = struct.Struct(">Q")
DEADLINE_BYTES: Final = _DEADLINE.size
_END: Final = b"\xff" * (DEADLINE_BYTES + 1)
"""Sorts after every expiry index entry."""


def make_expiry_entry(deadline_ms: int, name: bytes) -> bytes:
    """Return the expiry index entry for a storage key: the expiry time followed by the key."""
    return deadline_ms.to_bytes(DEADLINE_BYTES, "big") + unquoted(name)


def split_expiry_entry(entry: bytes) -> tuple[int, list[bytes]]:
    """Return an entry's expiry time and the storage keys that it may refer to.

    Keys of generation 0 are stored unescaped in an entry. Such a key that begins with the byte FF can't be
    told from a storage key of another generation, so both candidates are returned.
    """
    key = entry[DEADLINE_BYTES:]
    return _DEADLINE.unpack_from(entry)[0], [key] if key < FIRST_OTHER else [quoted(key), key]


class ExpiryBackend(Protocol):
    """The on-disk part of the expiry index."""

    def expiry_entries(self, start: bytes, count: int) -> list[bytes]:
        """Return up to `count` sorted entries from `start` on."""


class ExpiryIndex:
    """All expiry index entries: those on disk, overlaid with the changes that are not written yet."""

    def __init__(self, base: ExpiryBackend) -> None:
        self.restore(base)

    def restore(self, base: ExpiryBackend) -> None:
        """Reset the index to the content of a backend."""
        self._base = base
        self._near = SortedBytes()
        self._horizon = b""
        self._far: list[bytes] | None = None
        """A heap that includes every unwritten entry that sorts after the cached range (`_near`), so that
        `refill` need not search all changes each time. None until `refill` needs it."""
        self._ahead: list[bytes] | None = None
        """The same for `slice`, with the unwritten entries from `_ahead_start` on."""
        self._ahead_start = b""
        self._changes: dict[bytes, bool] = {}
        self._fresh: set[bytes] = set()
        """Added entries that are certainly in no earlier checkpoint. If such an entry is deleted again, as
        when a client releases a lock key, the next checkpoint needs no tombstone for it."""
        self._cleared = False
        """True if the index was cleared since the last checkpoint, so only `_changes` has valid entries."""
        self._frozen: deque[tuple[bool, dict[bytes, bool]]] = deque()
        """(`_cleared`, `_changes`) of each checkpoint that is not written yet, oldest first."""
        self.refill()

    # ------------------------------------------------------------------ changes

    def set(self, entry: bytes) -> None:
        """Add an entry, which may already exist."""
        if entry >= self._horizon:
            if self._far is not None:
                heappush(self._far, entry)
        elif self._near.add(entry):
            if entry not in self._changes:
                self._fresh.add(entry)
            self._shrink()
        if self._ahead is not None:
            heappush(self._ahead, entry)
        self._changes[entry] = True

    def drop(self, entry: bytes) -> None:
        """Delete an entry if it exists."""
        if entry in self._fresh:
            self._fresh.discard(entry)
            del self._changes[entry]
        else:
            self._changes[entry] = False
        if entry < self._horizon:
            self._near.discard(entry)

    def clear(self) -> None:
        """Delete all entries, including those on disk."""
        self._changes, self._fresh, self._cleared = {}, set(), True
        self._near, self._horizon, self._far = SortedBytes(), _END, None

    def _shrink(self) -> None:
        if self._near.count > NEAR_MAX:
            # Evict a quarter at once, so that each following insert doesn't trigger another eviction.
            self._horizon, self._far = self._near.cut(NEAR_MAX * 3 // 4), None
        while (
            self._near.size > NEAR_BYTES_MAX and (keep := self._near.count * 3 // 4) >= EXPIRED_PER_ENTRY_MAX
        ):
            self._horizon, self._far = self._near.cut(keep), None

    # ---------------------------------------------------------------------- due

    @property
    def next_ms(self) -> int | None:
        """The earliest expiry time; None if the index is empty.

        While the first entry is not in memory, this is only a lower bound.
        """
        if self._near.count:
            first = self._near.first
        elif self._horizon == _END:
            return None
        else:
            first = self._horizon.ljust(DEADLINE_BYTES, b"\0")
        deadline: int = _DEADLINE.unpack_from(first)[0]
        return deadline

    def unknown(self, now_ms: int, limit: int) -> bytes | None:
        """Return where a disk read must start to find up to `limit` entries that are due at `now_ms`.

        None if those entries are already in memory.
        """
        if self._near.count >= limit or self._horizon == _END or self._horizon >= _DEADLINE.pack(now_ms + 1):
            return None
        return self._horizon

    def due(self, now_ms: int, limit: int) -> list[bytes]:
        """Return up to `limit` entries that expire at or before `now_ms`, earliest first."""
        while self.unknown(now_ms, limit) is not None:
            self.refill()
        return self.known_due(now_ms, limit)

    def known_due(self, now_ms: int, limit: int) -> list[bytes]:
        """Return up to `limit` entries that are due at `now_ms`, from memory only."""
        return self._near.before(_DEADLINE.pack(now_ms + 1), limit)

    def all_due(self, now_ms: int) -> list[bytes] | None:
        """Return all entries that are due at `now_ms`; None if some may be only on disk."""
        limit = self._near.count + 1
        return self.known_due(now_ms, limit) if self.unknown(now_ms, limit) is None else None

    def refill(self) -> None:
        """Cache the earliest expiry entries that are not cached yet, from disk and unwritten changes."""
        start = self._horizon
        layers, hidden = self._layers()
        found = [] if hidden else self._base.expiry_entries(start, REFILL_ENTRIES)
        end = found[-1] + b"\0" if len(found) == REFILL_ENTRIES else _END
        far = self._far
        if far is None:
            far = self._far = _heap_of(layers, start)
        known: list[bytes] = []
        while far and far[0] < end:
            entry = heappop(far)
            if _exists(layers, entry, False):
                known.append(entry)
                if len(known) == REFILL_ENTRIES:
                    end = entry + b"\0"
        known += [entry for entry in found if entry < end and _exists(layers, entry, True)]
        for entry in sorted(known):
            self._near.add(entry)
        self._horizon = end
        self._shrink()

    def _layers(self) -> tuple[list[dict[bytes, bool]], bool]:
        """Return the unwritten changes, newest first, and whether a `clear` makes the disk obsolete."""
        layers: list[dict[bytes, bool]] = []
        for cleared, changes in [(self._cleared, self._changes), *reversed(self._frozen)]:
            layers.append(changes)
            if cleared:
                return layers, True
        return layers, False

    def slice(self, start: bytes, count: int) -> list[bytes]:
        """Return the first `count` entries from `start` on, whatever is cached or written."""
        layers, hidden = self._layers()
        ahead = self._ahead
        if ahead is None or start < self._ahead_start:
            ahead = self._ahead = _heap_of(layers, start)
        self._ahead_start = start
        known: list[bytes] = []
        while ahead and len(known) < count:
            entry = heappop(ahead)
            if entry >= start and (not known or entry != known[-1]) and _exists(layers, entry, False):
                known.append(entry)
        for entry in known:
            heappush(ahead, entry)
        while not hidden:
            found = self._base.expiry_entries(start, count)
            # The unwritten changes have decided about the entries that they name.
            known += [entry for entry in found if not any(entry in layer for layer in layers)]
            known.sort()
            if len(found) < count or (len(known) >= count and known[count - 1] <= found[-1]):
                break
            start = found[-1] + b"\0"
        return known[:count]

    def __iter__(self) -> Iterator[bytes]:
        """Yield all entries in order. The index must not change during the iteration."""
        layers, hidden = self._layers()
        overlay = {entry: present for layer in reversed(layers) for entry, present in layer.items()}
        start = b""
        while not hidden:
            found = self._base.expiry_entries(start, REFILL_ENTRIES)
            end = found[-1] + b"\0" if len(found) == REFILL_ENTRIES else _END
            known = {entry for entry in found if overlay.get(entry, True)}
            known.update(entry for entry, present in overlay.items() if present and start <= entry < end)
            yield from sorted(known)
            if end == _END:
                return
            start = end
        yield from sorted(entry for entry, present in overlay.items() if present)

    # --------------------------------------------------------------------- checkpoints

    def freeze(self) -> dict[bytes, bool]:
        """Return the changes since the last checkpoint, for a new checkpoint, and start collecting anew."""
        changes = self._changes
        self._frozen.append((self._cleared, changes))
        self._changes, self._fresh, self._cleared = {}, set(), False
        return changes

    def written(self) -> None:
        """Record that the oldest unwritten checkpoint is now on disk."""
        self._frozen.popleft()
        self._far = self._ahead = None


def _heap_of(layers: list[dict[bytes, bool]], start: bytes) -> list[bytes]:
    """Return a heap of the entries from `start` on that any of the `layers` has added."""
    heap = [entry for layer in layers for entry, present in layer.items() if present and entry >= start]
    heapify(heap)
    return heap


def _exists(layers: list[dict[bytes, bool]], entry: bytes, on_disk: bool) -> bool:
    """Tell whether an entry exists after the changes in `layers`, of which the first is the newest."""
    for layer in layers:
        present = layer.get(entry)
        if present is not None:
            return present
    return on_disk
