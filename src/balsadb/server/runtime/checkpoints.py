"""Writing checkpoints: built on the event loop in slices, made durable by a worker thread (rule C1).

A slice is a piece of that work that takes well below a millisecond. It runs right after a turn, while the
node waits for the disk and for other nodes anyway, so it delays no client. The worker thread then waits for
the disk, mostly without holding the GIL.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from time import perf_counter
from typing import Any, Final

from balsadb.daemon.event_log import event_log
from balsadb.errors import BalsaError
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.checkpoint import Batch, Checkpoint
from balsadb.replica.replica import Replica
from balsadb.server.runtime.disk import Log
from balsadb.server.runtime.failure import stop_process
from balsadb.server.runtime.memory import freeze_live_objects, owns_process
from balsadb.server.telemetry.counters import Histogram
from balsadb.storage.state.rocksdb import STALL_SECONDS, StateStore

REST_SECONDS: Final = 0.0015
"""Minimum pause between two slices of checkpoint work; halved when the next checkpoint is almost due.

Without the pauses, the p99 latency of requests doubles, because all nodes build their checkpoints at almost
the same time.
"""
PATIENCE_SECONDS: Final = 0.004
"""Maximum delay of a slice of checkpoint work; halved when the next checkpoint is almost due.

A slice normally runs right after a turn, while the node waits for the disk or its peers anyway. At other
times it may delay newly arrived requests, which raises the p99 latency by a third.
"""
KEYS_A_SLICE: Final = 32
"""Backpressure: while checkpoints queue up, one slice of checkpoint work runs per this many changed keys.

Clients then wait a little in each turn, instead of stalling when the queue is full.
"""
SLICES_MAX: Final = 64
"""Limit on the slices of checkpoint work in one call of `_step`."""


class CheckpointWriter:
    """Writes a replica's checkpoints to disk, in order."""

    def __init__(
        self,
        replica: Replica,
        wal: Log,
        store: StateStore,
        tail_bytes: int,
        loop: asyncio.AbstractEventLoop,
        wake: Callable[[], None],
        seconds: Callable[[], float] = perf_counter,
    ) -> None:
        """The last `tail_bytes` of the log are kept for lagging followers. `seconds` returns the time."""
        self.store = store
        """The RocksDB store. It is replaced when a snapshot is installed, but never during a checkpoint."""
        self.written = 0
        """Checkpoints written so far."""
        self.written_bytes = 0
        """Total bytes of the checkpoints written so far."""
        self.newest_bytes = 0
        """Bytes of the newest checkpoint."""
        self.took = Histogram()
        """Duration of each checkpoint, from its first slice until it was on disk."""
        self.on_added: Callable[[], object] | None = None
        """Called when checkpoints were queued."""
        self._checkpoint_began = 0.0
        """When work on the oldest queued checkpoint began; 0 if that work has not begun."""
        self._replica = replica
        self._wal = wal
        self._tail_bytes = self._tail_bytes_max = tail_bytes
        self._loop = loop
        self._wake = wake
        self._seconds = seconds
        self._queue: deque[Checkpoint] = deque()
        self._write: Callable[[], int] | None = None
        """Callable that writes the batch of the checkpoint being built to RocksDB."""
        self._slices: Iterator[None] | None = None
        self._stopped = False
        self._next: asyncio.Handle | None = None
        """The scheduled call of `_step`."""
        self._next_from = 0.0
        """The earliest time at which the method `pause` may run the scheduled `_step` ahead of its timer."""
        self._working: asyncio.Future[Any] | None = None
        """The worker thread's job for the oldest checkpoint."""
        self._postponed: tuple[Callable[[Any], None], asyncio.Future[Any]] | None = None
        """The callback and future of a worker thread's job that finished while a command was suspended. The
        callback is called once that command has finished (rule B4)."""
        self._collecting = False
        self._changed_keys = 0
        """Number of keys in the delta at the last `_step`."""

    def add(self, checkpoints: Sequence[Checkpoint]) -> None:
        """Queue new checkpoints."""
        self._queue += checkpoints
        if any(checkpoint.cleared for checkpoint in checkpoints):
            self.begin_anew()
        self._go_on()
        if self.on_added is not None:
            self.on_added()

    def begin_anew(self) -> None:
        """Clean up after FLUSHALL, a rollback or a snapshot install has replaced all records in memory.

        This schedules freeing the old records. It also calls `gc.freeze`: otherwise the garbage collector
        would traverse the new dicts as young objects once they hold a million records, which takes a second.
        """
        if owns_process.is_set():
            freeze_live_objects()
        self._go_on()

    @property
    def waiting(self) -> int:
        """The number of checkpoints that are not written to disk yet."""
        return len(self._queue)

    @property
    def waiting_bytes(self) -> int:
        """The size of the checkpoints that are not written to disk yet."""
        return sum([checkpoint.size for checkpoint in self._queue])

    def limit_tail(self, size: int) -> None:
        """Keep at most `size` bytes of log for lagging followers, from the next checkpoint on."""
        self._tail_bytes = min(size, self._tail_bytes_max)

    async def stop(self) -> None:
        """Stop making checkpoints, and wait for a write that is in progress."""
        self._stopped = True
        if self._working is not None:
            await asyncio.wait([self._working])

    def pause(self) -> None:
        """Run a scheduled slice of checkpoint work early, while the node waits for the disk or peers."""
        if self._next is not None and self._seconds() >= self._next_from:
            self._next.cancel()
            self._step()

    @property
    def _is_waiting(self) -> bool:
        """Tell whether the next step is waiting for a timer or a worker thread."""
        return self._next is not None or self._working is not None

    def _go_on(self) -> None:
        if self._is_waiting:
            return
        if len(self._queue) > 1 or self._replica.waits_for_checkpoints:
            self._next_from = 0.0
            self._next = self._loop.call_soon(self._step)
        else:
            share = 0.5 if self._replica.checkpoint_near else 1.0
            self._next_from = self._seconds() + share * REST_SECONDS
            self._next = self._loop.call_later(share * PATIENCE_SECONDS, self._step)

    def _step(self) -> None:
        """Run slices of work: first trim the record cache, then build the oldest queued checkpoint."""
        self._next = None
        if self._stopped:
            return
        if self._replica.is_busy:
            self._next = self._loop.call_later(PATIENCE_SECONDS, self._step)
            return
        if self._postponed is not None:
            (done, future), self._postponed = self._postponed, None
            self._worked(done, future)
            return
        store = self._replica.store
        buffered = len(store.buffer.changes)
        changed, self._changed_keys = buffered - self._changed_keys, buffered
        slices = changed // KEYS_A_SLICE if len(self._queue) > 1 else 0
        try:
            for _ in range(max(1, min(slices, SLICES_MAX))):
                more = store.cache.trim()
                if self._queue and (not more or store.discarded.leaving):
                    self._step_checkpoint(store, self._queue[0])
                elif not more:
                    return
                if self._is_waiting:
                    break
        except BalsaError as error:
            stop_process(str(error))
        except Exception as error:  # usually from RocksDB, when the disk is full
            stop_process(f"the state can't be written: {error}")
        self._go_on()

    def _step_checkpoint(self, store: CachedStore, checkpoint: Checkpoint) -> None:
        self._checkpoint_began = self._checkpoint_began or self._loop.time()
        if self._slices is None:
            if keys := store.key_count.uncounted(checkpoint):
                self._work(partial(self.store.get_deadlines, keys), partial(self._counted, checkpoint, keys))
            else:
                state: Any = self.store  # `Any`, because the simulator's store has its own batch type
                batch: Batch = state.batch()
                self._slices, self._write = checkpoint.build(batch), partial(state.write, batch)
        elif next(self._slices, checkpoint) is checkpoint:
            assert self._write is not None
            if self.store.is_behind:
                self._next_from = self._seconds() + STALL_SECONDS
                self._next = self._loop.call_later(STALL_SECONDS, self._step)
            else:
                self._work(self._write, partial(self._written, checkpoint))

    def _work[T](self, work: Callable[[], T], done: Callable[[T], None]) -> None:
        """Run `work` in a worker thread, and pass its result to `done` on the event loop."""
        self._working = self._loop.run_in_executor(None, work)
        self._working.add_done_callback(partial(self._worked, done))

    def _worked[T](self, done: Callable[[T], None], future: asyncio.Future[T]) -> None:
        if self._replica.is_busy and not self._stopped:
            self._postponed = done, future
            self._next = self._loop.call_later(PATIENCE_SECONDS, self._step)
            return
        self._working = None
        try:
            result = future.result()
            if not self._stopped:
                done(result)
        except Exception as error:
            stop_process(str(error))  # rule W4: a node must acknowledge nothing after a disk error

    def _counted(self, checkpoint: Checkpoint, keys: Sequence[bytes], deadlines: list[int | None]) -> None:
        self._replica.store.key_count.counted(checkpoint, keys, deadlines)
        self._go_on()

    def _written(self, checkpoint: Checkpoint, written: int) -> None:
        self._write = self._slices = None
        self._queue.popleft()
        self.written += 1
        event_log.say(
            "snapshot", index=checkpoint.metadata.index, term=checkpoint.metadata.term, bytes=written
        )
        self.newest_bytes = written
        self.written_bytes += written
        self.took.add(self._loop.time() - self._checkpoint_began)
        self._checkpoint_began = 0.0
        self._replica.checkpoint_written(checkpoint, self._wal.first_within(self._tail_bytes))
        self._go_on()
        self._wake()

    # ---------------------------------------------------------------- old files of the log

    def collect(self) -> None:
        """Delete WAL segments that recovery no longer needs, in a worker thread."""
        if self._collecting or not self._wal.collect_due:
            return
        self._collecting = True
        self._loop.run_in_executor(None, self._wal.collect).add_done_callback(self._collected)

    def _collected(self, done: asyncio.Future[None]) -> None:
        self._collecting = False
        if done.cancelled():
            return
        try:
            done.result()
        except Exception as error:
            if not self._stopped:
                stop_process(f"an old file of the write-ahead log can't be removed: {error}")
