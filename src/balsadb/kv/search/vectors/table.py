"""The vectors of a field in a node's memory, which all searches share.

Only a block of a table has vectors or codes. So a suspended search holds none that the cache has given up.
"""

from __future__ import annotations

from balsadb.kv.search.vectors.calibration import Calibration
from balsadb.kv.search.vectors.distances import Array


class Block:
    """Some vectors. Which ones never changes, so a worker thread may use a block."""

    __slots__ = ("codes", "held", "number", "numbers", "serials", "squares", "vectors")

    def __init__(self, number: int, held: int, serials: Array, numbers: Array, squares: Array) -> None:
        self.number = number
        self.held = held
        """A bit for each serial number, as in `Index.blocks`."""
        self.serials = serials
        self.numbers = numbers
        self.squares = squares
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
        self.loading: set[int] = set()
        """The numbers of the blocks that some search is reading."""
        self.is_calibrating = False
        self._is_closed = False

    @property
    def size(self) -> int:
        """The bytes in memory."""
        return sum([block.size for block in self.blocks.values()])

    def has(self, block: Block) -> bool:
        """Tell whether a block has been neither replaced nor removed."""
        return self.blocks.get(block.number) is block

    def put(self, block: Block) -> None:
        """Add a block, or replace the one with its number."""
        self.remove(block.number)
        self.blocks[block.number] = block
        if self._is_closed:
            self.remove(block.number)

    def remove(self, number: int) -> None:
        """Free a block, if there is one."""
        if (block := self.blocks.pop(number, None)) is not None:
            block.vectors = block.codes = None

    def close(self) -> None:
        """Free all blocks, and keep none from now on."""
        self._is_closed = True
        self.drop_blocks(self.size)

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
            block = next(reversed(self.blocks.values()))
            freed += block.size
            self.remove(block.number)
        return freed
