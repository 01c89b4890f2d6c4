"""Checkpoints on their way to the disk: what needs the disk is done beside the event loop."""

from __future__ import annotations

import asyncio
import threading
from types import SimpleNamespace

from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.checkpoint import SLICE_KEYS
from balsadb.kv.store.metadata import STATE_VERSION, StateMetadata
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.storage.state.checkpoint_batch import CheckpointBatch
from balsadb.storage.state.rocksdb import StateStore
from kit.waiting import until

KEYS = 3 * SLICE_KEYS
SECONDS_MAX = 30.0


class Watched(StateStore):
    """A state that notes which threads use it."""

    def __init__(self, path: str) -> None:
        self.counting: set[threading.Thread] = set()
        self.writing: set[threading.Thread] = set()
        super().__init__(path)

    def get_deadlines(self, keys):
        self.counting.add(threading.current_thread())
        return super().get_deadlines(keys)

    def write(self, checkpoint: CheckpointBatch) -> int:
        self.writing.add(threading.current_thread())
        return super().write(checkpoint)


class Bench:
    """A checkpoint writer whose replica is a store alone."""

    def __init__(self, state: Watched) -> None:
        self.state = state
        self.store = CachedStore(state, 0, cache_bytes_max=0)
        self.done: list[int] = []
        replica = SimpleNamespace(
            store=self.store,
            checkpoint_written=self._checkpoint_written,
            checkpoint_near=False,
            waits_for_checkpoints=False,
            is_busy=False,
        )
        wal = SimpleNamespace(first_within=lambda _: 1, collect_due=False)
        loop = asyncio.get_running_loop()
        self.writer = CheckpointWriter(replica, wal, state, 0, loop, lambda: None)

    def _checkpoint_written(self, checkpoint, tail_first):
        self.store.written(checkpoint)
        self.done.append(checkpoint.index)

    def checkpoint(self, index: int) -> None:
        """Set all keys and hand the checkpoint to the writer."""
        for number in range(KEYS):
            self.store.put(b"key:%d" % number, (b"v", index, 0))
        checkpoint = self.store.freeze(StateMetadata(STATE_VERSION, index, 1, 0, (1,), b"", (), ()))
        self.writer.add([checkpoint])


def run(path, use) -> Watched:
    """Let `use` work with a bench in an event loop; returns its state, closed."""

    async def main() -> Watched:
        state = Watched(str(path / "state"))
        bench = Bench(state)
        try:
            await use(bench)
        finally:
            await bench.writer.stop()
            state.close()
        return state

    return asyncio.run(main())


def test_the_disk_is_waited_for_in_worker_threads_alone(tmp_path):
    """To look keys up, and to write."""

    async def use(bench):
        bench.checkpoint(1)
        await until(lambda: bench.done == [1], SECONDS_MAX)
        await until(lambda: not bench.store.is_resident(b"key:0"), SECONDS_MAX)
        bench.checkpoint(2)
        await until(lambda: bench.done == [1, 2], SECONDS_MAX)
        assert len(bench.store) == KEYS
        assert bench.state.metadata.keys == KEYS

    state = run(tmp_path, use)
    assert state.counting
    assert state.writing
    assert threading.main_thread() not in state.counting | state.writing


def test_what_a_written_checkpoint_leaves_in_memory_is_forgotten_also_when_no_checkpoint_follows(tmp_path):
    async def use(bench):
        bench.checkpoint(1)
        await until(lambda: bench.done == [1], SECONDS_MAX)
        await until(lambda: not any(bench.store.is_resident(b"key:%d" % n) for n in range(KEYS)), SECONDS_MAX)

    run(tmp_path, use)


def test_a_stopped_writer_writes_nothing_more(tmp_path):
    async def use(bench):
        bench.checkpoint(1)
        await bench.writer.stop()
        written = len(bench.state.writing)
        bench.checkpoint(2)
        # Everything that is on its way to the loop runs before a timer that is set now.
        await asyncio.sleep(0.01)
        assert len(bench.state.writing) == written
        assert bench.done == []

    run(tmp_path, use)
