"""The vectors of a field in a node's memory, in blocks of consecutive serial numbers.

A serial number always stands for the same vector, so a block is never wrong. The index says which serial
numbers count in the state that a search reads, and what a block lacks of them is read from there (rule X3).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import numpy as np

from balsadb.kv.search.index import NUMBER_BYTES, Index
from balsadb.kv.search.vector_format import VectorFormat
from balsadb.kv.search.vectors.distances import Array, codes_of, decoded, squares_of
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.search_cache import SearchCache

if TYPE_CHECKING:
    from balsadb.kv.search.vectors.calibration import Calibration

_READ_UNITS: Final = 4
"""The work of reading one vector from the index, beyond the lookup."""
_ANNOUNCED_UNITS: Final = 32
"""Counted in advance for each vector to be read, so that a search that needs many moves to a read view."""


class Block:
    """Some vectors. Which ones never changes, so a worker thread may use a block."""

    __slots__ = ("codes", "held", "numbers", "serials", "squares", "vectors")

    def __init__(self, held: int, serials: Array, numbers: Array, squares: Array) -> None:
        self.held = held
        """A bit for each serial number, as in `Index.blocks`."""
        self.serials, self.numbers, self.squares = serials, numbers, squares
        """For each vector: its serial number, its document's number, and its dot product with itself."""
        self.vectors: Array | None = None
        """None if there is no memory for them."""
        self.codes: tuple[Calibration, Array] | None = None

    @property
    def size(self) -> int:
        """The bytes in memory."""
        arrays = self.serials, self.numbers, self.squares, self.vectors, self.codes and self.codes[1]
        return sum(array.nbytes for array in arrays if array is not None)


class Table:
    """What a node has derived from the vectors of one field."""

    def __init__(self) -> None:
        self.blocks: dict[int, Block] = {}
        self.calibration: Calibration | None = None

    @property
    def size(self) -> int:
        """The bytes in memory."""
        return sum([block.size for block in self.blocks.values()])

    def drop_vectors(self, size: int) -> int:
        """Free about `size` bytes of vectors, and return how many."""
        freed = 0
        for block in reversed(self.blocks.values()):
            if freed >= size:
                break
            if block.vectors is not None:
                freed += block.vectors.nbytes
                block.vectors = None
        return freed

    def drop_blocks(self, size: int) -> int:
        """Free about `size` bytes of whole blocks, and return how many."""
        freed = 0
        while freed < size and self.blocks:
            freed += self.blocks.popitem()[1].size
        return freed


def trim(cache: SearchCache) -> None:
    """Keep to the memory budget."""
    cache.shrink(cache.vector_bytes - cache.bytes_max)


class Blocks:
    """The blocks of a field as one search sees them. A *place* counts through the vectors of all of them."""

    def __init__(self, space: Keyspace, index: Index, field: int, format: VectorFormat) -> None:
        self._index, self._field, self._format = index, field, format
        self._meter = space.meter
        self.cache = cache = space.state.search_cache
        for name in [name for name in cache.vectors if name[0] not in space.databases.generations]:
            del cache.vectors[name]
        name = space.generation, index.id, field
        self.table: Table = cache.vectors.pop(name, None) or Table()
        cache.vectors[name] = self.table
        bitmaps, known = dict(index.blocks(field)), self.table.blocks
        for number in known.keys() - bitmaps.keys():
            del known[number]
        lacking = [
            bits & ~known[number].held if number in known else bits for number, bits in bitmaps.items()
        ]
        self._meter.add(_ANNOUNCED_UNITS * sum(bits.bit_count() for bits in lacking))
        self.all = [self._block(number, bits) for number, bits in bitmaps.items()]
        self._starts = np.cumsum([0, *[len(block.serials) for block in self.all]])
        self.numbers = joined([block.numbers for block in self.all])
        """The document number at each place."""
        self.alive = np.ones(len(self.numbers), bool)
        """Whether the vector at each place is in the index."""
        for start, block, bits in zip(self._starts, self.all, bitmaps.values(), strict=False):
            if bits != block.held:
                self.alive[start : start + len(block.serials)] = self._among(block, bits)
        self.end_serial = (max(bitmaps, default=0) + 1) * format.block_slots

    def _slots(self, bits: int) -> Array:
        data = np.frombuffer(bits.to_bytes(self._format.block_slots // 8 + 1, "little"), np.uint8)
        return np.unpackbits(data, bitorder="little").view(bool)

    def _among(self, block: Block, bits: int) -> Array:
        found: Array = self._slots(bits)[block.serials % self._format.block_slots]
        return found

    def _block(self, number: int, bits: int) -> Block:
        self._meter.add(2)
        old = self.table.blocks.get(number)
        if old is not None and not bits & ~old.held:
            is_dense = old.vectors is not None and 2 * bits.bit_count() >= len(old.serials)
            if is_dense or bits == old.held:
                return old
        lacking = bits if old is None else bits & ~old.held
        serials = np.flatnonzero(self._slots(lacking)) + number * self._format.block_slots
        numbers, vectors = self._read(serials)
        block = Block(bits, serials, numbers, squares_of(vectors))
        block.vectors = vectors
        if old is not None:
            block = self._merged(old, self._among(old, bits), block, vectors)
        self.table.blocks[number] = block
        trim(self.cache)
        return block

    def _merged(self, old: Block, kept: Array, new: Block, vectors: Array) -> Block:
        pairs = (old.serials, new.serials), (old.numbers, new.numbers), (old.squares, new.squares)
        block = Block(new.held, *[joined([former[kept], added]) for former, added in pairs])
        if old.vectors is not None:
            block.vectors = joined([old.vectors if kept.all() else old.vectors[kept], vectors])
        if old.codes is not None:
            calibration, codes = old.codes
            added = codes_of(self._format.metric, vectors, calibration.centre)
            block.codes = calibration, np.concatenate([codes[:, kept], added], axis=1)
        self._meter.add(len(block.serials) * self._format.dimensions // 4_096)
        return block

    def _read(self, serials: Array) -> tuple[Array, Array]:
        """Return the document numbers and vectors from the index. One that is gone reads as zeros."""
        records, gone = [], bytes(NUMBER_BYTES + self._format.size)
        for serial in serials.tolist():
            self._meter.add(_READ_UNITS)
            records.append(self._index.vector(self._field, serial) or gone)
        numbers = np.frombuffer(b"".join([one[:NUMBER_BYTES] for one in records]), ">i8").astype(np.int64)
        return numbers, decoded(self._format, b"".join([memoryview(one)[NUMBER_BYTES:] for one in records]))

    def vectors_of(self, block: Block) -> tuple[Array, bool]:
        """Return all vectors of a block, and whether they may be kept: none of them is gone in this state."""
        if block.vectors is not None:
            return block.vectors, True
        numbers, vectors = self._read(block.serials)
        return vectors, bool(numbers.all())

    def vectors_at(self, places: Array) -> Array:
        """Return the vectors at some places, which are in order and alive."""
        cuts, found = np.searchsorted(places, self._starts).tolist(), []
        for at, block in enumerate(self.all):
            if cuts[at] < cuts[at + 1]:
                rows, vectors = places[cuts[at] : cuts[at + 1]] - self._starts[at], block.vectors
                found.append(self._read(block.serials[rows])[1] if vectors is None else vectors[rows])
        return joined(found)


def joined(arrays: list[Array]) -> Array:
    """Return arrays as one."""
    return np.concatenate(arrays) if arrays else np.zeros(0, np.int64)
