"""A run whose clients change documents and search them, and whose cluster may be upgraded meanwhile."""

from __future__ import annotations

import random
from typing import Final

from msgspec import structs

from balsadb.kv.protocol.features import NEWEST
from balsadb.sim.search.checker import SearchChecker
from balsadb.sim.search.clients import Reader, Writer
from balsadb.sim.search.history import History
from balsadb.sim.search.thresholds import scale_limits, scaled_constants
from balsadb.sim.search.vocabulary import Vocabulary
from balsadb.sim.shards.searcher import Searcher
from balsadb.sim.shards.world import SplitWorld
from balsadb.sim.world import World

_SEARCHES: Final = 80
"""The faults end after this many searches, so that outages don't leave a run without any."""
_PHASE_US_MAX: Final = 3_000_000
_FINISH_US: Final = 100_000
"""The interval between two attempts to finish an upgrade."""


class SearchRun:
    """Adds the searches to a world that has not begun."""

    def __init__(self, world: World, checker: SearchChecker) -> None:
        self._world = world
        self._checker = checker
        self._rng = random.Random(f"searches of {world.seed}")

    def run(self) -> None:
        """Run the world. Raises what `World.run` does."""
        world = self._world
        world.reference.limits = scale_limits(world.reference.limits, self._rng)
        world.reference.scale_limits(world.reference.limits)
        vocabulary = Vocabulary(self._rng, self._rng.choice((8, 16, 30)))
        with scaled_constants(world.seed):
            if isinstance(world, SplitWorld):
                world.movers.append(
                    Searcher(world.outside, vocabulary, History(world.references, 1, self._checker))
                )
                world.run()
            else:
                states = History(lambda: [world.reference], 0, self._checker)
                world.clients += [kind(world, vocabulary, states) for kind in (Writer, Reader, Reader)]
                self._run_phases()
        for server in world.servers.values():
            self._checker.counts.update(restarts=max(0, server.starts - 1), snapshots=server.installs)
        self._checker.counts.update(rollbacks=world.repairs.counts["Fault"])

    def _run_phases(self) -> None:
        world = self._world
        world.begin()
        world.nemesis.begin()
        try:
            self._run_until(self._rng.uniform(0.05, 0.3))
            self._upgrade()
            self._run_until(1)
            world.settle()
            world.judge()
        finally:
            for server in world.servers.values():
                server.abandon_command()

    def _run_until(self, share: float) -> None:
        """Run until a share of the searches is checked, or the time for them is over."""
        length = self._world.plan.length
        wanted = share * _SEARCHES * length
        scheduler = self._world.scheduler
        scheduler.run(
            scheduler.now_us + _PHASE_US_MAX * length,
            lambda: self._checker.counts["searches checked"] >= wanted,
        )

    def _upgrade(self) -> None:
        """Let all servers announce the newest feature level, and ask for it until the cluster has it."""
        world = self._world
        if world.healthy or world.reference.level == NEWEST:
            return
        world.plan = structs.replace(world.plan, level=NEWEST)
        for server in world.servers.values():
            for other in world.servers:
                server.meet(other)
        for leader in world.leaders:
            world.ask(world.servers[leader], [b"RAFT", b"FINISH"])
        world.scheduler.after(_FINISH_US, self._upgrade)
