"""What the running checksum of effects adds to the CPU time of a write.

    python benchmarks/checksum.py --rounds 1000

A few percent would be lost in the noise between two clusters. So two bare state machines apply the same
entries alternately: one from the source, one from a copy without the checksum. The fastest entry of each
counts. Three times the difference is compared with the CPU time that three nodes use per command under
pipelined load, where the state machine's share is largest. Run it without the compiled package.
"""

from __future__ import annotations

import argparse
import ast
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from harness import BenchError, Machine, cpu_seconds, run_main
from loads import KEYS, load_resp
from report import print_rows
from systems import Ours

SOURCE = Path(__file__).parents[1] / "src" / "balsadb"
NODES = 3
CLIENTS = 16
PIPELINE = 16
LOADS = {
    "SET": "SET {key} {value}",
    "HSET": "HSET hash {key} {value}",
    "LPUSH and RPOP": "LPUSH list {value} , RPOP list",
    "XADD": "XADD stream MAXLEN ~ 1000 * field {value}",
}
APPLIER = """
import sys, time
sys.path.insert(0, sys.argv[1])
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.apply.machine import StateMachine

machine = StateMachine([1])
machine.apply_commands(1, 1, 1, encode_batch(1, 1, 1, [[b"RAFT.LEVEL", b"4"]]))
for index, line in enumerate(sys.stdin, 2):
    texts = [text.format(key=f"{n:012}", value="x" * 64) for text in line.split(" , ") for n in range(64)]
    payload = encode_batch(1, 1, index, [text.encode().split() for text in texts])
    began = time.perf_counter()
    machine.apply_commands(index, 1, index, payload)
    print((time.perf_counter() - began) * 1e6 / len(texts), flush=True)
"""
"""A program that applies one entry per input line, and prints the microseconds per command."""


class _Without(ast.NodeTransformer):
    """Removes every statement that records effects or updates the checksum."""

    removed = 0

    def visit(self, node: ast.AST) -> ast.AST:
        if isinstance(node, ast.Expr | ast.Assign | ast.AugAssign):
            text = ast.unparse(node)
            if any(part in text for part in ("effects.append(", ".effects +=", "checksum.extend(")):
                self.removed += 1
                return ast.Pass()
        return self.generic_visit(node)


def copy_without(directory: Path) -> None:
    """Put a copy of the source without the checksum into a directory."""
    shutil.copytree(SOURCE, directory / "balsadb")
    without = _Without()
    for path in (directory / "balsadb/kv").rglob("*.py"):
        path.write_text(ast.unparse(without.visit(ast.parse(path.read_text()))))
    if not without.removed:
        raise BenchError("the source notes its effects otherwise than this program expects")


def applying_us(sources: list[Path], commands: str, rounds: int) -> list[float]:
    """For each source tree, return the state machine's minimum time per command, in microseconds."""
    least = [float("inf")] * len(sources)
    with ExitStack() as stack:
        lines = [[sys.executable, "-P", "-c", APPLIER, str(source)] for source in sources]
        pipe = subprocess.PIPE
        appliers = [stack.enter_context(subprocess.Popen(line, stdin=pipe, stdout=pipe)) for line in lines]
        for number in range(rounds):
            for place, applier in enumerate(appliers):
                assert applier.stdin is not None
                assert applier.stdout is not None
                applier.stdin.write(commands.encode() + b"\n")
                applier.stdin.flush()
                took = float(applier.stdout.readline())
                if number >= rounds // 4:  # skip the warm-up, while collections grow
                    least[place] = min(least[place], took)
    return least


def cluster_us(system: Ours, commands: str, seconds: float) -> float:
    """Return the CPU time of all nodes for one command."""
    pids = [pid for some in system.pids().values() for pid in some]
    before = sum(map(cpu_seconds, pids))
    result = load_resp([system.leader_address()], commands, CLIENTS, PIPELINE, seconds, KEYS)
    return (sum(map(cpu_seconds, pids)) - before) * 1e6 / result.operations


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=1000, help="entries of each load")
    parser.add_argument("--seconds", type=float, default=2.0, help="of each load on the cluster")
    options = parser.parse_args()
    print(*Machine.inspect(Path(tempfile.gettempdir())).lines(), sep="\n")
    rows = []
    with (
        tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name,
        Ours(Path(name, "nodes"), NODES) as ours,
    ):
        copy_without(Path(name, "without"))
        for label, commands in LOADS.items():
            without, own = applying_us([Path(name, "without"), SOURCE.parent], commands, options.rounds)
            whole = cluster_us(ours, commands, options.seconds)
            share = NODES * (own - without) / whole
            rows.append([label, f"{without:.2f}", f"{own:.2f}", f"{whole:.0f}", f"{share:.1%}"])
    print_rows("load", ["applied without, us", "with, us", "three nodes, us", "share"], rows)
    return 0


if __name__ == "__main__":
    run_main(main)
