"""A workload of applications that use the production `Router` over simulated TCP.

They connect to a stand-in for the server's client port (`env.client_port`). The results that the applications
get are recorded in the history for the linearizability check.
"""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import accumulate
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.core.shard.direct import DirectPath
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Command, transaction
from balsadb.client.protocol.handshake import ASK_FOR_TERM
from balsadb.errors import CommandError, OutcomeUnknown, ReplyLost
from balsadb.protocol.reply import OK, ErrorReply
from balsadb.raft.types import NodeId
from balsadb.resp.frames import ReplyFramer, decode_frame
from balsadb.sim.checkers.order import check_applied_order
from balsadb.sim.checkers.witness import Effect
from balsadb.sim.env.client_sockets import OPTIONS, Reachable, SimulatedSockets, client_loop, draw_addresses
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.history import Action, Operation

THINK_US_MAX = 100_000
LONE_THINK_US_MAX = (5_000, 5_000, 5_000, 20_000, 200_000)
NAP_US_MAX = 3_000_000
"""Maximum length of an occasional idle period, long enough for the Clerk's session to expire."""
LONE_READS = 0.7
"""How often a Clerk that asks for leases or confirms its reads sends a lone GET."""
FOLLOWING_US_MAX = 1_000
CALLS_MAX = 6
"""Maximum number of concurrent calls."""
PATIENCE_SECONDS = (0.2, 1.0, 4.0)
PIPELINE_LENGTHS = (1, 1, 1, 2, 3)
DIRECT_US = 50_000
"""How long a reply is awaited on the direct path."""

type _Step = tuple[Action, bytes, bytes]
"""An action with its key and its value."""
_OPERATIONS: dict[Action, Any] = {
    Action.GET: operations.get,
    Action.PUT: operations.put,
    Action.APPEND: operations.append,
}


def _command_for(steps: list[_Step]) -> Command:
    commands: list[Command] = [
        _OPERATIONS[action](key, *filter(None, [value])).command for action, key, value in steps
    ]
    if len(steps) == 1:
        return commands[0]
    if steps[0][0] is Action.APPEND:
        return transaction(commands)
    if steps[0][0] is Action.PUT:
        return operations.mput({key: value for _, key, value in steps}).command
    return operations.mget(*[key for _, key, _ in steps]).command


class ClerkClient:
    """An application that uses a Clerk."""

    _is_like_redis_py = False
    """Whether its core has one socket for each shard, and gives raw replies."""
    _cuts = 0.0
    """The probability that a connection is cut after a send."""

    def __init__(
        self, world: Reachable, number: int, rng: random.Random, keys: tuple[bytes, ...], rewrites: bool
    ) -> None:
        self.number = number
        self.history: list[Operation] = []
        self.stopped = False
        self.confirmed = 0
        """Number of reads that followers have confirmed."""
        self._world = world
        self._rng = rng
        self._keys = keys
        self._rewrites = rewrites
        self._core = Router(
            draw_addresses(world, rng),
            replace(
                OPTIONS, sessions=rng.random() < 0.7, read_leases=world.plan.lease_clients and number % 2 == 1
            ),
            rng,
            database=int(world.plan.shards),
            single=self._is_like_redis_py,
            raw=self._is_like_redis_py,
        )
        loop = client_loop(world, rng)
        self._sockets = SimulatedSockets(world, loop, rng, self._core, self._deliver, self._cuts)
        self._ordered = rng.random() < 0.7
        """True if the calls must take effect in the order submitted."""
        self._done: list[tuple[int, Effect]] = []
        """The writes that have succeeded, each with its position in the order of submission."""
        self._calls: dict[Call, tuple[list[_Step], float]] = {}
        self._serial = 0

    def begin(self) -> None:
        """Schedule the next calls after a random think time."""
        us_max = NAP_US_MAX if self._rng.random() < 0.03 else THINK_US_MAX
        if self._world.plan.lone_reads:
            us_max = self._rng.choice(LONE_THINK_US_MAX)
        self._world.scheduler.after(self._rng.randrange(us_max), self._go)

    def _go(self) -> None:
        if not self.stopped and self._reads_alone():
            self._submit([self._draw(0.0)])
            self._sockets.wake()
            if self._world.plan.lone_reads and self._rng.random() < 0.2:
                self._world.scheduler.after(self._rng.randrange(FOLLOWING_US_MAX), self._follow_read)
        elif not self.stopped:
            for _ in range(self._rng.randint(1, CALLS_MAX)):
                has_two = (
                    self._world.plan.spreads and self._core.options.sessions and self._rng.random() < 0.4
                )
                self._submit(self._draw_two() if has_two else [self._draw(self._rng.random())])
            self._sockets.wake()

    def _follow_read(self) -> None:
        """Make another call while a lone read is in flight, as another task would."""
        if self._calls and not self.stopped:
            self._submit([self._draw(self._rng.random())])
            self._sockets.wake()

    def _reads_alone(self) -> bool:
        return (
            self._core.options.read_leases or self._world.plan.lone_reads
        ) and self._rng.random() < LONE_READS

    def _draw(self, dice: float, key: bytes = b"") -> _Step:
        key = key or self._rng.choice(self._keys)
        if dice < 0.25:
            return Action.GET, key, b""
        self._serial += 1
        value = b"%d;%d," % (self.number, self._serial)
        return Action.PUT if self._rewrites and dice < 0.35 else Action.APPEND, key, value

    def _draw_two(self) -> list[_Step]:
        """Return the same action on two keys, for an MGET, an MSET or a transaction."""
        dice = self._rng.random()
        return [self._draw(dice, key) for key in self._rng.sample(self._keys, 2)]

    def _submit(self, steps: list[_Step]) -> None:
        command = _command_for(steps)
        now = self._now()
        call = self._core.submit(command, now + self._rng.choice(PATIENCE_SECONDS), ordered=self._ordered)
        self._calls[call] = steps, now

    # ------------------------------------------------------------------ results

    def _deliver(self, finished: list[Call]) -> None:
        for call in finished:
            self.confirmed += bool(call.header) and call.error is None
            steps, called = self._calls.pop(call)
            replies = call.reply if isinstance(call.reply, list) else [call.reply] * len(steps)
            for step, reply in zip(steps, replies, strict=True):
                self._note(call, reply, *step, called)
        if finished and not self._calls:
            self.begin()

    def _note(self, call: Call, reply: Any, action: Action, key: bytes, value: bytes, called: float) -> None:
        error = call.error
        if "CLERK READ" in str(error):
            raise SafetyViolation("answers", f"{action.value} {key!r} of client {self.number}: {error}")
        if "sequence number" in str(error):
            raise SafetyViolation("sessions", f"{action.value} {key!r} of client {self.number}: {error}")
        if isinstance(error, CommandError) and error.code == "CROSSSLOT" and self._world.plan.divides:
            raise SafetyViolation("answers", f"{action.value} {key!r} was not divided")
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
        for steps, called in self._calls.values():
            writes = [step for step in steps if step[0] is not Action.GET]
            self.history += [Operation(self.number, *step, None, called, None) for step in writes]
        self._calls.clear()
        if self._ordered:
            sent = [effect for _, effect in sorted(self._done)]
            check_applied_order(sent, self._world.order.effects(), self._world.plan.spreads > 0)

    def _now(self) -> float:
        return self._world.scheduler.now_us / 1e6


class DirectClient(ClerkClient):
    """An application that sends a command, a pipeline or a transaction at a time, as `balsadb.redis` does."""

    _is_like_redis_py = True
    _cuts = 0.1

    def __init__(
        self, world: Reachable, number: int, rng: random.Random, keys: tuple[bytes, ...], rewrites: bool
    ) -> None:
        super().__init__(world, number, rng, keys, rewrites)
        self.answered_directly = 0
        self.taken_over = 0
        self._ordered = False
        self._path: DirectPath | None = None
        self._direct: list[Call] = []  # stand for the commands on that path
        self._sockets.intercept = self._receive
        self._sockets.before_use = self._leave_path

    def _go(self) -> None:
        if self.stopped:
            return
        now = self._now()
        rng = self._rng
        if self._reads_alone():
            calls = [[self._draw(0.0)]]
        elif self._core.options.sessions and len(self._keys) > 1 and rng.random() < 0.2:
            calls = [self._draw_two()]
        else:
            calls = [[self._draw(rng.random())] for _ in range(rng.choice(PIPELINE_LENGTHS))]
        commands = [_command_for(steps) for steps in calls]
        path = self._path or self._core.direct_path(now)
        self._path = path
        if path is None or not (data := path.send(commands, now)):
            self._leave_path()
            for steps in calls:
                self._submit(steps)
            self._sockets.wake()
            return
        deadline = now + rng.choice(PATIENCE_SECONDS)
        direct = self._direct = [Call(command, command.kind, deadline) for command in commands]
        self._calls.update({call: (steps, now) for call, steps in zip(direct, calls, strict=True)})
        self._sockets.send(path.number, data)
        for number in path.followers.links if path.header else ():
            self._sockets.send(number, ASK_FOR_TERM)
        self._world.scheduler.after(
            DIRECT_US, lambda: self._sockets.wake() if direct is self._direct else None
        )

    def _receive(self, number: int, data: bytes) -> bool:
        path = self._path
        direct = self._direct
        if path is None or not direct:
            return False
        if number == path.number:
            path.received.append(data)
        elif path.header and number in path.followers.awaited:
            self._core.received(number, data, self._now())
        else:
            return False
        framer = ReplyFramer()
        replies = framer.feed(b"".join(path.received))
        ends = list(accumulate([call.command.led + 1 for call in direct]))
        is_whole = len(replies) == ends[-1] and framer.is_empty
        has_failed = any(isinstance(reply, ErrorReply) for reply in replies)
        if path.header and path.followers.awaited and not has_failed:
            return True
        if len(replies) < ends[-1] and not has_failed:
            return True
        if has_failed or not (is_whole and path.succeed(self._now())):
            self._leave_path()
            self._sockets.wake()
        else:
            self.answered_directly += 1
            self._direct = []
            for call, end in zip(direct, ends, strict=True):
                call.reply, call.header = replies[end - 1], path.header
            self._deliver(direct)
        return True

    def _leave_path(self) -> None:
        path = self._path
        direct = self._direct
        self._path = None
        self._direct = []
        if path is None:
            return
        calls = path.end(self._now(), direct[0].deadline - path.used_at if direct else 0)
        self.taken_over += bool(calls)
        for call, stand_in in zip(calls, direct, strict=True):
            self._calls[call] = self._calls.pop(stand_in)

    def _deliver(self, finished: list[Call]) -> None:
        for call in finished:
            call.reply = decode_frame(call.reply)
        super()._deliver(finished)


_RESULTS: dict[Action, Any] = {Action.GET: bytes | None, Action.APPEND: int}
