"""The machines of abandoned shards. Whichever of them runs is sent requests, and must refuse them all."""

from __future__ import annotations

import random
from functools import partial

from balsadb.protocol.hash_slots import SLOTS
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.requests.request import ConnectionOrder
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.shards.server import Caller, ShardServer
from balsadb.sim.shards.world import SplitWorld, key_near
from balsadb.sim.workloads.probes import make_probes

VISIT_US_MAX = 100_000


def take_away(server: ShardServer) -> None:
    """Turn a machine off until `bring_back`."""
    server.is_elsewhere = True
    if server.replica is not None:
        server.end(power_loss=True)


def bring_back(server: ShardServer) -> None:
    """Turn a machine on."""
    server.is_elsewhere = False
    if server.replica is None:
        server.start()


class OldNodes:
    """Acts as a plain Redis client that still has their addresses."""

    def __init__(self, world: SplitWorld, rng: random.Random) -> None:
        self.refusals = 0
        self._world = world
        self._rng = rng
        self._key = key_near(SLOTS // 2)

    def servers(self) -> list[ShardServer]:
        """Return the servers of all abandoned groups."""
        return [group.server(node) for group in self._world.abandoned for node in group.servers]

    def visit(self) -> None:
        """Send a write and a read to each whose port is open, and come back later."""
        for server in self.servers():
            if server.replica is not None and server.watch.admits_clients:
                caller = Caller(partial(self._answered, server, server.watch.is_abandoned))
                for request in make_probes(server.id, [self._key], 1):
                    request.order = ConnectionOrder(caller)
                    server.replica.submit(request, server.monotonic_ms())
                server.wake()
        self._world.scheduler.after(self._rng.randrange(VISIT_US_MAX), self.visit)

    def _answered(self, server: ShardServer, was_abandoned: bool, reply: Reply) -> None:
        if server.watch.is_abandoned != was_abandoned:
            return  # the server has closed the connection
        if not (isinstance(reply, ErrorReply) and reply.by_node):
            raise SafetyViolation("ownership", f"server {server.id} of an abandoned shard serves")
        self.refusals += 1
