"""The number of keys in the store.

A write needs no disk read, but the key count depends on whether the key existed. The `ExistenceFilter` knows
most of the uncached keys that exist. Any other write of an uncached key is *blind*: it counts as a new key,
and the count is corrected by a disk lookup before its checkpoint is written. The same lookup finds
the TTLs that blind writes have ended, and the keys whose large values they may have replaced.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Final

import msgspec

from balsadb.kv.store.checkpoint import Backend, Checkpoint
from balsadb.kv.store.metadata import StateMetadata
from balsadb.kv.store.write_buffer import WriteBuffer

COUNTED_KEYS: Final = 128
"""How many written keys are looked up on disk in one step to see if they were new, at up to 20 us each."""


def _tally(keys: Sequence[bytes], deadlines: Sequence[int | None], unchecked: set[bytes]) -> tuple[int, int]:
    """Return how many of the keys were on disk, and how many of the `unchecked` ones had a TTL there."""
    ttls = sum([1 for key, ms in zip(keys, deadlines, strict=True) if ms and key in unchecked])
    return len(keys) - deadlines.count(None), ttls


def _present(keys: Sequence[bytes], deadlines: Sequence[int | None]) -> list[bytes]:
    return [key for key, ms in zip(keys, deadlines, strict=True) if ms is not None]


def _corrected(metadata: StateMetadata, present: int, ttls: int) -> StateMetadata:
    usage = metadata.usage
    if ttls and usage is not None:
        # Only generation 0 is written blindly.
        rows = zip(usage[1], metadata.databases, strict=True)
        usage = usage[0], tuple([count if row[0] else count - ttls for count, row in rows]), usage[2]
    return msgspec.structs.replace(metadata, keys=metadata.keys - present, usage=usage)


class KeyCount:
    """The store's key count. A key written without a disk read counts as new until a lookup corrects the
    count, both here and in the unwritten checkpoints."""

    def __init__(self, buffer: WriteBuffer, base: Backend, keys: int) -> None:
        self._buffer = buffer
        self.reset(base, keys)

    def reset(self, base: Backend, keys: int) -> None:
        """Start from a backend that holds `keys` keys."""
        self._base = base
        self.estimate = keys
        """Number of keys, counting each key written without a disk read as new until it is checked."""
        self.ended_ttls = 0
        """TTLs that blind writes were found to have ended, and that `Databases.volatile` still includes."""

    def exact(self) -> int:
        """Return the number of keys. Reads the disk if some written keys may or may not be new."""
        buffer = self._buffer
        for checkpoint in buffer.checkpoints:
            while self.count(checkpoint):
                pass
        if buffer.blind:
            keys = sorted(buffer.blind)
            deadlines = self._base.get_deadlines(keys)
            buffer.large.replaced.update(_present(keys, deadlines))
            self._correct(*_tally(keys, deadlines, buffer.unchecked_ttls))
            buffer.blind.clear()
        return self.estimate

    def _correct(self, present: int, ttls: int) -> None:
        self.estimate -= present
        self.ended_ttls += ttls

    def count(self, checkpoint: Checkpoint) -> bool:
        """Look up some keys of `checkpoint.blind` on disk to see if they were new; tell whether any are left.

        This must be finished for all earlier checkpoints, and no part of this checkpoint may be on disk yet.
        """
        some = self.uncounted(checkpoint)
        if some:
            self.counted(checkpoint, some, self._base.get_deadlines(some))
        return bool(checkpoint.blind)

    def uncounted(self, checkpoint: Checkpoint) -> list[bytes]:
        """Return some keys that were written without a disk read, to be looked up and passed to `counted`."""
        return sorted(islice(checkpoint.blind, COUNTED_KEYS))

    def counted(self, checkpoint: Checkpoint, keys: Sequence[bytes], deadlines: Sequence[int | None]) -> None:
        """Correct the counts, given `Backend.get_deadlines` of the `keys` from `uncounted`."""
        if keys[0] not in checkpoint.blind:
            return  # `exact` already corrected the count for these keys during the worker thread's lookup
        checkpoint.blind.difference_update(keys)
        checkpoint.large.replaced.update(_present(keys, deadlines))
        present, ttls = _tally(keys, deadlines, checkpoint.unchecked_ttls)
        later = False
        for other in self._buffer.checkpoints:
            if later and other.cleared:
                return  # a later FLUSHALL deleted `keys`, so newer key counts need no correction
            later = later or other is checkpoint
            if later:
                other.metadata = _corrected(other.metadata, present, ttls)
        if not self._buffer.cleared:
            self._correct(present, ttls)
