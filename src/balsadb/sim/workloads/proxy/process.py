"""A proxy's process with its applications, in place of `proxy.server.Proxy`."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.proxy.clients import Clients
from balsadb.proxy.server import SWEEP_SECONDS
from balsadb.proxy.upstreams import Upstreams
from balsadb.raft.types import NodeId
from balsadb.sim.checkers.order import check_applied_order
from balsadb.sim.env.client_sockets import OPTIONS, Reachable, SimulatedSockets, client_loop, draw_addresses
from balsadb.sim.history import Operation
from balsadb.sim.workloads.proxy.application import Application
from balsadb.sim.workloads.proxy.book import Book, Readable
from balsadb.sim.workloads.proxy.tasks import Task, Tasks

APPLICATIONS = 4
FIRST_NUMBER = 101
"""The first application's number in the history, above those of all other clients."""
TIMEOUT_SECONDS = (0.3, 1.0, 3.0)
"""Values of the proxy's `--timeout`."""
PATIENT_SECONDS = 30.0
"""The timeout in a run where no call may fail."""
PAUSE_US_MAX = 2_500_000
"""Long enough for sessions to expire."""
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
        self.loop = client_loop(world, rng)
        self.book = Book()
        self._world = world
        self._rng = rng
        timeout = PATIENT_SECONDS if plan.flawless else rng.choice(TIMEOUT_SECONDS)
        options = replace(OPTIONS, fail_fast=False)
        servers = draw_addresses(world, rng)
        self.clients = Clients(Upstreams(servers, timeout, False, rng, self.loop.time, self._drive, options))
        self._applications: list[Application] = []
        for number in range(FIRST_NUMBER, FIRST_NUMBER + APPLICATIONS):
            tasks = Tasks(number, rng, plan, self.book, self.loop.time, keys, rewrites)
            self._applications.append(Application(self, number, rng, tasks))
        # Each run has its own mix. With few pushes, waits get long.
        self._weights = {name: rng.choice((1.0, 3.0, 9.0)) for name in ("strings", "transaction", "update")}
        self._weights |= {name: rng.choice((0, 0.2, 1)) for name in ("script", "push", "add")}
        self._weights |= {name: rng.choice((0, 2, 8)) for name in _WAITING}
        self._feeding = rng.choice((0.0, 0.2, 0.5))
        """Probability that the first application serves a waiting one, instead of drawing a task."""

    def _drive(self, core: Router, deliver: Callable[[list[Call]], None]) -> SimulatedSockets:
        return SimulatedSockets(self._world, self.loop, self._rng, core, deliver, self.plan.proxy_cuts)

    def begin(self) -> None:
        """Start the proxy and its applications."""
        self.loop.call_soon(self._sweep)
        for application in self._applications:
            application.think()
        self._plan_pause()

    def _sweep(self) -> None:
        self.clients.sweep()
        self.loop.call_later(SWEEP_SECONDS, self._sweep)

    def _plan_pause(self) -> None:
        if self.plan.proxy_pauses:
            self._world.scheduler.after(
                int(self._rng.expovariate(self.plan.proxy_pauses / 60e6)), self._pause
            )

    def _pause(self) -> None:
        if not self.stopped:
            self.note("pauses")
            self.loop.pause()
            self._world.scheduler.after(self._rng.randrange(PAUSE_US_MAX), self._resume)

    def _resume(self) -> None:
        self.note("resumes")
        self.loop.resume([])
        self._plan_pause()

    def note(self, what: str) -> None:
        """Add an event to the trace."""
        self._world.note(f"proxy {what}")

    def choose(self, application: Application) -> tuple[str, Task] | None:
        """Return an application's next task with its name, or None if there is nothing to do.

        The first application never blocks. When the faults have stopped, it ends the waits of the others.
        """
        is_first = application is self._applications[0]
        waits = [one.running for one in self._applications if one.running in _WAITING]
        if is_first and waits and (self.stopped or self._rng.random() < self._feeding):
            name = "push" if self._rng.choice(waits) == "pop" else "add"
        elif not self.stopped:
            names = [name for name in self._weights if not (is_first and name in _WAITING)]
            (name,) = self._rng.choices(names, [self._weights[name] for name in names])
        else:
            return None
        tasks = application.tasks
        return name, tasks.add(self._next_entry(tasks)) if name == "add" else getattr(tasks, name)()

    def _next_entry(self, tasks: Tasks) -> bytes:
        """Return the value of a stream entry, which no XREAD may miss that is blocked now."""
        value = tasks.value()
        for one in self._applications:
            if one.tasks.later is not None and one.socket.client.connection.is_blocked:
                one.tasks.later.append(value)
        return value

    @property
    def history(self) -> list[Operation]:
        """The applications' operations on the run's keys."""
        return [operation for one in self._applications for operation in one.tasks.history]

    @property
    def waiting(self) -> bool:
        """Whether a task is unfinished. A run only ends once none is."""
        return any(one.running for one in self._applications)

    def disconnected(self, server: NodeId) -> None:
        """Do nothing: a proxy learns of a dead server through its connections."""

    def finish(self) -> None:
        """Check what the applications were told."""
        self.book.check(self._world.reference, int(self.plan.shards))
        if not self.plan.old_ports:
            for one in self._applications:
                check_applied_order(one.tasks.written, self._world.order.effects(), self.plan.spreads > 0)
