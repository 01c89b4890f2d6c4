"""A client of the proxy: it runs one task at a time, and sometimes stops reading or closes its connection."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Protocol

from balsadb.kv.protocol.reply import Reply
from balsadb.proxy.clients import Clients
from balsadb.sim.env.loop import ProcessLoop
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.workloads.proxy.book import Book
from balsadb.sim.workloads.proxy.socket import Socket
from balsadb.sim.workloads.proxy.tasks import FAILED, Task, Tasks

THINK_SECONDS_MAX = 0.06
MISHAPS = 0.08
"""Probability that a connection is ended or congested during a task."""
MISHAP_SECONDS_MAX = (0.002, 0.05, 1.0)
"""Upper bounds, one picked at random, for the time until that."""
CONGESTED_SECONDS_MAX = 2.5
"""Long enough for a session to expire."""
BRIEFLY_SECONDS_MAX = 0.1
"""Replaces `CONGESTED_SECONDS_MAX` in a run where no call may fail."""


class Proxy(Protocol):
    """What an application needs of its `ProxyProcess`."""

    plan: FaultPlan
    loop: ProcessLoop
    clients: Clients
    book: Book

    def choose(self, application: Application) -> tuple[str, Task] | None: ...

    def note(self, what: str) -> None: ...


class Application:
    """Runs the tasks that the proxy's workload chooses for it."""

    def __init__(self, proxy: Proxy, number: int, rng: random.Random, tasks: Tasks) -> None:
        self.tasks = tasks
        self.socket = Socket(proxy.clients, proxy.loop, rng, int(proxy.plan.shards))
        self.running = ""
        """The name of the current task; empty between tasks."""
        self._proxy = proxy
        self._number = number
        self._rng = rng

    def think(self) -> None:
        """Start the next task after a random time."""
        self._within(THINK_SECONDS_MAX, self._start)

    def _start(self) -> None:
        proxy, rng = self._proxy, self._rng
        chosen = proxy.choose(self)
        if chosen is None:
            self.think()
            return
        self.running, task = chosen
        if self.socket.is_ending or self.socket.client.is_disconnected:
            self.socket = Socket(proxy.clients, proxy.loop, rng, int(proxy.plan.shards))
        self._send(task, next(task))
        if rng.random() < MISHAPS:
            socket = self.socket
            mishap = rng.choice((socket.half_close, socket.stop, socket.abort, self._congest))
            self._within(rng.choice(MISHAP_SECONDS_MAX), self._suffer, mishap)

    def _suffer(self, mishap: Callable[[], None]) -> None:
        self._proxy.note(f"client {self._number}: {mishap.__name__.strip('_')}")
        mishap()

    def _congest(self) -> None:
        self.socket.congest(True)
        seconds_max = BRIEFLY_SECONDS_MAX if self._proxy.plan.flawless else CONGESTED_SECONDS_MAX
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
            if end.value == FAILED and self._proxy.plan.flawless and not self.socket.is_ending:
                what = f"the task {self.running} has failed in a healthy cluster: {shown}"
                raise SafetyViolation("proxy", what) from None
            self._proxy.book.results[f"{self.running} {end.value}"] += 1
            self.running = ""
            self.think()

    def _within(self, seconds_max: float, callback: Callable[..., object], *arguments: object) -> None:
        self._proxy.loop.call_later(self._rng.random() * seconds_max, callback, *arguments)
