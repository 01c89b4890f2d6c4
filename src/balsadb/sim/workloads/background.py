"""Requests whose replies nobody checks. They keep the servers in a state that faults should strike."""

from __future__ import annotations

import random
from typing import Protocol

from balsadb.raft.types import NodeId
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.views import ServerView, WorldView

PAD_US_MAX = 50_000
"""Maximum interval between two filler writes (see `FaultPlan.padding_bytes`)."""
LEASE_READ_US_MAX = 60_000


class Stage(WorldView, Protocol):
    """The part of a `sim.world.World` that these workloads use."""

    healthy: bool

    @property
    def leaders(self) -> list[NodeId]: ...


def pad(world: Stage, rng: random.Random) -> None:
    """Keep writing filler values, so that the log grows."""
    if world.healthy:
        return
    server = rng.choice(list(world.servers.values()))
    if server.replica is not None:
        size = rng.randint(1, world.plan.padding_bytes)
        # Write zeros too: WAL recovery must distinguish them from sectors that a power loss left unwritten.
        _submit(server, RequestKind.WRITE, [b"SET", b"padding", rng.choice((b"\0", b"x")) * size], size)
    world.scheduler.after(rng.randrange(PAD_US_MAX), pad, world, rng)


def keep_leases(world: Stage, rng: random.Random) -> None:
    """Keep reading at all leaders, so that most faults strike one that has a lease."""
    if world.healthy:
        return
    for node in world.leaders:
        _submit(world.servers[node], RequestKind.READ, [b"DBSIZE"], 1, world.plan.lease_clients)
    world.scheduler.after(rng.randrange(LEASE_READ_US_MAX), keep_leases, world, rng)


def _submit(
    server: ServerView, kind: RequestKind, argv: list[bytes], size: int, allows_leases: bool = False
) -> None:
    if server.replica is not None:
        order = ConnectionOrder(None)
        order.allows_leases = allows_leases
        server.replica.submit(Request(order, kind, [argv], [], 1, size))
        server.wake()
