"""A client of the proxy: it runs one task at a time, and sometimes times out, stops reading or leaves."""

from __future__ import annotations

import random
from collections.abc import Callable
from math import inf
from typing import Protocol

from balsadb.protocol.reply import Reply
from balsadb.sim.faults import FaultPlan
from balsadb.sim.workloads.proxy.book import Book
from balsadb.sim.workloads.proxy.server import SimulatedProxy
from balsadb.sim.workloads.proxy.socket import WORKER, Socket
from balsadb.sim.workloads.proxy.tasks import Task, Tasks

THINK_SECONDS_MAX = 0.08
TIMEOUT_SECONDS = (0.42, 0.42, 1.0, inf, inf)
"""After one of these, an application closes or resets its connection."""
RECONNECTS = (0.0, 0.0, 0.0, 0.3)
"""Probabilities that it opens a new connection for a task."""
WORKERS = 0.15
"""Probability that it is a worker."""
MISHAPS = 0.08
"""Probability that a connection is ended or congested during a task."""
MISHAP_SECONDS_MAX = (0.002, 0.05, 1.0)
"""Upper bounds, one picked at random, for the time until that."""
POP_MISHAPS = 0.2
POP_MISHAP_SECONDS_MAX = 0.005
"""Likewise for a blocking pop, when another application pushes an element."""
CONGESTED_SECONDS_MAX = 2.5
"""Long enough for a session to expire."""
BRIEFLY_SECONDS_MAX = 0.1
"""Replaces `CONGESTED_SECONDS_MAX` in a run where no call may fail."""


class Workload(Protocol):
    """What an application needs of its `ProxyProcess`."""

    plan: FaultPlan
    proxy: SimulatedProxy
    book: Book

    def choose(self, application: Application) -> tuple[str, Task] | None: ...


class Application:
    """Runs the tasks that the workload chooses for it."""

    def __init__(self, workload: Workload, number: int, rng: random.Random, tasks: Tasks) -> None:
        self.tasks = tasks
        self.running = ""
        """The name of the current task; empty between tasks."""
        self.last = ""
        """The name of the previous task."""
        self._workload = workload
        self._proxy = workload.proxy
        self._number = number
        self._rng = rng
        self._timeout = inf if workload.plan.patient else rng.choice(TIMEOUT_SECONDS)
        self._reconnects = rng.choice(RECONNECTS)
        self._set_up = [[b"SELECT", b"1"]] * workload.plan.shards + [WORKER] * (rng.random() < WORKERS)
        self.socket = self._connect()

    def _connect(self) -> Socket:
        return Socket(self._proxy, self._rng, self._set_up, self._timeout)

    def think(self) -> None:
        """Start the next task after a random time."""
        self._within(THINK_SECONDS_MAX, self._start)

    def _start(self) -> None:
        rng = self._rng
        chosen = self._workload.choose(self)
        if chosen is None:
            self.think()
            return
        self.running, task = chosen
        if not self.socket.is_usable or rng.random() < self._reconnects:
            self.socket.close()
            self.socket = self._connect()
        self._send(task, next(task))
        if rng.random() < MISHAPS:
            socket = self.socket
            mishap = rng.choice((socket.half_close, socket.close, socket.reset, socket.abort, self._congest))
            self._within(rng.choice(MISHAP_SECONDS_MAX), self._suffer, mishap)

    def leave_pop(self) -> None:
        """Sometimes leave a blocking pop, just as its element arrives."""
        if self.running == "pop" and self._rng.random() < POP_MISHAPS:
            mishap = self._rng.choice((self.socket.close, self.socket.reset))
            self._within(POP_MISHAP_SECONDS_MAX, self._suffer, mishap)

    def _suffer(self, mishap: Callable[[], None]) -> None:
        self._proxy.note(f"client {self._number}: {mishap.__name__.strip('_')}")
        mishap()

    def _congest(self) -> None:
        self.socket.congest(True)
        seconds_max = BRIEFLY_SECONDS_MAX if self._workload.plan.flawless else CONGESTED_SECONDS_MAX
        self._within(seconds_max, self.socket.congest, False)

    def _send(self, task: Task, commands: list[list[bytes]]) -> None:
        shown = [b" ".join(word[-40:] for word in command) for command in commands]
        self._proxy.note(f"client {self._number} sends {shown}")
        self.socket.send(commands, lambda replies: self._answered(task, replies))

    def _answered(self, task: Task, replies: list[Reply]) -> None:
        shown = [reply[-40:] if isinstance(reply, bytes) else reply for reply in replies]
        self._proxy.note(f"client {self._number} gets {shown}")
        self.tasks.is_cut_short = self.socket.is_ending
        try:
            self._send(task, task.send(replies))
        except StopIteration as end:
            self._workload.book.results[f"{self.running} {end.value}"] += 1
            self.last = self.running
            self.running = ""
            self.think()

    def _within(self, seconds_max: float, callback: Callable[..., object], *arguments: object) -> None:
        self._proxy.outside.call_later(self._rng.random() * seconds_max, callback, *arguments)
