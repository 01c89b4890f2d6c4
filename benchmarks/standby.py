"""What a standby costs a cluster while it is frozen, or behind a link that is too slow for the writes.

    python benchmarks/standby.py --rounds 5 --seconds 10

The rounds take turns on one cluster, under as many writes as it takes. A real standby has a machine of its
own, so this one has its data in memory and a low priority. Needs root and iproute2.
"""

from __future__ import annotations

import argparse
import itertools
import os
import shutil
import statistics
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from typing import NamedTuple

from balsadb.testing import LocalNode
from harness import BenchError, memory_mib, require_program, resp_call, run_main, run_output, say
from kit.waiting import wait_until
from loads import load_resp
from report import print_rows
from restarted import WAIT_SECONDS, RestartedCluster

NEAR, FAR = "10.78.0.1", "10.78.0.2"
VOTERS = 3
CLIENTS = 50
FAST, SLOW = "rate 10gbit burst 1mb", "rate 2mbit burst 16kb"
"""Each link queues up to 100 ms of traffic."""
STATES = "no standby", "joined and removed", "frozen", "behind 2 Mbit/s"
"""The second tells the cost of a state from what remains of the snapshot that a standby has just got."""
NAMESPACE = f"balsadb-{os.getpid()}-standby"


class Figures(NamedTuple):
    """Of one round. The last two are the leader's peaks."""

    rate: float
    p99_ms: float
    log_mib: float
    memory_mib: float


def _run(command: str) -> None:
    run_output(command.split(), WAIT_SECONDS)


@contextmanager
def two_sites() -> Iterator[None]:
    """Move this process into a network of its own, with a link to that of the standby."""
    require_program("tc", "iproute2")
    if os.geteuid() != 0:
        raise BenchError("a network with a slow link needs root")
    os.unshare(os.CLONE_NEWNET)
    _run(f"ip netns add {NAMESPACE}")
    try:
        _run(f"ip link add link0 type veth peer name link0 netns {NAMESPACE}")
        for ip, host in ("ip", NEAR), (f"ip -n {NAMESPACE}", FAR):
            _run(f"{ip} address add {host}/24 dev link0")
            _run(f"{ip} link set link0 up")
            _run(f"{ip} link set lo up")
        yield
    finally:
        _run(f"ip netns del {NAMESPACE}")


class Sites(RestartedCluster):
    """A cluster whose further nodes are standbys at the other site."""

    far_directory = ""

    def _describe(self, node_id: int, host: str, client: int, peer: int, http: int) -> LocalNode:
        return super()._describe(node_id, NEAR if node_id <= VOTERS else FAR, client, peer, http)

    def _start(self, node: LocalNode) -> None:
        command = self._command
        if node.id > VOTERS:
            self.node_settings[node.id] = {"standby": True, "data-dir": f"{self.far_directory}/{node.id}"}
            self._command = ["ip", "netns", "exec", NAMESPACE, "nice", "-n", "10", *command]
        try:
            super()._start(node)
        finally:
            self._command = command

    @contextmanager
    def having(self, state: str, node: int) -> Iterator[None]:
        """Have a standby that has caught up, and put it into a state."""
        if state == "no standby":
            yield
            return
        _run(f"tc qdisc replace dev link0 root tbf {FAST} latency 100ms")
        self.join(node)
        self.wait_ready(WAIT_SECONDS)
        if state == "joined and removed":
            self._remove(node)
            yield
            return
        if state == "frozen":
            self.pause(node)
        else:
            _run(f"tc qdisc replace dev link0 root tbf {SLOW} latency 100ms")
        yield
        self._remove(node)

    def _remove(self, node: int) -> None:
        self.kill(node)
        self.forget(node)
        shutil.rmtree(f"{self.far_directory}/{node}")
        wait_until(lambda: self._removes(node), WAIT_SECONDS, "the standby is removed")

    def _removes(self, node: int) -> bool:
        return not isinstance(resp_call(self.servers[0], "RAFT", "REMOVE", str(node), seconds=10), Exception)


def measure(leader: LocalNode, seconds: float, value_bytes: int) -> Figures:
    """Write to the leader, and sample its log and its memory meanwhile."""
    log = memory = 0.0
    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(
            load_resp, [leader.client_address], "SET", CLIENTS, 1, seconds, value_bytes=value_bytes
        )
        while wait([load], 0.5).not_done:
            status = resp_call(leader.client_address, "RAFT", "STATUS", seconds=WAIT_SECONDS)
            assert isinstance(status, list)
            log = max(log, dict(itertools.batched(status, 2, strict=True))[b"log_bytes"] / 2**20)
            memory = max(memory, memory_mib(leader.pid or 0))
    result = load.result()
    if result.errors:
        raise BenchError(f"{result.errors} writes failed: {result.first_error}")
    return Figures(result.rate, result.p99, log, memory)


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=5, help="for each state (default 5)")
    parser.add_argument("--seconds", type=float, default=10, help="of each round (default 10)")
    parser.add_argument("--value-bytes", type=int, default=100, help="of each write (default 100)")
    options = parser.parse_args()
    found: dict[str, list[Figures]] = {state: [] for state in STATES}
    with (
        two_sites(),
        tempfile.TemporaryDirectory(prefix="balsadb-bench-") as directory,
        tempfile.TemporaryDirectory(prefix="balsadb-bench-", dir="/dev/shm") as far_directory,
        Sites(VOTERS, directory=directory, host=NEAR, settings={"insecure": True}) as cluster,
    ):
        cluster.far_directory = far_directory
        measure(cluster.nodes[cluster.wait_leader()], options.seconds, options.value_bytes)
        for node, state in enumerate(STATES * options.rounds, VOTERS + 1):
            with cluster.having(state, node):
                leader = cluster.nodes[cluster.wait_leader()]
                found[state].append(measure(leader, options.seconds, options.value_bytes))
            say(f"{state}: {found[state][-1]}")
    rows = []
    for state, rounds in found.items():
        rates, p99s, logs, memories = zip(*rounds, strict=True)
        medians = f"{statistics.median(rates):,.0f}", f"{statistics.median(p99s):.2f}"
        rows.append([state, *medians, f"{max(logs):.0f}", f"{max(memories):.0f}"])
    print_rows("", ["SET/s", "p99, ms", "log, MiB", "memory, MiB"], rows)


if __name__ == "__main__":
    run_main(main)
