"""Wraps a node (`soak.launch`), so that the twin test can let it settle and measure it."""

from __future__ import annotations

import asyncio
import gc
import math
import sys
import time
from unittest.mock import patch

from balsadb.replica.writes import pacer
from balsadb.server.runtime import memory, tombstones
from balsadb.storage.state.rocksdb import Compaction
from kit.waiting import until
from soak import limits
from soak.launch import Launch
from soak.leaks import probe

HOUR_MS = 3_600_000
LOOK_SECONDS = 0.1


class TwinProbe(probe.Probe):
    async def settle(self) -> None:
        """Wait until the node has no work left. It does at once what it would do after a quiet time."""
        replica, guard = self.server.replica, self.server._disk_guard
        with patch.object(pacer, "quiet_ms", lambda databases: 100):
            while not self._is_done():
                self.server._driver.wake()
                await asyncio.sleep(LOOK_SECONDS)
        applied = replica.machine.applied_index
        self.server.take_snapshot()
        await until(lambda: replica.snapshot_index >= applied)
        rates = dict.fromkeys(("QUIET_BYTES_A_SECOND", "RESTED_BYTES_A_SECOND"), math.inf)
        with patch.multiple(tombstones, QUIET_SECONDS=0, **rates):
            calm_looks = 0
            while calm_looks < 3:
                await asyncio.sleep(LOOK_SECONDS)
                guard.look()
                is_calm = guard.budget.compaction is Compaction.LAZY and not replica.store.base.is_writing()
                calm_looks = calm_looks + 1 if is_calm else 0

    def _is_done(self) -> bool:
        replica = self.server.replica
        machine, jobs = replica.machine, replica._own_entries.pacer
        expires_soon = (machine.next_deadline_ms or math.inf) < machine.log_time_ms + HOUR_MS
        return not (expires_soon or jobs.in_flight or jobs._find_due() or jobs.pruning_ms is not None)

    async def cpu_seconds(self) -> float:
        """Also forget which commands were long lately, as the `KEYS` that copies the data has been."""
        self.server.replica.long_reads.queue.costs._debts.clear()
        return time.process_time()

    async def sizes(self) -> dict[str, int]:
        """Measure the state's files, and the memory without the caches and buffers that have a limit."""
        replica = self.server.replica
        await until(lambda: not replica.is_busy)
        limits.trim(self.server)
        replica.messages._messages.clear()
        replica.machine.state.scripts._read.clear()
        with patch.object(replica.store.cache, "bytes_max", 0):
            while replica.store.cache.trim():
                pass
        gc.collect(1)  # a node runs no full collections, so an old reference cycle is a leak
        memory.give_back()
        objects = sys.getallocatedblocks()
        removals = replica.machine._space.removals._latest  # a table of a fixed size, once it is full
        return {
            "bytes on disk": replica.store.base.size(),
            "objects in memory": objects - len({id(number) for row in removals.items() for number in row}),
            "resident bytes": replica.machine.state.budget.measure(),
        }


async def listen(server) -> None:
    listener = await asyncio.start_unix_server(TwinProbe(server).answer, launch.path)
    await listener.serve_forever()


if __name__ == "__main__":
    launch = Launch()
    probe._scale_down()
    launch.run(listen)
