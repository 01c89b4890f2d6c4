"""Performs the writes and reads of the WAL that a replica asks for, and reports their results to it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from balsadb.errors import StorageError
from balsadb.raft.ready import Fetch, WriteBatch
from balsadb.raft.types import Entry, Index
from balsadb.replica.replica import Replica
from balsadb.server.runtime.clock import Clocks
from balsadb.server.runtime.disk import Log
from balsadb.server.runtime.failure import stop_for, stop_process
from balsadb.storage.wal.log import WalWrite

FETCH_BYTES_MAX: Final = 4 * 1024 * 1024
"""Bytes of entries read back from the WAL at a time (rule B2)."""


class Disk(Protocol):
    """Writes and syncs the WAL in the background, one write at a time (`server.runtime.disk`)."""

    def start(self) -> None:
        """Start accepting writes."""
        ...

    def submit(self, write: WalWrite) -> None:
        """Queue a write. Only one may be in flight."""
        ...

    def let_begin(self) -> None:
        """Block briefly until the newest write's sync has begun, so that it overlaps with the next turn."""
        ...

    async def stop(self) -> None:
        """Finish the write in flight, and stop."""
        ...


class LogIO:
    """The event loop's side of the WAL. All file operations run in other threads."""

    def __init__(
        self,
        replica: Replica,
        wal: Log,
        clock: Clocks,
        loop: asyncio.AbstractEventLoop,
        disk: Callable[[Log, asyncio.AbstractEventLoop, Callable[[WalWrite], None]], Disk],
        wake: Callable[[], None],
    ) -> None:
        self.disk = disk(wal, loop, self._written)
        self.is_idle = True
        """False while a write is in flight."""
        self.on_collect: Callable[[], None] | None = None
        """Called when WAL segments have become obsolete."""
        self.on_synced: Callable[[float], None] | None = None
        """Called with the seconds from the start of a write until the loop learned that it is durable."""
        self._replica = replica
        self._wal = wal
        self._clock = clock
        self._loop = loop
        self._wake = wake
        self._write_began = 0.0
        self._write_took = 0.0
        self._preparing = False
        self._noting = False
        self._stopped = False

    @property
    def write_seconds(self) -> float:
        """Duration of the last WAL write or of the one in flight, whichever is longer."""
        under_way = 0.0 if self.is_idle else self._clock.seconds() - self._write_began
        return max(self._write_took, under_way)

    async def stop(self) -> None:
        """Finish the write in flight, and record where the WAL ends."""
        self._stopped = True
        await self.disk.stop()
        if self._wal.end_due:
            await self._loop.run_in_executor(None, self._wal.note_end)

    def write(self, batch: WriteBatch) -> None:
        """Begin to write and sync `batch`."""
        self.is_idle = False
        self._write_began = self._clock.seconds()
        try:
            write = self._wal.plan(batch)
            self.disk.submit(write)
        except Exception as error:
            stop_for(error)

    def _written(self, write: WalWrite) -> None:
        self._write_took = took = self._clock.seconds() - self._write_began
        try:
            self._wal.complete(write)
            self._replica.persisted(write.number)
        except Exception as error:
            stop_for(error)
        self.is_idle = True
        if not self._preparing and self._wal.prepare_due:
            self._preparing = True
            self._loop.run_in_executor(None, self._wal.prepare).add_done_callback(self._prepared)
        if self._wal.collect_due and self.on_collect is not None:
            self.on_collect()
        if self._replica.has_work:
            self._wake()
        if self.on_synced is not None:
            self.on_synced(took)

    def note_end(self) -> None:
        """Save the WAL's end position in a worker thread, so that a lost tail can be detected (rule W5)."""
        if self._wal.end_due and not self._noting:
            self._noting = True
            self._loop.run_in_executor(None, self._wal.note_end).add_done_callback(self._noted)

    def note_loss(self, index: Index) -> None:
        """Record that acknowledged entries up to `index` are lost, just before the process stops.

        After a restart, the node then does not vote before it hears from a leader.
        """
        with contextlib.suppress(StorageError):
            self._wal.note_end(index)

    def _noted(self, done: asyncio.Future[None]) -> None:
        self._noting = False
        self._expect(done, "how far the write-ahead log reaches can't be noted")

    def _prepared(self, done: asyncio.Future[None]) -> None:
        self._preparing = False
        self._expect(done, "the next file of the write-ahead log can't be made")

    def _expect(self, done: asyncio.Future[None], otherwise: str) -> None:
        """Stop the process if a worker thread failed. Errors during shutdown are expected and ignored."""
        if done.cancelled():
            return
        try:
            done.result()
        except Exception as error:
            if not self._stopped:
                stop_process(f"{otherwise}: {error}")

    def fetch(self, fetch: Fetch) -> None:
        """Begin to read entries back."""
        future = self._loop.run_in_executor(None, self._wal.read, fetch.first, fetch.last, FETCH_BYTES_MAX)
        future.add_done_callback(partial(self._fetched, fetch))

    def _fetched(self, fetch: Fetch, done: asyncio.Future[list[Entry]]) -> None:
        if self._stopped:
            return
        try:
            self._replica.fetched(fetch, tuple(done.result()))
        except Exception as error:
            stop_for(error)
        self._wake()
