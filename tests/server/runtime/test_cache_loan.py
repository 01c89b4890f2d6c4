"""The default record cache takes its part of the memory budget, and gives way when the process grows."""

from __future__ import annotations

from itertools import count

import pytest

from balsadb.kv.state.memory_budget import MemoryBudget
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.server.runtime.cache_loan import TRIM_SECONDS, CacheLoan

MIB = 1 << 20
VALUE = bytes(20_000)


class Process:
    """Its memory is the record cache and `other_mib`."""

    def __init__(self, mib: int, seconds=float) -> None:
        self.mib, self.other_mib, self.given_back = mib, 200, []
        store = CachedStore(MemoryBackend(), 1, 64 * MIB)
        self.cache = store.cache
        budget = MemoryBudget()
        budget.measure = lambda: self.other_mib * MIB + self.cache.cached_bytes
        budget.give_back = lambda: self.given_back.append(self.cached_mib)
        loan = CacheLoan(store, budget, 256 * MIB, lambda: self.mib * MIB, seconds)
        self.blocks_kept = []
        self.tick, loan.keep_blocks = loan.tick, self.blocks_kept.append
        self._keys = count()

    @property
    def cached_mib(self) -> int:
        return round(self.cache.cached_bytes / MIB)

    def read(self, mib: int) -> None:
        for _ in range(mib):
            self.tick()
            for _ in range(MIB // len(VALUE)):
                self.cache.add(b"%d" % next(self._keys), (VALUE, 1, 0))


@pytest.mark.parametrize(
    ("budget", "records"), [(256, 64), (1024, 64), (2048, 320), (4096, 832), (65536, 832)]
)
def test_the_records_get_what_a_quarter_of_the_budget_leaves(budget, records):
    process = Process(budget)
    process.read(900)
    assert process.cached_mib == records
    assert not process.given_back


def test_the_cache_gives_way_at_half_of_the_budget_and_grows_again():
    process = Process(2048)
    process.read(400)
    for other, records in (800, 224), (1400, 64), (1900, 0):
        process.other_mib = other
        process.tick()
        assert process.cached_mib == process.given_back[-1] == records
        process.read(100)
        assert process.cached_mib == records
    assert process.blocks_kept == [False]
    process.other_mib = 200
    process.read(400)
    assert (process.cached_mib, process.blocks_kept) == (320, [False, True])


def test_a_lower_budget_is_followed_in_short_steps():
    clock = count()
    process = Process(2048, lambda: next(clock) * TRIM_SECONDS)
    process.read(400)
    process.mib = 1024
    process.tick()
    assert 300 < process.cache.cached_bytes / MIB < 320
    for _ in range(10_000):
        process.tick()
    assert process.cached_mib == 64
