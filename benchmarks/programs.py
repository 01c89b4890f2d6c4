"""Celery's tasks per second on one broker, for `comparisons.py`. As a program, this file is the worker.

A few threads keep a fixed number of tasks in flight, and one worker runs them. A task only reports that it
has run.
"""

from __future__ import annotations

import itertools
import signal
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness import BenchError, Server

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

    def __init__(self, name: str, url: str, directory: Path) -> None:
        self.name = name
        self._told = socket.socket(type=socket.SOCK_DGRAM)
        self._told.bind(("127.0.0.1", 0))
        self._told.settimeout(TASK_SECONDS_MAX)
        port = self._told.getsockname()[1]
        self._app = make_app(url)
        self._worker = Server("celery", [sys.executable, __file__, url, str(port)], directory)
        self._senders = ThreadPoolExecutor(SENDERS)
        self._sent: set[int] = set()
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

    def measure(self, seconds: float, under_way: int) -> tuple[float, int]:
        """Keep `under_way` tasks in flight for `seconds`. Return their rate, and how many ran in all."""
        self._worker.signal(signal.SIGCONT)
        self._send()
        self._hear()  # the worker has resumed
        began = time.monotonic()
        sends = [self._senders.submit(self._send) for _ in range(under_way)]
        while time.monotonic() < began + seconds:
            self._hear()
            sends.append(self._senders.submit(self._send))
        for send in sends:
            send.result()
        while self._sent:
            self._hear()
        self._worker.signal(signal.SIGSTOP)
        return len(sends) / (time.monotonic() - began), len(sends) + 1

    def _send(self) -> None:
        number = next(self._numbers)
        self._sent.add(number)
        self._app.send_task(TASK, [number])

    def _hear(self) -> None:
        try:
            number = int(self._told.recv(32))
        except TimeoutError:
            raise BenchError(
                f"{self.name}: a task did not run; the worker says:\n{self._worker.tail()}"
            ) from None
        if number not in self._sent:
            raise BenchError(f"{self.name}: task {number} ran twice")
        self._sent.remove(number)


if __name__ == "__main__":
    work(sys.argv[1], int(sys.argv[2]))
