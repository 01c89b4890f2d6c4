"""The number of keys in the store.

A write needs no disk read, but the key count depends on whether the key existed. For most uncached keys that
did, the `ExistenceFilter` knows it. Any other write of an uncached key is *blind*: it counts as a new key,
and the count is corrected by a disk lookup before its checkpoint is written.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Final

import msgspec

from balsadb.kv.store.checkpoint import Backend, Checkpoint
from balsadb.kv.store.write_buffer import WriteBuffer

COUNTED_KEYS: Final = 128
"""Blind writes that are looked up on disk in one step, at up to 20 us each."""


class KeyCount:
    """Keeps the store's key count, and corrects it and those of the checkpoints for blind writes."""

    def __init__(self, buffer: WriteBuffer, base: Backend, keys: int) -> None:
        self._buffer = buffer
        self.reset(base, keys)

    def reset(self, base: Backend, keys: int) -> None:
        """Start from a backend that holds `keys` keys."""
        self._base = base
        self.estimate = keys
        """Number of keys, where every blind write that has not been checked counts as a new key."""

    def exact(self) -> int:
        """Return the number of keys. Reads the disk if there are unchecked blind writes."""
        buffer = self._buffer
        for checkpoint in buffer.checkpoints:
            while self.count(checkpoint):
                pass
        if buffer.blind:
            self.estimate -= self._base.count_present(sorted(buffer.blind))
            buffer.blind.clear()
        return self.estimate

    def count(self, checkpoint: Checkpoint) -> bool:
        """Check some of a checkpoint's blind writes on disk; tell whether any are left.

        All earlier checkpoints must be counted, and nothing of this one may be on disk yet.
        """
        some = self.uncounted(checkpoint)
        if some:
            self.counted(checkpoint, some, self._base.count_present(some))
        return bool(checkpoint.blind)

    def uncounted(self, checkpoint: Checkpoint) -> list[bytes]:
        """Return some of a checkpoint's unchecked blind writes, to be looked up and passed to `counted`."""
        return sorted(islice(checkpoint.blind, COUNTED_KEYS))

    def counted(self, checkpoint: Checkpoint, keys: Sequence[bytes], present: int) -> None:
        """Correct the counts, given that `present` of the keys from `uncounted` were found on disk."""
        if keys[0] not in checkpoint.blind:
            return  # `exact` has checked them while a worker thread was looking them up
        checkpoint.blind.difference_update(keys)
        later = False
        for other in self._buffer.checkpoints:
            if later and other.cleared:
                return  # counts after a FLUSHALL start from zero and don't include these keys
            later = later or other is checkpoint
            if later:
                left = other.metadata.keys - present
                other.metadata = msgspec.structs.replace(other.metadata, keys=left)
        if not self._buffer.cleared:
            self.estimate -= present
