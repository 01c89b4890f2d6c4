"""Writing checkpoints: built on the event loop in slices, made durable by a worker thread (rule C1).

A slice takes well below a millisecond. It is done right after a turn, when the node waits for the disk and
for other nodes anyway, so it delays no client. The thread waits for the disk, mostly without Python's lock.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from time import perf_counter
from typing import Any, Final

from balsadb.errors import BalsaError
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.checkpoint import Batch, Checkpoint
from balsadb.replica.replica import Replica
from balsadb.server.runtime.disk import Log
from balsadb.server.runtime.failure import stop_process
from balsadb.server.runtime.memory import leaves_garbage, spare_what_lives
from balsadb.server.telemetry.counters import Histogram
from balsadb.server.telemetry.event_log import event_log
from balsadb.storage.state.rocksdb import STALL_SECONDS, StateStore

REST_SECONDS: Final = 0.0015
"""Least time between two slices; half of it when the next checkpoint is near. All nodes make theirs after
nearly the same entry, and without rests the p99 of clients is twice as high."""
PATIENCE_SECONDS: Final = 0.004
"""A slice waits this long for the end of a turn; half of it when the next checkpoint is near. At any other
moment it delays what has just arrived, which makes the p99 of clients a third higher."""
KEYS_A_SLICE: Final = 32
"""While checkpoints queue up, a slice is done for so many keys that change. Clients wait a little in each
turn then, instead of all at once when the queue is full."""
SLICES_MAX: Final = 64
"""At a time."""


class CheckpointWriter:
    """Brings the checkpoints of a replica to the disk, one after another."""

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
        """`tail_bytes` of the log are kept for followers that are a little behind; `seconds` is a clock."""
        self.store = store
        """Replaced when a state of another node is installed; no checkpoint is under way then."""
        self.written = 0
        """Checkpoints written so far."""
        self.written_bytes = 0
        """Bytes of their files."""
        self.newest_bytes = 0
        """The same for the newest one."""
        self.took = Histogram()
        """How long each took, from its first slice until it was on disk."""
        self._checkpoint_began = 0.0
        """When the oldest checkpoint that waits was first looked at; 0 for not yet."""
        self._replica = replica
        self._wal = wal
        self._tail_bytes = tail_bytes
        self._loop = loop
        self._wake = wake
        self._seconds = seconds
        self._queue: deque[Checkpoint] = deque()
        self._write: Callable[[], int] | None = None
        """Writes the batch that `_slices` fill."""
        self._slices: Iterator[None] | None = None
        self._stopped = False
        self._next: asyncio.Handle | None = None
        """The call of `_step` that is under way to the loop."""
        self._next_from = 0.0
        """From when on it may be made earlier."""
        self._working: asyncio.Future[int] | None = None
        """What a worker thread does for the oldest checkpoint."""
        self._collecting = False
        self._changed_keys = 0
        """How many keys the next checkpoint had at the last step."""

    def add(self, checkpoints: Sequence[Checkpoint]) -> None:
        """Take new checkpoints."""
        self._queue += checkpoints
        if any(checkpoint.cleared for checkpoint in checkpoints):
            self.begin_anew()
        self._go_on()

    def begin_anew(self) -> None:
        """Take care of memory in which all keys were taken away, or replaced.

        The old ones have to leave it. The dicts for new ones are young, and would be searched for garbage
        once more with a million records in them, which takes a second.
        """
        if not leaves_garbage(self._loop):
            spare_what_lives()
        self._go_on()

    @property
    def waiting(self) -> int:
        """Checkpoints that are not written yet."""
        return len(self._queue)

    async def stop(self) -> None:
        """Make no further checkpoint; one that is being written is finished."""
        self._stopped = True
        if self._working is not None:
            await asyncio.wait([self._working])

    def pause(self) -> None:
        """Do a slice that is due, in a moment in which others are waited for."""
        if self._next is not None and self._seconds() >= self._next_from:
            self._next.cancel()
            self._step()

    @property
    def _is_waiting(self) -> bool:
        """Tell whether the next step is up to a timer or a worker thread."""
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
        """Do the slices that are due: of what the checkpoint before has left to be forgotten, or else of the
        oldest checkpoint."""
        self._next = None
        if self._stopped:
            return
        store = self._replica.machine.store
        changed, self._changed_keys = store.changed_keys - self._changed_keys, store.changed_keys
        slices = changed // KEYS_A_SLICE if len(self._queue) > 1 else 0
        try:
            for _ in range(max(1, min(slices, SLICES_MAX))):
                more = store.trim()
                if self._queue and (not more or store.discarded.leaving):
                    self._step_checkpoint(store, self._queue[0])
                elif not more:
                    return
                if self._is_waiting:
                    break
        except BalsaError as error:
            stop_process(str(error))
        except Exception as error:  # RocksDB's, mostly: the disk is full
            stop_process(f"the state can't be written: {error}")
        self._go_on()

    def _step_checkpoint(self, store: CachedStore, checkpoint: Checkpoint) -> None:
        self._checkpoint_began = self._checkpoint_began or self._loop.time()
        if self._slices is None:
            if keys := store.uncounted(checkpoint):
                self._work(partial(self.store.count_present, keys), partial(self._counted, checkpoint, keys))
            else:
                state: Any = self.store  # the simulator has one with batches of its own
                batch: Batch = state.batch()
                self._slices, self._write = checkpoint.build(batch), partial(state.write, batch)
        elif next(self._slices, checkpoint) is checkpoint:
            assert self._write is not None
            if self.store.is_behind:
                self._next_from = self._seconds() + STALL_SECONDS
                self._next = self._loop.call_later(STALL_SECONDS, self._step)
            else:
                self._work(self._write, partial(self._written, checkpoint))

    def _work(self, work: Callable[[], int], done: Callable[[int], None]) -> None:
        """Have something done by a worker thread, and go on with what it returned."""
        self._working = self._loop.run_in_executor(None, work)
        self._working.add_done_callback(partial(self._worked, done))

    def _worked(self, done: Callable[[int], None], future: asyncio.Future[int]) -> None:
        self._working = None
        try:
            result = future.result()
            if not self._stopped:
                done(result)
        except Exception as error:
            stop_process(str(error))  # rule W4: nothing is acknowledged after it

    def _counted(self, checkpoint: Checkpoint, keys: Sequence[bytes], present: int) -> None:
        self._replica.machine.store.counted(checkpoint, keys, present)
        self._go_on()

    def _written(self, checkpoint: Checkpoint, written: int) -> None:
        self._write = self._slices = None
        self._queue.popleft()
        self.written += 1
        event_log.say(
            "snapshot", index=checkpoint.bookkeeping.index, term=checkpoint.bookkeeping.term, bytes=written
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
        """Remove files of the log that no start needs any more, in a worker thread."""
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
