"""What one node derives from its search indexes, and its open aggregations. None of it is replicated."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final, Protocol

VECTOR_BYTES_MAX: Final = 1024 * 1024 * 1024
"""The default of `--vector-cache-bytes`."""


class SearchFiles(Protocol):
    """Keeps derived data across a restart. A file belongs to an index's root page and a field's number."""

    def read(self, root: bytes, field: int) -> list[bytes]:
        """Return a file's records; none if it is missing or damaged. Only a worker thread may wait for it."""

    def write(self, root: bytes, field: int, size: int, records: Iterable[bytes]) -> None:
        """Have another thread replace a file by about `size` bytes, if the disk has room."""


class SearchCache:
    """Shared by a state machine and its read views. `kv.search` owns the content."""

    def __init__(self, bytes_max: int = VECTOR_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        """The memory budget of `vectors`."""
        self.vectors: dict[tuple[int, int, int], Any] = {}
        """By generation, index id and field, the least recently used first."""
        self.stems: dict[tuple[int, int], Any] = {}
        """The tables of words by their stems, by generation and index id."""
        self.views_opened = 0
        """Orders the states that searches read, for `stems`."""
        self.last_new_word = 0
        """`views_opened` when a word was last added to any vocabulary."""
        self.files: SearchFiles | None = None
        """Set by a server."""
        self.segments: dict[tuple[int, int, int], Any] = {}
        """Copies of postings, by generation, index id and segment, the least recently used first."""
        self.text_searches = 0
        """How many searches have read segments."""
        self.builders: dict[object, object] = {}
        """For each table that is being built, the work meter of the search that builds it."""
        self.cursors: dict[int, Any] = {}
        self.cursors_opened = 0
        self._changes: dict[object, list[tuple[int, object, object]]] = {}
        """For each keyspace in `run_repeatably`: cursors' numbers, with their old and new states."""
        self.has_numpy = False
        """True once numpy is imported."""
        self.numpy_problem = b""
        """Why numpy can't be imported, once that has been tried."""

    def renewed(self) -> SearchCache:
        """Return an empty cache with the same settings."""
        cache = SearchCache(self.bytes_max)
        cache.files = self.files
        return cache

    @contextmanager
    def building(self, table: object, meter: object) -> Iterator[None]:
        """Let the first search that builds a table go on if its client leaves.

        Otherwise a client whose timeout is shorter than the build would restart it with every retry.
        """
        is_first = self.builders.setdefault(table, meter) is meter
        try:
            yield
        finally:
            if is_first:
                del self.builders[table]

    @property
    def vector_bytes(self) -> int:
        """The memory of the vectors and their codes."""
        return sum([table.size for table in self.vectors.values()])

    @property
    def segment_bytes(self) -> int:
        """The memory of the copies of segments."""
        return sum([copy.size for copy in self.segments.values()])

    @property
    def stem_bytes(self) -> int:
        """The memory of the tables of stems."""
        return sum([table.size for table in self.stems.values()])

    @property
    def cursor_bytes(self) -> int:
        """The memory of the results that cursors hold."""
        return sum([cursor.size for cursor in self.cursors.values()])

    def shrink(self, size: int) -> int:
        """Free about `size` bytes that can be derived again, and return how many were freed.

        Segments go first, then vectors, their rounded copies and codes; the least recently used first.
        """
        freed = 0
        while self.segments and freed < size:
            freed += self.segments.pop(next(iter(self.segments))).size
        freed += self.shrink_vectors(size - freed)
        while self.stems and freed < size:
            freed += self.stems.popitem()[1].size
        return freed

    def shrink_vectors(self, size: int) -> int:
        """Like `shrink`, for only what counts towards `bytes_max`."""
        freed = 0
        for table in self.vectors.values():
            freed += table.drop_vectors(size - freed)
        for table in self.vectors.values():
            freed += table.drop_rounded(size - freed)
        for table in self.vectors.values():
            freed += table.drop_blocks(size - freed)
        return freed

    def forget_index(self, id: int) -> None:
        """Free the memory of an index that is being dropped."""
        for name in [name for name in self.segments if name[1] == id]:
            del self.segments[name]
        self.stems = {name: table for name, table in self.stems.items() if name[1] != id}
        for name in [name for name in self.vectors if name[1] == id]:
            self.vectors.pop(name).close()

    def expire_cursors(self, now_ms: int, is_current: bool = True) -> None:
        """Free the cursors that have been idle for too long. Only a current time starts an idle time."""
        for number, cursor in list(self.cursors.items()):
            if is_current and not cursor.deadline_ms:
                cursor.deadline_ms = now_ms + cursor.idle_ms
            if 0 < cursor.deadline_ms < now_ms:
                del self.cursors[number]

    def set_cursor(self, reader: object, number: int, cursor: object) -> None:
        """Add or replace a cursor for a command of a keyspace. None deletes it."""
        if (changes := self._changes.get(reader)) is not None:
            changes.append((number, self.cursors.get(number), cursor))
        self._put_cursor(number, cursor)

    def _put_cursor(self, number: int, cursor: object) -> None:
        if cursor is None:
            self.cursors.pop(number, None)
        else:
            self.cursors[number] = cursor

    def run_repeatably[T](self, reader: object, read: Callable[[], T]) -> T:
        """Run a read of a keyspace. If it is aborted, undo its changes of cursors, so it can run again."""
        if reader in self._changes:
            return read()
        self._changes[reader] = []
        try:
            return read()
        except BaseException:
            for number, before, after in reversed(self._changes[reader]):
                if self.cursors.get(number) is after:
                    self._put_cursor(number, before)
            raise
        finally:
            del self._changes[reader]
