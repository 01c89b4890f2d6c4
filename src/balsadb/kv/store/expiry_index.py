"""When keys are due: an ordered index on disk, of which memory holds the beginning.

An entry of the index is a *hint*: a deadline, 8 bytes big endian, and a key behind it, so that hints sort by
deadline. Hints only say where to look. A command that knows a key's former record takes back its hint; one
that overwrites blindly leaves it, and it is dropped when it is due and the record says otherwise (rule C1).
One that puts a deadline off leaves it, too: when it is due, it moves to the record's deadline.
Which hints there are depends on the log alone, so all replicas remove the same keys at the same entries.

    near      the smallest hints, sorted, at most NEAR_MAX          -> due -> looked at and dropped
    changes   hints set and dropped since the newest checkpoint     -> freeze -> a checkpoint
    frozen    those of checkpoints that are not written yet
    base      all hints as of the newest written checkpoint, on disk

All hints below the *horizon* are in `near`; those from there on are read from the base when the time comes.
So a million keys that expire take no more memory than a few thousand.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Iterator
from typing import Final, Protocol

from balsadb.kv.protocol.limits import EXPIRED_PER_ENTRY_MAX
from balsadb.kv.store.key_encoding import FIRST_OTHER, quoted, unquoted
from balsadb.kv.store.sorted_bytes import SortedBytes

NEAR_MAX: Final = 16_384
"""Hints in memory besides those that changed lately. Of more, the latest quarter is read from the disk again;
what is left must be more than an entry removes."""
NEAR_BYTES_MAX: Final = 8 * 1024 * 1024
"""The same for their bytes, since each holds a key. As many as an entry removes stay in any case."""
REFILL_HINTS: Final = 512
"""Hints that are read from the disk at a time: about a millisecond."""
DEADLINE_MAX: Final = 2**63 - 1
"""No deadline is later."""

_DEADLINE: Final = struct.Struct(">Q")
DEADLINE_BYTES: Final = _DEADLINE.size
_END: Final = b"\xff" * (DEADLINE_BYTES + 1)
"""Behind every hint."""


def make_hint(deadline_ms: int, name: bytes) -> bytes:
    """Return the hint of a record."""
    return deadline_ms.to_bytes(DEADLINE_BYTES, "big") + unquoted(name)


def split_hint(hint: bytes) -> tuple[int, list[bytes]]:
    """Return deadline and name of a hint.

    Keys of database 0 stand there as they are, so one that looks like a name of another database may be
    meant, too: then there are two names.
    """
    key = hint[DEADLINE_BYTES:]
    return _DEADLINE.unpack_from(hint)[0], [key] if key < FIRST_OTHER else [quoted(key), key]


class ExpiryBackend(Protocol):
    """Where written hints are."""

    def hints(self, start: bytes, count: int) -> list[bytes]:
        """Return up to `count` hints from `start` on, in their order."""


class ExpiryIndex:
    """All hints, with what changed since the newest written checkpoint in memory."""

    def __init__(self, base: ExpiryBackend) -> None:
        self.restore(base)

    def restore(self, base: ExpiryBackend) -> None:
        """Begin anew on another base."""
        self._base = base
        self._near = SortedBytes()
        self._horizon = b""
        self._changes: dict[bytes, bool] = {}
        self._fresh: set[bytes] = set()
        """Those of them that the newest checkpoint certainly does not have. If they are dropped again, as by
        a lock that is released, the next one need not hear of them."""
        self._cleared = False
        """True when all hints before `_changes` were cleared away."""
        self._frozen: deque[tuple[bool, dict[bytes, bool]]] = deque()
        """The same two of each checkpoint that is not written, oldest first."""
        self.refill()

    # ------------------------------------------------------------------ changes

    def set(self, hint: bytes) -> None:
        """Add a hint, present or not."""
        if hint < self._horizon and self._near.add(hint):
            if hint not in self._changes:
                self._fresh.add(hint)
            self._shrink()
        self._changes[hint] = True

    def drop(self, hint: bytes) -> None:
        """Take a hint away, present or not."""
        if hint in self._fresh:
            self._fresh.discard(hint)
            del self._changes[hint]
        else:
            self._changes[hint] = False
        if hint < self._horizon:
            self._near.discard(hint)

    def clear(self) -> None:
        """Take all hints away, those in the base among them."""
        self._changes, self._fresh, self._cleared = {}, set(), True
        self._near, self._horizon = SortedBytes(), _END

    def _shrink(self) -> None:
        if self._near.count > NEAR_MAX:
            # By a quarter, so that the next hints don't each push out another one.
            self._horizon = self._near.cut(NEAR_MAX * 3 // 4)
        while (
            self._near.size > NEAR_BYTES_MAX and (keep := self._near.count * 3 // 4) >= EXPIRED_PER_ENTRY_MAX
        ):
            self._horizon = self._near.cut(keep)

    # ---------------------------------------------------------------------- due

    @property
    def next_ms(self) -> int | None:
        """The smallest deadline, or an earlier moment while that is not known; None when there is none."""
        if self._near.count:
            first = self._near.first
        elif self._horizon == _END:
            return None
        else:
            first = self._horizon.ljust(DEADLINE_BYTES, b"\0")
        deadline: int = _DEADLINE.unpack_from(first)[0]
        return deadline

    def unknown(self, now_ms: int, limit: int) -> bytes | None:
        """Return from where on the base must be read to know `limit` due hints; None: they are known."""
        if self._near.count >= limit or self._horizon == _END or self._horizon >= _DEADLINE.pack(now_ms + 1):
            return None
        return self._horizon

    def due(self, now_ms: int, limit: int) -> list[bytes]:
        """Return up to `limit` of the hints whose deadline is not after `now_ms`, the earliest first."""
        while self.unknown(now_ms, limit) is not None:
            self.refill()
        return self.known_due(now_ms, limit)

    def known_due(self, now_ms: int, limit: int) -> list[bytes]:
        """Return those of `due` that are in memory."""
        return self._near.before(_DEADLINE.pack(now_ms + 1), limit)

    def refill(self) -> None:
        """Read the next hints from the base."""
        start, overlay, hidden = self._horizon, *self._overlay()
        found = [] if hidden else self._base.hints(start, REFILL_HINTS)
        end = found[-1] + b"\0" if len(found) == REFILL_HINTS else _END
        known = {hint for hint in found if overlay.get(hint, True)}
        known.update(hint for hint, present in overlay.items() if present and start <= hint < end)
        for hint in sorted(known):
            self._near.add(hint)
        self._horizon = end
        self._shrink()

    def _overlay(self) -> tuple[dict[bytes, bool], bool]:
        """Return what is not in the base yet, and whether everything in the base is cleared away."""
        overlay: dict[bytes, bool] = {}
        hidden = False
        for cleared, changes in [*self._frozen, (self._cleared, self._changes)]:
            if cleared:
                overlay.clear()
                hidden = True
            overlay.update(changes)
        return overlay, hidden

    def __iter__(self) -> Iterator[bytes]:
        """Yield all hints in their order. Nothing may change meanwhile."""
        overlay, hidden = self._overlay()
        start = b""
        while not hidden:
            found = self._base.hints(start, REFILL_HINTS)
            end = found[-1] + b"\0" if len(found) == REFILL_HINTS else _END
            known = {hint for hint in found if overlay.get(hint, True)}
            known.update(hint for hint, present in overlay.items() if present and start <= hint < end)
            yield from sorted(known)
            if end == _END:
                return
            start = end
        yield from sorted(hint for hint, present in overlay.items() if present)

    # --------------------------------------------------------------------- checkpoints

    def freeze(self) -> dict[bytes, bool]:
        """Take the changes since the newest checkpoint for a new one."""
        changes = self._changes
        self._frozen.append((self._cleared, changes))
        self._changes, self._fresh, self._cleared = {}, set(), False
        return changes

    def written(self) -> None:
        """Note that the base has the oldest checkpoint."""
        self._frozen.popleft()
