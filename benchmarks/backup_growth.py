"""How the time and memory of `balsadb backup` and `balsadb restore` grow with the number of keys.

    python benchmarks/backup_growth.py --keys 20000 200000

The exit status is 1 when a command's CPU time grows more than 1.2 times as fast as the keys.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from balsadb.testing import LocalCluster
from harness import BenchError, Machine, run_main
from loads import fill
from report import print_rows

GROWTH_MAX = 1.2


class Cost(NamedTuple):
    """What a command took."""

    seconds: float
    cpu_seconds: float
    peak_bytes: int


def measure(keys: int, *words: object) -> Cost:
    """Run a command, which must say that it has dealt with so many keys."""
    began = time.monotonic()
    line = [sys.executable, "-m", "balsadb", *map(str, words)]
    with subprocess.Popen(line, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        said = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
    if status or f" {keys:,} keys" not in said:
        raise BenchError(f"balsadb {words[0]} failed: {said}")
    unit = 1 if sys.platform == "darwin" else 1024
    return Cost(time.monotonic() - began, usage.ru_utime + usage.ru_stime, usage.ru_maxrss * unit)


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--keys", type=int, nargs="+", default=[20_000, 200_000])
    sizes = sorted(parser.parse_args().keys)
    costs: dict[str, dict[int, Cost]] = {"backup": {}, "restore": {}}
    patient = LocalCluster(1, settings={"request-timeout-ms": 120_000})
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name, patient as cluster:
        print(*Machine.inspect(Path(name)).lines(), sep="\n")
        (server,) = cluster.servers
        for before, keys in pairwise([0, *sizes]):
            fill(server, range(before, keys))
            file, node = f"{name}/{keys}.balsa", ("--id", 1, "--cluster", "1=127.0.0.1:1")
            costs["backup"][keys] = measure(keys, "backup", file, "--servers", server)
            costs["restore"][keys] = measure(keys, "restore", file, *node, "--data-dir", f"{name}/{keys}")
    rows = [
        [command, f"{keys:,}", f"{cost.seconds:.1f}", f"{cost.cpu_seconds:.2f}", f"{cost.peak_bytes >> 20}"]
        for command, by_keys in costs.items()
        for keys, cost in by_keys.items()
    ]
    print_rows("command", ["keys", "s", "CPU s", "peak MiB"], rows)
    return any(
        by_keys[more].cpu_seconds / by_keys[fewer].cpu_seconds > GROWTH_MAX * more / fewer
        for by_keys in costs.values()
        for fewer, more in pairwise(sizes)
    )


if __name__ == "__main__":
    run_main(main)
