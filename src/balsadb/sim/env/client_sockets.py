"""The I/O of one `Router` over simulated TCP, in place of `client.transport.aio_sockets`."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping
from typing import Protocol

from balsadb.client.core.call import Address, Call, ClerkOptions, Close, Connect, Probe, Send
from balsadb.client.core.router import Router
from balsadb.raft.types import NO_NODE, Configuration, NodeId
from balsadb.sim.checkers.witness import AppliedOrder
from balsadb.sim.env.connections import Connections, End, Host
from balsadb.sim.env.loop import ProcessLoop
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.faults import FaultPlan

OPTIONS = ClerkOptions(
    connect_timeout=0.3,
    answer_timeout=0.5,
    backoff_max=0.2,
    leader_interval=1.0,
    session_ttl=1.5,
    heartbeat_timeout=0.45,
    lone_reads_min=1,
)
"""A Clerk's times, scaled down to the length of a run."""
CONNECT_SECONDS_MAX = (0.001, 0.001, 0.001, 0.1)
"""Upper bounds, one picked at random, for the time that connecting takes."""
TICK_SECONDS_MIN = 0.001
LINGER_SECONDS_MAX = 0.3
"""Maximum time for which `Router` may still get data from a connection that it has asked to close."""
CUT_SECONDS_MAX = (0.001, 0.02, 2.0)
"""Upper bounds, one picked at random, for the time from a send until its connection is cut."""
BLOCKED_CUTS = 6
"""A blocking command is cut this many times as often as others, since it is rarely sent."""
STALL_SECONDS_MAX = 1.0
"""Maximum delay of the last bytes of a connection that is cut."""


class Accepting(Protocol):
    """The part of a `sim.server.Server` that a Clerk connects to."""

    def accept_client(self) -> tuple[Host, asyncio.Protocol] | None: ...


class Dialable(Protocol):
    """The servers that a process with Clerks can connect to."""

    scheduler: Scheduler
    connections: Connections
    healthy: bool

    @property
    def servers(self) -> Mapping[NodeId, Accepting]: ...


class Reachable(Dialable, Protocol):
    """What a workload with Clerks needs of a `sim.world.World`."""

    configuration: Configuration
    plan: FaultPlan
    order: AppliedOrder


def draw_addresses(world: Reachable, rng: random.Random) -> list[Address]:
    """Return the addresses of the first members, in random order."""
    addresses = [("server", node) for node in world.configuration.voters]
    rng.shuffle(addresses)
    return addresses


def client_loop(world: Dialable, rng: random.Random) -> ProcessLoop:
    """Return the event loop of a client's process, which never exits."""
    return ProcessLoop(world.scheduler, rng, _never_ends)


def _never_ends(cause: BaseException | None) -> None:
    raise AssertionError("a client's process has exited") from cause


class SimulatedSockets:
    """Performs the actions of one core, and passes its finished calls to `deliver` after every event."""

    def __init__(
        self,
        world: Dialable,
        loop: ProcessLoop,
        rng: random.Random,
        core: Router,
        deliver: Callable[[list[Call]], None],
        cuts: float = 0.0,
    ) -> None:
        """`cuts` is the probability that a connection is cut after a send."""
        self.on_send: Callable[[bytes], None] = lambda _: None
        self.intercept: Callable[[int, bytes], bool] = lambda number, data: False
        """Sees what arrives on a connection first, and tells whether it has taken that."""
        self.before_use: Callable[[], None] = lambda: None
        """Called before the core gets an event or is asked for its actions."""
        self._world = world
        self._loop = loop
        self._rng = rng
        self._core = core
        self._deliver = deliver
        self._cuts = cuts
        self._opening: set[int] = set()
        self._ends: dict[int, End] = {}
        self._ticks_at: float | None = None
        self._is_turn_due = False
        self._is_paused = False

    def wake(self) -> None:
        """Perform the core's actions soon."""
        if not self._is_turn_due:
            self._is_turn_due = True
            self._loop.call_soon(self._turn)

    def pause(self, pauses: bool) -> None:
        """Stop reading from the connections, or go on."""
        if pauses != self._is_paused:
            self._is_paused = pauses
            (self._core.pause if pauses else self._core.resume)(self._loop.time())
            for end in self._ends.values():
                (end.pause_reading if pauses else end.resume_reading)()
            self.wake()

    def stop(self) -> None:
        """Close the core and its connections."""
        self._core.stop_waiting(self._loop.time())
        self._core.close()
        self._turn()

    def report(self, event: Callable[..., None], *what: object) -> None:
        """Pass an event to the core, and perform the actions that it requests."""
        self.before_use()
        event(*what, self._loop.time())
        self._turn()

    def _turn(self) -> None:
        self.before_use()
        core, now, self._is_turn_due = self._core, self._loop.time(), False
        for action in core.actions(now):
            match action:
                case Connect(number, address):
                    self._opening.add(number)
                    self._within(self._rng.choice(CONNECT_SECONDS_MAX), self._connect, number, address)
                case Send(number, data):
                    self.send(number, data)
                case Close(number):
                    self._close(number, LINGER_SECONDS_MAX)
                case Probe(number):
                    self._loop.call_soon(self.report, core.probed, number, False)
        self._deliver(core.finished())
        wake_at = core.wake_at()
        if wake_at is not None and (self._ticks_at is None or wake_at < self._ticks_at):
            self._ticks_at = wake_at
            self._loop.call_later(max(TICK_SECONDS_MIN, wake_at - now), self._tick, wake_at)

    def _tick(self, at: float) -> None:
        if at == self._ticks_at:
            self._ticks_at = None
            self.report(self._core.tick)

    def _connect(self, number: int, address: Address) -> None:
        if number not in self._opening:
            return
        self._opening.remove(number)
        _, node = address
        port = self._world.servers[node].accept_client()
        if port is None:
            self.report(self._core.connect_failed, number, "refused")
            return
        here = NO_NODE, self._loop, _ClientSide(self, self._core, number)
        end = self._ends[number] = self._world.connections.connect(here, (node, *port))
        if self._is_paused:
            end.pause_reading()

    def _close(self, number: int, seconds_max: float) -> None:
        self._opening.discard(number)
        if (end := self._ends.pop(number, None)) is not None:
            end.resume_reading()
            self._within(seconds_max, end.close)

    def send(self, number: int, data: bytes) -> None:
        """Write to a connection, which may be cut soon after."""
        end, rng = self._ends[number], self._rng
        self.on_send(data)
        end.write(data)
        cuts = self._cuts * (BLOCKED_CUTS if self._core.status.is_blocked else 1)
        if cuts and not self._world.healthy and rng.random() < cuts:
            seconds_max = rng.choice(CUT_SECONDS_MAX)
            if seconds_max < STALL_SECONDS_MAX and rng.random() < 0.5:
                # The server gets this attempt late, perhaps after the one that replaces it.
                end.other.pause_reading()
                self._within(STALL_SECONDS_MAX, end.other.resume_reading)
            self._within(seconds_max, self._cut, number)

    def _cut(self, number: int) -> None:
        """End a connection as a firewall might: the server finds out later than the client."""
        end = self._ends.get(number)
        if end is not None and not end.is_closing():
            end.protocol = asyncio.Protocol()  # the core hears nothing more of it
            self._close(number, STALL_SECONDS_MAX)
            self.report(self._core.lost, number, "cut")

    def _within(self, seconds_max: float, callback: Callable[..., object], *arguments: object) -> None:
        self._loop.call_later(self._rng.random() * seconds_max, callback, *arguments)


class _ClientSide(asyncio.Protocol):
    """Forwards the events of one connection to a core."""

    def __init__(self, sockets: SimulatedSockets, core: Router, number: int) -> None:
        self._sockets = sockets
        self._core = core
        self._number = number

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._sockets.report(self._core.connected, self._number)

    def data_received(self, data: bytes) -> None:
        if not self._sockets.intercept(self._number, data):
            self._sockets.report(self._core.received, self._number, data)

    def connection_lost(self, error: Exception | None) -> None:
        self._sockets.report(self._core.lost, self._number, "closed")
