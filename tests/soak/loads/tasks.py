"""Celery and RQ: every task runs exactly once."""

from __future__ import annotations

import os
import re
import sys
from collections import deque

from rq import Queue
from rq.job import Job

from kit.workers import Worker, noted_runs
from soak.loads import workers
from soak.loads.load import Load
from soak.results import WrongResult, check_exactly_once, expect


class Tasks(Load):
    """Sends numbered tasks to one worker process."""

    library = ""

    def __init__(self, *common, url: str) -> None:
        super().__init__(*common)
        self.url = url
        self.sent = 0
        self._stem = "-".join(re.findall(r"\w+", self.name.lower()))
        self.notes = self.deployment.scratch / f"{self._stem}.notes"

    def send(self) -> None:
        """Send the task with the number `sent`."""
        raise NotImplementedError

    def prepare(self) -> None:
        command = [sys.executable, "-m", workers.__name__, self.library, self.url]
        self.worker = self.resources.enter_context(
            Worker(command, self.deployment.logs / f"{self._stem}.log")
        )

    def step(self) -> None:
        if self.worker.status is not None:
            raise WrongResult(f"the worker has exited with status {self.worker.status}")
        with self.timed():
            self.send()
        self.sent += 1

    def conclude(self) -> None:
        self.wait_for(lambda: len(set(self._runs())) >= self.sent or self.worker.status is not None)
        check_exactly_once(self.sent, self._runs())
        self.checked = self.sent

    def _runs(self) -> list[int]:
        return [int(line) for line in noted_runs(self.notes)]


class CeleryTasks(Tasks):
    library = "celery"

    def prepare(self) -> None:
        super().prepare()
        self._app = self.resources.enter_context(workers.celery_app(self.url))

    def send(self) -> None:
        self._app.send_task("note", (os.fspath(self.notes), self.sent), retry=False, ignore_result=True)


class RqJobs(Tasks):
    """Also checks each job's result, which then expires."""

    library = "rq"
    rate = 0.5
    RESULT_SECONDS = 120

    def prepare(self) -> None:
        super().prepare()
        self._queue = Queue(connection=self.resources.enter_context(workers.rq_connection(self.url)))
        self._pending: deque[Job] = deque()

    def send(self) -> None:
        arguments = (os.fspath(self.notes), self.sent)
        self._pending.append(self._queue.enqueue(workers.note, *arguments, result_ttl=self.RESULT_SECONDS))

    def step(self) -> None:
        while self._pending and self._pending[0].get_status() == "finished":
            job = self._pending.popleft()
            expect(job.return_value(), -job.args[1], "a job's result")
        super().step()
