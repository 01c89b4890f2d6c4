"""Whether this build is as fast as another: three nodes of each get the same loads, alternately.

    python benchmarks/builds.py ../released/.venv-native/bin/python

A machine's speed varies from second to second, so the builds are measured in many short pairs, in alternating
order. The result is the ratio of the sums, which includes the cost of checkpoints. Speed also varies between
starts of a process, so both clusters are started several times. With `--kills`, their leaders are also killed
alternately, as in `failover.py`.

The exit status is 1 if a load or the failover is more than 5 % worse.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import uvloop

from failover import Failover
from harness import BenchError, Machine, run_main, run_output
from report import Cell, paired_ratio, print_rows
from systems import START_SECONDS, Ours
from throughput import CLIENTS, OursBench, plan

RATIO_MIN = 0.95
KILLS = argparse.Namespace(clients=8, steady=1.0, after=0.2, silent=False)
PAUSE = "pause after a kill"

Pair = tuple[float, float]
"""A result of the other build and of this one: operations per second, or a failover pause in milliseconds."""


def measure(options: argparse.Namespace, cells: Sequence[Cell]) -> Iterator[tuple[str, Pair]]:
    """Start both clusters, and measure some pairs of each cell."""
    command = [options.python, "-P", "-m", "balsadb.cli.serve"]
    with (
        tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name,
        Ours(Path(name) / "other", command=command) as other,
        Ours(Path(name) / "this") as this,
    ):
        benches = [OursBench(system, options.seconds) for system in (other, this)]
        for bench in benches:
            bench.prepare()
        for cell in cells:
            for number in range(options.pairs):
                rates = {}
                for bench in reversed(benches) if number % 2 else benches:
                    rates[bench] = bench.load(cell).rate
                yield cell.label, (rates[benches[0]], rates[benches[1]])
        for pair in measure_pauses(other, this, options.kills):
            yield PAUSE, pair


def measure_pauses(other: Ours, this: Ours, kills: int) -> Iterator[Pair]:
    """Kill the leaders of both clusters alternately, and yield how long each cluster was unavailable."""
    failovers = [Failover(system, KILLS) for system in (other, this)]
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        for number in range(kills):
            rounds = {}
            for failover in reversed(failovers) if number % 2 else failovers:
                rounds[failover] = runner.run(failover.round(number))
                if errors := rounds[failover].errors:
                    raise BenchError(f"clients saw errors after a kill: {errors}")
            yield rounds[failovers[0]].gap_ms, rounds[failovers[1]].gap_ms


def judge(measured: dict[str, list[Pair]]) -> bool:
    """Print the means, and return whether every result is within 5 % of the other build or better."""
    rows, good = [], True
    for label, pairs in measured.items():
        other, this = (statistics.mean(figures) for figures in zip(*pairs, strict=True))
        ratio, error = paired_ratio(pairs)
        met = ratio <= 2 - RATIO_MIN if label == PAUSE else ratio >= RATIO_MIN
        means = [f"{mean:.1f} ms" if label == PAUSE else f"{mean:,.0f} op/s" for mean in (other, this)]
        rows.append([label, *means, f"{ratio:.3f}", f"{error:.3f}", "met" if met else "MISSED"])
        good = good and met
    print_rows("cell", ["other", "this", "ratio", "standard error", "within 5 %"], rows)
    return good


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("python", help="of an environment in which the other build is installed")
    parser.add_argument("--starts", type=int, default=4, help="how often the clusters are started")
    parser.add_argument("--pairs", type=int, default=40, help="of each cell after each start")
    parser.add_argument("--seconds", type=float, default=0.15, help="length of one measurement")
    parser.add_argument("--kills", type=int, default=0, help="of each leader after each start")
    parser.add_argument("--only", nargs="+", default=[""], help="only cells whose name holds one of these")
    options = parser.parse_args()
    planned = plan(CLIENTS, ("leader", "spread"))
    cells = [cell for cell in planned if any(part in cell.label for part in options.only)]
    measured: dict[str, list[Pair]] = {}
    print(*Machine.inspect(Path(tempfile.gettempdir())).lines(), sep="\n")
    print("the other:", run_output([options.python, "-m", "balsadb", "--version"], START_SECONDS).strip())
    for _ in range(options.starts):
        for label, pair in measure(options, cells):
            measured.setdefault(label, []).append(pair)
    return 0 if judge(measured) else 1


if __name__ == "__main__":
    run_main(main)
