"""How throughput scales with Clerks, large values, more nodes, idle connections and many keys.

    python benchmarks/scale.py --runs 3 --seconds 3
    python benchmarks/scale.py --only keys --keys 1000000

Clusters that are compared are measured alternately, while the others are paused. Results are medians over the
runs. `--only` selects among five parts:

* clerk: 64 concurrent puts by asyncio Clerks in one process, with one shared Clerk and with one each.
* values: SET of 256 bytes, 4 KiB and 64 KiB.
* nodes: SET and GET in clusters of 1, 3, 5 and 7 nodes.
* idle: SET and GET beside 1,000 and 10,000 idle connections, and the memory per idle connection.
* keys: SET and GET of random keys among 10 million and among 10,000, and the nodes' memory, after compaction
  has finished.

A missed throughput target is only printed, because the machine may be the cause. The exit status is 1 if
something failed or memory exceeded its bound.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, contextmanager
from dataclasses import asdict, dataclass
from itertools import cycle
from pathlib import Path
from typing import Any

import uvloop

from balsadb import Clerk
from balsadb.errors import BalsaError
from footprint import resident
from harness import BenchError, Machine, cpu_seconds, resp_call, run_main, say, wait_for
from idle_clients import idle_clients
from loads import KEYS, VALUE_BYTES, Result, fill, load_resp
from report import Score, print_rows, print_scores
from systems import Ours

MIB = 1024 * 1024
CLIENTS = 64
PATIENCE_SECONDS = 60.0
"""How long a measurement may overrun its duration."""

CLERK_RATE_AIM = 20_000
VALUES = {256: 10_000, 4096: 10_000, 65536: 1_000}
"""The number of keys for each value size."""
NODES = (1, 3, 5, 7)
CLIFF = 0.8
"""Throughput times node count must be at least this fraction of the next smaller cluster's."""
IDLE = (0, 1_000, 10_000)
IDLE_RATE_AIM = 0.85
IDLE_BYTES_MAX = 20_000
MANY_KEYS = 10_000_000
KEYS_RATE_AIM = 0.7
CACHE_MIB = 4096
"""The nodes' cache size for the part with many keys: enough to hold them all."""
BESIDE_CACHE_MIB_MAX = 256
"""The resident memory that a node may use in addition to its cache, regardless of the data size."""


@dataclass(frozen=True)
class Sample:
    """One run of one load: what the clients saw, and the leader's CPU time per operation."""

    result: Result
    leader_us: float


@dataclass
class Found:
    """What a part has measured."""

    scores: list[Score]
    figures: dict[str, Any]
    """The raw results, for the JSON output."""
    failures: list[str]


class Load:
    """Clients at the leader of a cluster."""

    def __init__(self, ours: Ours, operation: str, keys: int = KEYS, value_bytes: int = VALUE_BYTES) -> None:
        self.ours = ours
        self.operation = operation
        self._shape = (keys, value_bytes)
        self.samples: list[Sample] = []

    def run(self, seconds: float) -> Sample:
        """Load the leader for about `seconds`."""
        leader = self.ours.leader()
        node = self.ours.cluster.nodes[leader]
        assert node.pid is not None
        used = cpu_seconds(node.pid)
        result = load_resp([node.client_address], self.operation, CLIENTS, 1, seconds, *self._shape)
        self.samples.append(Sample(result, (cpu_seconds(node.pid) - used) * 1e6 / result.operations))
        if self.ours.leader() != leader:
            raise BenchError("leadership moved during the measurement")
        return self.samples[-1]

    @property
    def rate(self) -> float:
        """Median of the operations a second."""
        return statistics.median(s.result.rate for s in self.samples)

    def cells(self) -> list[str]:
        """Return the rate, p99 and CPU time as table cells."""
        p99 = statistics.median(s.result.p99 for s in self.samples)
        cost = statistics.median(s.leader_us for s in self.samples)
        return [f"{self.rate:,.0f}", f"{p99:.2f}", f"{cost:.1f}"]

    def figures(self) -> list[dict[str, Any]]:
        """Return every sample as plain values."""
        return [asdict(sample) for sample in self.samples]


LOAD_HEADINGS = ("/s", "p99 ms", "leader us/op")


def headings(*operations: str) -> list[str]:
    """Return the headings of `Load.cells`."""
    return [
        f"{operation} {heading}".replace(" /s", "/s") for operation in operations for heading in LOAD_HEADINGS
    ]


def at_least(what: str, measured: float, aim: float, unit: str) -> Score:
    """Check a measured value against its minimum."""
    digits = 0 if aim >= 100 else 2
    return Score(what, f"{measured:,.{digits}f} {unit}", f">= {aim:,.{digits}f}", measured >= aim)


# -- Clerks -----------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Puts:
    """The result of one run of puts by Clerks in one process."""

    rate: float
    p50: float
    p99: float
    """Latency in milliseconds, like `p50`."""
    client_us: float
    """CPU time of the client process per put, which limits its rate even on a core of its own."""
    leader_us: float


async def put(servers: Sequence[str], clerks: int, seconds: float) -> tuple[float, list[float]]:
    """Keep 64 puts in flight, spread over `clerks` Clerks. Return the elapsed seconds and all latencies."""
    value = b"x" * VALUE_BYTES
    # Keys are generated in advance, so that only the Clerk's time is measured.
    keys = cycle(random.Random(clerks).choices([f"key:{i:012d}" for i in range(KEYS)], k=KEYS))
    latencies: list[float] = []

    async def one(clerk: Clerk, end: float) -> None:
        while (began := time.perf_counter()) < end:
            await clerk.put(next(keys), value)
            latencies.append(time.perf_counter() - began)

    async with AsyncExitStack() as stack:
        some = [await stack.enter_async_context(Clerk(servers)) for _ in range(clerks)]
        await asyncio.gather(
            *(clerk.put("first", "put") for clerk in some)
        )  # connects, and opens the session
        began = time.perf_counter()
        async with asyncio.timeout(seconds + PATIENCE_SECONDS):
            await asyncio.gather(*(one(some[i % clerks], began + seconds) for i in range(CLIENTS)))
        return time.perf_counter() - began, latencies


def measure_puts(ours: Ours, clerks: int, seconds: float) -> Puts:
    """Let Clerks put for some time, in this process."""
    (leader,) = ours.pids()["leader"]
    used, used_here = cpu_seconds(leader), time.process_time()
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        took, latencies = runner.run(put(ours.cluster.servers, clerks, seconds))
    here = time.process_time() - used_here
    latencies.sort()
    count = len(latencies)
    return Puts(
        rate=count / took,
        p50=latencies[count // 2] * 1e3,
        p99=latencies[int(count * 0.99)] * 1e3,
        client_us=here * 1e6 / count,
        leader_us=(cpu_seconds(leader) - used) * 1e6 / count,
    )


def part_clerk(directory: Path, options: argparse.Namespace) -> Found:
    """Measure one Clerk for 64 tasks, and 64 Clerks for one each."""
    shapes = {"one Clerk, 64 tasks": 1, "64 Clerks, one task each": CLIENTS}
    found: dict[str, list[Puts]] = {name: [] for name in shapes}
    with Ours(directory) as ours:
        for _ in range(options.runs):
            for name, clerks in shapes.items():
                found[name].append(measure_puts(ours, clerks, options.seconds))
                say(f"{name}: {found[name][-1].rate:,.0f}/s")
    rows = []
    for name, puts in found.items():
        medians = {field: statistics.median(getattr(p, field) for p in puts) for field in asdict(puts[0])}
        ceiling = f"{1e6 / medians['client_us']:,.0f}"
        latencies = [f"{medians['p50']:.2f}", f"{medians['p99']:.2f}"]
        costs = [f"{medians['client_us']:.1f}", f"{medians['leader_us']:.1f}"]
        rows.append([name, f"{medians['rate']:,.0f}", *latencies, *costs, ceiling])
    titles = ("put/s", "p50 ms", "p99 ms", "client us/op", "leader us/op", "client alone: put/s at most")
    print_rows("Clerk.put, asyncio, one process", titles, rows)
    scores = [
        at_least(name, statistics.median(p.rate for p in puts), CLERK_RATE_AIM, "put/s")
        for name, puts in found.items()
    ]
    return Found(scores, {name: [asdict(p) for p in puts] for name, puts in found.items()}, [])


# -- large values -----------------------------------------------------------------------------------------


def part_values(directory: Path, options: argparse.Namespace) -> Found:
    """Set values of several sizes."""
    with Ours(directory) as ours:
        loads = {f"{size:,} bytes": [Load(ours, "SET", keys, size)] for size, keys in VALUES.items()}
        ours.sleep()
        take_turns(loads, options)
    print_rows("values", headings("SET"), rows_of(loads))
    return Found([], figures_of(loads), [])


# -- more nodes -------------------------------------------------------------------------------------------


def part_nodes(directory: Path, options: argparse.Namespace) -> Found:
    """Compare clusters of several sizes."""
    with ExitStack() as stack:
        loads: dict[str, list[Load]] = {}
        for nodes in NODES:
            ours = stack.enter_context(Ours(directory / str(nodes), nodes))
            fill(ours.leader_address())
            loads[f"{nodes} nodes"] = [Load(ours, "SET"), Load(ours, "GET")]
            ours.sleep()
        take_turns(loads, options)
    print_rows("size", headings("SET", "GET"), rows_of(loads))
    scores = []
    for (smaller, before), (larger, after) in zip(
        list(loads.items())[:-1], list(loads.items())[1:], strict=True
    ):
        growth = int(larger.split()[0]) / int(smaller.split()[0])
        for one, other in zip(before, after, strict=True):
            text = f"{one.operation}, {smaller} to {larger}"
            scores.append(at_least(text, other.rate / one.rate * growth, CLIFF, "x (op/s x nodes)"))
    return Found(scores, figures_of(loads), [])


def take_turns(loads: Mapping[str, Sequence[Load]], options: argparse.Namespace) -> None:
    """Measure every load, resuming one paused cluster at a time."""
    for _ in range(options.runs):
        for name, some in loads.items():
            some[0].ours.wake()
            for load in some:
                say(f"{name}: {load.operation} {load.run(options.seconds).result.rate:,.0f}/s")
            some[0].ours.sleep()


def rows_of(loads: Mapping[str, Sequence[Load]]) -> list[list[str]]:
    """Return a row for each name, with the cells of its loads."""
    return [[name, *(cell for load in some for cell in load.cells())] for name, some in loads.items()]


def figures_of(loads: Mapping[str, Sequence[Load]]) -> dict[str, Any]:
    """Return all samples as plain values."""
    return {name: {load.operation: load.figures() for load in some} for name, some in loads.items()}


# -- idle connections -------------------------------------------------------------------------------------


def part_idle(directory: Path, options: argparse.Namespace) -> Found:
    """Compare the same load with and without idle connections."""
    settings = {"max-clients": max(IDLE) + 2_000}
    with Ours(directory, settings=settings) as ours:
        # Measure memory before any load, or the growth of log and state would be attributed to connections.
        memory = {idle: memory_of_each(ours, idle) for idle in IDLE if idle}
        fill(ours.leader_address())
        loads = {f"{idle:,} idle": [Load(ours, "SET"), Load(ours, "GET")] for idle in IDLE}
        for _ in range(options.runs):
            for idle, some in zip(IDLE, loads.values(), strict=True):
                with connected(ours, idle):
                    for load in some:
                        say(f"{idle:,} idle: {load.operation} {load.run(options.seconds).result.rate:,.0f}/s")
    rows = [
        [*row, f"{memory[idle] / 1e3:.1f}" if idle in memory else "-"]
        for idle, row in zip(IDLE, rows_of(loads), strict=True)
    ]
    print_rows("connections beside", [*headings("SET", "GET"), "KB for each"], rows)
    alone, *others = loads.items()
    scores = [
        at_least(f"{load.operation}, {name}", load.rate / base.rate, IDLE_RATE_AIM, "x the rate without")
        for name, some in others
        for base, load in zip(alone[1], some, strict=True)
    ]
    aim, failures = f"<= {IDLE_BYTES_MAX / 1e3:g} KB", []
    for idle, size in memory.items():
        scores.append(Score(f"{idle:,} idle", f"{size / 1e3:.1f} KB each", aim, size <= IDLE_BYTES_MAX))
    if max(memory.values()) > IDLE_BYTES_MAX:
        failures.append(f"an idle connection took more than {IDLE_BYTES_MAX / 1e3:g} KB")
    return Found(scores, figures_of(loads) | {"bytes_each": memory}, failures)


@contextmanager
def connected(ours: Ours, idle: int) -> Iterator[None]:
    """Hold `idle` idle connections to the leader during the block."""
    with idle_clients(ours.leader_address(), idle):
        wait_connections(ours, idle, idle + CLIENTS)
        yield
    wait_connections(ours, 0, CLIENTS)


def memory_of_each(ours: Ours, idle: int) -> float:
    """Return the leader's resident memory per idle connection, with `idle` of them open."""
    (leader,) = ours.pids()["leader"]
    before = resident(leader)
    with connected(ours, idle):
        return (resident(leader) - before) / idle


def wait_connections(ours: Ours, least: int, most: int) -> None:
    """Wait until the leader reports between `least` and `most` connected clients."""

    def right() -> bool:
        told = resp_call(ours.leader_address(), "INFO", "clients", seconds=10.0)
        assert isinstance(told, bytes)
        return least <= int(told.partition(b"connected_clients:")[2].split()[0]) <= most

    wait_for(right, PATIENCE_SECONDS, f"the leader to have {least:,} to {most:,} clients")


# -- many keys --------------------------------------------------------------------------------------------


def part_keys(directory: Path, options: argparse.Namespace) -> Found:
    """Compare random access to many keys with that to a few."""
    size = options.value_bytes
    memory: dict[str, int] = {}
    with ExitStack() as stack:
        loads: dict[str, list[Load]] = {}
        for keys in (KEYS, options.keys):
            settings = {"cache-bytes": options.cache_mib * MIB}
            ours = stack.enter_context(Ours(directory / str(keys), settings=settings))
            fill(ours.leader_address(), range(keys), "x" * size)
            ours.rest()
            say(f"{keys:,} keys are written and merged")
            loads[f"{keys:,} keys"] = [Load(ours, operation, keys, size) for operation in ("SET", "GET")]
            ours.sleep()
        take_turns(loads, options)
        for name, some in loads.items():
            nodes = some[0].ours.cluster.nodes.values()
            memory[name] = max(resident(node.pid) for node in nodes if node.pid is not None)
    rows = [[*row, f"{memory[row[0]] / MIB:,.0f}"] for row in rows_of(loads)]
    print_rows(f"values of {size} bytes", [*headings("SET", "GET"), "memory of a node, MiB"], rows)
    (_, few), (name, many) = loads.items()
    scores = [
        at_least(f"{load.operation}, {name}", load.rate / base.rate, KEYS_RATE_AIM, f"x the rate at {KEYS:,}")
        for base, load in zip(few, many, strict=True)
    ]
    largest, bound = max(memory.values()) / MIB, options.cache_mib + BESIDE_CACHE_MIB_MAX
    scores.append(Score("memory of a node", f"{largest:,.0f} MiB", f"<= {bound:,} MiB", largest <= bound))
    failures = [] if scores[-1].met else [f"a node took {largest:,.0f} MiB of memory"]
    return Found(scores, figures_of(loads) | {"memory": memory}, failures)


# -- the whole --------------------------------------------------------------------------------------------

PARTS: dict[str, Callable[[Path, argparse.Namespace], Found]] = {
    "clerk": part_clerk,
    "values": part_values,
    "nodes": part_nodes,
    "idle": part_idle,
    "keys": part_keys,
}


def parse_options(arguments: list[str] | None = None) -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description="Speed with Clerks, large values, more nodes, many keys ...")
    parser.add_argument("--runs", type=int, default=3, help="how often each is measured (default 3)")
    parser.add_argument("--seconds", type=float, default=3.0, help="length of one measurement (default 3)")
    parser.add_argument("--only", choices=PARTS, nargs="+", default=list(PARTS), help="do these parts")
    parser.add_argument("--keys", type=int, default=MANY_KEYS, help="how many are many (default 10,000,000)")
    parser.add_argument("--value-bytes", type=int, default=64, help="of each of the many keys (default 64)")
    parser.add_argument(
        "--cache-mib",
        type=int,
        default=CACHE_MIB,
        help=f"cache-bytes of the nodes with many keys, in MiB (default {CACHE_MIB:,})",
    )
    parser.add_argument(
        "--directory", type=Path, help="where data goes; a directory in it is made and removed"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write every single measurement there")
    options = parser.parse_args(arguments)
    if options.keys <= KEYS:
        parser.error(f"--keys must be more than {KEYS:,}, with which they are compared")
    if min(options.runs, options.seconds, options.keys, options.value_bytes) <= 0:
        parser.error("numbers must be positive")
    return options


def main() -> int:
    """Run the selected parts. The exit status is 1 if something failed or memory exceeded its bound."""
    options = parse_options()
    document: dict[str, Any] = {}
    scores: list[Score] = []
    failures: list[str] = []
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-", dir=options.directory) as name:
        machine = Machine.inspect(Path(name))
        for line in machine.lines():
            print(line)
        print(f"{CLIENTS} clients at the leader, values of {VALUE_BYTES} bytes unless told", flush=True)
        for part in options.only:
            try:
                found = PARTS[part](Path(name) / part, options)
            except (BenchError, BalsaError, OSError) as error:
                failures.append(f"{part}: {error}")
                continue
            scores += found.scores
            failures += found.failures
            document[part] = found.figures
            sys.stdout.flush()
    print_scores(scores)
    for failure in failures:
        print(f"NOTE: {failure}")
    if options.json:
        text = json.dumps({"machine": asdict(machine), **document, "notes": failures}, indent=1)
        options.json.write_text(text + "\n")
    return 1 if failures else 0


if __name__ == "__main__":
    run_main(main)
