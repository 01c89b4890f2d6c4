"""A proxy with its applications and its faults."""

from __future__ import annotations

import random
from collections.abc import Callable
from math import inf
from typing import Protocol

from balsadb.raft.types import NodeId
from balsadb.sim.checkers.order import check_applied_order
from balsadb.sim.env.client_sockets import Reachable, draw_addresses
from balsadb.sim.history import Operation
from balsadb.sim.workloads.proxy.application import Application
from balsadb.sim.workloads.proxy.book import Book, Readable
from balsadb.sim.workloads.proxy.server import SimulatedProxy
from balsadb.sim.workloads.proxy.tasks import Task, Tasks

APPLICATIONS = 4
FIRST_NUMBER = 101
"""The first application's number in the history, above those of all other clients."""
TIMEOUT_SECONDS = (0.3, 1.0, 3.0, inf, inf)
"""Values of the proxy's `--timeout`."""
PATIENT_SECONDS = (30.0, 30.0, inf)
"""Those in a run where no call may fail."""
RESTARTS = (0.0, 0.0, 40.0)
"""Restarts of the proxy per minute."""
SILENCES = (0.0, 60.0, 120.0)
"""Times per minute that the nodes' replies are lost, if the proxy is the only workload."""
SILENCE_US = 500_000
"""Long enough for a client to give up."""
RETRIES = 0.7
"""Probability that an application which has lost its connection in `count` runs that task again."""
_WAITING = "pop", "read"


class Watched(Reachable, Protocol):
    """What the proxy's workload needs of a `sim.world.World`."""

    @property
    def reference(self) -> Readable: ...

    @property
    def note(self) -> Callable[[str], None]: ...


class ProxyProcess:
    """One proxy and its applications, which are a single client to the `World`."""

    def __init__(self, world: Watched, rng: random.Random, keys: tuple[bytes, ...], rewrites: bool) -> None:
        self.stopped = False
        self.plan = plan = world.plan
        self.book = Book()
        self._world = world
        self._rng = rng
        timeouts = PATIENT_SECONDS if plan.flawless else TIMEOUT_SECONDS
        timeout = rng.choice(timeouts)
        self.proxy = SimulatedProxy(world, plan, rng, draw_addresses(world, rng), timeout, world.note)
        self._applications: list[Application] = []
        for number in range(FIRST_NUMBER, FIRST_NUMBER + APPLICATIONS):
            tasks = Tasks(number, rng, plan, self.book, self.proxy.outside.time, keys, rewrites)
            self._applications.append(Application(self, number, rng, tasks))
        # Each run has its own mix. With few pushes, waits get long.
        self._weights = {name: rng.choice((1.0, 3.0, 9.0)) for name in ("strings", "transaction", "update")}
        self._weights["count"] = rng.choice((1.0, 9.0, 27.0))
        self._weights |= {name: rng.choice((0, 0.2, 1)) for name in ("script", "push", "add")}
        self._weights |= {name: rng.choice((0, 2, 8)) for name in _WAITING}
        self._feeding = rng.choice((0.0, 0.2, 0.5))
        """Probability that the first application serves a waiting one, instead of drawing a task."""

    def begin(self) -> None:
        """Start the applications, and the proxy's faults."""
        for application in self._applications:
            application.think()
        self._plan_fault(self.proxy.stall, self.plan.proxy_pauses)
        self._plan_fault(self.proxy.restart, self._rng.choice(RESTARTS))
        if self.plan.proxy_only and not self.plan.shards:
            self._plan_fault(self._lose_replies, self._rng.choice(SILENCES))

    def _lose_replies(self) -> None:
        self.proxy.note("gets no replies")
        self._world.connections.lose_replies(SILENCE_US)

    def _plan_fault(self, fault: Callable[[], None], per_minute: float) -> None:
        if per_minute:
            delay_us = int(self._rng.expovariate(per_minute / 60e6))
            self._world.scheduler.after(delay_us, self._strike, fault, per_minute)

    def _strike(self, fault: Callable[[], None], per_minute: float) -> None:
        if not self.stopped:
            fault()
            self._plan_fault(fault, per_minute)

    def choose(self, application: Application) -> tuple[str, Task] | None:
        """Return an application's next task with its name, or None if there is nothing to do.

        The first application never blocks. When the faults have stopped, it ends the waits of the others.
        """
        is_first = application is self._applications[0]
        waits = [one.running for one in self._applications if one.running in _WAITING]
        if is_first and waits and (self.stopped or self._rng.random() < self._feeding):
            name = "push" if self._rng.choice(waits) == "pop" else "add"
        elif self.stopped:
            return None
        elif (
            application.last == "count" and not application.socket.is_usable and self._rng.random() < RETRIES
        ):
            name = "count"
        else:
            names = [name for name in self._weights if not (is_first and name in _WAITING)]
            (name,) = self._rng.choices(names, [self._weights[name] for name in names])
        if name == "push" and not self.stopped:
            for one in self._applications:
                one.leave_pop()
        tasks = application.tasks
        return name, tasks.add(self._next_entry(tasks)) if name == "add" else getattr(tasks, name)()

    def _next_entry(self, tasks: Tasks) -> bytes:
        """Return the value of a stream entry, which no XREAD may miss that is blocked now."""
        value = tasks.value()
        for one in self._applications:
            if one.tasks.later is not None and one.socket.is_blocked:
                one.tasks.later.append(value)
        return value

    @property
    def history(self) -> list[Operation]:
        """The applications' operations on the run's keys."""
        return [operation for one in self._applications for operation in one.tasks.history]

    @property
    def waiting(self) -> bool:
        """Whether a task or a departed client's command is unfinished. A run only ends once none is."""
        return any(one.running for one in self._applications) or self.proxy.is_busy

    def disconnected(self, server: NodeId) -> None:
        """Do nothing: a proxy learns of a dead server through its connections."""

    def finish(self) -> None:
        """Check what the applications were told."""
        seen = self.proxy.contract.seen
        self.proxy.check_log()
        self.book.open_pops = seen["pop-lost"] + seen["popped unread"]
        self.book.check(self._world.reference, int(self.plan.shards))
        for one in self._applications:
            check_applied_order(one.tasks.written, self._world.order.effects(), self.plan.spreads > 0)
