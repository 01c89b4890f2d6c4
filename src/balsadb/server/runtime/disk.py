"""Making writes of the log durable while the event loop works.

A thread writes and syncs the WAL, one write at a time. Linux could sync without a thread (`io_submit`), but
that relies on kernel workers, which other CPU-heavy programs can starve for seconds.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue
from typing import Final, NoReturn, Protocol

from balsadb.raft.ready import WriteBatch
from balsadb.raft.types import Entry, Index
from balsadb.server.runtime.failure import stop_process
from balsadb.storage.wal.log import WalWrite

BEGIN_SECONDS_MAX = 0.0005
"""How long the event loop waits for the sync thread to begin a sync. Not `Final`, so that tests can patch it
even in compiled code."""
STOP_SECONDS: Final = 10.0
"""How long shutdown waits for the WAL write in flight."""


class Log(Protocol):
    """A WAL as the drive loop uses it; see `storage.wal.log.Wal`."""

    def plan(self, batch: WriteBatch) -> WalWrite:
        """Encode a batch of Raft writes and assign its position in the WAL's files, without doing any I/O."""
        ...

    def complete(self, write: WalWrite) -> None:
        """Record that a write is durable."""
        ...

    def read(self, first: Index, last: Index, bytes_max: int) -> list[Entry]:
        """Read the entries from `first` to `last` from disk, up to about `bytes_max` bytes."""
        ...

    @property
    def prepare_due(self) -> bool:
        """Tell whether it is time to create the next WAL segment's file with `prepare`."""
        ...

    def prepare(self) -> None:
        """Create the next WAL segment's file in advance."""
        ...

    @property
    def end_due(self) -> bool:
        """Tell whether the WAL has grown since `note_end` last recorded its end."""
        ...

    def note_end(self, lost: Index = 0) -> None:
        """Durably record where the WAL ends, so that a later loss of its tail is detected."""
        ...

    @property
    def collect_due(self) -> bool:
        """Tell whether it is time to delete obsolete WAL segments with `collect`."""
        ...

    def collect(self) -> None:
        """Remove the files of segments before the log's start."""
        ...

    def first_within(self, bytes_max: int) -> Index:
        """Return the first index of the longest suffix of the log that takes at most `bytes_max` bytes."""
        ...

    def execute(self, write: WalWrite, before_sync: Callable[[], object] | None = None) -> None:
        """Perform a planned WAL write and sync it to disk. Raises on any failure."""
        ...


class LogDisk:
    """Runs WAL writes, one at a time, and reports each to the event loop."""

    def __init__(self, wal: Log, loop: asyncio.AbstractEventLoop, done: Callable[[WalWrite], None]) -> None:
        """`done` is called on the loop when a write is on disk."""
        self._wal = wal
        self._loop = loop
        self._done = done
        self._queue: SimpleQueue[WalWrite | None] = SimpleQueue()
        self._begun: SimpleQueue[None] = SimpleQueue()
        """Gets an item when the sync of the newest write has begun."""
        self._waited = True
        """Whether the event loop has already waited for the sync of the newest write to begin."""
        self._worker = threading.Thread(target=self._run, name="wal-sync", daemon=True)

    def start(self) -> None:
        """Start the sync thread."""
        self._worker.start()

    def submit(self, write: WalWrite) -> None:
        """Hand a WAL write to the sync thread. The previous write must have completed."""
        if not self._begun.empty():
            self._begun.get()
        self._waited = False
        self._queue.put(write)

    def let_begin(self) -> None:
        """Block briefly until the sync thread has begun to sync the newest write.

        The thread needs the GIL to get that far, and would otherwise get it only when the event loop is idle.
        """
        if not self._waited and self._begun.empty():
            self._waited = True
            with suppress(Empty):
                self._begun.get(timeout=BEGIN_SECONDS_MAX)

    async def stop(self) -> None:
        """Finish the write in flight, and stop the thread."""
        self._queue.put(None)
        await self._loop.run_in_executor(None, self._worker.join, STOP_SECONDS)

    def _run(self) -> None:
        wal, loop, done = self._wal, self._loop, self._done
        begun = partial(self._begun.put, None)
        while True:
            try:
                if (write := self._queue.get()) is None:
                    return
                wal.execute(write, begun)
            except BaseException as error:
                _stop(error)
            try:
                loop.call_soon_threadsafe(done, write)
            except RuntimeError:
                return  # the loop was closed: the node is stopping


def _stop(error: object) -> NoReturn:
    # After a failed write or sync the file's content is unknown, and a retry can't fix that (rule W4).
    stop_process(f"the write-ahead log can't be written: {error}")
