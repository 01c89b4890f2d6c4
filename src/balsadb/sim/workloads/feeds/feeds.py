"""Sets up the clients of the feeds workload for one run."""

from __future__ import annotations

import random
from typing import Final

from balsadb.kv.state.change_feed import HISTORY_BYTES_MAX
from balsadb.sim.views import ServerView, WorldView
from balsadb.sim.watched import WatchedMachine
from balsadb.sim.workloads.feeds.book import Book
from balsadb.sim.workloads.feeds.listeners import Listeners
from balsadb.sim.workloads.feeds.movers import Mover
from balsadb.sim.workloads.feeds.sleeper import Sleeper
from balsadb.sim.workloads.feeds.waiters import Deliveries, Waiter
from balsadb.sim.workloads.feeds.watchers import Watcher
from balsadb.sim.workloads.feeds.writer import Writer
from balsadb.sim.workloads.visitor import Visitor

WAITERS: Final = 3
WATCHERS: Final = 2
WRITERS: Final = 2
MOVERS: Final = 2
HISTORY_BYTES: Final = (HISTORY_BYTES_MAX, 40_000)
"""Choices for the size of the nodes' histories of changes and messages: enough for a run, or for a few."""


class Feeds:
    """All clients of the feeds workload."""

    def __init__(self, world: WorldView, seed: int, first: int) -> None:
        rng = random.Random(f"feeds of {seed}")
        numbers = iter(range(first, first + WAITERS + WATCHERS + WRITERS + MOVERS + 1))

        def fork() -> random.Random:
            return random.Random(rng.getrandbits(64))

        self.book = book = Book(world.reference)
        self._history_bytes_max = rng.choice(HISTORY_BYTES)
        deliveries = Deliveries(book)
        waiters = [Waiter(world, next(numbers), fork(), deliveries) for _ in range(WAITERS)]
        watchers = [
            Watcher(world, next(numbers), fork(), book, self._history_bytes_max) for _ in range(WATCHERS)
        ]
        self.listeners = Listeners(world, next(numbers), fork(), book)
        others: list[Sleeper] = [*waiters, *watchers]
        self.clients: list[Visitor] = [*others, self.listeners]
        for _ in range(WRITERS):
            self.clients.append(Writer(world, next(numbers), fork(), book, self.listeners, others))
        self.movers = [Mover(world, next(numbers), fork(), book, self.listeners) for _ in range(MOVERS)]
        self.clients += self.movers

    def started(self, server: ServerView) -> None:
        """Limit the histories of a process that has just started, and connect subscribers to it."""
        assert server.replica is not None
        machine = server.replica.machine
        assert isinstance(machine, WatchedMachine)
        machine.limit_history(self._history_bytes_max)
        server.replica.messages.bytes_max = self._history_bytes_max // 8
        self.listeners.started(server)
