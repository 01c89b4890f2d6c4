"""Makes a simulated server's cache grow and give way at random ticks, also during a suspended command."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final

from balsadb.kv.state.memory_budget import MemoryBudget
from balsadb.kv.store.cached_store import CachedStore
from balsadb.server.runtime.cache_loan import CacheLoan

LENDING: Final = 0.3
"""Probability that a process lends memory to its cache."""
SHORT: Final = 0.05
"""Probability that memory is short at a tick."""
MEMORY_BYTES: Final = 8_000_000


def draw_loan(store: CachedStore, rng: random.Random) -> Callable[[], None] | None:
    """Return what a process calls at each tick, if anything."""
    if rng.random() >= LENDING:
        return None
    budget = MemoryBudget()
    budget.measure = lambda: MEMORY_BYTES if rng.random() < SHORT else 0
    return CacheLoan(store, budget, 0, lambda: MEMORY_BYTES, float).tick
