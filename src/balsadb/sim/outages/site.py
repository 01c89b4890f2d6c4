"""The addresses that clients know, and the clusters behind them."""

from __future__ import annotations

import random
from collections.abc import Iterable

from msgspec import structs

from balsadb.client.core.call import Address
from balsadb.raft.types import NodeId
from balsadb.sim.env.client_sockets import Accepting
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.faults import FaultPlan
from balsadb.sim.outages.cluster import Backup, Cluster

ADDRESSES = (1, 2, 3)


class Site:
    """Implements `env.client_sockets.Dialable`."""

    def __init__(self, plan: FaultPlan, rng: random.Random) -> None:
        self.scheduler = Scheduler()
        self.healthy = True
        """While this is False, the clients' connections are cut at random."""
        self.servers: dict[NodeId, Accepting] = {}
        self.clusters: list[Cluster] = []
        self._plan = plan
        self._rng = rng
        self.owners = [self.build("first")]
        """The clusters that the clients were meant to use, one after the other."""
        self.connections = self.own.world.connections
        self.note = self.own.world.note

    @property
    def own(self) -> Cluster:
        """The only cluster that may take new writes."""
        return self.owners[-1]

    def now(self) -> float:
        """Return the simulated time in seconds."""
        return self.scheduler.now_us / 1e6

    def wait(self, seconds: float) -> None:
        """Let simulated time pass."""
        self.scheduler.run(self.scheduler.now_us + int(seconds * 1e6))

    def build(
        self, kind: str, nodes: tuple[NodeId, ...] = ADDRESSES, backup: Backup | None = None
    ) -> Cluster:
        """Create a cluster with a new id, which does not run yet."""
        plan = structs.replace(self._plan, cluster_id=f"{kind} cluster {len(self.clusters) + 1}")
        cluster = Cluster(self._rng.getrandbits(32), plan, self.scheduler, nodes, backup)
        self.clusters.append(cluster)
        cluster.world.connections.share(self.clusters[0].world.connections)
        return cluster

    def place(self, cluster: Cluster, nodes: Iterable[NodeId]) -> None:
        """Start a cluster, and send new connections to some of its nodes."""
        cluster.start()
        for node in nodes:
            self.note(f"address {node} belongs to the {cluster.name}")
            self.servers[node] = cluster.servers[node]

    def draw_addresses(self) -> list[Address]:
        """Return the addresses that a client is given. It learns the others from the cluster."""
        return [("server", node) for node in self._rng.sample(ADDRESSES, self._rng.choice((1, 3, 3)))]
