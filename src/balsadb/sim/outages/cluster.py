"""One of several clusters that take turns at the same addresses."""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import NamedTuple, cast

from msgspec import structs

from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata, encode_metadata
from balsadb.raft.types import Configuration, Member, NodeId
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.env.state import FIRST
from balsadb.sim.faults import FaultPlan
from balsadb.sim.nemesis import Nemesis
from balsadb.sim.server import Server
from balsadb.sim.world import World

KEY = b"writes"
"""Every write pushes a value of its own to this list."""


class Backup(NamedTuple):
    """A cluster's state, and the ancestors of a cluster that starts from it."""

    state: MemoryBackend
    lineage: tuple[bytes, ...]


class _NoRestarts(Nemesis):
    def ended(self, server: Server) -> None:
        """Leave the server down until the outage ends."""


class Cluster:
    """A `World` with its checkers, but without clients or random faults. A node's id is also its address."""

    def __init__(
        self,
        seed: int,
        plan: FaultPlan,
        scheduler: Scheduler,
        nodes: tuple[NodeId, ...],
        backup: Backup | None,
    ) -> None:
        members = tuple(Member(node, f"peer:{node}") for node in nodes)
        configuration = Configuration(nodes, members=members, inherited=backup.lineage if backup else ())
        self.name = plan.cluster_id
        self.world = World(seed, structs.replace(plan, proxy_only=True), scheduler, configuration)
        self.world.nemesis = _NoRestarts(self.world, random.Random(seed))
        self.servers = self.world.servers
        self._had_full_disks = False
        if backup is not None:
            self._restore(backup.state.copy())
        self.inherited_writes = len(self.values())

    def _restore(self, state: MemoryBackend) -> None:
        """Give each server the state, as `storage.backup.restore` does."""
        old = decode_metadata(state.data)
        first = structs.replace(
            old, term=old.term + 1, members=tuple(self.servers), configuration=b"", origins=(), appliers=b""
        )
        state.data = encode_metadata(first)
        self.world.reference.restore(state, first)
        self.world.log_checker.applied(0, first.index, first.term, b"", first.term)
        for server in self.servers.values():
            server.state.states[FIRST] = state.copy()
            server.state.installed = first.index

    def back_up(self, *, with_sessions: bool = False) -> Backup:
        """Copy the applied state. A recovery keeps the sessions, and a backup file has none."""
        state = self.world.reference.write_all().copy()
        if not with_sessions:
            state.stored_sessions.clear()
        return Backup(state, (self.name.encode(), *self.world.configuration.inherited))

    def values(self) -> list[bytes]:
        """Return the values of the writes in this cluster's history."""
        return cast(list[bytes], self.world.reference.read([b"LRANGE", KEY, b"0", b"-1"]))

    def is_formed(self) -> bool:
        """Tell whether all nodes run, and know the cluster's id."""
        return all(one.replica and one.replica.configuration.cluster_id for one in self.servers.values())

    def kill(self, nodes: Iterable[NodeId], *, power_loss: bool = False) -> None:
        """End the processes of some nodes."""
        for node in nodes:
            if self.servers[node].replica is not None:
                self.servers[node].end(power_loss=power_loss)

    def start(self) -> None:
        """Repair the network and the disks, and start or resume every node."""
        self._had_full_disks = any(server.disk.full for server in self.servers.values())
        self.world.nemesis.stop()

    def supervise(self) -> None:
        """Restart a node that has learned of a failed write only after its full disk was repaired."""
        for server in self.servers.values():
            if self._had_full_disks and server.replica is None:
                server.start()
