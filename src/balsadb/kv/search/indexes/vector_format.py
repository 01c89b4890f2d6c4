"""The definition of a VECTOR field, and the bytes of its vectors. Writes need no more, and so no numpy."""

from __future__ import annotations

import struct
from typing import Any, Final

import msgspec

from balsadb.kv.documents.selection import NUMBERS
from balsadb.kv.protocol.scores import parse_score
from balsadb.kv.search.arguments import Arguments, search_error, unsupported

FLAT: Final = b"FLAT"
HNSW: Final = b"HNSW"
L2: Final = b"L2"
COSINE: Final = b"COSINE"
BFLOAT16: Final = b"BFLOAT16"
CODES: Final = {b"FLOAT64": "d", b"FLOAT32": "f", b"FLOAT16": "e", BFLOAT16: "H", b"INT8": "b", b"UINT8": "B"}
"""The `struct` code of each element type."""
DIMENSIONS_MAX: Final = 32_768
_BLOCK_ELEMENTS: Final = 1024 * 1024
_BLOCK_SLOTS_MAX: Final = 4_096
_CHOICES: Final = {b"TYPE": tuple(CODES), b"DISTANCE_METRIC": (L2, b"IP", COSINE)}
_COUNTS: Final = b"DIM", b"M", b"EF_CONSTRUCTION", b"EF_RUNTIME", b"INITIAL_CAP", b"BLOCK_SIZE"


class VectorFormat(msgspec.Struct, frozen=True, array_like=True):
    """What FT.CREATE says of a VECTOR field."""

    algorithm: bytes
    type: bytes
    dimensions: int
    metric: bytes
    ef_runtime: int
    """The least number of candidates that an approximate search rescores."""
    m: int
    ef_construction: int
    """There is no graph, so this and `m` are only shown by FT.INFO."""

    @property
    def size(self) -> int:
        """The bytes of a vector."""
        return self.dimensions * struct.calcsize(CODES[self.type])

    @property
    def block_slots(self) -> int:
        """How many consecutive serial numbers form a block (`kv.search.indexes.index`)."""
        return min(_BLOCK_SLOTS_MAX, _BLOCK_ELEMENTS // self.dimensions)

    def pack(self, numbers: list[Any]) -> bytes | None:
        """Return the bytes of a JSON array; None if it is no such vector."""
        if len(numbers) != self.dimensions or not set(map(type, numbers)).issubset(NUMBERS):
            return None
        try:
            if self.type == BFLOAT16:  # the upper half of a FLOAT32, rounded to even
                singles = struct.unpack(f"<{len(numbers)}I", struct.pack(f"<{len(numbers)}f", *numbers))
                numbers = [(bits + 0x7FFF + (bits >> 16 & 1)) >> 16 for bits in singles]
            return struct.pack(f"<{len(numbers)}{CODES[self.type]}", *numbers)
        except struct.error, OverflowError:
            return None


def parse_vector_format(arguments: Arguments) -> VectorFormat:
    """Parse what follows the word VECTOR in a schema."""
    if (algorithm := arguments.option()) not in (FLAT, HNSW):
        raise unsupported(algorithm)
    options, chosen = Arguments(arguments.counted()), {}
    counts = {b"DIM": 0, b"M": 16, b"EF_CONSTRUCTION": 200, b"EF_RUNTIME": 10}
    while options:
        if (option := options.option()) in _COUNTS:
            counts[option] = options.count()
        elif option in _CHOICES:
            chosen[option] = options.take(*_CHOICES[option])
            if not chosen[option]:
                raise unsupported(options.word())
        elif option != b"EPSILON" or parse_score(options.word()) is None:
            raise unsupported(option)
    if len(chosen) < len(_CHOICES) or not 0 < counts[b"DIM"] <= DIMENSIONS_MAX:
        raise search_error(
            b"ERR a VECTOR field needs TYPE, DISTANCE_METRIC and a DIM of 1 to %d" % DIMENSIONS_MAX
        )
    tuning = counts[b"EF_RUNTIME"], counts[b"M"], counts[b"EF_CONSTRUCTION"]
    return VectorFormat(algorithm, chosen[b"TYPE"], counts[b"DIM"], chosen[b"DISTANCE_METRIC"], *tuning)
