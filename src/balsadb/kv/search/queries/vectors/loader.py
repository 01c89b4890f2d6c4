"""Reads what the cache lacks of a field's vectors from the state that one search sees."""

from __future__ import annotations

from dataclasses import replace
from functools import cache, partial
from typing import Final

import numpy as np

from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.layout import NUMBER_BYTES
from balsadb.kv.search.indexes.vector_format import VectorFormat
from balsadb.kv.search.queries.vectors.block import Block, slots_of
from balsadb.kv.search.queries.vectors.codebook import Codebook
from balsadb.kv.search.queries.vectors.distances import Array, decoded, element_type, squares_of
from balsadb.kv.search.queries.vectors.rounding import rounded
from balsadb.kv.search.queries.vectors.table import Table
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import page_name

_READ_UNITS: Final = 4
"""The work of reading one vector from the index, beyond the lookup."""
ANNOUNCED_UNITS: Final = 32
"""Counted in advance for each vector to be read, so that a search that needs many moves to a read view."""
_READ_ELEMENTS: Final = 32 * 1024
"""About this many numbers are decoded at a time."""
_ENCODED_ELEMENTS: Final = 64
"""Encoding this many numbers is a unit of work."""


class Loader:
    """The access of one search to a field's table."""

    def __init__(self, space: Keyspace, index: Index, field: int, format: VectorFormat) -> None:
        self.index = index
        self.field = field
        self.format = format
        self.meter = space.meter
        self.cache = space.state.search_cache
        self.root = page_name(space.generation, index.id, 0)
        self.vector_bytes = format.dimensions * np.dtype(element_type(format)).itemsize
        self._budget = space.state.budget
        self._is_view = space.state.is_view
        self.table = self._table(space)

    def _table(self, space: Keyspace) -> Table:
        """Return the field's table, and free those of flushed databases. A view can't judge what is newer."""
        tables: dict[tuple[int, int, int], Table] = self.cache.vectors
        generations = space.databases.generations
        for name in [name for name in tables if name[0] not in generations]:
            if not self._is_view or name[0] < max(generations):
                tables.pop(name).close()
        name = space.generation, self.index.id, self.field
        if (table := tables.pop(name, None)) is None:
            table = Table()
            if self.cache.files is not None:
                table.read_file = cache(partial(self.cache.files.read, self.root, self.field))
        tables[name] = table
        return table

    # ------------------------------------------------------------------ memory

    def has_room(self, size: int) -> bool:
        """Tell whether `size` more bytes fit, if unrounded vectors make way."""
        room = min(self.cache.bytes_max - self.cache.vector_bytes, self._budget.room())
        evictable: int = sum([table.vector_bytes for table in self.cache.vectors.values()])
        return size <= room + evictable

    def trim(self, before: int) -> None:
        """Keep the cache within its limit. If the process has no room, undo its growth since `before`."""
        added = self.table.size - before
        freed = self.cache.shrink_vectors(self.cache.vector_bytes - self.cache.bytes_max)
        if added > freed and self._budget.room() < 0:
            self.cache.shrink(added - freed)

    def keep(self, block: Block) -> None:
        """Put a block into the table, as far as it fits."""
        before = self.table.size
        self.table.put(block)
        self.trim(before)

    # ------------------------------------------------------------------ blocks

    def blocks(self, bitmaps: dict[int, int]) -> list[Block]:
        """Return the blocks. Those that another search is reading come last, so searches divide the work."""
        table = self.table
        last = max(bitmaps, default=0)
        for number in table.blocks.keys() - bitmaps.keys():
            if not self._is_view or number < last:
                table.remove(number)
        found: dict[int, Block] = {}
        codebook = table.codebook
        lacking = 0
        for number, bits in bitmaps.items():
            if (known := table.blocks.get(number)) is not None and known.serves(bits, codebook):
                found[number] = known
            else:
                lacking += (bits if known is None else bits & ~known.held).bit_count()
        self.meter.add(len(bitmaps) // 2 + ANNOUNCED_UNITS * lacking)
        for number, bits in bitmaps.items():
            if number not in found and number not in table.loading:
                with table.load(number):
                    found[number] = self._block(number, bits)
        return [found.get(number) or self._block(number, bits) for number, bits in bitmaps.items()]

    def _block(self, number: int, bits: int) -> Block:
        table = self.table
        codebook = table.codebook
        old = table.blocks.get(number)
        if old is not None and old.serves(bits, codebook):
            return old
        if old is not None and old.codebook is not codebook:
            old = None
        block = self._read_block(number, bits if old is None else bits & ~old.held, codebook)
        if old is not None:
            self.meter.reserve(old.size + block.size)
        current = table.blocks.get(number)  # other searches may have run meanwhile
        if current is not None and current.serves(bits, table.codebook):
            return current
        table.unsaved += len(block.slots)
        block = block if old is None else old.merged(bits, block)
        self.keep(block)
        return block

    def _read_block(self, number: int, bits: int, codebook: Codebook | None) -> Block:
        slots = slots_of(bits)
        numbers, vectors = self.fetch(number, slots)
        codes = None
        copies = None
        if codebook is not None:
            self.meter.reserve(2 * vectors.nbytes + vectors.itemsize * len(slots) * len(codebook.centroids))
            units = vectors.size // _ENCODED_ELEMENTS
            codes, copies = self.meter.offload(units, lambda _: (codebook.encode(vectors), rounded(vectors)))
        return Block(number, bits, slots, numbers, squares_of(vectors), codes, vectors, copies)

    def refill(self, block: Block, bits: int) -> Array:
        """Return a block's vectors, and cache them if they fit. Rows without one of the bits are zeros."""
        is_alive = block.among(bits)
        self.meter.add(ANNOUNCED_UNITS * len(is_alive))
        _, found = self.fetch(block.number, block.slots[is_alive])
        vectors = found
        self.meter.reserve(2 * len(is_alive) * self.vector_bytes)
        if len(found) < len(is_alive):
            vectors = np.zeros((len(is_alive), self.format.dimensions), found.dtype)
            vectors[is_alive] = found
        copies = None
        if block.codes is not None and self.table.has(block):
            copies = self.meter.offload(vectors.size // _ENCODED_ELEMENTS, lambda _: rounded(vectors))
        if self.table.has(block) and bits == block.held:
            before = self.table.size
            self.table.fill(block, vectors, copies)
            self.trim(before)
        elif self.table.has(block):  # a search of another state may count the rows that are zeros here
            self.keep(replace(block, held=bits, vectors=vectors, rounded=copies))
        return vectors

    # ------------------------------------------------------------------ vectors

    def fetch(self, number: int, slots: Array) -> tuple[Array, Array]:
        """Return the document numbers and a copy of the vectors in some used slots of a block."""
        self.meter.reserve(len(slots) * self.vector_bytes)
        serials = slots.astype(np.int64) + number * self.format.block_slots
        cached = self.table.blocks.get(number)
        if cached is None or cached.vectors is None:
            return self._read(serials)
        valid = np.flatnonzero(cached.among(cached.held))
        rows_by_slot = np.full(self.format.block_slots, -1)
        rows_by_slot[cached.slots[valid]] = valid
        rows = rows_by_slot[slots]
        numbers = cached.numbers[rows]
        vectors = cached.vectors[rows]
        numbers[rows < 0], vectors[rows < 0] = self._read(serials[rows < 0])
        return numbers, vectors

    def vectors_at(self, groups: list[tuple[Block, Array]]) -> Array:
        """Return the vectors of some rows of some blocks, which are in the index."""
        found: Array = np.empty(
            (sum(len(rows) for _, rows in groups), self.format.dimensions), element_type(self.format)
        )
        lacking: list[int] = []
        serials: list[int] = []
        start = 0
        for block, rows in groups:
            if block.vectors is not None:
                found[start : start + len(rows)] = block.vectors.take(rows, axis=0)
            else:
                first = block.number * self.format.block_slots
                lacking += range(start, start + len(rows))
                serials += [first + slot for slot in block.slots[rows].tolist()]
            start += len(rows)
        if lacking:
            _, found[lacking] = self._read(np.array(serials))
        return found

    def _read(self, serials: Array) -> tuple[Array, Array]:
        format = self.format
        numbers = np.empty(len(serials), np.int64)
        vectors: Array = np.empty((len(serials), format.dimensions), element_type(format))
        step = min(256, max(1, _READ_ELEMENTS // format.dimensions))
        units = _READ_UNITS + format.size // 1_024
        for start in range(0, len(serials), step):
            records = []
            for serial in serials[start : start + step].tolist():
                self.meter.add(units)
                records.append(self.index.vector(self.field, serial))
            rows = slice(start, start + step)
            numbers[rows] = np.frombuffer(b"".join([one[:NUMBER_BYTES] for one in records]), ">i8")
            vectors[rows] = decoded(format, b"".join([one[NUMBER_BYTES:] for one in records]))
        return numbers, vectors
