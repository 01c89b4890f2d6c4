"""Lends the record cache memory that the node does not need otherwise, unless `cache-bytes` is set."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.state.memory_budget import MemoryBudget
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.read_cache import READ_GROUP_BYTES

CACHE_SHARE: Final = 4
CACHE_BYTES_MAX: Final = 1024 * 1024 * 1024
"""With the loan, all caches take one part in `CACHE_SHARE` of the node's memory, but no more than this."""
PROCESS_SHARE: Final = 2
"""The loan ends where the process holds one part in this many. The rest is the time to take it back in."""
SHORT_SHARE: Final = 13 / 16
"""Above this share, the fixed parts of the record and block caches are emptied too. That makes up for what a
loan leaves behind in the allocator and in hash tables."""
TRIM_SECONDS: Final = 0.01
"""The most that a tick spends on evicting."""
GIVEN_BACK_BYTES: Final = 16 * 1024 * 1024
"""Evicted memory is returned to the operating system in amounts of this size."""


class CacheLoan:
    """Sets the size of the record cache at each tick, also while a command is suspended and grows."""

    def __init__(
        self,
        store: CachedStore,
        budget: MemoryBudget,
        fixed_bytes: int,
        memory_bytes: Callable[[], int],
        seconds: Callable[[], float],
    ) -> None:
        """`fixed_bytes` is the size of all caches without a loan, and `memory_bytes` that of the node."""
        self.keep_blocks: Callable[[bool], object] = bool
        """Called with False to empty RocksDB's block cache, and with True to restore its size."""
        self._store = store
        self._budget = budget
        self._fixed_bytes = fixed_bytes
        self._memory_bytes = memory_bytes
        self._seconds = seconds
        self._least = store.cache.bytes_max
        self._is_short = False
        self._is_recalled = False
        """True from a cut of the loan until the cache fits. Otherwise the cache trims itself, more gently."""
        self._evicted = 0

    def tick(self) -> None:
        """Lend as much as there is room for, and evict what exceeds that."""
        cache, memory = self._store.cache, self._memory_bytes()
        most = self._least + max(0, min(memory // CACHE_SHARE, CACHE_BYTES_MAX) - self._fixed_bytes)
        held = cache.cached_bytes
        used = self._budget.measure() if most > self._least else 0
        size = max(self._least, min(most, held + memory // PROCESS_SHARE - used))
        if self._is_short != (used > SHORT_SHARE * memory):
            self._is_short = not self._is_short
            self.keep_blocks(not self._is_short)
        if self._is_short:
            size = READ_GROUP_BYTES
        self._is_recalled = held > size and (self._is_recalled or size < cache.bytes_max)
        cache.bytes_max = size
        if self._is_recalled:
            self._evict()

    def _evict(self) -> None:
        cache = self._store.cache
        held, until = cache.cached_bytes, self._seconds() + TRIM_SECONDS
        while cache.trim() and self._seconds() < until:
            pass
        self._evicted += held - cache.cached_bytes
        if self._evicted >= GIVEN_BACK_BYTES:
            self._evicted = 0
            self._budget.give_back()
