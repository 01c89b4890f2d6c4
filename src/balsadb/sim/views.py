"""`Protocol` types for `World` and `Server`, so that workloads and connections avoid circular imports."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from balsadb.raft.types import NodeId
from balsadb.replica.replica import Replica
from balsadb.sim.env.network import Network
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.faults import FaultPlan
from balsadb.sim.watched import Reference


class ServerView(Protocol):
    """The part of a `sim.server.Server` that workloads use."""

    id: NodeId
    replica: Replica | None
    starts: int

    @property
    def paused(self) -> bool: ...

    def wake(self) -> None: ...

    def monotonic_ms(self) -> int: ...


class WorldView(Protocol):
    """The part of a `sim.world.World` that workloads and connections use."""

    plan: FaultPlan
    scheduler: Scheduler
    network: Network
    reference: Reference

    @property
    def servers(self) -> Mapping[NodeId, ServerView]: ...
