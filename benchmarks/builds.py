"""Whether this build is as fast as another one: three nodes of each get the same loads in turns.

    python benchmarks/builds.py ../released/.venv-native/bin/python

A machine changes its speed from second to second, so both are measured in many short pairs, in alternating
order. The result is the ratio of their sums, in which checkpoints count, too. Processes differ from start to
start, so both clusters are started several times.

The exit status is 1 when a load has lost more than 5 %.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from balsadb.errors import BalsaError
from harness import BenchError, Machine, leave_on_signals, run_output
from report import Cell, print_rows
from systems import START_SECONDS, Ours
from throughput import CLIENTS, OursBench, plan

RATIO_MIN = 0.95

Pair = tuple[float, float]
"""Operations a second of the other build and of this one."""


def measure(options: argparse.Namespace, cells: Sequence[Cell]) -> Iterator[tuple[Cell, Pair]]:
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
                yield cell, (rates[benches[0]], rates[benches[1]])


def judge(measured: dict[Cell, list[Pair]]) -> bool:
    """Print the means; tell whether no load has lost too much."""
    rows, good = [], True
    for cell, pairs in measured.items():
        other, this = (statistics.mean(rates) for rates in zip(*pairs, strict=True))
        ratio = this / other
        error = statistics.stdev([pair[1] - ratio * pair[0] for pair in pairs]) / other / len(pairs) ** 0.5
        verdict = "met" if ratio >= RATIO_MIN else "MISSED"
        rows.append([cell.label, f"{other:,.0f}", f"{this:,.0f}", f"{ratio:.3f}", f"{error:.3f}", verdict])
        good = good and ratio >= RATIO_MIN
    print_rows("cell", ["other op/s", "this op/s", "ratio", "standard error", f">= {RATIO_MIN}"], rows)
    return good


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("python", help="of an environment in which the other build is installed")
    parser.add_argument("--starts", type=int, default=4, help="how often the clusters are started")
    parser.add_argument("--pairs", type=int, default=40, help="of each cell after each start")
    parser.add_argument("--seconds", type=float, default=0.15, help="length of one measurement")
    parser.add_argument("--only", nargs="+", default=[""], help="only cells whose name holds one of these")
    options = parser.parse_args()
    leave_on_signals()
    cells = plan(CLIENTS, ("leader", "spread"))
    measured: dict[Cell, list[Pair]] = {c: [] for c in cells if any(part in c.label for part in options.only)}
    print(*Machine.inspect(Path(tempfile.gettempdir())).lines(), sep="\n")
    print("the other:", run_output([options.python, "-m", "balsadb", "--version"], START_SECONDS).strip())
    for _ in range(options.starts):
        for cell, pair in measure(options, [*measured]):
            measured[cell].append(pair)
    return 0 if judge(measured) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (BenchError, BalsaError) as error:
        sys.exit(f"builds: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
