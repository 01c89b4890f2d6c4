"""Carries out a plan on a cluster of its own, and checks the runs, the results and what stays in the broker.

    PYTHONPATH=tests python -m fuzz.celery_setups.trial SEED [PATIENCE_SECONDS]

The seed decides the plan, but not the timing of the processes.
"""

from __future__ import annotations

import dataclasses
import itertools
import os
import random
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter, defaultdict
from functools import partial
from pathlib import Path

import redis
from celery.exceptions import TimeoutError as NoResult

from balsadb.redis import Redis
from balsadb.testing import LocalCluster
from fuzz.celery_setups.crew import Crew
from fuzz.celery_setups.plan import COPIED_TO, KILL, STOP, Job, Round, draw
from fuzz.celery_setups.shop import Shop, expected_result, send

PATIENCE_SECONDS = 90.0


class Trial:
    def __init__(self, shop: Shop, cluster: LocalCluster, patience: float) -> None:
        self.crew = Crew(shop, patience)
        self._shop = shop
        self._plan = shop.plan
        self._cluster = cluster
        self._patience = patience
        self._rng = random.Random(shop.plan.seed)
        self._app = shop.make_app()
        self._broker = Redis.from_url(shop.url(0), socket_timeout=patience)
        self._results = Redis.from_url(shop.url(1), socket_timeout=patience)
        self._interrupted: Counter[int] = Counter()  # the runs that a kill may have left unacknowledged

    def run(self) -> None:
        """Raise an `AssertionError` if a promise is broken."""
        with self._app.connection_for_write() as connection:
            for name in COPIED_TO:
                self._app.amqp.queues[name](connection).declare()
        if not self._plan.has_backlog:
            self.crew.start()
        for one in self._plan.rounds:
            self._play(one)
        if self._plan.has_broadcasts:
            self._broadcast()
        self.crew.stop()
        self._check_runs()
        assert not self._left_in_broker(), f"the broker still has {self._left_in_broker()}"

    def _play(self, one: Round) -> None:
        self._inflict(one.idle_fault)
        before = len(self._shop.runs())
        jobs = list(one.jobs)
        gated = jobs.pop(0) if jobs[0].kind == "gated" else None
        if gated is not None and before:
            self._call_gated(gated)
            before = len(self._shop.runs())
            gated = None
        handles = [send(self._app, job) for job in jobs]
        self.crew.start()
        self.crew.wait(lambda: len(self._shop.runs()) > before, "a task runs")
        self._inflict(one.busy_fault)
        for job, handle in zip(jobs, handles, strict=True):
            self._check_result(job, handle)
        if gated is not None:
            self._call_gated(gated)
        self.crew.wait(lambda: not self._left_in_broker(), "the broker is empty")

    def _call_gated(self, job: Job) -> None:
        """Call a task that ends after its caller has looked for the result, and before it listens."""
        handle = send(self._app, job)

        def let_it_end() -> None:
            (self._shop.folder / f"gate-{job.numbers[0]}").touch()
            key = self._app.backend.get_key_for_task(handle.id)
            self.crew.wait(partial(self._results.exists, key), "a result is stored")

        self._check_result(job, handle, on_interval=let_it_end)

    def _check_result(self, job: Job, handle, **options) -> None:
        try:
            result = handle.get(timeout=self._patience, **options)
        except NoResult:
            raise AssertionError(f"no result has arrived for {job}") from None
        assert result == expected_result(job), f"{job} has the result {result}"

    def _broadcast(self) -> None:
        """Broadcast until a message reaches all workers. As in Redis, one that is moving misses it."""
        names = {worker.name for worker in self._plan.workers}
        numbers = itertools.count(-1, -1)
        exchange = self._app.amqp.queues["news"].exchange

        def has_reached_all() -> bool:
            heard = defaultdict(set)
            for number, worker in self._shop.runs():
                heard[number].add(worker)
            if any(number < 0 and workers == names for number, workers in heard.items()):
                return True
            self._app.tasks["announce"].apply_async([next(numbers)], queue="news", declare=[exchange])
            time.sleep(0.3)
            return False

        self.crew.wait(has_reached_all, "a broadcast reaches all workers")
        self.crew.wait(lambda: not self._left_in_broker(), "the broadcasts are acknowledged")

    def _inflict(self, fault: str | None) -> None:
        if fault in (STOP, KILL):
            worker = self._rng.choice([one for one in self._plan.workers if one.scheme == "balsadb"])
            (self.crew.stop if fault == STOP else self._kill)(worker)
            self.crew.start()
        elif fault is not None:
            nodes = list(self._cluster.nodes)
            chosen = nodes if "all" in fault else [self._rng.choice(nodes)]
            is_pause = fault.startswith("pause")
            for node in chosen:
                (self._cluster.pause if is_pause else self._cluster.kill)(node)
            time.sleep(self._rng.choice([0.05, 0.3, 1.5]))
            for node in chosen:
                (self._cluster.resume if is_pause else self._cluster.start)(node)
            self._cluster.wait_ready(self._patience)

    def _kill(self, worker) -> None:
        """Kill a worker, and let the visibility timeout pass while no other one holds a message."""
        self.crew.kill(worker)
        self._interrupted.update(number for number, name in self._shop.runs() if name == worker.name)
        self.crew.stop()
        prefix = self._plan.key_prefix
        for server in self._cluster.servers:  # each passes this on after what the dead worker has sent it
            with redis.Redis.from_url(f"redis://{server}", socket_timeout=self._patience) as node:
                node.delete(f"{prefix}unacked_mutex")
        for tag in self._broker.zrange(f"{prefix}unacked_index", 0, -1):
            self._broker.zadd(f"{prefix}unacked_index", {tag: 1}, xx=True)

    def _left_in_broker(self) -> list[bytes]:
        """Return the keys of the queues that have messages, and of the records."""
        keys = self._broker.keys()
        return [key for key in keys if b"_kombu." not in key and b"unacked_mutex" not in key]

    def _check_runs(self) -> None:
        runs = self._shop.runs()
        workers_of = defaultdict(list)
        for number, name in runs:
            workers_of[number].append(name)
        queues_of = {worker.name: worker.queues for worker in self._plan.workers}
        for job in (job for one in self._plan.rounds for job in one.jobs):
            for number in job.numbers:
                names = workers_of[number]
                said = f"task {number} must run {job.runs} times, and ran at {names}: {job}"
                assert job.runs <= len(names) <= job.runs + self._interrupted[number], said
                assert all(any(queue in queues_of[name] for name in names) for queue in job.queues), said
        broadcasts = [run for run in runs if run[0] < 0]
        assert len(broadcasts) == len(set(broadcasts)), f"a worker ran a broadcast twice: {broadcasts}"


def try_seed(seed: int, patience: float) -> bool:
    """Tell whether a seed passes. If not, print why, with the plan and the workers' logs."""
    plan = draw(seed)
    with LocalCluster(plan.nodes) as cluster, tempfile.TemporaryDirectory() as folder:
        shop = Shop(plan, tuple(cluster.servers), Path(folder))
        trial = Trial(shop, cluster, patience)
        try:
            trial.run()
        except Exception:
            print(dataclasses.replace(plan, rounds=()))
            print("faults:", [(one.idle_fault, one.busy_fault) for one in plan.rounds])
            for log in sorted(shop.folder.glob("*.log")):
                print(f"{log.name}:\n{log.read_text()[-3000:]}")
            traceback.print_exc(file=sys.stdout)
            return False
        finally:
            trial.crew.kill()
    return True


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    has_passed = try_seed(int(sys.argv[1]), float(sys.argv[2]) if sys.argv[2:] else PATIENCE_SECONDS)
    sys.stdout.flush()
    os._exit(not has_passed)  # Celery's results would unsubscribe at nodes that are gone
