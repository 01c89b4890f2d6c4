"""The vectors of a field in a node's memory, which all searches share.

Only a block of a table has vectors or rounded copies. So a suspended search holds none that were evicted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from balsadb.kv.search.queries.vectors.block import Block
from balsadb.kv.search.queries.vectors.calibration import Calibration
from balsadb.kv.search.queries.vectors.codebook import Codebook
from balsadb.kv.search.queries.vectors.directory import Directory
from balsadb.kv.search.queries.vectors.distances import Array
from balsadb.kv.search.queries.vectors.layout import Layout


class Table:
    """What a node has derived from the vectors of one field."""

    def __init__(self) -> None:
        self.blocks: dict[int, Block] = {}
        self.calibration: Calibration | None = None
        self.directory = Directory([])
        self.latest: tuple[tuple[int, int], Layout] | None = None
        """The layout of the latest search, with its index's `vector_version`."""
        self.loading: set[int] = set()
        """The numbers of the blocks that some search is reading."""
        self.is_busy = False
        """True while a search makes a calibration or a directory."""
        self.read_file: Callable[[], list[bytes]] | None = None
        """Returns the saved records, and reads them only once. None if there is no more use for them."""
        self.unsaved = 0
        """How many vectors were encoded or calibrated since the codes were saved."""
        self.vector_bytes = 0
        """The part of `size` that `drop_vectors` can free."""
        self._block_bytes = 0
        self._is_closed = False

    @property
    def size(self) -> int:
        """The bytes in memory."""
        return self._block_bytes + self.directory.size

    @property
    def codebook(self) -> Codebook | None:
        """The codebook for new blocks."""
        return None if self.calibration is None else self.calibration.codebook

    def has(self, block: Block) -> bool:
        """Tell whether a block has been neither replaced nor removed."""
        return self.blocks.get(block.number) is block

    @contextmanager
    def load(self, number: int) -> Iterator[None]:
        """Tell the other searches that one is reading a block."""
        self.loading.add(number)
        try:
            yield
        finally:
            self.loading.remove(number)

    def put(self, block: Block) -> None:
        """Add a block, or replace the one with its number."""
        self.remove(block.number)
        self.blocks[block.number] = block
        self._count(block, 1)
        if self._is_closed:
            self.remove(block.number)

    def remove(self, number: int) -> None:
        """Free a block, if there is one."""
        if (block := self.blocks.pop(number, None)) is not None:
            self.fill(block, None, None)
            self._count(block, -1)
            self.latest = None

    def fill(self, block: Block, vectors: Array | None, rounded: bytes | None) -> None:
        """Set or evict the vectors and rounded copies of one of the blocks."""
        self._count(block, -1)
        block.vectors = vectors
        block.rounded = rounded
        self._count(block, 1)

    def _count(self, block: Block, sign: int) -> None:
        self._block_bytes += sign * block.size
        self.vector_bytes += 0 if block.vectors is None else sign * block.vectors.nbytes

    def close(self) -> None:
        """Free all blocks, and keep none from now on."""
        self._is_closed = True
        self.drop_blocks(self.size)

    def drop_vectors(self, size: int) -> int:
        """Free about `size` bytes of vectors, and return how many."""
        return self._drop(min(size, self.vector_bytes), keeps_rounded=True)

    def drop_rounded(self, size: int) -> int:
        """Free about `size` bytes of rounded copies, and return how many."""
        return self._drop(size, keeps_rounded=False)

    def _drop(self, size: int, keeps_rounded: bool) -> int:
        before = self._block_bytes
        for block in reversed(self.blocks.values()):
            if before - self._block_bytes >= size:
                break
            if block.vectors is not None or not keeps_rounded:
                self.fill(block, None, block.rounded if keeps_rounded else None)
        return before - self._block_bytes

    def drop_blocks(self, size: int) -> int:
        """Free the directory and whole blocks up to about `size` bytes, and return how many."""
        before = self.size
        if size > 0:
            self.directory = Directory([])
            self.latest = None
        while before - self.size < size and self.blocks:
            self.remove(next(reversed(self.blocks)))
        return before - self.size
