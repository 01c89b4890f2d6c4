"""Throughput and latency, compared in one run with etcd, one Redis, and Valkey with two replicas.

    python benchmarks/throughput.py --runs 3 --seconds 4 --json result.json

Starts our cluster of three, an etcd cluster of three, one Redis and, with --valkey, a Valkey primary with two
replicas on loopback. Then it loads one of them at a time while the others are stopped (SIGSTOP). Each load
goes to all of them, one after the other, before the next load does, so that a machine that becomes slower or
faster meanwhile does so for all. Numbers are medians over the runs, and are compared with the aims of
report.py. See README.md beside this file for what is measured and what it does not say.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import asdict, replace
from pathlib import Path

from balsadb.errors import BalsaError
from harness import BenchError, Machine, cpu_seconds, run_main
from kit.waiting import TimedOut
from lan import Lan
from loads import COMMANDS, KEYS, VALUE_BYTES, EtcdBench, Result, fill, load_resp
from report import PLAIN, Cell, Findings, Measurement, judge, print_scores, print_table
from systems import Etcd, Ours, Redis, System, Valkey

CLIENTS = (1, 64, 256)
PIPELINED_CLIENTS, PIPELINE = 64, 16
RATED_CLIENTS = 64
"""The number of connections for open-loop (fixed-rate) loads."""
OPERATIONS = ("SET", "GET")


class Bench:
    """A system under test and its load generator. `measure` runs one cell."""

    def __init__(self, system: System, seconds: float) -> None:
        self.system = system
        self.seconds = seconds

    def prepare(self) -> None:
        """Write every key once."""
        raise NotImplementedError

    def takes(self, cell: Cell) -> bool:
        """True when the cell makes sense for this system."""
        return cell == cell.at_leader()

    def load(self, cell: Cell) -> Result:
        """Load the system for about as many seconds as were asked for."""
        raise NotImplementedError

    def measure(self, cell: Cell) -> tuple[Measurement, bool]:
        """Measure a cell. Also return whether the leader was the same before and after."""
        before = self.system.pids()
        used = {pid: cpu_seconds(pid) for pids in before.values() for pid in pids}
        result = self.load(cell)
        cost = {
            role: statistics.mean(cpu_seconds(pid) - used[pid] for pid in pids) * 1e6 / result.operations
            for role, pids in before.items()
            if pids
        }
        return Measurement(result, cost), self.system.pids() == before


class RespBench(Bench):
    """Any system that speaks RESP."""

    def addresses(self, cell: Cell) -> list[str]:
        """Return the servers that get clients."""
        raise NotImplementedError

    def load(self, cell: Cell) -> Result:
        addresses, seconds = self.addresses(cell), self.seconds
        return load_resp(addresses, cell.operation, cell.clients, cell.pipeline, seconds, rate=cell.rate)


class OursBench(RespBench):
    """Our cluster: every client at the leader, or clients shared out over all three nodes."""

    def __init__(self, system: Ours, seconds: float) -> None:
        super().__init__(system, seconds)
        self.ours = system

    def prepare(self) -> None:
        fill(self.ours.leader_address())

    def takes(self, cell: Cell) -> bool:
        return True

    def addresses(self, cell: Cell) -> list[str]:
        return [self.ours.leader_address()] if cell.placement == "leader" else self.ours.cluster.servers


class RedisBench(RespBench):
    """One Redis."""

    def __init__(self, system: Redis, seconds: float) -> None:
        super().__init__(system, seconds)
        self.redis = system

    def prepare(self) -> None:
        fill(self.redis.address)

    def addresses(self, cell: Cell) -> list[str]:
        return [self.redis.address]


class ValkeyBench(RespBench):
    """Valkey's primary. A write and the WAIT behind it are sent together, and count as one operation."""

    def __init__(self, system: Valkey, seconds: float) -> None:
        super().__init__(system, seconds)
        self.valkey = system

    def prepare(self) -> None:
        fill(self.valkey.address)

    def addresses(self, cell: Cell) -> list[str]:
        return [self.valkey.address]

    def load(self, cell: Cell) -> Result:
        if cell.operation != "SET":
            return super().load(cell)
        both = super().load(
            replace(cell, operation=f"{COMMANDS['SET']} , WAIT 1 0", pipeline=2 * cell.pipeline)
        )
        steps = tuple((ms, count / 2) for ms, count in both.steps)
        return replace(both, operations=both.operations // 2, rate=both.rate / 2, steps=steps)


class EtcdClusterBench(Bench):
    """The etcd cluster, whose clients are at the leader or spread, too. Its protocol does not pipeline."""

    SPREAD = ("-pin", "-conns", "9")
    """Three connections pinned to each member, in one process. This was etcd's fastest setup: one process per
    member, or a load-balancing client, was up to a fifth slower.
    """

    def __init__(self, system: Etcd, seconds: float) -> None:
        super().__init__(system, seconds)
        self.etcd = system
        self.generator = EtcdBench()

    def prepare(self) -> None:
        self.generator.run(self.etcd.endpoints, "fill", 64, self.seconds)

    def takes(self, cell: Cell) -> bool:
        return cell.pipeline == 1 and not cell.rate

    def load(self, cell: Cell) -> Result:
        mode = "put" if cell.operation == "SET" else "get"
        if cell.placement == "leader":
            leader = self.etcd.leader()
            if leader is None:
                raise BenchError("etcd has no leader")
            result = self.generator.run([self.etcd.endpoints[leader]], mode, cell.clients, self.seconds)
        else:
            result = self.generator.run(self.etcd.endpoints, mode, cell.clients, self.seconds, *self.SPREAD)
        if result.errors:
            raise BenchError(f"{result.errors} operations failed, the first with: {result.first_error}")
        return result


# -- the run ----------------------------------------------------------------------------------------------


def plan(clients: Sequence[int], placements: Sequence[str], rates: Sequence[int] = ()) -> list[Cell]:
    """Return all cells in the order of the table."""
    loads = [(number, 1, 0) for number in clients] + [(PIPELINED_CLIENTS, PIPELINE, 0)]
    loads += [(RATED_CLIENTS, 1, rate) for rate in rates]
    return [
        Cell(operation, number, depth, placement, rate)
        for operation in OPERATIONS
        for number, depth, rate in loads
        for placement in placements
        # One client cannot be spread.
        if placement == "leader" or number >= 3
    ]


def run_all(
    benches: list[Bench], cells: list[Cell], runs: int, rest: float, say: Callable[[str], None]
) -> Findings:
    """Measure every cell `runs` times on every system, with the other systems paused.

    The systems run each cell back to back, each after `rest` seconds of idle time. Some machines change speed
    from minute to minute, possibly because of sustained load.
    """
    findings = Findings()
    for bench in benches:
        bench.prepare()
        bench.system.sleep()
    for run in range(1, runs + 1):
        for cell in cells:
            for bench in benches:
                if bench.takes(cell):
                    time.sleep(rest)
                    bench.system.wake()
                    measure(bench, cell, f"run {run}, {bench.system.name}, {cell.label}", findings, say)
                    bench.system.sleep()
    return findings


def measure(bench: Bench, cell: Cell, what: str, findings: Findings, say: Callable[[str], None]) -> None:
    """Measure a cell once, and record and print the result or the failure."""
    try:
        measurement, steady = bench.measure(cell)
    except (BenchError, BalsaError, TimedOut) as error:
        findings.failures.append(f"{what}: {error}")
        say(f"{what}: FAILED: {error}")
        return
    if not steady:
        findings.failures.append(f"{what}: leadership moved during the measurement")
    findings.add(bench.system.name, cell, measurement)
    result = measurement.result
    say(f"{what}: {result.rate:,.0f}/s p50 {result.p50:.2f} p99 {result.p99:.2f} ms")


def start_all(stack: ExitStack, options: argparse.Namespace, directory: Path) -> list[Bench]:
    """Start the systems that were not skipped."""
    benches: list[Bench] = []
    lan = stack.enter_context(Lan(options.round_trip)) if options.round_trip else None
    if not options.skip_ours:
        benches.append(OursBench(stack.enter_context(Ours(directory / "ours", lan=lan)), options.seconds))
    if options.plain:
        plain = Ours(directory / "plain", command=[options.plain, "-P", "-m", "balsadb.cli.serve"], lan=lan)
        plain.name = PLAIN
        benches.append(OursBench(stack.enter_context(plain), options.seconds))
    if not options.skip_etcd:
        # Build the load generator before etcd starts, so that the compiler does not compete with it.
        etcd = Etcd(directory / "etcd", lan=lan)
        bench = EtcdClusterBench(etcd, options.seconds)
        stack.enter_context(etcd)
        benches.append(bench)
    if not options.skip_redis:
        benches.append(RedisBench(stack.enter_context(Redis(directory / "redis", lan)), options.seconds))
    if options.valkey:
        valkey = Valkey(options.valkey, directory / "valkey", lan)
        benches.append(ValkeyBench(stack.enter_context(valkey), options.seconds))
    return benches


def parse_options(arguments: list[str] | None = None) -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(
        description="Throughput of BalsaDB beside etcd and Redis, on this machine."
    )
    parser.add_argument("--runs", type=int, default=3, help="how often each cell is measured (default 3)")
    parser.add_argument("--seconds", type=float, default=4.0, help="length of one measurement (default 4)")
    parser.add_argument("--rest", type=float, default=0.0, help="seconds of rest before each (default 0)")
    parser.add_argument("--clients", type=int, nargs="+", default=list(CLIENTS), help="unpipelined clients")
    parser.add_argument(
        "--rates", type=int, nargs="+", default=[], help="also operations that come so often a second"
    )
    parser.add_argument(
        "--round-trip",
        type=float,
        default=0,
        help="ms between machines, on a network made for it; needs root",
    )
    parser.add_argument(
        "--only", nargs="+", default=[""], help="only cells whose name holds one of these, such as 'SET 64'"
    )
    parser.add_argument("--no-spread", action="store_true", help="clients at our leader only")
    parser.add_argument("--plain", metavar="PYTHON", help="also the plain package of this Python")
    parser.add_argument("--valkey", metavar="PROGRAM", help="also this valkey-server, with two replicas")
    for name in ("ours", "etcd", "redis"):
        parser.add_argument(f"--skip-{name}", action="store_true", help=f"leave {name} out")
    parser.add_argument(
        "--directory", type=Path, help="where data goes; a directory in it is made and removed"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write every single measurement there")
    options = parser.parse_args(arguments)
    if options.runs < 1 or options.seconds <= 0 or options.rest < 0 or min(options.clients) < 1:
        parser.error("--runs, --seconds and --clients must be positive")
    return options


def main() -> int:
    """Run the benchmark; the exit status is 1 when a cell failed or leadership moved."""
    options = parse_options()
    placements = ("leader",) if options.no_spread else ("leader", "spread")
    cells = plan(options.clients, placements, options.rates)
    cells = [cell for cell in cells if any(part in cell.label for part in options.only)]
    with ExitStack() as stack:
        directory = Path(
            stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-bench-", dir=options.directory))
        )
        machine = Machine.inspect(directory)
        benches = start_all(stack, options, directory)
        findings = run_all(
            benches, cells, options.runs, options.rest, lambda line: print(line, file=sys.stderr, flush=True)
        )
    shown = [cell for cell in cells if not options.skip_ours or cell == cell.at_leader()]
    for line in machine.lines():
        print(line)
    way = f"a network with a round trip of {options.round_trip:g} ms" if options.round_trip else "loopback"
    print(f"clients and nodes talk over {way}")
    for bench in benches:
        print(f"{bench.system.name} {bench.system.version}: acknowledged when {bench.system.durability}")
    print(
        f"values of {VALUE_BYTES} bytes, {KEYS:,} keys, medians of {options.runs} runs of "
        f"{options.seconds:g} s, each after {options.rest:g} s of rest; reads of BalsaDB and etcd are "
        "linearizable, those of Valkey are not; 'x 16': 16 commands in flight a client"
    )
    print_table(findings, shown)
    print_scores(list(judge(findings, shown)))
    for failure in findings.failures:
        print(f"NOTE: {failure}")
    if options.json:
        document = {
            "machine": asdict(machine),
            "systems": {b.system.name: [b.system.version, b.system.durability] for b in benches},
            "settings": {
                "round_trip_ms": options.round_trip,
                "runs": options.runs,
                "seconds": options.seconds,
                "rest": options.rest,
                "value_bytes": VALUE_BYTES,
                "keys": KEYS,
            },
            "cells": findings.as_json(),
            "notes": findings.failures,
        }
        options.json.write_text(json.dumps(document, indent=1) + "\n")
    return 1 if findings.failures else 0


if __name__ == "__main__":
    run_main(main)
