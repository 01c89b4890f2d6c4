"""What `balsadb proxy` saves a node, and what it costs a client.

    python benchmarks/proxied.py --runs 5 --seconds 2

Each load runs at the leader and through a proxy in turns. The results are medians.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from harness import BenchError, Machine, Server, answers, cpu_seconds, free_ports, run_main, wait_for
from loads import fill, load_resp
from report import print_rows
from systems import Ours

COLUMNS = "op/s", "p50 ms", "leader µs", "follower µs", "proxy µs"


def measure(address: str, load: tuple[str, int], seconds: float, pids: list[int]) -> list[float]:
    """Return the figures of `COLUMNS` for one run."""
    before = [cpu_seconds(pid) for pid in pids]
    result = load_resp([address], *load, 1, seconds)
    if result.errors:
        raise BenchError(f"{result.errors} commands failed: {result.first_error}")
    used = [cpu_seconds(pid) - spent for pid, spent in zip(pids, before, strict=True)]
    return [result.rate, result.p50, *(1e6 * one / result.operations for one in used)]


def main() -> None:
    """Measure, and print the table."""
    parser = argparse.ArgumentParser(description="Compare clients of a proxy with clients of the leader.")
    parser.add_argument("--runs", type=int, default=5, help="runs of each load [%(default)s]")
    parser.add_argument("--seconds", type=float, default=2, help="length of a run [%(default)s]")
    options = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        print(*Machine.inspect(directory).lines(), sep="\n")
        ours = Ours(directory / "nodes")
        stack.callback(ours.close)
        ours.start()
        leader, listen = ours.leader_address(), f"127.0.0.1:{free_ports(1)[0]}"
        command = [sys.executable, "-m", "balsadb", "proxy", "--servers", leader, "--listen", listen]
        proxy = Server("the proxy", command, directory / "proxy")
        stack.callback(proxy.kill)
        proxy.start()
        wait_for(lambda: answers(listen, "SET", "settled", "yes"), 60, "the proxy")
        fill(leader)
        pids, rows = [ours.pids()["leader"][0], ours.pids()["follower"][0], proxy.pid], []
        for load in ("SET", 256), ("GET", 256), ("SET", 1), ("GET", 1):
            runs: dict[str, list[list[float]]] = {leader: [], listen: []}
            for address in [leader, listen] * options.runs:
                runs[address].append(measure(address, load, options.seconds, pids))
            for way, figures in zip(("leader", "proxy"), runs.values(), strict=True):
                rate, p50, *cpu = map(statistics.median, zip(*figures, strict=True))
                rows.append(
                    [load[0], str(load[1]), way, f"{rate:,.0f}", f"{p50:.2f}", *(f"{us:.1f}" for us in cpu)]
                )
        print_rows("command", ["clients", "connected to", *COLUMNS], rows)


if __name__ == "__main__":
    run_main(main)
