"""Performs the prefetches and computations that a replica asks for, and reports their results to it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from balsadb.kv.store.records import Record
from balsadb.replica.applying.prefetch import Prefetch
from balsadb.replica.reads.job import Computation
from balsadb.replica.replica import Replica
from balsadb.server.runtime.clock import Clocks
from balsadb.server.runtime.disk_pace import DiskPace
from balsadb.server.runtime.failure import stop_for
from balsadb.server.runtime.record_reader import is_short, read_rest, read_some

READ_SECONDS_MAX: Final = 0.0002
READ_KEY_SECONDS_MAX: Final = 0.00003
"""A prefetch on the event loop may take `READ_SECONDS_MAX`, plus this much per key. A slower prefetch is
assumed to have missed the OS page cache."""
READ_BACKOFF_FACTOR: Final = 30
"""After a slow prefetch, later prefetches run in a thread for this many times as long as the slow one took.

This bounds the share of time for which the loop blocks on the disk.
"""


class StateIO:
    """Keeps slow reads of the state off the event loop."""

    def __init__(
        self, replica: Replica, clock: Clocks, loop: asyncio.AbstractEventLoop, wake: Callable[[], None]
    ) -> None:
        self.pace = DiskPace(clock.seconds)
        """For the replica's store, which reads through it."""
        self._replica = replica
        self._clock = clock
        self._loop = loop
        self._wake = wake
        self._read_from = 0.0
        """Until this time, prefetches run in a worker thread instead of on the event loop."""
        self._handed_at = 0.0
        """When a worker thread was last given a prefetch."""
        self._stopped = False

    def stop(self) -> None:
        """Ignore the results that are still to come."""
        self._stopped = True

    def prefetch(self, prefetch: Prefetch) -> None:
        """Read keys from disk: on the loop while that is fast, otherwise in a worker thread (rule R5)."""
        seconds = self._clock.seconds
        began = seconds()
        records: list[Record | None] = []
        if began >= self._read_from and is_short(prefetch) and not self.pace.has_long_records():
            patience = READ_SECONDS_MAX + READ_KEY_SECONDS_MAX * len(prefetch.keys)
            try:
                while not (done := read_some(prefetch, records)) and seconds() - began < patience:
                    pass
            except Exception as error:
                stop_for(error)
            took = seconds() - began
            if took > patience:
                self._read_from = began + READ_BACKOFF_FACTOR * took
                self.pace.note_wait(began, began + took, took)
            if done:
                self._replica.prefetched(prefetch, records)
                self._wake()
                return
        self._handed_at = began
        future = self._loop.run_in_executor(None, partial(read_rest, prefetch, records))
        future.add_done_callback(partial(self._prefetched, prefetch))

    def _prefetched(self, prefetch: Prefetch, done: asyncio.Future[list[Record | None]]) -> None:
        if self._stopped:
            return
        if not self._replica.awaits(prefetch):
            # Ignore the prefetch's result or error: the state that it read from has since been replaced, and
            # perhaps closed.
            done.exception()
            return
        self.pace.note_thread(self._clock.seconds() - self._handed_at)
        try:
            self._replica.prefetched(prefetch, done.result())
        except Exception as error:
            stop_for(error)
        self._wake()

    def compute(self, computation: Computation) -> None:
        """Run part of a long read in a worker thread."""
        future = self._loop.run_in_executor(None, computation.run)
        future.add_done_callback(partial(self._computed, computation))

    def _computed(self, computation: Computation, done: asyncio.Future[None]) -> None:
        computation.is_finished = True
        if not self._stopped:
            self._wake()
