"""The vectors of a field as one search sees them, in blocks of consecutive serial numbers.

A serial number always stands for the same vector, so a block is never wrong. The index says which serial
numbers count in the state that a search reads, and what a block lacks of them is read from there (rule X3).
"""

from __future__ import annotations

from typing import Final

import numpy as np

from balsadb.kv.search.index import Index
from balsadb.kv.search.layout import NUMBER_BYTES
from balsadb.kv.search.vector_format import VectorFormat
from balsadb.kv.search.vectors.distances import Array, codes_of, decoded, element_type, squares_of
from balsadb.kv.search.vectors.table import Block, Table
from balsadb.kv.state.keyspace import Keyspace

_READ_UNITS: Final = 4
"""The work of reading one vector from the index, beyond the lookup."""
_ANNOUNCED_UNITS: Final = 32
"""Counted in advance for each vector to be read, so that a search that needs many moves to a read view."""
_READ_ELEMENTS: Final = 32 * 1024
"""About this many numbers are decoded at a time."""
_PLACE_BYTES: Final = 9


def _table_of(space: Keyspace, index: Index, field: int) -> Table:
    """Return a field's table, and free those of flushed databases. A view can't judge what is newer."""
    tables: dict[tuple[int, int, int], Table] = space.state.search_cache.vectors
    generations = space.databases.generations
    for name in [name for name in tables if name[0] not in generations]:
        if not space.state.is_view or name[0] < max(generations):
            tables.pop(name).close()
    name = space.generation, index.id, field
    table = tables[name] = tables.pop(name) if name in tables else Table()
    return table


class Blocks:
    """The blocks of a field as one search sees them. A *place* counts through the vectors of all of them."""

    def __init__(self, space: Keyspace, index: Index, field: int, format: VectorFormat) -> None:
        self._index, self._field, self._format = index, field, format
        self._meter = space.meter
        self._cache = space.state.search_cache
        self._budget = space.state.budget
        self._vector_bytes = format.dimensions * np.dtype(element_type(format)).itemsize
        self.table = _table_of(space, index, field)
        bitmaps, known = dict(index.blocks(field)), self.table.blocks
        last = max(bitmaps, default=0)
        for number in known.keys() - bitmaps.keys():
            if not space.state.is_view or number < last:
                self.table.remove(number)
        lacking = [
            bits & ~known[number].held if number in known else bits for number, bits in bitmaps.items()
        ]
        self._meter.add(_ANNOUNCED_UNITS * sum(bits.bit_count() for bits in lacking))
        self.all = self._load(bitmaps)
        self._starts = np.cumsum([0, *[len(block.serials) for block in self.all]])
        self._meter.reserve(_PLACE_BYTES * int(self._starts[-1]))
        self.numbers = joined([block.numbers for block in self.all])
        """The document number at each place."""
        self.alive = np.ones(len(self.numbers), bool)
        """Whether the vector at each place is in the index."""
        for start, block, bits in zip(self._starts, self.all, bitmaps.values(), strict=False):
            if bits != block.held:
                self._meter.add(8)
                self.alive[start : start + len(block.serials)] = self._among(block, bits)
        self.end_serial = (last + 1) * format.block_slots

    def _slots(self, bits: int) -> Array:
        data = np.frombuffer(bits.to_bytes(self._format.block_slots // 8 + 1, "little"), np.uint8)
        return np.unpackbits(data, bitorder="little").view(bool)

    def _among(self, block: Block, bits: int) -> Array:
        found: Array = self._slots(bits)[block.serials % self._format.block_slots]
        return found

    def _load(self, bitmaps: dict[int, int]) -> list[Block]:
        """Return the blocks. Those that another search is reading come last, so searches divide the work."""
        found: dict[int, Block] = {}
        loading = self.table.loading
        for number, bits in bitmaps.items():
            if number not in loading:
                loading.add(number)
                try:
                    found[number] = self._block(number, bits)
                finally:
                    loading.remove(number)
        return [found.get(number) or self._block(number, bits) for number, bits in bitmaps.items()]

    def _block(self, number: int, bits: int) -> Block:
        self._meter.add(2)
        old = self.table.blocks.get(number)
        if old is not None and _serves(old, bits):
            return old
        lacking = bits if old is None else bits & ~old.held
        serials = np.flatnonzero(self._slots(lacking)) + number * self._format.block_slots
        self._meter.reserve(len(serials) * self._vector_bytes)
        numbers, vectors = self._read(serials)
        block = Block(number, bits, serials, numbers, squares_of(vectors))
        block.vectors = vectors
        if old is not None:
            self._meter.reserve(bits.bit_count() * self._vector_bytes)
        current = self.table.blocks.get(number)  # other searches may have run meanwhile
        if current is not None and _serves(current, bits):
            return current
        if old is not None:
            block = self._merged(old, self._among(old, bits), block, vectors)
        added = _vector_bytes(block) - _vector_bytes(current)
        self.table.put(block)
        self.trim(added)
        return block

    def trim(self, added: int = 0) -> None:
        """Keep the cache within its limit. If the process has no room, free as many bytes as were `added`."""
        excess = self._cache.vector_bytes - self._cache.bytes_max
        self._cache.shrink(max(excess, added) if added > 0 and self._budget.room() < 0 else excess)

    def keep(self, block: Block, vectors: Array) -> None:
        """Put a block's vectors back into the cache, if they fit."""
        if self.table.has(block) and block.vectors is None:
            block.vectors = vectors
            self.trim(vectors.nbytes)

    def _merged(self, old: Block, kept: Array, new: Block, vectors: Array) -> Block:
        pairs = (old.serials, new.serials), (old.numbers, new.numbers), (old.squares, new.squares)
        block = Block(new.number, new.held, *[joined([former[kept], added]) for former, added in pairs])
        if old.vectors is not None:
            block.vectors = joined([old.vectors if kept.all() else old.vectors[kept], vectors])
        if old.codes is not None:
            calibration, codes = old.codes
            added = codes_of(self._format.metric, vectors, calibration.centre)
            block.codes = calibration, np.concatenate([codes[:, kept], added], axis=1)
        return block

    def _read(self, serials: Array) -> tuple[Array, Array]:
        """Return the document numbers and vectors from the index. One that is gone reads as zeros."""
        format = self._format
        gone = bytes(NUMBER_BYTES + format.size)
        numbers = np.empty(len(serials), np.int64)
        vectors: Array = np.empty((len(serials), format.dimensions), element_type(format))
        step = min(256, max(1, _READ_ELEMENTS // format.dimensions))
        for start in range(0, len(serials), step):
            records = []
            for serial in serials[start : start + step].tolist():
                self._meter.add(_READ_UNITS + format.size // 1_024)
                records.append(self._index.vector(self._field, serial) or gone)
            rows = slice(start, start + step)
            numbers[rows] = np.frombuffer(b"".join([one[:NUMBER_BYTES] for one in records]), ">i8")
            vectors[rows] = decoded(format, b"".join([memoryview(one)[NUMBER_BYTES:] for one in records]))
        return numbers, vectors

    def _fetch(self, block: Block, serials: Array) -> tuple[Array, bool]:
        """Return some of a block's vectors, and whether none is gone. Its successor may have most of them."""
        current = self.table.blocks.get(block.number)
        if current is None or current.vectors is None:
            numbers, vectors = self._read(serials)
            return vectors, bool(numbers.all())
        slots = self._format.block_slots
        rows_by_slot = np.full(slots, -1)
        rows_by_slot[current.serials % slots] = np.arange(len(current.serials))
        rows = rows_by_slot[serials % slots]
        vectors = current.vectors[rows]
        numbers, vectors[rows < 0] = self._read(serials[rows < 0])
        return vectors, bool(numbers.all())

    def vectors_of(self, block: Block) -> tuple[Array, bool]:
        """Return a copy of a block's vectors, and whether it may be kept: none is gone in this state."""
        self._meter.reserve(len(block.serials) * self._vector_bytes)
        return self._fetch(block, block.serials)

    def vectors_at(self, places: Array) -> Array:
        """Return the vectors at some places, which are in order and alive."""
        cuts, found = np.searchsorted(places, self._starts).tolist(), []
        for at, block in enumerate(self.all):
            if cuts[at] < cuts[at + 1]:
                rows, vectors = places[cuts[at] : cuts[at + 1]] - self._starts[at], block.vectors
                found.append(self._fetch(block, block.serials[rows])[0] if vectors is None else vectors[rows])
        return joined(found)


def _serves(block: Block, bits: int) -> bool:
    """Tell whether a block has the vectors with these bits, and not too many others."""
    is_dense = block.vectors is not None and 2 * bits.bit_count() >= len(block.serials)
    return bits == block.held or (is_dense and not bits & ~block.held)


def _vector_bytes(block: Block | None) -> int:
    return 0 if block is None or block.vectors is None else block.vectors.nbytes


def joined(arrays: list[Array]) -> Array:
    """Return arrays as one."""
    return np.concatenate(arrays) if arrays else np.zeros(0, np.int64)
