"""The Celery application of a plan. Each run of a task appends a line to the file `runs`."""

from __future__ import annotations

import os
import time
import warnings
from dataclasses import dataclass
from pathlib import Path

import redis
from celery import Celery, chain, chord, group, signals
from celery.exceptions import Reject, SecurityWarning
from kombu import Exchange, Queue
from kombu.common import Broadcast

import balsadb.redis.celery  # noqa: F401
from fuzz.celery_setups.plan import COPIED_TO, Job, Plan, Worker
from kit.workers import note_run, noted_runs


@dataclass(frozen=True)
class Shop:
    plan: Plan
    servers: tuple[str, ...]
    folder: Path

    def url(self, database: int, scheme: str = "balsadb") -> str:
        if scheme == "redis":
            return f"redis://{self.servers[0]}/{database}"
        protocol = f"?protocol={self.plan.protocol}" if redis.VERSION >= (5,) else ""
        return f"balsadb://{','.join(self.servers)}/{database}{protocol}"

    def make_app(self, name: str = "caller", scheme: str = "balsadb") -> Celery:
        """Return the application of the caller or of a worker."""
        plan = self.plan
        app = Celery("shop", broker=self.url(0, scheme), backend=self.url(1, scheme))
        orders = Exchange("orders", plan.exchange_type)
        pattern = "order.#" if plan.exchange_type == "topic" else "order.placed"
        copying = [Queue(queue, orders, pattern) for queue in COPIED_TO]
        app.conf.task_queues = [*copying, Queue("plain", routing_key="plain"), Broadcast("news")]
        app.conf.task_default_queue = "plain"
        app.conf.task_acks_late = plan.acks_late
        app.conf.broker_connection_retry_on_startup = True
        app.conf.broker_transport_options = {"global_keyprefix": plan.key_prefix}
        app.conf.result_backend_transport_options = {"global_keyprefix": plan.key_prefix}

        @app.task(name="step", bind=True, shared=False)
        def step(task, *earlier, number, seconds=0, first=""):
            note_run(self.folder / "runs", number, name)
            time.sleep(seconds)
            if first == "wait":
                while not (self.folder / f"gate-{number}").exists():
                    time.sleep(0.01)
            elif first and self._is_first_run(number):
                raise Reject(requeue=True) if first == "reject" else task.retry(countdown=0)
            return [number, *earlier]

        @app.task(name="announce", shared=False, ignore_result=True)
        def announce(number):
            note_run(self.folder / "runs", number, name)

        return app

    def _is_first_run(self, number: int) -> bool:
        try:
            (self.folder / f"ran-{number}").touch(exist_ok=False)
        except FileExistsError:
            return False
        return True

    def runs(self) -> list[tuple[int, str]]:
        """Return the task and the worker of each run so far."""
        return [(int(number), name) for number, name in map(str.split, noted_runs(self.folder / "runs"))]

    def work(self, worker: Worker) -> None:
        """Be a worker."""
        warnings.simplefilter("ignore", SecurityWarning)  # about running as root
        ready = self.folder / f"ready-{os.getpid()}"
        signals.worker_ready.connect(lambda **_: ready.touch(), weak=False)
        self.make_app(worker.name, worker.scheme).Worker(
            hostname=f"{worker.name}@shop",
            queues=[*worker.queues, *["news"] * self.plan.has_broadcasts],
            pool_cls=worker.pool,
            concurrency=worker.concurrency,
            prefetch_multiplier=worker.prefetch,
            use_eventloop=worker.has_event_loop,
            without_mingle=True,
            without_gossip=True,
            without_heartbeat=True,
            loglevel="ERROR",
            quiet=True,
        ).start()


def send(app: Celery, job: Job):
    """Send a job, and return its result's handle."""
    first = "reject" if job.is_rejected else {"gated": "wait", "retried": "retry"}.get(job.kind, "")
    route = {"exchange": "", "routing_key": job.queue}
    if job.kind == "copied":
        route = {"exchange": "orders", "routing_key": "order.placed"}
    options = {"queue": job.queues[0], "priority": job.priority, "countdown": job.countdown, **route}
    steps = [
        app.tasks["step"].s(number=number, seconds=job.seconds, first=first).set(**options)
        for number in job.numbers
    ]
    match job.kind:
        case "chain":
            return chain(*steps).apply_async()
        case "group":
            return group(steps).apply_async()
        case "chord":
            return chord(steps[:-1], steps[-1]).apply_async()
    return steps[0].apply_async()


def expected_result(job: Job) -> list:
    """Return what `get()` must return for a job."""
    each = [[number] for number in job.numbers]
    if job.kind == "group":
        return each
    if job.kind == "chord":
        return [job.numbers[-1], each[:-1]]
    result = each[0]
    for number in job.numbers[1:]:
        result = [number, result]
    return result
