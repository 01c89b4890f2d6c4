"""The Python programs of `vanish.py`: `python -m programs.vanished.tasks PROGRAM send`, or `work`."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from itertools import count

import redis
from celery import Celery
from rq import Queue, SimpleWorker

import balsadb.redis.celery
from kit.workers import note_run
from programs.place import HOST, PORT, URL

OPTIONS = json.loads(os.environ.get("OPTIONS", "{}"))
"""redis-py's settings, such as timeouts."""
NAME = "programs.vanished.tasks"
Redis = balsadb.redis.Redis if URL.startswith("balsadb") else redis.Redis

app = Celery(NAME, broker=URL, backend=URL if Redis is not redis.Redis else None)
app.conf.broker_transport_options = OPTIONS
app.conf.broker_connection_retry_on_startup = True


def note(file: str, *words: object) -> None:
    """Append a line to one of the files that `vanish.py` reads."""
    note_run(os.environ[file], *words)


def work(number: int) -> None:
    """Be the task."""
    note("RAN", number, time.monotonic())


task = app.task(name="work")(work)


def celery_sender() -> Callable[[int], object]:
    """With a result backend, also wait for each result."""
    return (lambda number: task.delay(number).get(timeout=60)) if app.conf.result_backend else task.delay


def cli_sender() -> Callable[[int], object]:
    """Count in one `redis-cli`. A reply other than the next number means a lost or doubled write."""
    command = ["redis-cli", "-h", HOST, "-p", str(PORT)]
    cli = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def increment(number: int) -> None:
        cli.stdin.write("INCR counter\n")
        work(int(cli.stdout.readline()))

    return increment


def send(once: Callable[[int], object]) -> None:
    """Send numbered tasks until told to stop."""
    for number in count(1):
        if os.path.exists(os.environ["STOP"]):
            return
        began = time.monotonic()
        try:
            once(number)
            note("SENT", number, began, time.monotonic())
        except Exception as error:
            note("SENT", number, began, time.monotonic(), "error", repr(error)[:200])
        time.sleep(float(os.environ["INTERVAL"]))


def main() -> None:
    """Run a sender or a worker."""
    queue = Queue(connection=Redis.from_url(URL, **OPTIONS))
    match sys.argv[1:]:
        case "celery", "send":
            send(celery_sender())
        case "celery", "work":
            app.worker_main(["worker", "-c", "1", "-n", f"worker-{os.getpid()}"])
        case "rq", "send":
            send(partial(queue.enqueue, f"{NAME}.work", result_ttl=0))
        case "rq", "work":
            SimpleWorker([queue], connection=queue.connection).work(logging_level="WARNING")
        case "redis-cli", "send":
            send(cli_sender())


if __name__ == "__main__":
    main()
