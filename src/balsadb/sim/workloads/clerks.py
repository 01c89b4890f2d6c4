"""A workload of applications that use the production `ClerkCore` over simulated TCP.

They connect to a stand-in for the server's client port (`env.client_port`). The results that the applications
get are recorded in the history for the linearizability check.
"""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.core.clerk_core import ClerkCore
from balsadb.client.protocol import operations
from balsadb.errors import OutcomeUnknown, ReplyLost
from balsadb.kv.protocol.reply import OK
from balsadb.raft.types import NodeId
from balsadb.sim.checkers.order import check_applied_order
from balsadb.sim.checkers.witness import Effect
from balsadb.sim.env.client_sockets import OPTIONS, Reachable, SimulatedSockets, client_loop, draw_addresses
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.history import Action, Operation

THINK_US_MAX = 100_000
NAP_US_MAX = 3_000_000
"""Maximum length of an occasional idle period, long enough for the Clerk's session to expire."""
CALLS_MAX = 6
"""Maximum number of concurrent calls."""
PATIENCE_SECONDS = (0.2, 1.0, 4.0)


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
        self._core = ClerkCore(
            draw_addresses(world, rng),
            replace(OPTIONS, sessions=rng.random() < 0.7),
            rng,
            database=int(world.plan.shards),
        )
        self._sockets = SimulatedSockets(world, client_loop(world, rng), rng, self._core, self._deliver)
        self._ordered = rng.random() < 0.7 and not world.plan.old_ports
        """True if the calls must take effect in the order submitted, which needs nodes with heartbeats."""
        self._done: list[tuple[int, Effect]] = []
        """The writes that have succeeded, each with its position in the order of submission."""
        self._calls: dict[Call, tuple[Action, bytes, bytes, float]] = {}
        self._serial = 0

    def begin(self) -> None:
        """Schedule the next calls after a random think time."""
        us_max = NAP_US_MAX if self._rng.random() < 0.03 else THINK_US_MAX
        self._world.scheduler.after(self._rng.randrange(us_max), self._go)

    def _go(self) -> None:
        if not self.stopped:
            for _ in range(self._rng.randint(1, CALLS_MAX)):
                self._submit(*self._draw())
            self._sockets.wake()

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

    # ------------------------------------------------------------------ results

    def _deliver(self, finished: list[Call]) -> None:
        for call in finished:
            self._note(call, *self._calls.pop(call))
        if finished and not self._calls:
            self.begin()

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
            check_applied_order([effect for _, effect in sorted(self._done)], self._world.order.effects())

    def _now(self) -> float:
        return self._world.scheduler.now_us / 1e6


_RESULTS: dict[Action, Any] = {Action.GET: bytes | None, Action.APPEND: int}
