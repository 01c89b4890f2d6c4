"""Standbys that join a run from another site (rule M7)."""

from __future__ import annotations

import random
from typing import Final

from balsadb.raft.node import Role
from balsadb.sim.checkers.standbys import StandbyLags
from balsadb.sim.world import World

STANDBYS_MAX: Final = 2
ASK_US: Final = 200_000
LOOK_US: Final = 5_000


class Standbys:
    """Asks for a standby whenever the cluster has none, and checks its lag. The nemesis may promote it."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = random.Random(f"standbys of {world.seed}")
        self.lags = StandbyLags()

    def begin(self) -> None:
        """Schedule the first request and the first check."""
        self._world.scheduler.after(ASK_US, self._ask)
        if not self._world.plan.clock_drift:
            self._world.scheduler.after(LOOK_US, self._look)

    def _ask(self) -> None:
        world = self._world
        if world.healthy:
            return
        world.scheduler.after(ASK_US, self._ask)
        server, distant = self._rng.choice(list(world.servers.values())), world.network.distant
        if server.replica is None or server.replica.outside or not server.up:
            return
        known = server.replica.configuration
        node = min(distant - {*known.everyone(), *known.removed}, default=max(world.servers) + 1)
        if known.standbys or len({*distant, node}) > STANDBYS_MAX:
            return
        if node not in distant:
            distant.add(node)
            world.build(node, known).start()
        world.ask(server, [b"RAFT", b"ADD", b"%d" % node, b"peer:%d" % node, b"client:%d" % node, b"STANDBY"])

    def _look(self) -> None:
        scheduler, servers = self._world.scheduler, self._world.servers.values()
        scheduler.after(LOOK_US, self._look)
        durable = {
            one.id: one.replica.node.durable_index for one in servers if one.replica and not one.damaged
        }
        for server in servers:
            if (replica := server.replica) is not None and replica.node.role is Role.LEADER:
                lags = replica.repair.reports.standbys.lags(server.monotonic_ms(), replica.wall_ms)
                self.lags.look(replica.node, scheduler.now_ms, lags, durable)
