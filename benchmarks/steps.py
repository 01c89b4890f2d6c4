"""Times each step of a checkpoint in isolation, without a cluster, to show how long it blocks the event loop.

Steps are timed in thread CPU time, so other work on the machine does not count.
"""

from __future__ import annotations

import random
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from balsadb.kv.apply.machine import CACHE_BYTES_MAX
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.metadata import STATE_VERSION, StateMetadata
from balsadb.replica.limits import ReplicaOptions
from balsadb.server.runtime.memory import tune_garbage_collector
from balsadb.storage.state.rocksdb import StateStore
from loads import VALUE_BYTES

CHECKPOINTS = 10

_T = TypeVar("_T")


@dataclass(frozen=True)
class Step:
    """The timings of one kind of step."""

    name: str
    thread: str
    """The thread on which a server runs this step: "loop" or "worker"."""
    times_ms: list[float]

    @property
    def longest_ms(self) -> float:
        """The longest duration."""
        return max(self.times_ms)

    @property
    def median_ms(self) -> float:
        """The median duration."""
        return statistics.median(self.times_ms)


class _Cutter:
    """A store that is checkpointed as in a server."""

    def __init__(self, state: StateStore) -> None:
        self.state = state
        self.store = CachedStore(state, 0, CACHE_BYTES_MAX)
        self.index = 0
        self.steps: dict[str, Step] = {}

    def put(self, number: int, value: bytes) -> bool:
        """Set a key; True when a checkpoint is due."""
        self.index += 1
        self.store.put(b"key:%012d" % number, (value, self.index, 0))
        options = ReplicaOptions()
        return (
            len(self.store.buffer.changes) >= options.checkpoint_keys_max
            or self.store.buffer.changed_bytes >= options.checkpoint_bytes_max
        )

    def checkpoint(self) -> None:
        """Take a checkpoint and write it to disk."""
        metadata = StateMetadata(STATE_VERSION, self.index, 1, 0, (1, 2, 3), b"", (), ())
        checkpoint = self._timed("freeze", "loop", lambda: self.store.freeze(metadata))
        while keys := self.store.key_count.uncounted(checkpoint):
            found = self._timed("count", "worker", lambda: self.state.get_deadlines(keys))
            self._timed("note count", "loop", lambda: self.store.key_count.counted(checkpoint, keys, found))  # noqa: B023
        batch = self.state.batch()
        slices = checkpoint.build(batch)
        while self._timed("sort, encode", "loop", lambda: next(slices, checkpoint)) is not checkpoint:
            pass
        self._timed("write", "worker", lambda: self.state.write(batch))
        self._timed("forget", "loop", lambda: self.store.written(checkpoint))
        while self._timed("forget", "loop", self.store.cache.trim):
            pass

    def _timed(self, name: str, thread: str, step: Callable[[], _T]) -> _T:
        began = time.thread_time()
        result = step()
        elapsed = (time.thread_time() - began) * 1e3
        self.steps.setdefault(name, Step(name, thread, [])).times_ms.append(elapsed)
        return result


def measure_steps(directory: Path, keys: int) -> list[Step]:
    """Write `keys` keys, then overwrite random ones for several checkpoints, and return their step
    timings.
    """
    directory.mkdir(parents=True)
    tune_garbage_collector(fully=False)
    state = StateStore(str(directory / "state"))
    try:
        cutter = _Cutter(state)
        for number in range(keys):
            if cutter.put(number, random.randbytes(VALUE_BYTES)):
                cutter.checkpoint()
        cutter.checkpoint()
        cutter.steps.clear()
        draw = random.Random(1).randrange
        for _ in range(CHECKPOINTS):
            while not cutter.put(draw(keys), random.randbytes(VALUE_BYTES)):
                pass
            cutter.checkpoint()
        return list(cutter.steps.values())
    finally:
        state.close()
