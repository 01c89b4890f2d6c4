"""The application of `test_celery_outages.py`, with timeouts and sessions of one second."""

from __future__ import annotations

import os
import time
from functools import partial
from pathlib import Path
from threading import Thread

from celery import Celery
from celery.concurrency.thread import TaskPool

import balsadb.redis.celery  # noqa: F401
from balsadb.client import ClerkOptions
from balsadb.redis import sockets
from kit.workers import note_run

sockets.ClerkOptions = partial(ClerkOptions, discover=False, prefer_leader=False, session_ttl=1.0)
DIRECTORY = Path(os.environ["TASKS_DIRECTORY"])

if os.environ.get("TASKS_GREEN"):  # remote control gets a loop of its own, as with gevent
    TaskPool.is_green = True
    TaskPool.spawn_n = lambda _, target, *args: Thread(target=target, args=args, daemon=True).start()

app = Celery(broker=os.environ["TASKS_URL"], backend=os.environ["TASKS_URL"])
app.conf.broker_transport_options = {"socket_timeout": 1}
app.conf.redis_socket_timeout = 1
app.conf.task_acks_late = True


@app.task(name="note")
def note(name):
    note_run(DIRECTORY / "runs", name)


@app.task(name="hold", bind=True)
def hold(self, name, then=""):
    """End once the test has made the file `name`."""
    note(f"{name} next" if self.request.retries else name)
    while not (DIRECTORY / name).exists():
        time.sleep(0.01)
    if then == "retry" and not self.request.retries:
        raise self.retry(countdown=0)
    if then == "send":
        try:
            note.delay(f"{name} next")
        except Exception:
            note(f"{name} refused")
