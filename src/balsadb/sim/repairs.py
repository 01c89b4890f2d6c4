"""Checks how servers handle the bugs injected by `bugs.py`, and simulates the operator who must step in."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from balsadb.kv.state.faults import Fault
from balsadb.raft.quorum import halves_of, is_quorum_of
from balsadb.raft.types import Configuration, NodeId
from balsadb.replica.recovery.incidents import Disputed, Diverged, Incident
from balsadb.sim.bugs import PlantedError
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.server import Cluster, Server

LOOK_US = 500_000


class Repairs:
    """Checks the incidents (failed entries, diverged states) of one run, and simulates its operator."""

    def __init__(self, world: Cluster) -> None:
        self._world = world
        self.counts: Counter[str] = Counter()
        """The number of incidents of each type. The key `operator` counts operator interventions."""

    def seen(self, server: Server, incidents: Sequence[Incident]) -> None:
        """Check that each failed entry or diverged state that a server reports stems from an injected bug."""
        world = self._world
        for incident in incidents:
            self.counts[type(incident).__name__] += 1
            if isinstance(incident, Fault):
                what = f"{incident.command} in entry {incident.index} raises\n{incident.traceback}"
                if incident.error != PlantedError.__name__:
                    raise SafetyViolation("exceptions", what, servers=(server.id,), index=incident.index)
                world.note(f"entry {incident.index} raises on server {server.id}", server.id)
                continue
            if isinstance(incident, (Diverged, Disputed)) and not world.reference.drifted:
                raise SafetyViolation("checksums", f"server {server.id}: {incident}", index=incident.index)
            world.note(f"server {server.id}: {incident}", server.id)

    def operate(self) -> None:
        """Periodically do what an operator would do for servers that can't recover by themselves.

        A server that is stuck at a failing entry which no verdict can skip is restarted without the injected
        bug. A server that is stuck for any other reason is left to fail the run. If state checksums differ
        and no quorum agrees on one, servers are restarted with `trust_node` set to the server whose snapshot
        they need.
        """
        world = self._world
        for server in world.servers.values():
            if self._needs_operator(server):
                self.counts["operator"] += 1
                world.note(f"server {server.id} is restarted without the bug", server.id)
                server.bugs.fixed = True
                server.end(power_loss=False)
            self._settle_dispute(server)
        world.scheduler.after(LOOK_US, self.operate)

    def _settle_dispute(self, trusted: Server) -> None:
        replica = trusted.replica
        if replica is None or replica.repair.dispute is None or trusted.flags:
            return
        running = [one.replica for one in self._world.servers.values() if one.replica is not None]
        is_awaited = replica.repair.held_snapshots or any(one.repair.donor == trusted.id for one in running)
        for server in [self._world.servers[other] for other in replica.repair.dispute.others]:
            if server.replica is None or server.flags:
                continue
            fault = server.replica.gate.fault
            if is_awaited or (fault is not None and fault.index <= replica.gate.reached):
                self.counts["operator"] += 1
                server.flags = {"trust_node": trusted.id}
                server.end(power_loss=False)

    def _needs_operator(self, server: Server) -> bool:
        replica = server.replica
        if (
            replica is None
            or replica.gate.fault is None
            or replica.repair.donor
            or not replica.repair.refusal
        ):
            return False
        latest = replica.gate.latest
        if latest is None or replica.gate.fault.index <= latest.floor:
            return True
        members = replica.node.configuration.everyone()
        return any(one.node not in members or self._world.servers[one.node].broken for one in latest.admitted)

    def is_outvoted(self, configuration: Configuration) -> bool:
        """Return whether a quorum shares a state checksum that another member does not have.

        All members must be at the same applied index.
        """
        by_checksum: dict[int, list[NodeId]] = {}
        for node in configuration.everyone():
            if (replica := self._world.servers[node].replica) is not None:
                by_checksum.setdefault(replica.machine.checksum, []).append(node)
        halves = halves_of(configuration)
        return len(by_checksum) > 1 and any(is_quorum_of(halves, nodes) for nodes in by_checksum.values())
