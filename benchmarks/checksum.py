"""What the running checksum of effects costs: three nodes beside three from a copy of the source without it.

    python benchmarks/checksum.py --pairs 30

Both clusters get the same writes in turns, pipelined, so that the state machine has its largest share. The
figure is the CPU time of all nodes for a command, which depends less on the machine's other work than a rate.
Both run from the sources, also in an environment with the compiled package.
"""

from __future__ import annotations

import argparse
import ast
import shutil
import statistics
import sys
import tempfile
from pathlib import Path

from harness import BenchError, Machine, cpu_seconds, run_main
from loads import KEYS, load_resp
from report import print_rows
from systems import Ours

SOURCE = Path(__file__).parents[1] / "src" / "balsadb"
CLIENTS = 16
PIPELINE = 16
LOADS = {
    "SET": "SET {key} {value}",
    "HSET": "HSET hash {key} {value}",
    "LPUSH and RPOP": "LPUSH list {value} , RPOP list",
    "XADD": "XADD stream MAXLEN ~ 1000 * field {value}",
}


class _Without(ast.NodeTransformer):
    """Takes out every statement that notes effects or extends the checksum."""

    removed = 0

    def visit(self, node: ast.AST) -> ast.AST:
        if isinstance(node, ast.Expr | ast.Assign | ast.AugAssign):
            text = ast.unparse(node)
            if any(part in text for part in ("effects.append(", ".effects +=", "checksum.extend(")):
                self.removed += 1
                return ast.Pass()
        return self.generic_visit(node)


def command_of(directory: Path, *, with_checksum: bool) -> list[str]:
    """Copy the source into a directory; return the command that serves from it."""
    shutil.copytree(SOURCE, directory / "balsadb")
    if not with_checksum:
        without = _Without()
        for path in (directory / "balsadb/kv").rglob("*.py"):
            path.write_text(ast.unparse(without.visit(ast.parse(path.read_text()))))
        if not without.removed:
            raise BenchError("the source notes its effects otherwise than this program expects")
    start = f"import runpy, sys; sys.path.insert(0, {str(directory)!r}); "
    return [sys.executable, "-P", "-c", start + "runpy.run_module('balsadb.cli.serve', run_name='__main__')"]


def cost_us(system: Ours, commands: str, seconds: float) -> float:
    """Return the CPU time of all nodes for one command."""
    pids = [pid for some in system.pids().values() for pid in some]
    before = sum(map(cpu_seconds, pids))
    result = load_resp([system.leader_address()], commands, CLIENTS, PIPELINE, seconds, KEYS)
    return (sum(map(cpu_seconds, pids)) - before) * 1e6 / result.operations


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--pairs", type=int, default=30, help="of each load")
    parser.add_argument("--seconds", type=float, default=0.4, help="length of one measurement")
    options = parser.parse_args()
    print(*Machine.inspect(Path(tempfile.gettempdir())).lines(), sep="\n")
    rows = []
    with (
        tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name,
        Ours(Path(name, "a"), command=command_of(Path(name, "without"), with_checksum=False)) as without,
        Ours(Path(name, "b"), command=command_of(Path(name, "with"), with_checksum=True)) as this,
    ):
        for label, commands in LOADS.items():
            costs: dict[Ours, list[float]] = {without: [], this: []}
            for number in range(options.pairs):
                for system in (this, without) if number % 2 else (without, this):
                    costs[system].append(cost_us(system, commands, options.seconds))
            other, own = statistics.mean(costs[without]), statistics.mean(costs[this])
            more = [(one - base) / other for one, base in zip(costs[this], costs[without], strict=True)]
            error = statistics.stdev(more) / len(more) ** 0.5
            rows.append([label, f"{other:.1f}", f"{own:.1f}", f"{own / other - 1:+.1%}", f"{error:.1%}"])
    print_rows("load", ["without, us", "with, us", "more", "standard error"], rows)
    return 0


if __name__ == "__main__":
    run_main(main)
