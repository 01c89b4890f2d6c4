"""A Clerk that appends unique values to lists in database 1, while a shard is lost and abandoned."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence

from balsadb.client.core.call import Call
from balsadb.client.protocol import operations
from balsadb.errors import NotApplied, OutcomeUnknown
from balsadb.sim.env.client_sockets import Reachable
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.shards.mover import Mover


class Appender(Mover):
    """Uses one key, and is never restarted."""

    think_us_max = 300_000

    def __init__(self, world: Reachable, rng: random.Random, key: bytes) -> None:
        super().__init__(world, rng)
        self.key = key
        self.given_up: set[bytes] = set()
        """The values that the operator has let go."""
        self.served_us = -1
        """When the latest write began that has succeeded."""
        self._began_us: dict[bytes, int] = {}
        self._done: set[bytes] = set()
        self._not_done: set[bytes] = set()

    @property
    def calls(self) -> int:
        """The number of writes so far."""
        return len(self._began_us)

    def go(self) -> None:
        """Append a new value."""
        value = b"%d" % self.calls
        self._began_us[value] = self._world.scheduler.now_us
        self.submit(operations.execute("RPUSH", self.key, value).command, value)

    def take(self, call: Call) -> None:
        """Record what the program is told."""
        assert isinstance(call.owner, bytes)
        if call.error is None:
            self._done.add(call.owner)
            self.served_us = self._began_us[call.owner]
        elif isinstance(call.error, NotApplied):
            self._not_done.add(call.owner)
        elif not isinstance(call.error, OutcomeUnknown):
            raise SafetyViolation("answers", f"a write to {self.key!r} was answered {call.error!r}")

    def check(self, values: Sequence[bytes]) -> None:
        """Compare the final list with the replies."""
        if twice := [value for value, count in Counter(values).items() if count > 1]:
            raise SafetyViolation("exactly once", f"{self.key!r} has {twice} twice")
        if denied := self._not_done.intersection(values):
            raise SafetyViolation("exactly once", f"{self.key!r} has {sorted(denied)}, which have failed")
        if lost := self._done.difference(values, self.given_up):
            raise SafetyViolation("durability", f"{self.key!r} lacks {sorted(lost)}, which nobody gave up")
