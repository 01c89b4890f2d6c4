"""A Clerk that lists and counts the keys of a database while it is spread (rules D9, D10)."""

from __future__ import annotations

import random
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Word
from balsadb.errors import CommandError
from balsadb.sim.env.client_sockets import OPTIONS, Reachable, SimulatedSockets, client_loop, draw_addresses
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.history import Operation

KEYS = tuple(b"%c-counted" % letter for letter in b"abcdefghijklmnopqrstuvwxyzABCDEF")
OTHER_KEYS_MAX = 12
"""The database never has more keys than this besides `KEYS`."""
THINK_US_MAX = 120_000
PATIENCE_SECONDS = 3.0


class Census:
    """Writes `KEYS` once. From then on, every SCAN must return each, and KEYS and DBSIZE each once."""

    def __init__(self, world: Reachable, rng: random.Random) -> None:
        self.history: list[Operation] = []
        self.stopped = False
        self.waiting = 0
        """The number of calls in flight."""
        self._world = world
        self._rng = rng
        self._core = Router(draw_addresses(world, rng), OPTIONS, rng, database=1)
        self._sockets = SimulatedSockets(world, client_loop(world, rng), rng, self._core, self._deliver)
        self._unwritten = set(KEYS)
        self._scanned: set[bytes] = set()
        self._cursor = b"0"

    def begin(self) -> None:
        """Plan the next command."""
        self._world.scheduler.after(self._rng.randrange(THINK_US_MAX), self._go)

    def _go(self) -> None:
        if self.stopped:
            return
        for key in sorted(self._unwritten):
            self._submit("SET", key, "")
        if not self._unwritten:
            scan = "SCAN", self._cursor, "COUNT", self._rng.choice((4, 20))
            self._submit(*self._rng.choice((scan, scan, ("KEYS", "*-counted"), ("DBSIZE",))))
        self._sockets.wake()

    def _submit(self, *words: Word) -> None:
        deadline = self._world.scheduler.now_us / 1e6 + PATIENCE_SECONDS
        self.waiting += 1
        self._core.submit(operations.execute(*words).command, deadline, words)

    def _deliver(self, finished: list[Call]) -> None:
        for call in finished:
            if isinstance(call.error, CommandError):
                raise SafetyViolation("answers", f"{call.owner} was answered {call.error}")
            if call.error is None:
                self._check(call.owner, call.reply)
        self.waiting -= len(finished)
        if finished and not self.waiting:
            self.begin()

    def _check(self, words: tuple[Any, ...], reply: Any) -> None:
        is_right = True
        if words[0] == "SET":
            self._unwritten.discard(words[1])
        elif words[0] == "KEYS":
            is_right = sorted(reply) == sorted(KEYS)
        elif words[0] == "DBSIZE":
            is_right = len(KEYS) <= reply <= len(KEYS) + OTHER_KEYS_MAX
        else:
            self._cursor, self._scanned = reply[0], self._scanned | set(reply[1])
            if self._cursor == b"0":
                is_right, reply, self._scanned = self._scanned >= set(KEYS), sorted(self._scanned), set()
        if not is_right:
            raise SafetyViolation("census", f"{words[0]} misses or repeats keys: {reply!r}")

    def finish(self) -> None:
        """Do nothing: each reply was checked when it came."""
