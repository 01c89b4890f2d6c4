"""Celery's tasks per second on BalsaDB, compared with one Redis that syncs every write.

    .venv-programs/bin/python benchmarks/programs.py --runs 9 --seconds 3

`make programs` creates that environment. A few threads keep a fixed number of tasks in flight, and one worker
runs them. A task only reports that it has run, and its latency is the time from sending it to that report.
The systems are measured alternately, while the others are paused.
"""

from __future__ import annotations

import argparse
import itertools
import signal
import socket
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from harness import BenchError, Machine, Server, run_main
from report import Score, print_rows, print_scores
from systems import Ours, Redis, System

RATIO_MIN = 0.7
"""The target: BalsaDB's task rate as a fraction of Redis'."""
TASK_SECONDS_MAX = 60.0
SENDERS = 4
"""Threads that send tasks, like those of a web server. A single one would mostly wait for replies."""
TASK = "tell"


def make_app(url: str) -> Any:
    """Return a Celery app, set up as in Celery's tutorial."""
    from celery import Celery

    import balsadb.redis.celery  # noqa: F401

    app = Celery("programs", broker=url)
    app.conf.update(task_ignore_result=True, broker_connection_retry_on_startup=True)
    return app


def work(url: str, port: int) -> None:
    """Run the worker. Each task sends its number back over UDP."""
    app, teller = make_app(url), socket.socket(type=socket.SOCK_DGRAM)

    def tell(number: int) -> None:
        teller.sendto(b"%d" % number, ("127.0.0.1", port))

    app.task(name=TASK)(tell)
    app.worker_main(["worker", "--pool", "solo", "--loglevel", "error"])


class Tasks:
    """Celery on one system: a worker, and what sends it tasks."""

    def __init__(self, name: str, system: System, find_url: Callable[[], str], directory: Path) -> None:
        self.name, self.system = name, system
        self.rates: list[float] = []
        self.seconds: list[float] = []
        """The latency of each task."""
        self._told = socket.socket(type=socket.SOCK_DGRAM)
        self._told.bind(("127.0.0.1", 0))
        self._told.settimeout(TASK_SECONDS_MAX)
        url, port = find_url(), self._told.getsockname()[1]
        self._app = make_app(url)
        self._worker = Server("celery", [sys.executable, __file__, "--work", url, str(port)], directory)
        self._senders = ThreadPoolExecutor(SENDERS)
        self._sent: dict[int, float] = {}
        self._numbers = itertools.count(1)

    def start(self) -> None:
        """Start the worker and wait until it has done a task."""
        self._worker.start()
        self._send()
        self._hear()

    def close(self) -> None:
        """End the worker."""
        self._senders.shutdown()
        self._worker.kill()

    def measure(self, seconds: float, under_way: int) -> None:
        """Keep `under_way` tasks in flight for `seconds`, and record the rate and latencies."""
        self._worker.signal(signal.SIGCONT)
        self._send()
        self._hear()  # the worker has resumed
        began, found = time.monotonic(), []
        sends = [self._senders.submit(self._send) for _ in range(under_way)]
        while (now := time.monotonic()) < began + seconds:
            found.append(self._hear())
            sends.append(self._senders.submit(self._send))
        self.rates.append(len(found) / (now - began))
        self.seconds += found
        for send in sends:
            send.result()
        while self._sent:
            self._hear()
        self._worker.signal(signal.SIGSTOP)

    def _send(self) -> None:
        number = next(self._numbers)
        self._sent[number] = time.monotonic()
        self._app.send_task(TASK, [number])

    def _hear(self) -> float:
        try:
            number = int(self._told.recv(32))
        except TimeoutError:
            raise BenchError(
                f"{self.name}: a task did not run; the worker says:\n{self._worker.tail()}"
            ) from None
        if number not in self._sent:
            raise BenchError(f"{self.name}: task {number} ran twice")
        return time.monotonic() - self._sent.pop(number)


def print_tasks(all_tasks: Sequence[Tasks]) -> None:
    """Print a row for each system; the last is the one to compare with."""
    rows, scores, theirs = [], [], all_tasks[-1]
    for tasks in all_tasks:
        ratio = statistics.median(a / b for a, b in zip(tasks.rates, theirs.rates, strict=True))
        cuts = [1e3 * cut for cut in statistics.quantiles(tasks.seconds, n=100)]
        rate = statistics.median(tasks.rates)
        rows.append([tasks.name, f"{rate:,.0f}", f"{ratio:.2f}", f"{cuts[49]:.1f}", f"{cuts[98]:.1f}"])
        if tasks is not theirs:
            scores.append(
                Score(tasks.name, f"{ratio:.2f} x Redis", f">= {RATIO_MIN:g} x", ratio >= RATIO_MIN)
            )
    print_rows("broker", ("tasks/s", "ratio", "p50 ms", "p99 ms"), rows)
    print_scores(scores)


def parse_options(arguments: list[str] | None = None) -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description="Celery on BalsaDB and on Redis.")
    parser.add_argument("--runs", type=int, default=9, help="turns (default 9)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of each measurement (default 3)")
    parser.add_argument("--under-way", type=int, default=16, help="tasks at a time (default 16)")
    parser.add_argument("--work", nargs=2, metavar=("URL", "PORT"), help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    if min(options.runs, options.under_way) < 1 or options.seconds <= 0:
        parser.error("--runs, --seconds and --under-way must be positive")
    return options


def main() -> int:
    """Run the benchmark."""
    options = parse_options()
    if options.work:
        work(options.work[0], int(options.work[1]))
        return 0
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="balsadb-bench-")))
        machine = Machine.inspect(directory)
        ours = stack.enter_context(Ours(directory / "ours"))
        redis = stack.enter_context(Redis(directory / "redis"))
        servers = ",".join(ours.cluster.servers)
        all_tasks = [
            Tasks(
                "BalsaDB, redis://", ours, lambda: f"redis://{ours.leader_address()}/0", directory / "plain"
            ),
            Tasks("BalsaDB, balsadb://", ours, lambda: f"balsadb://{servers}/1", directory / "own"),
            Tasks("Redis", redis, lambda: f"redis://{redis.address}/0", directory / "theirs"),
        ]
        for tasks in all_tasks:
            stack.callback(tasks.close)
            tasks.start()
            tasks.measure(options.seconds, options.under_way)
            tasks.rates.clear()
            tasks.seconds.clear()
        ours.sleep()
        redis.sleep()
        for _ in range(options.runs):
            for tasks in all_tasks:
                tasks.system.wake()
                tasks.measure(options.seconds, options.under_way)
                tasks.system.sleep()
                print(f"{tasks.name}: {tasks.rates[-1]:.0f} tasks/s", file=sys.stderr, flush=True)
    for line in machine.lines():
        print(line)
    print(f"{options.under_way} tasks under way, {SENDERS} threads that send them, one worker (--pool solo)")
    print_tasks(all_tasks)
    return 0


if __name__ == "__main__":
    run_main(main)
