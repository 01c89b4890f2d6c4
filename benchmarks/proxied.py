"""What `balsadb proxy` saves a node, and what it costs a client.

    python benchmarks/proxied.py --runs 5 --seconds 2

Each load runs at the leader and through a proxy in turns. The results are medians. `--other` adds the
proxy of another build, such as the last release, in front of the same nodes.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
from contextlib import ExitStack
from functools import partial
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
    parser.add_argument("--other", metavar="PYTHON", help="also measure the proxy of this interpreter")
    options = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        print(*Machine.inspect(directory).lines(), sep="\n")
        ours = Ours(directory / "nodes")
        stack.callback(ours.close)
        ours.start()
        leader = ours.leader_address()
        ways = {"leader": (leader, 0)}
        for way, python in ("proxy", sys.executable), ("other proxy", options.other):
            if python is not None:
                listen = f"127.0.0.1:{free_ports(1)[0]}"
                command = [python, "-P", "-m", "balsadb", "proxy", "--servers", leader, "--listen", listen]
                proxy = Server(f"the {way}", command, directory / way)
                stack.callback(proxy.kill)
                proxy.start()
                wait_for(partial(answers, listen, "SET", "settled", "yes"), 60, f"the {way}")
                ways[way] = listen, proxy.pid
        fill(leader)
        nodes, rows = [ours.pids()["leader"][0], ours.pids()["follower"][0]], []
        for load in ("SET", 256), ("GET", 256), ("SET", 1), ("GET", 1):
            runs: dict[str, list[list[float]]] = {way: [] for way in ways}
            for way, (address, pid) in [*ways.items()] * options.runs:
                runs[way].append(measure(address, load, options.seconds, [*nodes, pid] if pid else nodes))
            for way, figures in runs.items():
                rate, p50, *cpu = map(statistics.median, zip(*figures, strict=True))
                times = [*(f"{us:.1f}" for us in cpu), ""][:3]
                rows.append([load[0], str(load[1]), way, f"{rate:,.0f}", f"{p50:.2f}", *times])
        print_rows("command", ["clients", "connected to", *COLUMNS], rows)


if __name__ == "__main__":
    run_main(main)
