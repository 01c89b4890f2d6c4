"""The parts of `page.py` that compare our builds with each other, and with etcd, Valkey and Redis."""

from __future__ import annotations

import argparse
import asyncio
import json
import random
import signal
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import uvloop

from balsadb import Clerk
from experiment import COMPILED, PLAIN, RELEASE, Experiment, awake
from failover import Failover
from harness import BenchError, cpu_seconds, resp_call, run_output
from loads import KEYS, PATIENCE_SECONDS, VALUE_BYTES, Result, fill
from programs import Tasks
from report import ETCD, OURS, REDIS, VALKEY, Cell, Measurement
from systems import Etcd, Ours, Redis, Valkey
from tables import Runs, figures, markdown, ratios, roughly, table
from throughput import Bench, EtcdClusterBench, OursBench, RedisBench, ValkeyBench

PUT = "put"
LEASES = ", with leases"
CELLS = {
    "`SET`, 1 client": Cell("SET", 1),
    "`GET`, 1 client": Cell("GET", 1),
    "`GET`, 1 client" + LEASES: Cell("GET", 1),
    "`GET`, 64 clients" + LEASES: Cell("GET", 64),
    "`GET`, 64 clients": Cell("GET", 64),
    "a Clerk's `put`, 1 task": Cell(PUT, 1),
    "a Clerk's `put`, 64 tasks": Cell(PUT, 64),
    "`SET`, 64 clients": Cell("SET", 64),
}
"""The heavy writes come last, so that their checkpoints don't slow the lone commands."""
ROWS = sorted(CELLS, key=lambda row: (["SET", PUT, "GET"].index(CELLS[row].operation), row))
BARE = "bare"
WAYS = {
    "bare": BARE,
    "database": "in database 1",
    "both": "in a session in database 1",
    "user": "the same by a named user",
    "spread": "the same in a spread database",
    "sessions": "the same with a session for each command",
}
"""The rows for the ways of `applying.py`."""
ATTEMPTS = 3
TASKS_IN_FLIGHT = 16
JOBS = 100
KILLS = argparse.Namespace(clients=8, steady=0.3, after=0.2, silent=False)


class ClerkBench(OursBench):
    """Our cluster, which also takes the puts of one Clerk in this process."""

    def load(self, cell: Cell) -> Result:
        return uvloop.run(self._put(cell.clients)) if cell.operation == PUT else super().load(cell)

    async def _put(self, tasks: int) -> Result:
        value = b"x" * VALUE_BYTES
        took: list[float] = []

        async def repeat(end: float) -> None:
            while (now := time.perf_counter()) < end:
                await clerk.put(b"key:%012d" % random.randrange(KEYS), value)
                took.append(1e3 * (time.perf_counter() - now))

        async with Clerk([self.ours.leader_address()], db=1) as clerk:
            await clerk.put("session", "is open")
            began = time.perf_counter()
            await asyncio.gather(*(repeat(began + self.seconds) for _ in range(tasks)))
            rate = len(took) / (time.perf_counter() - began)
        took.sort()
        p50, p95, p99, p999 = (took[int(share * len(took))] for share in (0.5, 0.95, 0.99, 0.999))
        return Result(len(took), rate, p50, p95, p99, p999, took[-1])


def _set_leases(ours: Ours, row: str) -> None:
    value = "yes" if row.endswith(LEASES) else "no"
    resp_call(ours.leader_address(), "CONFIG", "SET", "read-leases", value, seconds=PATIENCE_SECONDS)


def _measure(bench: Bench, cell: Cell) -> Measurement:
    """Measure a cell, and do so again if the leader has changed, as it may after a pause."""
    for _ in range(ATTEMPTS):
        measured, is_steady = bench.measure(cell)
        if is_steady:
            return measured
    raise BenchError(f"{bench.system.name}, {cell.label}: the leader keeps changing")


def measure_rates(experiment: Experiment) -> None:
    """Measure the operations per second of every system, and what a lone command costs ours."""
    directory = experiment.directory
    seconds = experiment.seconds
    # Valkey and the compiled build are neighbors, since their ratio matters most.
    benches: dict[str, Bench] = {
        **{build: ClerkBench(experiment.cluster(build), seconds) for build in experiment.builds},
        VALKEY: ValkeyBench(experiment.start(Valkey(experiment.valkey, directory / VALKEY)), seconds),
        ETCD: EtcdClusterBench(experiment.start(Etcd(directory / ETCD)), seconds),
        REDIS: RedisBench(experiment.start(Redis(directory / REDIS)), seconds),
    }
    for bench in benches.values():
        bench.prepare()
        bench.load(Cell("SET", 64))
        bench.system.sleep()
    for column, bench in experiment.turns(benches.items()):
        with awake(bench.system):
            for row, cell in CELLS.items():
                if isinstance(bench, OursBench):
                    _set_leases(bench.ours, row)
                elif cell.operation == PUT or row.endswith(LEASES):
                    continue
                measured = _measure(bench, cell)
                experiment.note("rates", row, column, measured.result.rate)
                if column in (PLAIN, COMPILED) and cell.clients == 1:
                    costs = {"p50": 1e3 * measured.result.p50, "p99": 1e3 * measured.result.p99}
                    costs |= {f"CPU of a {role}": us for role, us in measured.cpu_us.items()}
                    for name, us in costs.items():
                        experiment.note("costs", f"{column}: {row}", name, us)


def _by_rows(rates: Runs) -> Runs:
    return dict(sorted(rates.items(), key=lambda item: ROWS.index(item[0][0])))


def _comparable(rates: Runs) -> Runs:
    """Return the rates with the peers' ordinary reads in the rows of leases."""
    leased = [row for row in CELLS if row.endswith(LEASES)]
    peers = {(row, peer): rates[row.removesuffix(LEASES), peer] for row in leased for peer in (VALKEY, ETCD)}
    return _by_rows(rates | peers)


def show_rates(rates: Runs) -> str:
    """Return the table of rates, and that of their ratios."""
    pairs = [(COMPILED, RELEASE), (RELEASE, VALKEY), (PLAIN, VALKEY), (COMPILED, VALKEY), (COMPILED, ETCD)]
    cells = {key: cell for pair in pairs for key, cell in ratios(_comparable(rates), *pair).items()}
    return f"{markdown('op/s', figures(_by_rows(rates)))}\n\n{markdown('ratio', cells)}"


def show_headline(rates: Runs) -> str:
    """Return the README's table."""
    rows = [row for row in ROWS if CELLS[row].operation != PUT and not row.endswith(LEASES)]
    shown = [(row, column) for row in rows for column in (PLAIN, COMPILED, VALKEY, ETCD)]
    return table("op/s", {key: rates[key] for key in shown if key in rates}, roughly)


def measure_applying(experiment: Experiment) -> None:
    """Measure a bare state machine of each build."""
    program = str(Path(__file__).with_name("applying.py"))
    for build, python in experiment.turns(experiment.builds.items(), 1 / 6):
        found = json.loads(run_output([python, program, "--json"], PATIENCE_SECONDS))
        for way, row in WAYS.items():
            for us in found[way]:
                experiment.note("applying", row, build, us)


def show_applying(runs: Runs) -> str:
    """Return the time of each way, and its ratio to a bare command of the same build."""
    cells = figures(runs)
    for build in dict.fromkeys(build for _, build in runs):
        bare = {(row, BARE): runs[BARE, build] for row, _ in runs if row != BARE}
        cells |= ratios(runs | bare, build, BARE)
    return markdown("µs", cells)


def _stopwatch(pids: list[int]) -> Callable[[], float]:
    """Return a function that tells the mean CPU time of some processes from now on."""
    before = sum(map(cpu_seconds, pids))
    return lambda: (sum(map(cpu_seconds, pids)) - before) / len(pids)


def measure_rest(experiment: Experiment) -> None:
    """Measure the CPU time of nodes that have keys, but no clients."""
    clusters = {build: experiment.cluster(build) for build in experiment.builds}
    for ours in clusters.values():
        fill(ours.leader_address(), range(100))
        ours.sleep()
    for build, ours in experiment.turns(clusters.items(), 1 / 3):
        with awake(ours):
            roles = ours.pids()
            time.sleep(2 * experiment.seconds)
            watches = {role: _stopwatch(pids) for role, pids in roles.items()}
            began = time.monotonic()
            time.sleep(4 * experiment.seconds)
            for role, used in watches.items():
                experiment.note("rest", role, build, 100 * used() / (time.monotonic() - began))


def measure_queues(experiment: Experiment) -> None:
    """Measure the jobs per second of Celery and RQ, and our leader's CPU time for one."""
    ours = experiment.cluster()
    redis = experiment.start(Redis(experiment.directory / REDIS))
    urls = {
        "Celery, `balsadb://`": f"balsadb://{','.join(ours.cluster.servers)}/1",
        REDIS: f"redis://{redis.address}/1",
        "Celery, `redis://`": f"redis://{ours.leader_address()}/2",
    }
    leader = ours.pids()["leader"]
    workers = []
    for number, (name, url) in enumerate(urls.items()):
        tasks = Tasks(name, url, experiment.directory / f"worker{number}")
        experiment.stack.callback(tasks.close)
        tasks.start()
        tasks.measure(2 * experiment.seconds, TASKS_IN_FLIGHT)
        workers.append(tasks)
    for tasks in experiment.turns(workers):
        used = _stopwatch(leader)
        rate, count = tasks.measure(2 * experiment.seconds, TASKS_IN_FLIGHT)
        _note_jobs(experiment, tasks.name, urls, rate, used() / count)
    _measure_rq(experiment, ours, redis)


def _measure_rq(experiment: Experiment, ours: Ours, peer: Redis) -> None:
    import redis
    import rq

    import balsadb.redis.rq

    ways = {
        "RQ": (redis, f"redis://{ours.leader_address()}/3", rq.SimpleWorker),
        REDIS: (redis, f"redis://{peer.address}/3", rq.SimpleWorker),
        "RQ, `balsadb.redis.rq`": (
            balsadb.redis,
            f"balsadb://{','.join(ours.cluster.servers)}/3",
            balsadb.redis.rq.SimpleWorker,
        ),
    }
    leader = ours.pids()["leader"]
    jobs = max(1, int(JOBS * experiment.scale))
    for way in ways.values():
        _run_jobs(*way, 1)
    for name, way in experiment.turns(ways.items(), 1 / 4):
        used, began = _stopwatch(leader), time.monotonic()
        _run_jobs(*way, jobs)
        _note_jobs(experiment, name, ways, jobs / (time.monotonic() - began), used() / jobs)


def _note_jobs(experiment: Experiment, name: str, names: Iterable[str], rate: float, cpu: float) -> None:
    """Record a run. One of Redis is the peer of all other rows of its library."""
    if name == REDIS:
        for row in names:
            if row != REDIS:
                experiment.note("queues", row, REDIS, rate)
    else:
        experiment.note("queues", name, "CPU of the leader, µs a job", 1e6 * cpu)
        experiment.note("queues", name, OURS, rate)


def _run_jobs(library: Any, url: str, worker_class: Any, count: int) -> None:
    """Enqueue jobs of RQ that do nothing, and run them in this process."""
    import rq

    # A worker installs signal handlers of its own, and leaves them.
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    with library.from_url(url) as connection:
        queue = rq.Queue(connection=connection)
        for _ in range(count):
            queue.enqueue("os.getpid")
        worker = worker_class([queue], connection=connection)
        # At its end, a worker sometimes waits a minute for the thread that listens for remote commands.
        worker.subscribe = lambda: None
        worker.work(burst=True, logging_level="ERROR")
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if queue.count or queue.failed_job_registry.count:
            raise BenchError("jobs of RQ are left or have failed")


def measure_failover(experiment: Experiment) -> None:
    """Measure for how long no client is served after the leader is killed under load."""
    builds = [build for build in experiment.builds if build != PLAIN]
    failovers = {build: Failover(experiment.cluster(build), KILLS) for build in builds}
    row = "SIGKILL of the leader"
    cases = [*((row, build) for build in builds), (row + LEASES, COMPILED)]
    for number, (row, build) in enumerate(experiment.turns(cases, 2 / 3)):
        _set_leases(failovers[build].ours, row)
        ended = uvloop.run(failovers[build].round(number))
        if ended.errors:
            raise BenchError(f"{build}: clients saw errors after a kill: {ended.errors}")
        experiment.note("failover", row, build, ended.gap_ms)
    for build, failover in failovers.items():
        if not failover.final_reading().good or failover.wrong:
            raise BenchError(f"{build}: appends were lost or doubled")
