"""A simulated cluster whose database 1 is spread step by step, for `spreading.py` and for scenarios."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import Word
from balsadb.sim.env.client_sockets import OPTIONS, SimulatedSockets, client_loop, draw_addresses
from balsadb.sim.faults import FaultPlan
from balsadb.sim.shards.group import Group
from balsadb.sim.shards.operator import Splitter
from balsadb.sim.shards.world import SplitWorld, key_near
from harness import BenchError

PATIENCE_US = 30_000_000


class SimulatedShards:
    """Shards of three servers each, without faults, and one Clerk."""

    def __init__(self, seed: int = 1, **faults: Any) -> None:
        self.world = world = SplitWorld(seed, FaultPlan(shards=True, spreads=1, divides=True, **faults))
        world.healthy = world.network.healthy = world.outside.healthy = True
        world.begin()
        rng, outside = random.Random(seed), world.outside
        self._core = Router(draw_addresses(outside, rng), OPTIONS, rng, database=1)
        self._sockets = SimulatedSockets(outside, client_loop(outside, rng), rng, self._core, lambda _: None)
        self._names = 0

    def until(self, is_so: Callable[[], bool]) -> None:
        """Run until something is so."""
        if not (is_so() or self.world.scheduler.run(self.world.scheduler.now_us + PATIENCE_US, is_so)):
            raise BenchError("the simulated shards do not get on")

    def begin_spread(self, parent: Group) -> Splitter:
        """Start three newcomers, and ask for fences until they have half of a shard's slots."""
        self._names += 1
        splitter = self.world.spread(parent, b"shard%d" % self._names)
        splitter.wanted, splitter.is_hasty = 3, False
        return splitter

    def double(self) -> None:
        """Spread every shard, all at once."""
        splitters = [self.begin_spread(group) for group in self.world.groups()]
        scheduler = self.world.scheduler
        for _ in range(PATIENCE_US // 100_000):
            scheduler.run(scheduler.now_us + 100_000)
            if all(one.is_done() for one in splitters) and self.world.is_settled():
                return
        raise BenchError("the spreads do not end")

    def submit(self, *words: Word, seconds: float = 10.0) -> Call:
        """Send a command."""
        deadline = self.world.scheduler.now_us / 1e6 + seconds
        self._sockets.wake()
        return self._core.submit(operations.execute(*words).command, deadline, ordered=True)

    def call(self, *words: Word, seconds: float = 10.0) -> Any:
        """Run a command, and return its reply or its error."""
        call = self.submit(*words, seconds=seconds)
        self.until(lambda: call.done)
        return call.error or call.reply

    def hold_replies(self, holds: bool) -> None:
        """Stop the Clerk from reading its replies, or let it go on."""
        self._sockets.pause(holds)

    def count_work(self, rounds: int) -> tuple[float, float]:
        """Send each shard an INCR every 10 ms; return the messages and the log entries for each."""
        groups, scheduler = self.world.groups(), self.world.scheduler
        keys = [key_near(group.reference.state.shards.map.itself.first_slot) for group in groups]
        for key in keys:
            self.call("INCR", key)
        scheduler.run(
            scheduler.now_us + 3_000_000
        )  # the shards learn of each other, and remove their learners
        messages, entries = self._totals()
        calls: list[Call] = []
        for _ in range(rounds):
            calls += [self.submit("INCR", key) for key in keys]
            scheduler.run(scheduler.now_us + 10_000)
        self.until(lambda: all(call.done for call in calls))
        if errors := [call.error for call in calls if call.error]:
            raise BenchError(f"a simulated command has failed: {errors[0]}")
        after = self._totals()
        return (after[0] - messages) / len(calls), (after[1] - entries) / len(calls)

    def _totals(self) -> tuple[int, int]:
        groups = self.world.groups()
        return sum(group.delivered for group in groups), sum(
            group.reference.applied_index for group in groups
        )
