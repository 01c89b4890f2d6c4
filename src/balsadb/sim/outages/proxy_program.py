"""A proxy, and programs whose Redis library has a timeout and retries of its own."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from math import inf

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.proxy.clients import Clients
from balsadb.proxy.server import SWEEP_SECONDS
from balsadb.proxy.upstreams import Upstreams
from balsadb.replica.limits import ReplicaOptions
from balsadb.sim.env.client_sockets import OPTIONS, SimulatedSockets, client_loop
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.outages.journal import Journal, Record, Told
from balsadb.sim.outages.site import Site
from balsadb.sim.workloads.proxy.socket import Socket

THINK_SECONDS_MAX = 0.4
BACKOFF_SECONDS_MAX = (0.01, 1.0)
DEPARTED_SECONDS = 3.0
"""The proxy promises to send a departed client's commands for at most this long after they came."""


class Proxy:
    """A proxy's process."""

    def __init__(self, site: Site, journal: Journal, rng: random.Random, cuts: float) -> None:
        def drive(core: Router, deliver: Callable[[list[Call]], None]) -> SimulatedSockets:
            sockets = SimulatedSockets(site, self.loop, rng, core, deliver, cuts)
            sockets.on_send = journal.sending
            return sockets

        self.loop = client_loop(site, rng)
        timeout = rng.choice((1.0, 8.0))
        self.seconds_max = timeout + ReplicaOptions().request_timeout_ms / 1000
        """How long a command may take. It does not time out while a node sends heartbeats for it."""
        options = replace(OPTIONS, fail_fast=False)
        upstreams = Upstreams(site.draw_addresses(), timeout, False, rng, self.loop.time, drive, options)
        self.clients = Clients(upstreams)
        self.loop.call_later(SWEEP_SECONDS, self._sweep)

    def _sweep(self) -> None:
        self.clients.sweep()
        self.loop.call_later(SWEEP_SECONDS, self._sweep)


class ProxyProgram:
    """Makes one call at a time. After its own timeout it disconnects, and may send the call again."""

    def __init__(self, name: str, proxy: Proxy, journal: Journal, rng: random.Random) -> None:
        self.name = name
        self._proxy = proxy
        self._journal = journal
        self._rng = rng
        self._timeout = rng.choice((0.6, 1.5, inf))
        self._resends = rng.choice((0, 1, 4))
        self._backoff = rng.choice(BACKOFF_SECONDS_MAX)
        self._socket = Socket(proxy.clients, proxy.loop, rng)

    def think(self) -> None:
        """Make the next call after a random time."""
        self._proxy.loop.call_later(self._rng.random() * THINK_SECONDS_MAX, self._call)

    def _call(self) -> None:
        if self._journal.is_closed:
            return
        seconds = self._proxy.seconds_max
        if self._timeout < seconds:
            seconds = (self._timeout + self._backoff) * (self._resends + 1)
        record = self._journal.begin(self.name, self._rng.random() < 0.85, seconds)
        commands = [[b"MULTI"], record.words, [b"EXEC"]] if self._rng.random() < 0.3 else [record.words]
        self._attempt(record, commands, self._resends)

    def _attempt(self, record: Record, commands: list[list[bytes]], resends: int) -> None:
        loop = self._proxy.loop
        if self._socket.is_ending or self._socket.client.is_closed:
            self._socket = Socket(self._proxy.clients, loop, self._rng)
        record.send_by = loop.time() + min(self._proxy.seconds_max, max(self._timeout, DEPARTED_SECONDS))
        self._socket.send(commands, partial(self._answered, record, self._socket))
        if self._timeout < inf:
            loop.call_later(self._timeout, self._give_up, record, commands, resends)

    def _give_up(self, record: Record, commands: list[list[bytes]], resends: int) -> None:
        if record.told is not None or self._socket.is_answered:
            return
        self._socket.half_close()  # to the proxy, a close looks the same
        if resends:
            backoff = self._rng.random() * self._backoff
            self._proxy.loop.call_later(backoff, self._attempt, record, commands, resends - 1)
        else:
            self._journal.end(record, Told.UNKNOWN, "its own timeout")
            self.think()

    def _answered(self, record: Record, socket: Socket, replies: list[Reply]) -> None:
        if socket.is_ending:
            return
        match replies[-1]:
            case int() | [int()]:
                told = Told.DONE
            case ErrorReply(text=text) if text.startswith(b"UNKNOWN "):
                told = Told.UNKNOWN
            case ErrorReply(text=text) if text.startswith((b"CLUSTERDOWN ", b"LOADING ", b"EXECABORT ")):
                told = Told.NOT_DONE
            case _:
                raise SafetyViolation("answers", f"{record} was answered {replies}")
        self._journal.end(record, told, replies[-1])
        self.think()
