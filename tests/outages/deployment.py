"""Servers, workers and programs that go through outages together."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import rq

from kit.workers import Worker
from outages.cells import BEGINNINGS, Cell
from outages.columns import COLUMNS, REDIS_COLUMNS
from outages.forms import FAILOVER_LENGTHS, Form
from outages.judge import judge
from outages.programs import Target, rq_workers
from outages.rows import Route
from outages.servers import HANG_SECONDS, Cluster, RealRedis
from outages.user import User

SETTLE_SECONDS = 1.0
"""For a worker to become idle after its last task, or for a duplicate to run."""
STRAGGLER_SECONDS = 30.0
"""A task is lost if it has not run so long after those that were sent later."""
HEAD_START_SECONDS = 3.0
"""By so much, or a tenth of its length, an outage begins before a call."""


class Deployment:
    """All rows on one cluster, or the stock clients on one Redis. The processes end with `stack`."""

    def __init__(self, stack: ExitStack, form: Form, columns: list[str], directory: Path) -> None:
        self._form = form
        self._directory = directory
        (directory / "marks").mkdir(parents=True)
        if columns[0] in REDIS_COLUMNS:
            self._rows = {name: row for name, row in form.rows.items() if row.route.is_proxied}
            self._servers = RealRedis(stack, directory)
        else:
            self._rows = form.rows
            self._servers = Cluster(stack, directory, own_disks="full" in columns)
        self._workers: dict[Worker, Route] = {}
        for route in {row.route for row in self._rows.values()}:
            target = self._target(route)
            for number, words in enumerate(route.workers(target)):
                log = directory / f"worker-{route.database}-{number}.log"
                self._workers[stack.enter_context(Worker([sys.executable, "-m", *words], log))] = route

    def run(self, column: str) -> Iterator[list[Cell]]:
        """Go through each outage of a column, and yield its cells."""
        lengths = FAILOVER_LENGTHS if column == "failover" else self._form.lengths
        for outage in (COLUMNS | REDIS_COLUMNS)[column].outages:
            for length, seconds in lengths.items():
                users = self._start_users(f"{outage.__name__}-{length}")
                lasted = self._strike(outage, seconds, users)
                self._finish(list(users.values()))
                cells = []
                for (row, beginning), user in users.items():
                    findings = judge(user.history, self._form.demands(user.row, column, lasted))
                    cells.append(Cell(row, column, length, beginning, user.history, findings))
                yield cells

    def _target(self, route: Route) -> Target:
        url = self._servers.url(route.database, route.is_proxied)
        modules = self._directory.parent / "node_modules"
        return Target(url, self._form.timeout, self._directory / "marks", modules)

    def _start_users(self, outage: str) -> dict[tuple[str, str], User]:
        users = {}
        for name, row in self._rows.items():
            for beginning in BEGINNINGS:
                target = self._target(row.route)._replace(beginning=beginning)
                user = User(f"{outage}-{name}-{beginning}", row, target, self._form.tries)
                user.start()
                users[name, beginning] = user
        if late := self._wait(list(users.values()), self._is_starting, 2 * HANG_SECONDS):
            raise RuntimeError(f"these don't work before the outage: {[user.history for user in late]}")
        time.sleep(SETTLE_SECONDS)
        return users

    def _is_starting(self, user: User) -> bool:
        if not user.is_ready():
            return True
        if user.row.route.workers is not rq_workers:
            return False
        # RQ records a job's result after the job has left its mark.
        with self._servers.client(user.row.route.database) as client:
            return all(worker.get_state() != "idle" for worker in rq.Worker.all(client))

    def _strike(self, outage: Callable, seconds: float, users: dict[tuple[str, str], User]) -> float:
        """Cause an outage, and return the seconds until the servers worked again."""

        def begin_calls(beginning: str) -> None:
            for row in self._rows:
                users[row, beginning].begin.set()

        began = time.monotonic()
        with outage(self._servers, lambda: begin_calls("during")):
            head_start = min(HEAD_START_SECONDS, seconds / 10)
            time.sleep(head_start)
            begin_calls("before")
            time.sleep(seconds - head_start)
        self._servers.wait_ready()
        return time.monotonic() - began

    def _finish(self, users: list[User]) -> None:
        """Let the programs end and the workers drain their queues, and count the effects of each call."""
        for user in users:
            user.end.set()
        self._wait(users, lambda user: user.is_alive() or user.awaits_tasks(user.history.after), HANG_SECONDS)
        time.sleep(SETTLE_SECONDS)
        # What a worker had taken when it exited does not come back so soon.
        served = [user for user in users if not user.history.exits]
        self._wait(served, lambda user: user.awaits_tasks(user.history.calls), STRAGGLER_SECONDS)
        for user in users:
            if user.subscriber is not None:
                user.subscriber.stop()
                continue
            with self._servers.client(user.row.route.database) as client:
                for call in user.history.calls:
                    call.effects = user.runs(call) or (int(client.get(call.name) or 0),)

    def _wait(self, users: list[User], is_pending: Callable[[User], bool], seconds: float) -> list[User]:
        """Wait until no user is pending, and return those that still are. Note the workers that exit."""
        end = time.monotonic() + seconds
        while True:
            for worker, route in self._workers.items():
                if (output := worker.revive()) is not None:
                    for user in users:
                        if user.row.route == route:
                            user.history.exits.append(f"{worker.log.name}: {output}")
            pending = list(filter(is_pending, users))
            if not pending or time.monotonic() > end:
                return pending
            time.sleep(0.2)
