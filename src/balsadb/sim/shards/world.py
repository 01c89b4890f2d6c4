"""A run in which database 1 moves to a new shard, while Clerks and a proxy use it.

The parent is a `World`. The child is another one on the same scheduler, with faults of its own; its reference
is a copy of the parent's at the fence. One history covers database 1 in both.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Iterator, Mapping

from msgspec import structs

from balsadb.kv.apply.machine import Outcome
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import StateMetadata, decode_metadata
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.types import NodeId
from balsadb.shards.birth import make_child
from balsadb.sim.checkers.witness import AppliedOrder, Effect
from balsadb.sim.env.state import FIRST
from balsadb.sim.failures import LivenessViolation, SafetyViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.history import Action, Operation
from balsadb.sim.server import Server
from balsadb.sim.shards.group import Group
from balsadb.sim.shards.operator import NAME, Librarian, Revoker, Splitter
from balsadb.sim.shards.server import ShardServer
from balsadb.sim.trace import Event
from balsadb.sim.watched import Reference, WatchedMachine
from balsadb.sim.workloads.clerks import ClerkClient
from balsadb.sim.workloads.clients import Client
from balsadb.sim.workloads.gapless import GaplessClient
from balsadb.sim.workloads.probes import signed
from balsadb.sim.workloads.proxy import ProxyProcess
from balsadb.sim.world import LIVENESS_US, check_history

CALM_US_MAX = 1_500_000
"""Most runs have no faults until the newcomers have joined or the first fence, or few splits would happen."""
SAFETY_US = 1_500_000
"""If no split is decided after this long, the parent's faults end."""
AFTERMATH_US = 800_000
"""All faults end this long after the decision."""
AIMED = 0.4
AIMED_US_MAX = (3_000, 30_000, 200_000)
_OTHER_WORKLOADS = "users", "types", "any_command", "clerks", "gapless", "feeds", "bulk", "proxy"


class _BothOrders(AppliedOrder):
    """The order of the writes to database 1: the parent's, and then the child's."""

    def __init__(self, world: SplitWorld) -> None:
        super().__init__()
        self._world = world

    def effects(self) -> Iterable[Effect]:
        return [effect for group in self._world.groups() for effect in group.order.effects()]


class _Servers(Mapping[NodeId, Server]):
    """Each machine's server, in whichever group it is now."""

    def __init__(self, world: SplitWorld) -> None:
        self._world = world

    def __getitem__(self, node: NodeId) -> Server:
        return self._world.find(node)

    def __iter__(self) -> Iterator[NodeId]:
        return iter({node: None for group in self._world.groups() for node in group.servers})

    def __len__(self) -> int:
        return len(list(self))


class _Outside:
    """Both groups, as the clients of database 1 see them."""

    def __init__(self, world: SplitWorld) -> None:
        self.configuration, self.plan, self.healthy = world.configuration, world.plan, False
        self.scheduler, self.connections, self.note = world.scheduler, world.connections, world.note
        self.order: AppliedOrder = _BothOrders(world)
        self.servers = _Servers(world)
        self.reference = world.reference
        """That of the database's owner."""


class SplitWorld(Group):
    """The parent, and the whole run."""

    def __init__(self, seed: int, plan: FaultPlan) -> None:
        plan = structs.replace(
            plan, proxy_only=True, old_ports=(), untagged_ports=(), **dict.fromkeys(_OTHER_WORKLOADS, False)
        )
        rng = random.Random(f"shards of {seed}")
        self.fence_ms = rng.choice((500, 1_000))
        self.child: Group | None = None
        self.is_split_under_faults = self._has_voter_drifted = False
        self._at_fence: tuple[Reference, StateMetadata] | None = None
        """The child's reference and first metadata, if it were born at the latest fence."""
        super().__init__(self, self.new_id, seed, plan)
        self._outside = outside = _Outside(self)
        self.reference.on_applied = self._follow_reference
        self.clients.append(Client(self, len(self.clients) + 1, self._fork(rng), self._keys, self._rewrites))
        self.movers: list[ClerkClient | ProxyProcess] = [
            ClerkClient(outside, number, self._fork(rng), self._keys, self._rewrites) for number in (51, 52)
        ]
        """The clients of database 1."""
        self.movers.append(ProxyProcess(outside, self._fork(rng), self._keys, self._rewrites))
        gapless = GaplessClient(self, self._fork(rng), self.order)
        # A verdict may skip a write whose client only got -UNKNOWN, which would look like a gap.
        has_gapless = not (plan.raises or plan.drifts)
        self.clients += [gapless] * has_gapless
        self._splitter = Splitter(self, self._fork(rng), gapless.burst if has_gapless else lambda: None)
        self._beginnings: list[Callable[[], None]] = []
        if rng.random() < 0.6:
            self._beginnings.append(Revoker(self, self._fork(rng)).begin)
        if rng.random() < 0.3:
            self._beginnings.append(Librarian(self, outside, self._fork(rng)).begin)

    # ------------------------------------------------------------------ both groups

    @property
    def parent(self) -> Group:
        """This group."""
        return self

    @property
    def is_over(self) -> bool:
        """Tell whether all faults have ended."""
        return self._outside.healthy

    def groups(self) -> list[Group]:
        """Return the parent, and the child once its first server has started."""
        return [self] if self.child is None else [self, self.child]

    def references(self) -> list[Reference]:
        """Return the reference of each shard."""
        return list(dict.fromkeys([self.reference, self._outside.reference]))

    def new_id(self) -> NodeId:
        """Return an id that no server has."""
        return 1 + max(self._outside.servers)

    def find(self, node: NodeId) -> ShardServer:
        """Return a machine's server."""
        servers = [group.server(node) for group in self.groups() if node in group.servers]
        return next((server for server in servers if not server.is_elsewhere), servers[0])

    @property
    def events(self) -> list[Event]:
        """The trace of both groups."""
        return sorted(
            [*super().events, *(self.child.events if self.child else ())], key=lambda one: one.at_us
        )

    # -------------------------------------------------------------------- the split

    def _follow_reference(self, _: Outcome | None) -> None:
        """Copy the reference at a fence, and check the newcomers' disks at the decision (rule D3)."""
        reference = self.reference
        shards = reference.state.shards.map
        if shards.fence is not None and shards.fence.index == reference.applied_index:
            self.note(f"entry {reference.applied_index} is a fence")
            self._at_fence = _fork(reference)
            self._aim()
        elif (child := shards.named(NAME.decode())) is not None and self._outside.reference is reference:
            self.note(f"entry {reference.applied_index} decides the split at {child.born}")
            self.is_split_under_faults = not self.healthy
            copies = [self.find(int(server.rpartition(":")[2])).copy for server in child.servers]
            if self._at_fence is None or any(one is None or _index_of(one) != child.born for one in copies):
                raise SafetyViolation(
                    "durability", "a split is decided, and a newcomer has no copy of the fence"
                )
            is_current = child.catalog == shards.itself.catalog  # unless this entry went on to change it
            if is_current and self._at_fence[0].users.data != reference.users.data:
                raise SafetyViolation("catalog", "a shard is born with other users than its parent has")
            self._outside.reference = self._at_fence[0]
            self._aim()

    def turned(self, server: Server) -> None:
        """Check a server after its turn, and note whether a voter may pass a diverged state on."""
        super().turned(server)
        if self.reference.drifted and server.replica and server.replica.configuration.is_voter(server.id):
            machine = server.replica.machine
            self._has_voter_drifted |= isinstance(machine, WatchedMachine) and machine.has_drifted

    def _aim(self) -> None:
        """Perhaps kill or pause a server within the split's next step, which random faults rarely hit."""
        if self._at_fence is not None and self._rng.random() < AIMED:
            self.scheduler.after(self._rng.randrange(self._rng.choice(AIMED_US_MAX)), self._hit)

    def _hit(self) -> None:
        rng, newcomers = self._rng, [node for node in self.servers if node not in self.configuration.voters]
        server = self.find(rng.choice(rng.choice((self.leaders or newcomers, newcomers))))
        if self._outside.healthy or not server.up or (self.healthy and not self._is_decided()):
            return
        self.nemesis.count += 1
        if rng.random() < 0.7:
            server.end(power_loss=rng.random() < 0.5)
        else:
            server.pause()
            self.scheduler.after(rng.randrange(SAFETY_US), server.resume)

    def adopt(self, server: ShardServer, state: MemoryBackend) -> None:
        """Start a machine in the child, with its copy."""
        if self._at_fence is None or self._outside.reference is self.reference:
            raise SafetyViolation("ownership", f"server {server.id} leaves, and no split is decided")
        reference, first = self._at_fence
        if decode_metadata(state.data).index != first.index:
            raise SafetyViolation(
                "ownership", f"server {server.id} does not begin at the fence {first.index}"
            )
        if decode_metadata(state.data).log_time_ms < first.log_time_ms:
            raise SafetyViolation("log time", f"server {server.id} begins before the log time of the fence")
        child = self.child = self.child or self._make_child(reference, first)
        new = child.server(server.id)
        new.state.lose()
        new.state.states[FIRST], new.state.installed = state, first.index
        new.is_elsewhere, new.wall_offset_ms = False, server.wall_offset_ms
        new.start()

    def _make_child(self, reference: Reference, first: StateMetadata) -> Group:
        configuration = decode_configuration(first.configuration)
        plan = structs.replace(self.plan, nodes=len(configuration.voters), raises=0.0, drifts=0.0)
        child = Group(self, self.new_id, self.seed, plan, self.scheduler, configuration)
        child.reference, child.database, child.clients = reference, 1, []
        reference.drifted = self._has_voter_drifted
        child.connections.share(self.connections)
        child.log_checker.applied(0, first.index, first.term, b"", first.term)
        child.healthy = child.network.healthy = self._outside.healthy
        for node in child.servers:
            child.server(node).is_elsewhere = True
        (child.nemesis.stop if child.healthy else child.nemesis.begin)()
        return child

    def _is_split(self) -> bool:
        shards, child = self.reference.state.shards.map, self.child
        if child is None:
            return shards.fence is None and not self._is_decided()
        has_left = not any(child.server(node).is_elsewhere for node in child.servers)
        return has_left and child.reference.state.shards.map.is_swept

    # ----------------------------------------------------------------------- the run

    def run(self) -> None:
        """Run with faults, let the split finish, and check that each shard serves without the other."""
        try:
            self._run_with_faults()
            self._outside.healthy = True
            for group in self.groups():
                if not group.healthy:
                    group.end_faults()
            for mover in self.movers:
                mover.stopped = True
            if not self.scheduler.run(self.scheduler.now_us + LIVENESS_US, self._is_done):
                waiting = [type(mover).__name__ for mover in self.movers if mover.waiting]
                raise LivenessViolation(f"{self.reference.state.shards.map}\nstill waiting: {waiting}")
            for group in self.groups():
                others = [other for other in self.groups() if other is not group]
                for other in others:
                    other.pause_all(True)
                group.await_service()
                for other in others:
                    other.pause_all(False)
            self.judge()
            self._judge_database()
        finally:
            for server in [server for group in self.groups() for server in group.servers.values()]:
                server.abandon_command()

    def _run_with_faults(self) -> None:
        scheduler = self.scheduler
        self.healthy = self.network.healthy = self._outside.healthy = self._rng.random() < 0.85
        self.begin()
        self._splitter.look()
        if self.healthy:
            scheduler.run(CALM_US_MAX, self._splitter.has_newcomers)
        self._splitter.plan_fence()
        for mover in self.movers:
            mover.begin()
        if self.healthy and self._rng.random() < 0.6:
            scheduler.run(2 * CALM_US_MAX, lambda: self._at_fence is not None)
        self.healthy = self.network.healthy = self._outside.healthy = False
        for server in self.servers.values():
            server.disk.failing = self.plan.failing_disk
        self.nemesis.begin()
        self._aim()
        for begin in self._beginnings:
            begin()
        if not scheduler.run(scheduler.now_us + SAFETY_US, self._is_decided):
            self.end_faults()
            # Newcomers wait in vain for a majority's checksum if the voters disagree.
            if not scheduler.run(scheduler.now_us + LIVENESS_US, self._is_decided):
                if not self.reference.drifted:
                    raise LivenessViolation(f"no split is decided: {self.reference.state.shards.map}")
                self._splitter.is_stopped = True
        scheduler.run(scheduler.now_us + AFTERMATH_US)

    def _is_decided(self) -> bool:
        return self._outside.reference is not self.reference

    def _is_done(self) -> bool:
        return not any(mover.waiting for mover in self.movers) and self._is_split()

    def _judge_database(self) -> None:
        for mover in self.movers:
            mover.finish()
        owner, now = self.references()[-1], self.scheduler.now_us / 1e6
        if self.child is not None:
            self.child.compare_digests()
            if len(owner) != owner.read(signed([b"DBSIZE"], 1)) or self.reference.databases.keys[1]:
                raise SafetyViolation("ownership", "a shard has kept keys of the other")
            finals = self.child.finals
        else:
            values = {key: owner.read(signed([b"GET", key], 1)) for key in self._keys}
            finals = [
                Operation(-1, Action.GET, key, b"", value, now, now)
                for key, value in values.items()
                if isinstance(value, bytes | None)
            ]
        history = [operation for mover in self.movers for operation in mover.history]
        check_history(history, finals, self._rewrites, self._outside.order)


def _index_of(state: MemoryBackend) -> int:
    return decode_metadata(state.data).index


def _fork(parent: Reference) -> tuple[Reference, StateMetadata] | None:
    """Return a child's reference and metadata. Both have the parent's log position, time and sessions."""
    base = parent.write_all()
    at_fence = decode_metadata(base.data)
    first = make_child(at_fence)
    if first is None:
        return None
    first = structs.replace(first, index=at_fence.index, term=at_fence.term, log_time_ms=at_fence.log_time_ms)
    child = Reference(first.members, parent.limits)
    child.restore(base.copy(), first)
    child.checksums = parent.checksums.copy()
    return child, first
