"""Kills Celery workers with `acks_late` at random moments, and checks that every task still runs.

    .venv/bin/python tests/programs/kill_workers.py [--kills 200] [--scheme redis]

Workers are forked from this process, so they start quickly. The last quarter of the kills happens while the
cluster refuses new data with -OOM. The status is 1 if a task is lost.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from celery import Celery

import balsadb.redis.celery  # noqa: F401
from balsadb.redis import Redis
from balsadb.testing import LocalCluster

sys.path.append(str(Path(__file__).resolve().parents[1]))
from kit.waiting import comes_true
from kit.workers import ForkedWorker, note_run

WORKERS = 3
LIFE_SECONDS_MAX = 0.15
"""A worker is killed at most this long after it was seen to work."""
BACKLOG = 300
"""Tasks that wait before each kill, so that workers are busy."""
PLACE = b"<number>"
VISIBILITY_SECONDS = 2
PATIENCE_SECONDS = 120

app = Celery("kill_workers")
app.conf.update(task_acks_late=True, task_ignore_result=True, broker_connection_retry_on_startup=True)
app.conf.broker_transport_options = {"visibility_timeout": VISIBILITY_SECONDS, "unacked_mutex_expire": 1}


@app.task(name="note")
def note(path: str) -> None:
    """Append the task's number, its worker and whether it was redelivered to a file."""
    is_again = bool(note.request.delivery_info.get("redelivered"))
    note_run(path, note.request.id, os.getpid(), int(is_again))


def work() -> None:
    """Be a worker."""
    quiet = ["--without-mingle", "--without-gossip", "--without-heartbeat", "--loglevel", "warning"]
    app.worker_main(["--quiet", "worker", "--pool", "solo", "--hostname", f"{os.getpid()}@test", *quiet])


class Run:
    """The tasks and the workers of one run."""

    def __init__(self, client: Redis, folder: Path) -> None:
        self._client, self._folder = client, folder
        self._notes = folder / "notes"
        self._notes.touch()
        self._template = self._make_template()
        self._read_bytes = 0
        self._working: set[int] = set()
        self._workers: list[ForkedWorker] = []
        self.sent = self.redelivered = self.exits = 0
        self.runs: Counter[int] = Counter()

    def fill(self, tasks: int) -> None:
        """Send as many tasks as the queue lacks to have so many."""
        numbers = range(self.sent, self.sent + tasks - self._client.llen("celery"))
        if numbers:
            self._client.lpush("celery", *[self._template.replace(PLACE, b"%d" % one) for one in numbers])
            self.sent += len(numbers)

    def _make_template(self) -> bytes:
        """Return a task's message with `PLACE` as its id and tag. Copying it is faster than sending."""
        with app.connection_for_write() as connection:  # not pooled, so that no worker inherits it
            note.apply_async((str(self._notes),), task_id=PLACE.decode(), connection=connection)
        message = self._client.rpop("celery")
        return message.replace(json.loads(message)["properties"]["delivery_tag"].encode(), PLACE)

    def kill_one(self) -> None:
        """Start the missing workers, and kill the oldest some time after its first task."""
        self._start(WORKERS)
        victim = self._workers[0]
        self._wait(
            lambda: victim.pid in self._working or victim.status is not None or not self._count("celery")
        )
        time.sleep(random.uniform(0, LIFE_SECONDS_MAX))
        self._end(victim)

    def finish(self) -> None:
        """Let fresh workers, which restore messages as they start, run all that is left."""
        while self._count("celery", "unacked"):
            self.end_all()
            time.sleep(VISIBILITY_SECONDS)
            self._start(1)
            self._wait(lambda: not self._count("celery", "unacked") or self._workers[0].status is not None)
        self._read()

    def end_all(self) -> None:
        """Kill all workers."""
        while self._workers:
            self._end(self._workers[0])

    def _start(self, workers: int) -> None:
        while len(self._workers) < workers:
            self._workers.append(ForkedWorker(work, self._folder / "log"))

    def _end(self, worker: ForkedWorker) -> None:
        self.exits += worker.status is not None
        worker.kill()
        self._workers.remove(worker)

    def _count(self, *keys: str) -> int:
        return int(self._client.exists(*keys))

    def _read(self) -> None:
        with self._notes.open("rb") as file:
            file.seek(self._read_bytes)
            for line in file:
                if line.endswith(b"\n"):
                    number, worker, again = map(int, line.split())
                    self.runs[number] += 1
                    self.redelivered += again
                    self._working.add(worker)
                    self._read_bytes += len(line)

    def _wait(self, is_so: Callable[[], bool]) -> None:
        if not comes_true(lambda: self._read() or is_so(), PATIENCE_SECONDS):
            sys.exit(f"the workers make no progress:\n{(self._folder / 'log').read_text()[-3000:]}")


def main() -> None:
    """Kill the workers, and report."""
    parser = argparse.ArgumentParser(description="Kill Celery workers, and count the lost tasks.")
    parser.add_argument("--kills", type=int, default=200, help="workers to kill [%(default)s]")
    parser.add_argument("--scheme", choices=["balsadb", "redis"], default="balsadb", help="of the broker")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the workers end too
    when_full = options.kills // 4
    with LocalCluster(3) as cluster, tempfile.TemporaryDirectory() as folder:
        servers = ",".join(cluster.servers)
        app.conf.broker_url = (
            f"{options.scheme}://{servers if options.scheme == 'balsadb' else cluster.servers[0]}"
        )
        client = Redis(host=servers)
        run = Run(client, Path(folder))
        try:
            for _ in range(options.kills - when_full):
                run.fill(BACKLOG)
                run.kill_one()
            client.config_set("maxmemory", 1)
            for _ in range(when_full):
                if client.llen("celery") < BACKLOG:
                    client.config_set("maxmemory", 0)
                    run.fill(2 * BACKLOG)
                    client.config_set("maxmemory", 1)
                run.kill_one()
            client.config_set("maxmemory", 0)
            run.finish()
        finally:
            run.end_all()
    lost, repeated = run.sent - len(run.runs), sum(runs > 1 for runs in run.runs.values())
    print(
        f"{options.kills} kills, {when_full} of them under -OOM; {run.exits} workers had exited by themselves"
    )
    print(f"{run.sent} tasks: {lost} lost, {run.redelivered} redelivered, {repeated} ran more than once")
    sys.exit(bool(lost))


if __name__ == "__main__":
    main()
