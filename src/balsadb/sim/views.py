"""Protocols for the world and its servers, so that workloads and connections avoid circular imports."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from balsadb.raft.types import NodeId
from balsadb.replica.replica import Replica
from balsadb.sim.env.network import Network
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.watched import Reference


class ServerView(Protocol):
    """A `sim.server.Server`."""

    id: NodeId
    replica: Replica | None
    starts: int

    @property
    def paused(self) -> bool: ...

    def wake(self) -> None: ...


class WorldView(Protocol):
    """A `sim.world.World`."""

    scheduler: Scheduler
    network: Network
    reference: Reference

    @property
    def servers(self) -> Mapping[NodeId, ServerView]: ...
