"""Measures the processes, their files and the loads' latency."""

from __future__ import annotations

import contextlib
import json
import os
import time
import urllib.request
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TextIO

import psutil

from balsadb.client.tools.ask import parse_info
from balsadb.errors import ClientError
from balsadb.testing import LocalNode
from soak.deployment import STEADY, Deployment
from soak.files import deleted_bytes, descriptors, file_sizes
from soak.growth import quantile
from soak.loads.load import Load
from soak.series import Name, Series
from soak.stalls import Stall, longest_stall

ASK_SECONDS = 1.0
LATENCY_SECONDS = 30.0
"""The period that one p99 covers."""

Samples = Iterator[tuple[Name, float]]


def read_samples(path: Path) -> Series:
    """Read the file that a `Sampler` wrote."""
    series: Series = {}
    for line in path.read_text().splitlines():
        seconds, samples = json.loads(line)
        for name, value in samples:
            series.setdefault(Name(*name), []).append((seconds, value))
    return series


class Sampler:
    """Appends one line of JSON to a file for each call of `sample`."""

    def __init__(self, deployment: Deployment, loads: Sequence[Load], file: TextIO) -> None:
        self._deployment = deployment
        self._loads = loads
        self._file = file
        self._began = self._latency_at = time.monotonic()
        self._cpu: dict[int, tuple[float, float]] = {}
        self._file_names: set[str] = set()
        self._servers: dict[str, set[int]] = {}
        """The processes that each node and the proxy have had."""
        self.cpu_seconds = 0.0
        """CPU time of all processes since their first sample, including their children."""

    def sample(self) -> None:
        samples = [*self._processes(), *self._files(), *self._latencies(), *self._data()]
        for node in self._deployment.cluster.running:
            samples += self._status(node)
        print(json.dumps([round(time.monotonic() - self._began, 1), samples]), file=self._file, flush=True)

    def stalls(self) -> dict[str, Stall]:
        """Return the longest stall so far of each node and of the proxy."""
        directory = self._deployment.scratch / "heaps"
        return {owner: longest_stall(directory, pids) for owner, pids in self._servers.items()}

    def _processes(self) -> Samples:
        deployment = self._deployment
        pids = {f"node {node.id}": node.pid for node in deployment.cluster.nodes.values() if node.running}
        pids |= {f"shard node {node.id}": node.pid for node in deployment.shard.running}
        pids["proxy"] = deployment.proxy.process.pid
        for owner, pid in pids.items():
            self._servers.setdefault(owner, set()).add(pid)
        pids |= {f"{load.name} worker": load.worker.pid for load in self._loads if load.worker}
        for owner, pid in pids.items():
            with contextlib.suppress(psutil.Error):
                process = psutil.Process(pid)
                yield Name("memory", owner), round(process.memory_info().rss / 2**20, 2)
                yield Name("file descriptors", owner), descriptors(pid) or process.num_fds()
                yield Name("threads", owner), process.num_threads()
                yield from self._cpu_share(owner, pid, sum(process.cpu_times()[:4]))
            if (objects := deployment.heap_objects(pid)) is not None:
                yield Name("Python objects", owner), objects
        yield from self._cpu_share("the loads", os.getpid(), time.process_time())

    def _cpu_share(self, owner: str, pid: int, used: float) -> Samples:
        now, before = time.monotonic(), self._cpu.get(pid)
        self._cpu[pid] = now, used
        if before is not None:
            self.cpu_seconds += used - before[1]
            yield Name("CPU", owner), round(100 * (used - before[1]) / (now - before[0]), 1)

    def _files(self) -> Samples:
        for node in self._deployment.cluster.nodes.values():
            owner = f"node {node.id}"
            sizes, count = file_sizes(node.data_dir)
            sizes["deleted, still open"] = deleted_bytes(node.pid) if node.running else 0
            self._file_names |= set(sizes)
            yield Name("files", owner), count
            for name in sorted(self._file_names):
                yield Name("file size", owner, name), round(sizes[name] / 1024, 1)
        yield Name("files", "the backups"), file_sizes(self._deployment.scratch / "backups")[1]

    def _latencies(self) -> Samples:
        if time.monotonic() - self._latency_at >= LATENCY_SECONDS:
            self._latency_at = time.monotonic()
            for load in self._loads:
                if recent := load.recent_latencies():
                    yield Name("p99", load.name), round(1000 * quantile(recent, 0.99), 1)

    def _data(self) -> Samples:
        with contextlib.suppress(ClientError):
            info = parse_info(self._deployment.ask(STEADY, "INFO", "memory", timeout=ASK_SECONDS))
            yield Name("data", "the cluster"), int(info["used_memory_dataset"]) // 1024

    def _status(self, node: LocalNode) -> Samples:
        try:
            with urllib.request.urlopen(f"http://{node.http_address}/status", timeout=ASK_SECONDS) as page:
                status = json.load(page)
        except OSError, ValueError:
            return  # a fault has struck the node
        for kind in ("sessions", "connections"):
            yield Name(kind, f"node {node.id}"), status[kind]
