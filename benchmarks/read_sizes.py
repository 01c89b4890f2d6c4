"""The CPU time of a read against its size, with 1 and with 64 clients, beside another release.

    python benchmarks/read_sizes.py OTHER/bin/balsadb [--only SINTER] [--ms 2 7]

Each build runs one node with the same data. A size is chosen so that the other build takes about the given
time for one client. The builds take turns, and the best round of each counts. The exit status is 1 if this
build refuses a read.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from balsadb.testing import LocalCluster
from harness import (
    BenchError,
    Machine,
    cpu_seconds,
    pack_command,
    resp_calls,
    run_main,
    run_output,
    say,
    split_address,
)
from report import print_rows

MILLISECONDS = [0.1, 0.5, 2, 4, 7, 20, 100, 1000]
CLIENTS = 64
RATIO_AIM = 1.2
ROUND_SECONDS = 0.15
CROWD_SECONDS_MAX = 1.3
"""Fewer clients send the longest reads, so that a round takes about this long at most."""
ROUNDS = 5
POINT_SECONDS = 1.0
"""A build gets no further round at one point once it has taken this long."""
PATIENCE_SECONDS = 120
SETTINGS = {"request-timeout-ms": 1_000 * PATIENCE_SECONDS}
Read = tuple[list[bytes], bytes]
"""The commands that store the data, and the read, whose reply is one line or one short string."""


def intersection(size: int) -> Read:
    """Count the common members of two sets."""
    writes = [pack_command("DEL", "a", "b")]
    for key, first in ("a", 0), ("b", size // 2):
        members = [str(first + number) for number in range(size)]
        writes += [pack_command("SADD", key, *members[at : at + 5_000]) for at in range(0, size, 5_000)]
    return writes, pack_command("SINTERCARD", "2", "a", "b")


def json_filter(size: int) -> Read:
    """Select one element of an array."""
    document = json.dumps([{"total": number} for number in range(size)])
    writes = [pack_command("JSON.SET", "orders", "$", document)]
    return writes, pack_command("JSON.GET", "orders", "$[?(@.total<1)]")


def script(size: int) -> Read:
    """Read a key and compute, in a loop."""
    source = "local n = 0 for i = 1, ARGV[1] do n = n + #redis.call('GET', KEYS[1]) * i % 7 end return n"
    return [pack_command("SET", "key", "value")], pack_command("EVAL_RO", source, "1", "key", str(size))


KINDS = {"SINTERCARD": intersection, "JSON.GET": json_filter, "EVAL_RO": script}


class Build:
    """A node and its clients."""

    def __init__(self, stack: contextlib.ExitStack, program: Path) -> None:
        say(run_output([str(program), "--version"], PATIENCE_SECONDS).strip())
        cluster = stack.enter_context(LocalCluster(1, command=[str(program), "serve"], settings=SETTINGS))
        self._address = cluster.servers[0]
        self._pid = cluster.nodes[1].pid or 0
        self._clients = [
            stack.enter_context(socket.create_connection(split_address(self._address), PATIENCE_SECONDS))
            for _ in range(CLIENTS)
        ]

    def store(self, writes: list[bytes]) -> None:
        """Write the data of a read."""
        for write in writes:
            if isinstance(reply := resp_calls(self._address, [write], PATIENCE_SECONDS)[0], Exception):
                raise BenchError(f"the data could not be stored: {reply}")

    def cost(self, read: bytes, clients: int, count: int) -> float:
        """Return the CPU seconds of a read that each of some clients sends `count` times."""
        before = cpu_seconds(self._pid)
        for _ in range(count):
            for client in self._clients[:clients]:
                client.sendall(read)
            for reply in [client.recv(4_096) for client in self._clients[:clients]]:
                if not reply.startswith((b":", b"$")):
                    raise BenchError(f"a read has failed: {reply!r}")
        return (cpu_seconds(self._pid) - before) / (clients * count)


def calibrate(build: Build, kind: Callable[[int], Read]) -> float:
    """Return the seconds that an element adds to a read."""
    costs = []
    for size in 100, 1_100:
        writes, read = kind(size)
        build.store(writes)
        costs.append(min(build.cost(read, 1, 10) for _ in range(ROUNDS)))
    return (costs[1] - costs[0]) / 1_000


def compare(builds: list[Build], read: bytes, clients: int, seconds: float) -> list[float]:
    """Return the lowest cost of each build."""
    count = max(1, round(ROUND_SECONDS / (clients * max(seconds, 0.000_2))))
    rounds = max(1, min(ROUNDS, round(POINT_SECONDS / (clients * count * seconds))))
    costs = [[build.cost(read, clients, count) for build in builds] for _ in range(rounds)]
    return [min(column) for column in zip(*costs, strict=True)]


def curve(builds: list[Build], kind: Callable[[int], Read], points: list[float]) -> Iterator[list[str]]:
    """Yield a row for each size."""
    element_seconds = calibrate(builds[0], kind)
    for ms in points:
        seconds = ms / 1_000
        size = max(1, round(seconds / element_seconds))
        writes, read = kind(size)
        for build in builds:
            build.store(writes)
            build.cost(read, 1, 1)
        crowd = min(CLIENTS, max(2, round(CROWD_SECONDS_MAX / seconds)))
        row = [f"{size:,}"]
        ratios = []
        for clients in 1, crowd:
            other, ours = compare(builds, read, clients, seconds)
            ratios.append(ours / other)
            if seconds >= ROUND_SECONDS / 2:  # the cost of an element rises with the size
                element_seconds = other / size
            row += [str(clients), f"{other * 1_000:.2f}", f"{ours * 1_000:.2f}", f"{ratios[-1]:.2f}"]
        bar = "#" * round(10 * max(ratios))
        yield [*row, f"{bar:<20}", "met" if max(ratios) <= RATIO_AIM else "MISSED"]


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("other", type=Path, help="the `balsadb` of the other release")
    parser.add_argument("--only", nargs="+", choices=KINDS, default=list(KINDS), help="the kinds of read")
    parser.add_argument("--ms", nargs="+", type=float, default=MILLISECONDS, help="the sizes, as CPU time")
    options = parser.parse_args()
    if min(options.ms) <= 0:
        parser.error("--ms must be positive")
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as directory:
        print(*Machine.inspect(Path(directory)).lines(), sep="\n")
    headings = [*["clients", "other, ms", "this, ms", "ratio"] * 2, "higher ratio", f"aim {RATIO_AIM}"]
    with contextlib.ExitStack() as stack:
        builds = [Build(stack, one) for one in (options.other, Path(sys.executable).with_name("balsadb"))]
        for name in options.only:
            print_rows(f"elements of {name}", headings, list(curve(builds, KINDS[name], options.ms)))
    return 0


if __name__ == "__main__":
    run_main(main)
