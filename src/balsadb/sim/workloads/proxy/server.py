"""A proxy that stalls and restarts, in place of `proxy.server.Proxy`."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from math import inf

from balsadb.client.core.call import Address, Call
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.router import Router
from balsadb.proxy.client import ProxyClient
from balsadb.proxy.clients import Clients
from balsadb.proxy.server import SWEEP_SECONDS
from balsadb.proxy.upstreams import Upstreams
from balsadb.sim.env.client_sockets import OPTIONS, Dialable, SimulatedSockets, client_loop
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.workloads.proxy.connection import Connection, Peer
from balsadb.sim.workloads.proxy.contract import Contract

STALL_SECONDS_MAX = 2.5
"""Long enough for sessions to expire."""
BRIEF_STALL_SECONDS_MAX = 0.6
"""Replaces it in a run where no call may fail. Clients still give up."""
SHUTDOWN: tuple[tuple[Callable[[ProxyClient], None], float], ...] = (
    (ProxyClient.stop_when_idle, 4.0),
    (ProxyClient.stop, 1.0),
    (ProxyClient.refuse_queued, 2.0),
    (ProxyClient.fail_writes, 1.0),
)
"""The steps of a shutdown, each with its duration."""


class SimulatedProxy:
    """Runs the production proxy. Its clients are in another process, and go on while it stalls."""

    def __init__(
        self,
        world: Dialable,
        plan: FaultPlan,
        rng: random.Random,
        servers: list[Address],
        timeout: float,
        note: Callable[[str], None],
        on_send: Callable[[bytes], None] = lambda _: None,
    ) -> None:
        self.outside = client_loop(world, rng)
        """The loop of the clients."""
        for_workers = rng.random() < 0.1
        self.contract = Contract(
            self.outside.time,
            inf if for_workers else timeout,
            for_workers,
            rng.random() < 0.85,
            plan.flawless,
        )
        self._note = note
        self._loop = client_loop(world, rng)
        self._world = world
        self._on_send = on_send
        self._cuts = plan.proxy_cuts
        self._rng = rng
        self._servers = servers
        self._cluster = ClusterMap()
        """Outlasts a restart, as if an operator kept the proxy's addresses current."""
        self._connections: list[Connection] = []
        self._unread: list[Callable[[], object]] | None = None
        """During a stall, the callbacks for the clients' input."""
        self._running = [self._start()]
        """The proxies that are shutting down, and last the one that accepts clients."""
        self._loop.call_soon(self._sweep)

    def note(self, what: str) -> None:
        """Add an event to the trace."""
        self._note(f"proxy {what}")

    def _start(self) -> Clients:
        options = replace(OPTIONS, fail_fast=False)
        upstreams = Upstreams(
            self._servers,
            self.contract.timeout,
            False,
            self._rng,
            self._loop.time,
            self._drive,
            options,
            cluster=self._cluster,
        )
        return Clients(upstreams, self.contract.for_workers, self.contract.resend_guard, self._log)

    def _drive(self, core: Router, deliver: Callable[[list[Call]], None]) -> SimulatedSockets:
        sockets = SimulatedSockets(self._world, self._loop, self._rng, core, deliver, self._cuts)
        sockets.on_send = self._on_send
        return sockets

    def _log(self, event: str, /, **fields: object) -> None:
        self.note(f"logs {event}")
        self.contract.seen[event] += 1

    def _sweep(self) -> None:
        for clients in self._running:
            clients.sweep()
        self._connections = [one for one in self._connections if not one.client.is_closed]
        for connection in self._connections:
            connection.client.sweep(self._loop.time())
            if connection.clients is self._running[-1] and not connection.client.is_disconnected:
                connection.transcript.swept()
        self._loop.call_later(SWEEP_SECONDS, self._sweep)

    def when_awake(self, read: Callable[[], object]) -> None:
        """Let the proxy read a client's input."""
        if self._unread is None:
            self._loop.call_soon(read)
        else:
            self._unread.append(read)

    def accept(self, peer: Peer) -> Connection:
        """Return the proxy's end of a new connection."""
        self._connections.append(Connection(self._running[-1], self.contract, peer))
        return self._connections[-1]

    @property
    def is_busy(self) -> bool:
        """Tell whether the proxy has yet to finish with a client that has left, or has to leave."""
        return any(
            one.transcript.has_left or one.transcript.is_stale or one.client.is_disconnected
            for one in self._connections
            if not one.client.is_closed
        )

    def check_log(self) -> None:
        """Check that the proxy has reported each refusal (rule 5), and each element that it lost (rule 3)."""
        seen = self.contract.seen
        if len(self.contract.refused) > seen["resend-refused"]:
            raise SafetyViolation("proxy", "a resend was refused, and not logged")
        if seen["popped for nobody"] > seen["pop-lost"]:
            raise SafetyViolation("proxy", "an element went to a client that had given up")

    # ------------------------------------------------------------------ faults

    def stall(self) -> None:
        """Freeze the process for a random time."""
        if self._unread is None:
            self.note("stalls")
            self._unread = []
            self._loop.pause()
            seconds_max = BRIEF_STALL_SECONDS_MAX if self.contract.is_flawless else STALL_SECONDS_MAX
            self.outside.call_later(self._rng.random() * seconds_max, self._resume)

    def _resume(self) -> None:
        self.note("resumes")
        unread = self._unread or []
        self._unread = None
        self._loop.resume(unread)

    def restart(self) -> None:
        """Shut the proxy down, at full length or faster. New connections go to its successor."""
        self._loop.call_soon(self._replace)

    def _replace(self) -> None:
        self.note("restarts")
        self.contract.seen["restart"] += 1
        self._running.append(self._start())
        self._shut_down(self._running[-2], 0, self._rng.choice((1.0, 0.1, 0.001)))

    def _shut_down(self, clients: Clients, step: int, scale: float) -> None:
        connections = [
            one for one in self._connections if one.clients is clients and not one.client.is_closed
        ]
        if connections and step < len(SHUTDOWN):
            action, seconds = SHUTDOWN[step]
            for connection in connections:
                connection.transcript.is_stopping = True
                action(connection.client)
            self._loop.call_later(seconds * scale, self._shut_down, clients, step + 1, scale)
            return
        for connection in connections:
            connection.abort()
        clients.upstreams.close()
        self._running.remove(clients)

    def note_restore(self) -> None:
        """Record that another cluster has replaced the proxy's."""
        self.contract.restoring_until = inf
        for connection in self._connections:
            connection.transcript.is_stale = connection.transcript.is_served

    def note_service(self) -> None:
        """Record that the present cluster has served a client, so that the proxy knows it."""
        self.contract.restoring_until = min(self.contract.restoring_until, self._loop.time())
