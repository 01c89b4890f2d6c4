"""The number of keys in the store.

A write needs no disk read, but the key count depends on whether the key existed. The `ExistenceFilter` knows
most of the uncached keys that exist. Any other write of an uncached key is *blind*: it counts as a new key,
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
"""How many written keys are looked up on disk in one step to see if they were new, at up to 20 us each."""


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

    def exact(self) -> int:
        """Return the number of keys. Reads the disk if some written keys may or may not be new."""
        buffer = self._buffer
        for checkpoint in buffer.checkpoints:
            while self.count(checkpoint):
                pass
        if buffer.blind:
            self.estimate -= self._base.count_present(sorted(buffer.blind))
            buffer.blind.clear()
        return self.estimate

    def count(self, checkpoint: Checkpoint) -> bool:
        """Look up some keys of `checkpoint.blind` on disk to see if they were new; tell whether any are left.

        This must be finished for all earlier checkpoints, and no part of this checkpoint may be on disk yet.
        """
        some = self.uncounted(checkpoint)
        if some:
            self.counted(checkpoint, some, self._base.count_present(some))
        return bool(checkpoint.blind)

    def uncounted(self, checkpoint: Checkpoint) -> list[bytes]:
        """Return some keys that were written without a disk read, to be looked up and passed to `counted`."""
        return sorted(islice(checkpoint.blind, COUNTED_KEYS))

    def counted(self, checkpoint: Checkpoint, keys: Sequence[bytes], present: int) -> None:
        """Correct the key counts after `present` of the `keys` from `uncounted` were found on disk."""
        if keys[0] not in checkpoint.blind:
            return  # `exact` already corrected the count for these keys during the worker thread's lookup
        checkpoint.blind.difference_update(keys)
        later = False
        for other in self._buffer.checkpoints:
            if later and other.cleared:
                return  # a later FLUSHALL deleted `keys`, so newer key counts need no correction
            later = later or other is checkpoint
            if later:
                left = other.metadata.keys - present
                other.metadata = msgspec.structs.replace(other.metadata, keys=left)
        if not self._buffer.cleared:
            self.estimate -= present
