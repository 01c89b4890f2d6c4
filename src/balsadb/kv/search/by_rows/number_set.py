"""Sets of document numbers as blocks of bits, which are small and can be combined in steps."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import sort

BLOCK_NUMBERS: Final = 1_024
_BLOCK_BYTES: Final = 256


class NumberSet:
    """Iterates in ascending order."""

    def __init__(self, meter: WorkMeter) -> None:
        self._meter = meter
        self._blocks: dict[int, int] = {}
        self.count = 0

    def _add(self, block: int, bits: int) -> None:
        if not (known := self._blocks.get(block, 0)):
            self._meter.reserve(_BLOCK_BYTES)
        self._blocks[block] = known | bits
        self.count += (bits & ~known).bit_count()

    def extend(self, numbers: Iterable[int]) -> None:
        """Add some numbers. The caller counts the work."""
        for number in numbers:
            self._add(number // BLOCK_NUMBERS, 1 << number % BLOCK_NUMBERS)

    def unite(self, other: NumberSet) -> None:
        """Add the numbers of another set."""
        for block, bits in other._blocks.items():
            self._meter.add(1)
            self._add(block, bits)

    def __and__(self, other: NumberSet) -> NumberSet:
        """Return the intersection."""
        both = NumberSet(self._meter)
        for block, bits in self._blocks.items():
            self._meter.add(1)
            both._add(block, bits & other._blocks.get(block, 0))
        return both

    def __iter__(self) -> Iterator[int]:
        """Yield the numbers."""
        for block in sort(self._meter, list(self._blocks)):
            bits = self._blocks[block]
            while bits:
                yield block * BLOCK_NUMBERS + (bits & -bits).bit_length() - 1
                bits &= bits - 1
