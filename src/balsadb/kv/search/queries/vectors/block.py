"""Vectors with consecutive serial numbers, in a node's memory.

A serial number always stands for the same vector, so a block can be incomplete, but never wrong (rule X3).
"""

from __future__ import annotations

from dataclasses import dataclass, field

import numpy as np

from balsadb.kv.search.queries.vectors.codebook import Codebook, Codes
from balsadb.kv.search.queries.vectors.distances import Array, joined


def flags(bits: int, count: int) -> Array:
    """Return a boolean for each of at least `count` bits."""
    data = np.frombuffer(bits.to_bytes(max(count, bits.bit_length()) // 8 + 1, "little"), np.uint8)
    return np.unpackbits(data, bitorder="little").view(bool)


def slots_of(bits: int) -> Array:
    """Return the numbers of the bits that are set."""
    return np.flatnonzero(flags(bits, 0)).astype(np.uint16)


@dataclass(eq=False, slots=True)
class Block:
    """Its rows never change, so a worker thread may use it. Only `vectors` and `rounded` come and go."""

    number: int
    held: int
    """A bit for each slot whose row is valid, as in `Index.blocks`."""
    slots: Array
    numbers: Array
    squares: Array
    """For each row: its slot, its document's number, and its vector's dot product with itself."""
    codes: Codes | None = None
    vectors: Array | None = None
    rounded: bytes | None = None
    _among: tuple[int, Array] | None = field(default=None, init=False)
    least_size: int = field(init=False)
    """The bytes in memory without `vectors` and `rounded`."""

    def __post_init__(self) -> None:
        arrays = self.slots, self.numbers, self.squares, *(self.codes[1:] if self.codes else ())
        self.least_size = sum(array.nbytes for array in arrays) + 2 * len(self.slots)  # and two masks

    @property
    def size(self) -> int:
        """The bytes in memory."""
        return (
            self.least_size + len(self.rounded or b"") + (0 if self.vectors is None else self.vectors.nbytes)
        )

    @property
    def codebook(self) -> Codebook | None:
        """The codebook of `codes`."""
        return None if self.codes is None else self.codes.codebook

    def serves(self, bits: int, codebook: Codebook | None) -> bool:
        """Tell whether it has the vectors with these bits and their codes, and not too many others."""
        has_all = bits == self.held or (not bits & ~self.held and 2 * bits.bit_count() >= len(self.slots))
        return has_all and self.codebook is codebook

    def among(self, bits: int) -> Array:
        """Tell for each row whether it is valid and has one of these bits."""
        known = self._among
        if known is None or known[0] != bits:
            known = self._among = bits, flags(bits & self.held, int(self.slots.max()))[self.slots]
        return known[1]

    def merged(self, bits: int, new: Block) -> Block:
        """Return a block of the rows with these bits. `new` has those that this one lacks."""
        is_kept = self.among(bits)
        kept = slice(None) if is_kept.all() else is_kept
        codes = None
        if self.codes is not None and new.codes is not None:
            columns = np.hstack([self.codes.bits[:, kept], new.codes.bits])
            codes = Codes(
                new.codes.codebook, columns, joined([self.codes.clusters[kept], new.codes.clusters])
            )
        pairs = (self.slots, new.slots), (self.numbers, new.numbers), (self.squares, new.squares)
        slots, numbers, squares = (joined([former[kept], added]) for former, added in pairs)
        block = Block(self.number, bits, slots, numbers, squares, codes)
        if self.vectors is not None and new.vectors is not None:
            block.vectors = joined([self.vectors[kept], new.vectors])
        if self.rounded is not None and new.rounded is not None:
            records = np.frombuffer(self.rounded, np.int8).reshape(len(self.slots), -1)
            block.rounded = b"".join([records[kept].data, new.rounded])
        return block
