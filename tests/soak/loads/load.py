"""The base of all loads: pacing, latency and findings."""

from __future__ import annotations

import contextlib
import random
import threading
import time
from collections.abc import Callable, Iterator

import redis

from balsadb import BlockingClerk
from kit.waiting import comes_true
from kit.workers import Worker
from soak.deployment import PATIENCE_SECONDS, Deployment
from soak.results import WrongResult

CLOSE_SECONDS = 2
FINDINGS_MAX = 5
"""A load with this many findings stops."""


class Load:
    """Calls `step` in a thread, `rate` times a second. Any exception is a finding."""

    rate = 1.0

    def __init__(self, name: str, deployment: Deployment, seed: int) -> None:
        self.name = name
        self.deployment = deployment
        self.random = random.Random(f"{name} {seed}")
        self.findings: list[str] = []
        self.latencies: list[float] = []
        self.checked = 0
        """Results that were right."""
        self.cut_off = 0
        """Failures that are permitted, such as the disconnection of a subscriber."""
        self.worker: Worker | None = None
        self.resources = contextlib.ExitStack()
        self.stopping = threading.Event()
        self._reported = 0
        self._is_closed = False
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    def prepare(self) -> None:
        """Connect, and create the data."""

    def step(self) -> None:
        """Do one piece of work, and check its result."""
        raise NotImplementedError

    def conclude(self) -> None:
        """Check what can only be checked in the end. The cluster is healthy."""

    def start(self) -> None:
        self._thread.start()

    def finish(self) -> None:
        """Stop working, and conclude."""
        self.stopping.set()
        self._thread.join(2 * PATIENCE_SECONDS)
        with self.noting():
            if self._thread.is_alive():
                raise WrongResult("a call hangs")
            self.conclude()
            if not self.checked:
                raise WrongResult("no result was checked")

    def close(self) -> None:
        self._is_closed = True
        self.stopping.set()
        if self._thread.is_alive():
            self._thread.join(CLOSE_SECONDS)
        self.resources.close()

    def clerk(self, **settings) -> BlockingClerk:
        servers = self.deployment.cluster.servers
        return self.resources.enter_context(BlockingClerk(servers, timeout=PATIENCE_SECONDS, **settings))

    def proxied(self, database: int = 0, **settings) -> redis.Redis:
        """Return a plain client of the proxy. It never retries, so it hides no failure."""
        return self.resources.enter_context(
            plain_client(self.deployment.proxy_address, db=database, **settings)
        )

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        began = time.monotonic()
        yield
        self.latencies.append(time.monotonic() - began)

    def recent_latencies(self) -> list[float]:
        """Return the latencies since the previous call."""
        recent = self.latencies[self._reported :]
        self._reported += len(recent)
        return recent

    def wait_for(self, condition: Callable[[], object]) -> None:
        """Wait until the condition holds, or until patience runs out."""
        comes_true(condition, PATIENCE_SECONDS, every=0.1)

    def _run(self) -> None:
        due = time.monotonic() + self.random.random() * min(1.0, 1 / self.rate)
        while not self.stopping.wait(max(0.0, due - time.monotonic())) and len(self.findings) < FINDINGS_MAX:
            with self.noting():
                self.step()
            due = max(due + 1 / self.rate, time.monotonic())

    @contextlib.contextmanager
    def noting(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            if not self._is_closed:
                now = time.strftime("%H:%M:%S", time.gmtime())
                self.findings.append(f"{now} {self.name}: {type(error).__name__}: {error!s:.400}")
                print(self.findings[-1], flush=True)


def plain_client(address: str, timeout: float = PATIENCE_SECONDS, **settings) -> redis.Redis:
    """Return a redis-py client without retries."""
    host, _, port = address.rpartition(":")
    retry = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
    return redis.Redis(host, int(port), socket_timeout=timeout, retry=retry, **settings)
