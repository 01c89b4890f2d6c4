"""The CPU time of every command family, beside Redis, at a usual size and at ten times that.

    python benchmarks/commands.py
    python benchmarks/commands.py --only SETBIT PF --runs 5

One node and one Redis that syncs every write get the same pipelined commands (`workloads.py`) in turns. The
result is the CPU time of the server's process, over all its threads. So it includes parsing, the log and the
replies, but no wait for the disk, and other work on the machine distorts it less than it does a rate.
"""

from __future__ import annotations

import argparse
import json
import socket
import statistics
import tempfile
import time
from collections.abc import Iterable
from contextlib import ExitStack, closing
from dataclasses import asdict, dataclass
from pathlib import Path

import hiredis

from experiment import Experiment
from harness import BenchError, Machine, cpu_seconds, pack_command, run_main, say, split_address
from kit.waiting import wait_until
from report import OURS, REDIS, Score, print_rows, print_scores
from restarted import flush
from systems import Ours, Redis
from workloads import EXPIRY, TTL_SECONDS, WORKLOADS, Workload

PIPELINE = 500
FACTORS = (1, 10)
WORST_AIM, MEDIAN_AIM = 15, 6
PATIENCE_SECONDS = 120.0
QUIET_SECONDS = 0.03
QUIET_SHARE = 0.2
"""A server has finished its background work when it takes less than this share of a core."""
EXPIRY_POLL_SECONDS = 0.2


class Target:
    """A connection to a server, and the server's process."""

    def __init__(self, address: str, pid: int) -> None:
        self._socket = socket.create_connection(split_address(address), PATIENCE_SECONDS)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._reader = hiredis.Reader()
        self._address = address
        self._pid = pid

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def send(self, commands: Iterable[bytes]) -> object:
        """Send packed commands, PIPELINE at a time, and return the last reply. An error reply is raised."""
        commands, reply = list(commands), None
        for start in range(0, len(commands), PIPELINE):
            some = commands[start : start + PIPELINE]
            self._socket.sendall(b"".join(some))
            for command in some:
                while (reply := self._reader.gets()) is False:
                    data = self._socket.recv(1 << 20)
                    if not data:
                        raise BenchError("a server closed the connection")
                    self._reader.feed(data)
                if isinstance(reply, Exception):
                    raise BenchError(f"{command[:80]!r} failed: {reply}")
        return reply

    def load(self, commands: list[bytes]) -> None:
        """Replace the data with what the commands write, and wait until the server is idle."""
        flush(self._address)
        self.send(commands)

        def quiet() -> bool:
            before = cpu_seconds(self._pid)
            time.sleep(QUIET_SECONDS)
            return cpu_seconds(self._pid) - before < QUIET_SHARE * QUIET_SECONDS

        wait_until(quiet, PATIENCE_SECONDS, "a server to become idle")

    def cost(self, commands: list[bytes], operations: int) -> float:
        """Return the CPU seconds that the server takes for each operation of the commands."""
        before = cpu_seconds(self._pid)
        self.send(commands)
        return self._used_since(before) / operations

    def _used_since(self, before: float) -> float:
        # The kernel updates the CPU clock of a running process only at each scheduler tick.
        while (used := cpu_seconds(self._pid) - before) == 0:
            time.sleep(0.001)
        return used

    def expiry_cost(self, commands: list[bytes]) -> float:
        """Write keys with a TTL, and return the CPU seconds that the server takes to remove each."""
        first_due = time.monotonic() + TTL_SECONDS
        self.send(commands)
        time.sleep(max(0.0, first_due - EXPIRY_POLL_SECONDS - time.monotonic()))
        left = self.send([pack_command("DBSIZE")])
        if not isinstance(left, int) or not left:
            raise BenchError("the keys expired before they could be counted")
        before = cpu_seconds(self._pid)

        def removed() -> bool:
            time.sleep(EXPIRY_POLL_SECONDS)
            return self.send([pack_command("DBSIZE")]) == 0

        wait_until(removed, PATIENCE_SECONDS, "keys to expire")
        return self._used_since(before) / left


@dataclass(frozen=True)
class Cost:
    """The CPU microseconds of one operation of a workload at one size."""

    name: str
    size: int
    ours_us: float
    redis_us: float

    @property
    def ratio(self) -> float:
        """Our cost as a multiple of Redis'."""
        return self.ours_us / self.redis_us


def sample(
    targets: list[Target], workload: Workload, size: int, runs: int, share: float
) -> list[list[float]]:
    """Measure a workload on fresh data in each run, and return each target's CPU seconds per operation."""
    expires = workload.name == EXPIRY
    count = max(1, int(size * share)) if expires else workload.count(size, share)
    setup = [
        command
        for repeats, template in workload.setup
        for command in workload.commands(template, size, repeats or size, seed=0)
    ]
    seconds: list[list[float]] = [[] for _ in targets]
    for run in range(1, runs + 1):
        # Each run has other random commands, so that it can't reuse results that a server has cached.
        work = list(workload.commands(workload.work, size, count, seed=run))
        for target, found in zip(targets, seconds, strict=True):
            target.load(setup)
            found.append(target.expiry_cost(work) if expires else target.cost(work, count))
    return seconds


def connect(stack: ExitStack, ours: Ours, redis: Redis) -> list[Target]:
    """Connect to both servers."""
    return [
        stack.enter_context(closing(Target(address, system.pids()["leader"][0])))
        for address, system in ((ours.leader_address(), ours), (redis.address, redis))
    ]


def measure_commands(experiment: Experiment) -> None:
    """Measure each command at its usual size, for `page.py`."""
    redis = experiment.start(Redis(experiment.directory / REDIS))
    targets = connect(experiment.stack, experiment.cluster(nodes=1), redis)
    for one in WORKLOADS:
        if one.name != EXPIRY:
            found = sample(targets, one, one.size, max(2, experiment.runs // 4), experiment.scale / 2)
            row = f"{one.name} ({one.size:,} {one.unit.removesuffix('s') if one.size == 1 else one.unit})"
            for column, runs in zip((OURS, REDIS), found, strict=True):
                for seconds in runs:
                    experiment.note("commands", row, column, 1e6 * seconds)


def measure(targets: list[Target], workload: Workload, size: int, runs: int, share: float) -> Cost:
    """Return the medians of a workload's runs."""
    seconds = sample(targets, workload, size, runs, share)
    ours, redis = [statistics.median(found) * 1e6 for found in seconds]
    say(f"{workload.name}, {size:,} {workload.unit}: {ours:.1f} us, Redis {redis:.1f} us")
    return Cost(workload.name, size, ours, redis)


def judge(costs: list[Cost]) -> list[Score]:
    """Compare the worst and the median ratio with their aims."""
    worst = max(costs, key=lambda cost: cost.ratio)
    median = statistics.median(cost.ratio for cost in costs)
    what = f"worst: {worst.name} at {worst.size:,}"
    return [
        Score(what, f"{worst.ratio:.1f} x Redis", f"<= {WORST_AIM} x", worst.ratio <= WORST_AIM),
        Score("median", f"{median:.1f} x Redis", f"<= {MEDIAN_AIM} x", median <= MEDIAN_AIM),
    ]


def print_costs(rows: list[tuple[Workload, list[Cost]]]) -> None:
    """Print one line for each workload, with both sizes."""
    headings = ["usual size", "µs", "Redis µs", "× Redis", "ten times: µs", "Redis µs", "× Redis"]  # noqa: RUF001
    lines = [
        [
            workload.name,
            f"{workload.size:,} {workload.unit}",
            *(f"{figure:,.1f}" for cost in costs for figure in (cost.ours_us, cost.redis_us, cost.ratio)),
        ]
        for workload, costs in rows
    ]
    print_rows("operation", headings, lines)


def parse_options() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description="CPU time of each command family, beside Redis.")
    parser.add_argument(
        "--only", nargs="+", default=[""], help="only rows whose name starts with one of these"
    )
    parser.add_argument("--runs", type=int, default=3, help="how often each cell is measured (default 3)")
    parser.add_argument(
        "--share", type=float, default=1.0, help="scales the number of operations (default 1)"
    )
    parser.add_argument(
        "--directory", type=Path, help="where data goes; a directory in it is made and removed"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the results there")
    options = parser.parse_args()
    if options.runs < 1 or options.share <= 0:
        parser.error("--runs and --share must be positive")
    options.workloads = [one for one in WORKLOADS if one.name.startswith(tuple(options.only))]
    if not options.workloads:
        parser.error(f"--only matches none of: {', '.join(one.name for one in WORKLOADS)}")
    return options


def main() -> None:
    """Run the benchmark."""
    options = parse_options()
    with ExitStack() as stack:
        directory = Path(
            stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-bench-", dir=options.directory))
        )
        machine = Machine.inspect(directory)
        ours = stack.enter_context(Ours(directory / "ours", nodes=1))
        redis = stack.enter_context(Redis(directory / "redis"))
        targets = connect(stack, ours, redis)
        rows = [
            (
                one,
                [measure(targets, one, factor * one.size, options.runs, options.share) for factor in FACTORS],
            )
            for one in options.workloads
        ]
    for line in machine.lines():
        print(line)
    print(f"one node beside Redis {redis.version}; CPU time per operation, medians of {options.runs} runs")
    print_costs(rows)
    costs = [cost for _, some in rows for cost in some]
    print_scores(judge(costs))
    if options.json:
        document = {"machine": asdict(machine), "costs": [asdict(cost) for cost in costs]}
        options.json.write_text(json.dumps(document, indent=1) + "\n")


if __name__ == "__main__":
    run_main(main)
