"""What one node derives from its search indexes, and its open aggregations. None of it is replicated."""

from __future__ import annotations

from typing import Any, Final

VECTOR_BYTES_MAX: Final = 1024 * 1024 * 1024
"""The default of `--vector-cache-bytes`."""


class SearchCache:
    """Shared by a state machine and its read views. `kv.search` owns the content."""

    def __init__(self, bytes_max: int = VECTOR_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        """The memory budget of `vectors`."""
        self.vectors: dict[tuple[int, int, int], Any] = {}
        """By generation, index id and field, the least recently used first."""
        self.cursors: dict[int, Any] = {}
        self.cursors_opened = 0
        self.has_numpy = False
        """True once numpy is imported."""
        self.numpy_problem = b""
        """Why numpy can't be imported, once that has been tried."""

    @property
    def vector_bytes(self) -> int:
        """The memory of the vectors and their codes."""
        return sum([table.size for table in self.vectors.values()])

    @property
    def cursor_bytes(self) -> int:
        """The memory of the results that cursors hold."""
        return sum([cursor.size for cursor in self.cursors.values()])

    def shrink(self, size: int) -> int:
        """Free about `size` bytes that can be derived again, and return how many were freed.

        Vectors go before codes, the least recently used field's first.
        """
        freed = 0
        for table in self.vectors.values():
            freed += table.drop_vectors(size - freed)
        for table in self.vectors.values():
            freed += table.drop_blocks(size - freed)
        return freed

    def forget_index(self, id: int) -> None:
        """Free the memory of an index that is being dropped."""
        self.vectors = {name: table for name, table in self.vectors.items() if name[1] != id}
