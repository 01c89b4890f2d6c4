"""Measures the tables of docs/performance.md for one shard, and writes them into it. `make bench` runs it.

    .venv-native/bin/python benchmarks/page.py --plain .venv/bin/python

Needs etcd, Redis and Valkey, Celery and RQ, and a quiet machine. The systems take turns, and the others are
paused meanwhile. Each figure is a median, followed by half the range of its runs.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path

import uvloop

from builds import KILLS
from failover import Failover
from harness import BenchError, Machine, cpu_seconds, resp_call, run_main
from loads import VALUE_BYTES
from programs import Tasks
from report import Cell
from systems import Etcd, Ours, Redis, System, Valkey
from throughput import Bench, EtcdClusterBench, OursBench, RedisBench, ValkeyBench

PAGE = Path(__file__).resolve().parents[1] / "docs/performance.md"
CELLS = {
    "`SET`, 1 client": Cell("SET", 1),
    "`SET`, 64 clients": Cell("SET", 64),
    "`GET`, 1 client": Cell("GET", 1),
    "`GET`, 64 clients": Cell("GET", 64),
}
LEASES = ", with leases"
TASKS_IN_FLIGHT = 16
JOBS = 100
Runs = dict[tuple[str, str], list[float]]
"""The results of all runs, by row and column."""


def figure(runs: Sequence[float]) -> str:
    """Return the median with three significant digits, and half the range as a share of it."""
    median = statistics.median(runs)
    rounded = float(f"{median:.3g}")
    shown = f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"
    return f"{shown} ±{50 * (max(runs) - min(runs)) / median:.0f} %"


def table(corner: str, runs: Runs) -> str:
    """Return a table in Markdown, with its rows and columns in the order of their first runs."""
    rows, columns = (list(dict.fromkeys(key[part] for key in runs)) for part in (0, 1))
    lines = [[corner, *columns]]
    lines += [
        [row, *[figure(runs[row, one]) if (row, one) in runs else "" for one in columns]] for row in rows
    ]
    texts = [f"| {' | '.join(line)} |" for line in lines]
    return "\n".join([texts[0], "|---" * len(lines[0]) + "|", *texts[1:]])


def written(page: str, name: str, text: str) -> str:
    """Return the page with `text` between the two comments that have this name."""
    pattern = re.compile(rf"(<!-- {name} -->\n).*?(<!-- /{name} -->)", re.DOTALL)
    page, count = pattern.subn(lambda found: f"{found[1]}{text}\n{found[2]}", page)
    if count != 1:
        raise BenchError(f"{PAGE} has no place for {name}")
    return page


def _cpu_seconds(system: System) -> Callable[[], float]:
    """Return a function that tells the CPU time of the leader from now on."""
    [pid] = system.pids()["leader"]
    before = cpu_seconds(pid)
    return lambda: cpu_seconds(pid) - before


def _leases(ours: Ours, value: str) -> None:
    resp_call(ours.leader_address(), "CONFIG", "SET", "read-leases", value)


def measure_rates(benches: dict[str, Bench], runs: int) -> tuple[Runs, Runs]:
    """Return the operations per second, and what a lone command costs our nodes."""
    rates: Runs = {}
    costs: Runs = {}
    for _ in range(runs):
        for column, bench in benches.items():
            bench.system.wake()
            loads = [(row, cell, "no") for row, cell in CELLS.items()]
            if isinstance(bench, OursBench):
                loads += [
                    (row + LEASES, cell, "yes") for row, cell in CELLS.items() if cell.operation == "GET"
                ]
            for row, cell, leases in loads:
                if isinstance(bench, OursBench):
                    _leases(bench.ours, leases)
                measured, is_steady = bench.measure(cell)
                if not is_steady or measured.result.errors:
                    raise BenchError(f"{column}, {row}: the leader changed, or commands failed")
                rates.setdefault((row, column), []).append(measured.result.rate)
                if isinstance(bench, OursBench) and cell.clients == 1:
                    what = f"{row.replace(', 1 client', '')}, {column}"
                    costs.setdefault((what, "p50"), []).append(1e3 * measured.result.p50)
                    costs.setdefault((what, "p99"), []).append(1e3 * measured.result.p99)
                    for role, us in measured.cpu_us.items():
                        costs.setdefault((what, f"CPU of a {role}"), []).append(us)
            if isinstance(bench, OursBench):
                _leases(bench.ours, "no")
            bench.system.sleep()
    return rates, costs


def measure_queues(ours: Ours, redis: Redis, directory: Path, runs: int, seconds: float) -> Runs:
    """Return the jobs per second of Celery and RQ, and the leader's CPU time for one."""
    found: Runs = {}

    def note(row: str, rate: float, cpu: float) -> None:
        found.setdefault((row, "jobs/s"), []).append(rate)
        found.setdefault((row, "CPU of the leader, µs/job"), []).append(1e6 * cpu)

    for system in ours, redis:
        system.wake()
    leader, servers = ours.leader_address(), ",".join(ours.cluster.servers)
    with ExitStack() as stack:
        all_tasks = [
            Tasks("Celery, `balsadb://`", ours, lambda: f"balsadb://{servers}/1", directory / "own"),
            Tasks("Celery, `redis://`", ours, lambda: f"redis://{leader}/2", directory / "plain"),
            Tasks("Celery on one Redis", redis, lambda: f"redis://{redis.address}/1", directory / "theirs"),
        ]
        for tasks in all_tasks:
            stack.callback(tasks.close)
            tasks.start()
            tasks.measure(seconds, TASKS_IN_FLIGHT)
        for _ in range(runs):
            for tasks in all_tasks:
                used, done = _cpu_seconds(tasks.system), len(tasks.seconds)
                tasks.measure(seconds, TASKS_IN_FLIGHT)
                note(tasks.name, tasks.rates[-1], used() / (len(tasks.seconds) - done + TASKS_IN_FLIGHT))
    for _ in range(runs):
        for row, system, address in ("RQ", ours, leader), ("RQ on one Redis", redis, redis.address):
            used, began = _cpu_seconds(system), time.monotonic()
            _run_jobs(f"redis://{address}/3")
            note(row, JOBS / (time.monotonic() - began), used() / JOBS)
    return found


def _run_jobs(url: str) -> None:
    """Enqueue jobs of RQ that do nothing, and run them in this process."""
    import redis
    import rq

    with redis.Redis.from_url(url) as connection:
        queue = rq.Queue(connection=connection)
        for _ in range(JOBS):
            queue.enqueue("os.getpid")
        rq.SimpleWorker([queue], connection=connection).work(burst=True, logging_level="ERROR")
        if queue.count or queue.failed_job_registry.count:
            raise BenchError("jobs of RQ are left or have failed")


def measure_waits(ours: Ours, runs: int) -> Runs:
    """Return the milliseconds of a failover under load, and of `balsadb get`."""
    found: Runs = {}
    failover = Failover(ours, KILLS)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        for number, leases in enumerate(["no", "yes"] * runs):
            _leases(ours, leases)
            ended = runner.run(failover.round(number))
            if ended.errors:
                raise BenchError(f"clients saw errors after a kill: {ended.errors}")
            row = "no client is served after SIGKILL of the leader" + LEASES * (leases == "yes")
            found.setdefault((row, "ms"), []).append(ended.gap_ms)
    if not failover.final_reading().good or failover.wrong:
        raise BenchError("appends were lost or doubled")
    get = [sys.executable, "-P", "-m", "balsadb", "get", "settled", "--servers", ours.leader_address()]
    for _ in range(runs):
        began = time.monotonic()
        subprocess.run(get, check=True, capture_output=True)
        found.setdefault(("`balsadb get`, from start to end", "ms"), []).append(
            1e3 * (time.monotonic() - began)
        )
    return found


def describe(machine: Machine, systems: Iterable[System], runs: int, seconds: float) -> str:
    """Return the conditions of a run."""
    versions = ", ".join(dict.fromkeys(f"{system.name} {system.version}" for system in systems))
    return (
        f"{machine.processor} with {machine.cores} cores, {machine.file_system}, `fdatasync` of 4 KiB in "
        f"{machine.sync_p50_ms:.2f} ms, Python {machine.python}.\n{versions}.\n"
        f"Values of {VALUE_BYTES} bytes; {runs} runs, of {seconds:g} s where they have a length."
    )


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--plain", required=True, metavar="PYTHON", help="a Python with the plain package")
    parser.add_argument("--valkey", default="valkey-server", metavar="PROGRAM", help="its server")
    parser.add_argument("--runs", type=int, default=7, help="of each figure (default 7)")
    parser.add_argument("--seconds", type=float, default=1.0, help="of each run (default 1)")
    options = parser.parse_args()
    runs, seconds = options.runs, options.seconds
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-bench-")))
        machine = Machine.inspect(directory)
        plain = Ours(directory / "plain", command=[options.plain, "-P", "-m", "balsadb.cli.serve"])
        ours, redis = Ours(directory / "ours"), Redis(directory / "redis")
        benches: dict[str, Bench] = {
            "plain": OursBench(plain, seconds),
            "compiled": OursBench(ours, seconds),
            "etcd": EtcdClusterBench(Etcd(directory / "etcd"), seconds),
            "Valkey, 2 replicas": ValkeyBench(Valkey(options.valkey, directory / "valkey"), seconds),
            "one Redis": RedisBench(redis, seconds),
        }
        for bench in benches.values():
            stack.enter_context(bench.system)
            bench.prepare()
            bench.system.sleep()
        rates, costs = measure_rates(benches, runs)
        parts = {
            "machine": describe(machine, [bench.system for bench in benches.values()], runs, seconds),
            "rates": table("op/s", rates),
            "costs": table("µs", costs),
            "queues": table("", measure_queues(ours, redis, directory, runs, 2 * seconds)),
            "waits": table("", measure_waits(ours, runs)),
        }
    page = PAGE.read_text()
    for name, text in parts.items():
        print(text, end="\n\n")
        page = written(page, name, text)
    PAGE.write_text(page)
    return 0


if __name__ == "__main__":
    run_main(main)
