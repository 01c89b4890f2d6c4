"""The parts of `page.py` by which a cluster is sized: its capacity, and what changes its throughput."""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial

from experiment import Experiment
from footprint import look, resident
from harness import BenchError, answers, cpu_seconds, resp_call
from idle_clients import idle_clients
from kit.waiting import wait_until
from loads import KEYS, PATIENCE_SECONDS, VALUE_BYTES, fill, load_resp
from systems import START_SECONDS, Ours

MIB = 1 << 20
CLIENTS = 64
OPERATIONS = "SET", "GET"
USUAL = "usual"
CHANGED = "changed"
MANY_KEYS = 1_000_000
MEMORY_MIB_MAX = 1_024
"""Half of what docs/sizing.md asks for a node. The rest is for scripts, searches and large commands."""
IDLE_CLIENTS = 9_000
IDLE_BYTES_MAX = 20_000
KEY_BYTES = VALUE_BYTES + 80
"""What a key counts towards `maxmemory`."""


def measure_capacity(experiment: Experiment) -> None:
    """Measure the CPU time of a command under full load, with and without pipelines and the proxy."""
    ours = experiment.cluster()
    leader = ours.leader_address()
    fill(leader)
    proxy, proxy_pid = experiment.proxy(leader)
    nodes = ours.pids()
    ways = {
        "256 clients": (leader, 256, 1, nodes),
        "256 clients of a proxy": (proxy, 256, 1, {**nodes, "proxy": [proxy_pid]}),
        "4 pipelines of 250": (leader, 4, 250, nodes),
    }
    for operation in OPERATIONS:
        for way, (address, clients, depth, roles) in experiment.turns(ways.items(), 1 / 3):
            before = {role: sum(map(cpu_seconds, pids)) for role, pids in roles.items()}
            result = load_resp([address], operation, clients, depth, 2 * experiment.seconds)
            note = partial(experiment.note, "capacity", f"`{operation}`, {way}")
            note("op/s", result.rate)
            for role, pids in roles.items():
                seconds = (sum(map(cpu_seconds, pids)) - before[role]) / len(pids) / result.operations
                if role == "leader":
                    note("op/s for a core of the leader", 1 / seconds)
                note(f"CPU of a {role}, µs", 1e6 * seconds)


class Changes:
    """Compares clusters and loads that differ in one respect with the usual ones."""

    def __init__(self, experiment: Experiment) -> None:
        self._experiment = experiment
        self._usual = experiment.cluster(USUAL)
        fill(self._usual.leader_address())

    def compare(
        self,
        change: str,
        ours: Ours,
        operations: Sequence[str] = OPERATIONS,
        keys: int = KEYS,
        value_bytes: int = VALUE_BYTES,
    ) -> None:
        """Load a cluster and the usual one in turns."""
        experiment = self._experiment
        sides = [
            (USUAL, self._usual.leader_address(), KEYS, VALUE_BYTES),
            (CHANGED, ours.leader_address(), keys, value_bytes),
        ]
        for operation in operations:
            for column, address, count, size in experiment.turns(sides, 1 / 3):
                result = load_resp([address], operation, CLIENTS, 1, experiment.seconds, count, size)
                experiment.note("changes", f"`{operation}`, {change}", column, result.rate)

    def nodes(self, count: int) -> None:
        """Measure a cluster of another size."""
        with Ours(self._experiment.directory / str(count), count) as ours:
            fill(ours.leader_address())
            self.compare(f"a cluster of {count}", ours)

    def idle_connections(self, ours: Ours) -> None:
        """Measure a new cluster beside connections that say nothing, and check their memory."""
        address = ours.leader_address()
        [leader] = ours.pids()["leader"]
        before = resident(leader)
        with idle_clients(address, IDLE_CLIENTS):
            wait_until(lambda: _clients(address) > IDLE_CLIENTS, PATIENCE_SECONDS, "the idle connections")
            each = (resident(leader) - before) / IDLE_CLIENTS
            if each > IDLE_BYTES_MAX:
                raise BenchError(f"an idle connection takes {each:,.0f} bytes")
            self._note("memory for an idle connection, KB", each / 1e3)
            fill(address)
            self.compare(f"beside {IDLE_CLIENTS:,} idle connections", ours, ["SET"])

    def memory_limits(self, ours: Ours) -> None:
        """Measure under `maxmemory`, and remove the limit again."""
        configure = partial(resp_call, ours.leader_address(), "CONFIG", "SET", seconds=PATIENCE_SECONDS)
        configure("maxmemory-policy", "allkeys-lru", "maxmemory", str(100 * KEYS * KEY_BYTES))
        self.compare("`maxmemory` is never reached", ours)
        configure("maxmemory", str(KEYS * KEY_BYTES // 10))
        self.compare("`maxmemory` holds a tenth of the keys", ours, ["SET"])
        configure("maxmemory", "0")

    def many_keys(self, ours: Ours) -> None:
        """Measure with more keys than the record cache holds, check the memory, and restart all nodes."""
        keys = int(MANY_KEYS * self._experiment.scale)
        fill(ours.leader_address(), range(keys))
        ours.rest()
        self.compare(f"{keys:,} keys", ours, ["GET", "SET"], keys)
        memory = max(sample.memory for sample in look(ours.cluster).values()) / MIB
        if memory > MEMORY_MIB_MAX:
            raise BenchError(f"a node with {keys:,} keys takes {memory:,.0f} MiB")
        self._note(f"memory of a node with {keys:,} keys, MiB", memory)
        ours.cluster.kill()
        began = time.monotonic()
        ours.cluster.start()
        wait_until(partial(answers, ours.cluster.servers[0], "GET", "settled"), START_SECONDS, "the restart")
        self._note("from SIGKILL of all three such nodes to the first read, s", time.monotonic() - began)

    def _note(self, row: str, value: float) -> None:
        self._experiment.note("footprint", row, "one run", value)


def _clients(address: str) -> int:
    info = resp_call(address, "INFO", "clients", seconds=PATIENCE_SECONDS)
    assert isinstance(info, bytes)
    return int(info.partition(b"connected_clients:")[2].split()[0])


def measure_changes(experiment: Experiment) -> None:
    """Measure what nodes, connections, a memory limit, larger values and more keys do to the throughput."""
    changes = Changes(experiment)
    changes.nodes(1)
    changes.nodes(5)
    with Ours(experiment.directory / CHANGED) as ours:
        changes.idle_connections(ours)
        changes.memory_limits(ours)
        changes.compare("values of 4 KiB", ours, ["SET"], value_bytes=4096)
    changes.many_keys(experiment.cluster("many", settings={"memory-bytes": "2GiB"}))
