"""One Raft group of a run with a split."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import cast

from balsadb.raft.types import Configuration, NodeId
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.faults import FaultPlan
from balsadb.sim.nemesis import Nemesis
from balsadb.sim.server import Server
from balsadb.sim.shards.server import Family, ShardServer
from balsadb.sim.trace import Event
from balsadb.sim.world import World


class GroupNemesis(Nemesis):
    """Gives new servers ids that no other group has, so that an id is also an address."""

    def __init__(self, world: Group, rng: random.Random, new_id: Callable[[], NodeId]) -> None:
        super().__init__(world, rng)
        self._group = world
        self._next_id = new_id

    def _new_id(self) -> NodeId:
        return self._next_id()

    def _bit_flip(self) -> None:
        if all(self._group.servers[node].starts for node in self._victims):  # an empty disk has no bits
            super()._bit_flip()


class Group(World):
    """A `World` whose servers take part in splits, and which has no clients at first."""

    def __init__(
        self,
        family: Family,
        new_id: Callable[[], NodeId],
        seed: int,
        plan: FaultPlan,
        scheduler: Scheduler | None = None,
        configuration: Configuration | None = None,
    ) -> None:
        self._family = family
        super().__init__(seed, plan, scheduler, configuration)
        self.nemesis = GroupNemesis(self, self._fork(self._rng), new_id)

    def _make_server(self, node: NodeId, rng: random.Random, joins: Configuration | None) -> Server:
        return ShardServer(self._family, self, node, rng, joins)

    def server(self, node: NodeId) -> ShardServer:
        """Return one of the group's servers."""
        return cast(ShardServer, self.servers[node])

    @property
    def delivered(self) -> int:
        """The number of messages that the group's servers have got."""
        return sum(not isinstance(event, Event) for event in self._events)

    def pause_all(self, pauses: bool) -> None:
        """Freeze all servers, or let them go on."""
        for server in self.servers.values():
            if server.replica is not None:
                (server.pause if pauses else server.resume)()
