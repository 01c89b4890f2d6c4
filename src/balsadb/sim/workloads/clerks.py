"""A workload of applications that use the production `ClerkCore` over simulated TCP.

They connect to a stand-in for the server's client port (`env.client_port`). The results that the applications
get are recorded in the history for the linearizability check.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import pairwise
from typing import Any, Protocol

from balsadb.client import operations
from balsadb.client.call import Address, Call, ClerkOptions, Close, Connect, Probe, Send
from balsadb.client.core import ClerkCore
from balsadb.errors import OutcomeUnknown, ReplyLost
from balsadb.kv.protocol.reply import OK
from balsadb.raft.types import NO_NODE, Configuration, NodeId
from balsadb.sim.checkers.witness import AppliedOrder, Effect
from balsadb.sim.env.connections import Connections, End, Host
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.history import Action, Operation

THINK_US_MAX = 100_000
NAP_US_MAX = 3_000_000
"""Maximum length of an occasional idle period, long enough for the Clerk's session to expire."""
CALLS_MAX = 6
"""Maximum number of concurrent calls."""
PATIENCE_SECONDS = (0.2, 1.0, 4.0)
LINGER_US_MAX = 300_000
"""Maximum time for which `ClerkCore` may still get data from a connection that it has asked to close."""
OPTIONS = ClerkOptions(
    connect_timeout=0.3,
    answer_timeout=0.5,
    backoff_max=0.2,
    leader_interval=1.0,
    session_ttl=1.5,
    heartbeat_timeout=0.45,
)


class Accepting(Protocol):
    """The part of a `sim.server.Server` that a Clerk connects to."""

    def accept_client(self) -> tuple[Host, asyncio.Protocol] | None: ...


class Reachable(Protocol):
    """What a Clerk needs of a `sim.world.World`."""

    configuration: Configuration
    scheduler: Scheduler
    connections: Connections
    plan: FaultPlan
    order: AppliedOrder

    @property
    def servers(self) -> Mapping[NodeId, Accepting]: ...


class ClerkClient:
    """An application that uses a Clerk."""

    def __init__(
        self, world: Reachable, number: int, rng: random.Random, keys: tuple[bytes, ...], rewrites: bool
    ) -> None:
        self.number = number
        self.history: list[Operation] = []
        self.stopped = False
        self._world = world
        self._rng = rng
        self._keys = keys
        self._rewrites = rewrites
        servers = [_address(node) for node in world.configuration.voters]
        rng.shuffle(servers)
        self._core = ClerkCore(servers, replace(OPTIONS, sessions=rng.random() < 0.7), rng)
        self._ordered = rng.random() < 0.7 and not world.plan.old_ports
        """True if the calls must take effect in the order submitted, which needs nodes with heartbeats."""
        self._done: list[tuple[int, Effect]] = []
        """The writes that have succeeded, each with its position in the order of submission."""
        self._ends: dict[int, End] = {}
        self._calls: dict[Call, tuple[Action, bytes, bytes, float]] = {}
        self._serial = 0
        self._ticks_at: float | None = None

    def begin(self) -> None:
        """Schedule the next calls after a random think time."""
        self._after(NAP_US_MAX if self._rng.random() < 0.03 else THINK_US_MAX, self._go)

    def _go(self) -> None:
        if not self.stopped:
            for _ in range(self._rng.randint(1, CALLS_MAX)):
                self._submit(*self._draw())
            self._carry_out()

    def _draw(self) -> tuple[Action, bytes, bytes]:
        dice, key = self._rng.random(), self._rng.choice(self._keys)
        if dice < 0.25:
            return Action.GET, key, b""
        self._serial += 1
        value = b"%d;%d," % (self.number, self._serial)
        return Action.PUT if self._rewrites and dice < 0.35 else Action.APPEND, key, value

    def _submit(self, action: Action, key: bytes, value: bytes) -> None:
        match action:
            case Action.GET:
                command = operations.get(key).command
            case Action.PUT:
                command = operations.put(key, value).command
            case _:
                command = operations.append(key, value).command
        now = self._now()
        call = self._core.submit(command, now + self._rng.choice(PATIENCE_SECONDS), ordered=self._ordered)
        self._calls[call] = action, key, value, now

    # ------------------------------------------------------ the Clerk's frontend

    def report(self, event: Callable[..., None], *what: object) -> None:
        """Pass an event to the Clerk core, and carry out the actions that it requests."""
        event(*what, self._now())
        self._carry_out()

    def _carry_out(self) -> None:
        core = self._core
        while actions := core.actions(self._now()):
            for action in actions:
                match action:
                    case Connect(number, address):
                        self._after(THINK_US_MAX // 100, self._connect, number, address)
                    case Send(number, data):
                        self._ends[number].write(data)
                    case Close(number):
                        if number in self._ends:
                            self._after(LINGER_US_MAX, self._ends[number].close)
                    case Probe(number):
                        core.probed(number, False, self._now())
        finished = core.finished()
        for call in finished:
            self._note(call, *self._calls.pop(call))
        if finished and not self._calls:
            self.begin()
        wake_at = core.wake_at()
        if wake_at is not None and (self._ticks_at is None or wake_at < self._ticks_at):
            self._ticks_at = wake_at
            delay_us = max(1_000, int((wake_at - self._now()) * 1e6) + 1)
            self._world.scheduler.after(delay_us, self._tick, wake_at)

    def _tick(self, at: float) -> None:
        if at == self._ticks_at:
            self._ticks_at = None
            self.report(self._core.tick)

    def _connect(self, number: int, address: Address) -> None:
        _, node = address
        port = self._world.servers[node].accept_client()
        if port is None:
            self.report(self._core.connect_failed, number, "refused")
        else:
            here = NO_NODE, self, _ClientSide(self, self._core, number)
            self._ends[number] = self._world.connections.connect(here, (node, *port))

    def call_soon(self, callback: Callable[..., Any], *arguments: Any) -> None:
        """Schedule a callback, as an event loop would."""
        self._world.scheduler.after(0, callback, *arguments)

    # ------------------------------------------------------------------ results

    def _note(self, call: Call, action: Action, key: bytes, value: bytes, called: float) -> None:
        error, reply = call.error, call.reply
        if "sequence number" in str(error):
            raise SafetyViolation("sessions", f"{action.value} {key!r} of client {self.number}: {error}")
        returned: float | None = self._now()
        result: bytes | int | None = None
        if isinstance(error, OutcomeUnknown) or (isinstance(error, ReplyLost) and action is Action.APPEND):
            returned = None
        elif error is not None and not isinstance(error, ReplyLost):
            # Leave a rejected call out of the linearizability history. If a rejected APPEND ran anyway,
            # `check_ledger` reports it.
            return
        elif isinstance(reply, _RESULTS.get(action, ())):
            result = reply
        elif action is not Action.PUT or not (error or reply == OK):
            raise SafetyViolation("answers", f"{action.value} {key!r} was answered {reply!r}")
        if action is not Action.GET and error is None:
            self._done.append((call.serial, (key, value)))
        if action is not Action.GET or returned is not None:
            self.history.append(Operation(self.number, action, key, value, result, called, returned))

    @property
    def waiting(self) -> bool:
        """Whether a call is in flight."""
        return bool(self._calls)

    def disconnected(self, server: NodeId) -> None:
        """Do nothing: a Clerk learns of a dead server through its connection."""

    def finish(self) -> None:
        """At the end of a run, record the writes still in flight as having an unknown outcome."""
        for action, key, value, called in self._calls.values():
            if action is not Action.GET:
                self.history.append(Operation(self.number, action, key, value, None, called, None))
        self._calls.clear()
        if self._ordered:
            self._check_order()

    def _check_order(self) -> None:
        """Check that the successful writes were first applied in the order of their submission (rule P9)."""
        serials = {effect: serial for serial, effect in self._done}
        applied = [effect for effect in dict.fromkeys(self._world.order.effects()) if effect in serials]
        for first, second in pairwise(applied):
            if serials[first] > serials[second]:
                raise SafetyViolation("order", f"{first!r} has overtaken {second!r} in an ordered pipeline")

    def _after(self, us_max: int, callback: Callable[..., None], *arguments: object) -> None:
        self._world.scheduler.after(self._rng.randrange(us_max), callback, *arguments)

    def _now(self) -> float:
        return self._world.scheduler.now_us / 1e6


_RESULTS: dict[Action, Any] = {Action.GET: bytes | None, Action.APPEND: int}


def _address(node: NodeId) -> Address:
    return "server", node


class _ClientSide(asyncio.Protocol):
    """Forwards the events of one connection to a Clerk core."""

    def __init__(self, client: ClerkClient, core: ClerkCore, number: int) -> None:
        self._client = client
        self._core = core
        self._number = number

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._client.report(self._core.connected, self._number)

    def data_received(self, data: bytes) -> None:
        self._client.report(self._core.received, self._number, data)

    def connection_lost(self, error: Exception | None) -> None:
        self._client.report(self._core.lost, self._number, "closed")
