"""Wraps a node or the proxy (`soak.launch`), and measures its heap on request.

It listens on the Unix socket DIRECTORY/PID. A request is a line with the name of a method of `Probe`, and the
reply is a line of JSON.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import json
import math
import re
import sys
import tracemalloc
from collections.abc import Iterator

import msgspec

from balsadb.server.clients.net.timeouts import SWEEP_PARTS
from balsadb.server.runtime import data
from balsadb.server.status import history
from kit.waiting import until
from soak import limits
from soak.launch import Companion, Launch

LOG_CACHE_BYTES = 4096

Lines = dict[str, tuple[int, int]]
"""A heap's objects and bytes, by the line of Python that allocated them."""


class Probe:
    def __init__(self, server) -> None:
        self.server = server

    async def trace(self) -> None:
        """Count the allocations from now on."""
        tracemalloc.start()

    async def age(self) -> None:
        """Move all live objects to the oldest generation, as if they had lived for long."""
        gc.collect(1)

    async def sessions(self) -> list[str]:
        """Return the ids of the sessions that the process holds."""
        raise NotImplementedError

    async def measure(self) -> Lines:
        """Return what has been allocated and not freed."""
        re.purge()
        sys._clear_type_cache()
        gc.collect()  # this also empties CPython's free lists
        lines = tracemalloc.take_snapshot().statistics("lineno")
        return {str(line.traceback): (line.count, line.size) for line in lines}

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async for line in reader:
            method = getattr(self, line.decode().strip())
            writer.write(json.dumps(await method()).encode() + b"\n")
        writer.close()


class NodeProbe(Probe):
    async def sessions(self) -> list[str]:
        return [name.decode() for name, _ in self.server.replica.machine.state.sessions.sorted_items()]

    async def measure(self) -> Lines:
        await self._write_records()
        for _ in range(2 * SWEEP_PARTS):  # the sweeper holds a closed connection for up to two sweeps
            self.server.registry.sweeper._sweep()
        limits.trim(self.server, checksums_kept=8)
        self.server.registry.slow_log.entries.clear()
        history = self.server.replica.messages
        history._messages, history._bytes = [], 0
        gc.collect(1)
        gc.freeze()  # a node runs no full collections, so an old reference cycle is a leak
        with self._without_removals() as packed:
            lines = await super().measure()
        return lines | {"the log's index": (0, -self._index_bytes()), "removals": (0, -len(packed))}

    @contextlib.contextmanager
    def _without_removals(self) -> Iterator[bytes]:
        """Keep the trace of removed keys, a table of a fixed size once it is full, in one piece of bytes."""
        machine = self.server.replica.machine
        removals = machine._space.removals
        packed = bytes(memoryview(removals.encode()))  # without spare capacity
        machine._written = msgspec.structs.replace(machine._written, removals=packed)
        removals.load(b"")
        yield packed
        removals.load(packed)

    async def _write_records(self) -> None:
        """Make a checkpoint, and drop the hash table slots that deleted keys have left."""
        replica = self.server.replica
        applied = replica.machine.applied_index
        self.server.take_snapshot()
        await until(lambda: replica.snapshot_index >= applied)
        await until(lambda: not (replica.is_busy or replica.store.cache.trim()))
        for shard in replica.store.table.shards:
            records = list(shard.items())
            shard.clear()
            shard.update(records)

    def _index_bytes(self) -> int:
        """Return the size of the log's index, which grows until the log is compacted."""
        runs = self.server._data.wal._index._runs
        return sum(sys.getsizeof(run.offsets) + sys.getsizeof(run.lengths) for run in runs)


class ProxyProbe(Probe):
    async def sessions(self) -> list[str]:
        await until(lambda: len(self.server.connections) <= 1)  # the lasting one
        clients = [client for upstream in self.server.upstreams.all for client in upstream.core._clients]
        return [client.keeper.session.id.decode() for client in clients if client.keeper.session]

    async def measure(self) -> Lines:
        self.server.clients.resends.sweep(math.inf)  # abandoned writes expire after minutes
        return await super().measure()


def _scale_down() -> None:
    """Lower the limits that the rounds would not reach, or that are reached by time instead of work."""
    limits.replace(data, "Options", functools.partial(data.Options, cache_bytes_max=LOG_CACHE_BYTES))
    for name in ("SAMPLES_MAX", "HOUR_MAX", "RECENT", "STEP"):
        limits.replace(history, name, 1)


def main(*companions: Companion) -> None:
    async def listen(server) -> None:
        probe = NodeProbe(server) if launch.is_node else ProxyProbe(server)
        listener = await asyncio.start_unix_server(probe.answer, launch.path)
        await listener.serve_forever()

    launch = Launch()
    if launch.is_node:
        _scale_down()
    launch.run(listen, *companions)


if __name__ == "__main__":
    main()
