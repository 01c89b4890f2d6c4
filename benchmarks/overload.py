"""Offer three nodes with default settings ten times the load that they can take.

    python benchmarks/overload.py --bottleneck cpu --seconds 300
    python benchmarks/overload.py --bottleneck network --seconds 300

The load is SETs of a fixed set of keys: pipelines of small values for `cpu`, and large values over links of
40 Mbit/s for `network`. The best rate is the highest of short runs with more and more connections that each
wait for their replies. Then requests arrive at ten times that rate, whether or not earlier ones are answered.
Each takes an idle connection, and is dropped if all of them wait for the cluster.

The exit status is 1 unless the cluster acknowledges at least 80 % of its best rate, answers UNKNOWN to less
than 1 %, and holds no election.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import math
import os
import statistics
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path

from balsadb.testing import LocalCluster
from harness import BenchError, Machine, pack_command, raft_fact, run_main, say, split_address
from kit.relay import Link, Relay

OVERLOAD = 10
ACKNOWLEDGED_SHARE_MIN = 0.8
UNKNOWN_SHARE_MAX = 0.01
LINK_BYTES_A_SECOND = 5_000_000
BURST_SECONDS = 0.02
ARRIVAL_SECONDS = 0.01
ANSWER_SECONDS_MAX = 120.0
OK = b"+OK\r\n"


@dataclass(frozen=True)
class Load:
    """Requests of `pipeline` SETs each."""

    value_bytes: int
    pipeline: int
    keys: int
    trial_connections: tuple[int, ...]
    connections: int
    """Under overload. Their requests together are more than the cluster can answer within its timeout."""

    def requests(self) -> list[bytes]:
        """Return requests that together write each key once."""
        commands = [
            pack_command("SET", f"key:{key}", os.urandom(self.value_bytes)) for key in range(self.keys)
        ]
        return [b"".join(commands[at : at + self.pipeline]) for at in range(0, self.keys, self.pipeline)]


LOADS = {
    "cpu": Load(100, 200, 20_000, (4, 16, 64), 2_000),
    "network": Load(500_000, 1, 32, (1, 2, 3), 100),
}


class NarrowRelay(Relay):
    """Carries `LINK_BYTES_A_SECOND` from one node to another, over all their connections together."""

    _free_at = 0.0

    def on_request(self, link: Link, data: bytes) -> bytes:
        now = time.monotonic()
        self._free_at = max(self._free_at, now - BURST_SECONDS) + len(data) / LINK_BYTES_A_SECOND
        time.sleep(max(0.0, self._free_at - now))
        return data


class Connection(asyncio.Protocol):
    """Has at most one request in flight, and counts the replies by their first word."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._due = 0
        self._rest = b""
        self.transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport

    def connection_lost(self, exc: Exception | None) -> None:
        self._run.lost += self._due > 0

    def send(self) -> None:
        """Send the next request."""
        self._due = self._run.load.pipeline
        self.transport.write(next(self._run.requests))

    def data_received(self, data: bytes) -> None:
        run = self._run
        lines, end, self._rest = (self._rest + data).rpartition(b"\n")
        lines += end
        count, acknowledged = lines.count(b"\n"), lines.count(OK)
        run.answers["OK"] += acknowledged
        if count > acknowledged:
            run.answers.update(line.split()[0][1:].decode() for line in lines.replace(OK, b"").splitlines())
        self._due -= count
        if count and not self._due:
            if run.is_closed_loop:
                self.send()
            else:
                run.idle.append(self)


async def write_lightly(address: str, seconds: float) -> list[float]:
    """Send a small SET ten times a second, and return the latencies. That of a refused one is infinite."""
    reader, writer = await asyncio.open_connection(*split_address(address))
    latencies, end = [], time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        writer.write(pack_command("SET", "light", "value"))
        reply = await reader.readline()
        latencies.append(time.monotonic() - began if reply == OK else math.inf)
        await asyncio.sleep(0.1)
    writer.close()
    return latencies


class Run:
    """One load on a cluster."""

    def __init__(self, load: Load) -> None:
        self.load = load
        self.requests = cycle(load.requests())
        self.answers: Counter[str] = Counter()
        self.idle: list[Connection] = []
        self.lost = 0
        self.is_closed_loop = False

    async def measure(self, addresses: list[str], count: int, seconds: float, rate: float = 0.0) -> float:
        """Offer `rate` commands a second, or else all that is taken; return the rate of acknowledgements."""
        loop = asyncio.get_running_loop()
        for at in range(count):
            host, port = split_address(addresses[at % len(addresses)])
            self.idle.append((await loop.create_connection(lambda: Connection(self), host, port))[1])
        self.is_closed_loop = not rate
        began, arrived = loop.time(), 0
        while (passed := loop.time() - began) < seconds:
            due = int(passed * rate / self.load.pipeline) if rate else count
            for _ in range(min(due - arrived, len(self.idle))):
                self.idle.pop(0).send()
            arrived = due
            await asyncio.sleep(ARRIVAL_SECONDS)
        acknowledged = self.answers["OK"] / passed
        self.is_closed_loop = False
        while len(self.idle) < count:
            if self.lost or loop.time() > began + seconds + ANSWER_SECONDS_MAX:
                raise BenchError(f"{count - len(self.idle)} requests got no answer")
            await asyncio.sleep(ARRIVAL_SECONDS)
        for connection in self.idle:
            connection.transport.close()
        return acknowledged


def newest_term(cluster: LocalCluster) -> int:
    """Return the highest term of any node."""
    return max(raft_fact(address, "raft_term") for address in cluster.servers)


def judge(cluster: LocalCluster, load: Load, arguments: argparse.Namespace) -> bool:
    """Find the best rate, overload the cluster, and print and judge the results."""
    leader = cluster.nodes[cluster.wait_leader()].client_address
    followers = [address for address in cluster.servers if address != leader]
    addresses = {"leader": [leader], "followers": followers, "all": cluster.servers}[arguments.through]
    best = 0.0
    for count in load.trial_connections:
        rate = asyncio.run(Run(load).measure(addresses, count, arguments.trial_seconds))
        say(f"{count} connections: {rate:,.1f} SETs a second")
        best = max(best, rate)
    term, run = newest_term(cluster), Run(load)

    async def overload() -> tuple[float, list[float]]:
        heavy = run.measure(addresses, load.connections, arguments.seconds, OVERLOAD * best)
        return await asyncio.gather(heavy, write_lightly(addresses[0], arguments.seconds))

    rate, latencies = asyncio.run(overload())
    unknown, elections = run.answers["UNKNOWN"] / run.answers.total(), newest_term(cluster) - term
    print(f"best rate: {best:,.1f} SETs a second; offered {OVERLOAD} times that for {arguments.seconds:g} s")
    print("answers: " + ", ".join(f"{count:,} {word}" for word, count in run.answers.most_common()))
    print(f"acknowledged: {rate:,.1f} a second, {rate / best:.1%} of the best rate")
    print(f"UNKNOWN: {unknown:.2%} of the answers")
    print(f"elections: {elections}")
    print(f"a light writer: median {statistics.median(latencies):.2f} s, longest {max(latencies):.2f} s")
    return rate >= ACKNOWLEDGED_SHARE_MIN * best and unknown < UNKNOWN_SHARE_MAX and not elections


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--bottleneck", choices=LOADS, required=True)
    parser.add_argument("--seconds", type=float, default=300, help="the duration of the overload")
    parser.add_argument("--trial-seconds", type=float, default=10, help="of each run for the best rate")
    parser.add_argument("--through", choices=("leader", "followers", "all"), default="leader")
    parser.add_argument("--directory", type=Path, help="where the nodes keep their data")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=arguments.directory)))
        print("\n".join(Machine.inspect(directory).lines()))
        cluster = LocalCluster(3, directory=directory)
        stack.callback(cluster.close)
        if arguments.bottleneck == "network":
            for source, dial in cluster.dial.items():
                for target in set(cluster.nodes) - {source}:
                    dial[target] = stack.enter_context(
                        NarrowRelay(cluster.nodes[target].peer_address)
                    ).address
        cluster.start()
        cluster.wait_ready()
        return 0 if judge(cluster, LOADS[arguments.bottleneck], arguments) else 1


if __name__ == "__main__":
    run_main(main)
