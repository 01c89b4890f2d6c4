"""A run in which database 1 moves to a new shard or is spread, while Clerks and a proxy use it.

Home is a `World`. Each child is another one on the same scheduler, with faults of its own; its reference is a
copy of its parent's at the fence. One history covers database 1 in all.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import count

from msgspec import structs

from balsadb.kv.apply.machine import Outcome
from balsadb.kv.protocol.shard_map import Shard, decode_map
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import StateMetadata, decode_metadata
from balsadb.protocol.hash_slots import key_slot
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.types import NodeId
from balsadb.shards.birth import make_child
from balsadb.sim.checkers.witness import AppliedOrder, Effect
from balsadb.sim.failures import LivenessViolation, SafetyViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.history import Action, Operation
from balsadb.sim.server import Server
from balsadb.sim.shards.census import Census
from balsadb.sim.shards.group import Group
from balsadb.sim.shards.mover import Mover
from balsadb.sim.shards.operator import Librarian, Revoker, Splitter
from balsadb.sim.shards.server import ShardServer, start_from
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
SPREAD_KEYS = 5
HOME_ID = "home of a family"
"""As long as a real id, since in hex it must fit the name of a family."""
_OTHER_WORKLOADS = "users", "types", "any_command", "clerks", "gapless", "feeds", "bulk", "proxy"


class _AllOrders(AppliedOrder):
    """The order of the writes to database 1: each parent's, and then its children's."""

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
        return iter({node: None for group in self._world.all_groups() for node in group.servers})

    def __len__(self) -> int:
        return len(list(self))


class _Outside:
    """All groups, as the clients of database 1 see them."""

    def __init__(self, world: SplitWorld) -> None:
        self.configuration, self.plan, self.healthy = world.configuration, world.plan, False
        self.scheduler, self.connections, self.note = world.scheduler, world.connections, world.note
        self.order: AppliedOrder = _AllOrders(world)
        self.servers = _Servers(world)
        self.reference = self
        self._world = world

    def read(self, argv: list[bytes]) -> Reply:
        """Run a read in the one shard that owns its key."""
        replies = [reference.read(argv) for reference in self._world.references()]
        served = [reply for reply in replies if not isinstance(reply, ErrorReply)]
        if len(served) != 1:
            raise SafetyViolation("ownership", f"{len(served)} shards serve {argv}")
        return served[0]


class SplitWorld(Group):
    """Home, and the whole run."""

    def __init__(self, seed: int, plan: FaultPlan) -> None:
        plan = structs.replace(
            plan,
            cluster_id=HOME_ID,
            proxy_only=True,
            **dict.fromkeys(_OTHER_WORKLOADS, False),
        )
        rng = random.Random(f"shards of {seed}")
        self.fence_ms = rng.choice((500, 1_000))
        self.children: dict[str, Group] = {}
        """By key, once a first server has started."""
        self.abandoned: list[Group] = []
        self._has_voter_drifted = False
        self._at_fence: dict[str, tuple[Reference, StateMetadata] | None] = {}
        """For each fence, the reference and the first metadata of the child that would be born at it."""
        self.born: dict[str, Reference] = {}
        super().__init__(self, self.new_id, seed, plan)
        self.outside = outside = _Outside(self)
        self.reference.on_applied = partial(self._follow_reference, self.reference)
        if plan.spreads:
            self._keys = tuple(b"key-%d" % number for number in rng.sample(range(1_000), SPREAD_KEYS))
        else:
            self.clients.append(
                Client(self, len(self.clients) + 1, self._fork(rng), self._keys, self._rewrites)
            )
        self.movers: list[ClerkClient | ProxyProcess | Mover] = [
            ClerkClient(outside, number, self._fork(rng), self._keys, self._rewrites) for number in (51, 52)
        ]
        """The clients of database 1."""
        self.movers.append(ProxyProcess(outside, self._fork(rng), self._keys, self._rewrites))
        gapless = GaplessClient(self, self._fork(rng), self.order)
        # A verdict may skip a write whose client only got -UNKNOWN, which would look like a gap.
        has_gapless = not (plan.raises or plan.drifts or plan.spreads)
        self.clients += [gapless] * has_gapless
        burst = gapless.burst if has_gapless else lambda: None
        self.splitter = Splitter(self, self, b"cache", self._fork(rng), burst)
        self._beginnings: list[Callable[[], None]] = []
        if plan.spreads:
            self.movers.append(Census(outside, self._fork(rng)))
            return
        if rng.random() < 0.6:
            self._beginnings.append(Revoker(self, self._fork(rng)).begin)
        if rng.random() < 0.3:
            self._beginnings.append(Librarian(self, outside, self._fork(rng)).begin)

    # ------------------------------------------------------------------- all groups

    @property
    def parent(self) -> Group:
        """This group."""
        return self

    @property
    def is_over(self) -> bool:
        """Tell whether all faults have ended."""
        return self.outside.healthy

    def groups(self) -> list[Group]:
        """Return home and the children that have started, each after its parent."""
        return [self, *self.children.values()]

    def all_groups(self) -> list[Group]:
        """Return those and the abandoned ones."""
        return [*self.groups(), *self.abandoned]

    def references(self) -> list[Reference]:
        """Return the reference of each shard."""
        return [self.reference, *self.born.values()]

    def new_id(self) -> NodeId:
        """Return an id that no server has."""
        return 1 + max(self.outside.servers)

    def find(self, node: NodeId) -> ShardServer:
        """Return a machine's server."""
        servers = [group.server(node) for group in self.all_groups() if node in group.servers]
        return next((server for server in servers if not server.is_elsewhere), servers[0])

    @property
    def events(self) -> list[Event]:
        """The trace of all groups."""
        others = [event for child in self.all_groups()[1:] for event in child.events]
        return sorted([*super().events, *others], key=lambda one: one.at_us)

    # -------------------------------------------------------------------- the split

    def _follow_reference(self, reference: Reference, _: Outcome | None) -> None:
        """Copy a parent's reference at a fence, and check the newcomers' disks at the decision (rule D3)."""
        shards = reference.state.shards.map
        if shards.fence is not None and shards.fence.index == reference.applied_index:
            self.note(f"entry {reference.applied_index} of {shards.own} is a fence")
            self._at_fence[f"{shards.fence.shard}@{shards.fence.index}"] = _fork(reference)
            self._aim()
        for child in shards.shards[1:]:
            if child.key not in self.born:
                self._decided(reference, child)

    def _decided(self, parent: Reference, child: Shard) -> None:
        self.note(f"entry {parent.applied_index} decides the split at {child.born}")
        copies = [self.find(int(server.rpartition(":")[2])).copy for server in child.servers]
        forked = self._at_fence.get(child.key)
        if forked is None or any(one is None or _index_of(one) != child.born for one in copies):
            raise SafetyViolation("durability", "a split is decided, and a newcomer has no copy of the fence")
        is_current = (
            child.catalog == parent.state.shards.map.itself.catalog
        )  # unless this entry has changed it
        if is_current and forked[0].users.data != parent.users.data:
            raise SafetyViolation("catalog", "a shard is born with other users than its parent has")
        reference = self.born[child.key] = forked[0]
        reference.on_applied = partial(self._follow_reference, reference)
        self._aim()

    def turned(self, server: Server) -> None:
        """Check a server after its turn, and note whether a voter may pass a diverged state on."""
        super().turned(server)
        if self.reference.drifted and server.replica and server.replica.configuration.is_voter(server.id):
            machine = server.replica.machine
            self._has_voter_drifted |= isinstance(machine, WatchedMachine) and machine.has_drifted

    def _aim(self) -> None:
        """Perhaps kill or pause a server within the split's next step, which random faults rarely hit."""
        if self._at_fence and self._rng.random() < AIMED:
            self.scheduler.after(self._rng.randrange(self._rng.choice(AIMED_US_MAX)), self._hit)

    def _hit(self) -> None:
        rng, parent = self._rng, self.splitter.parent
        newcomers = [node for node in parent.servers if node not in parent.configuration.voters]
        if not newcomers:
            return
        server = self.find(rng.choice(rng.choice((parent.leaders or newcomers, newcomers))))
        if self.outside.healthy or not server.up or (parent.healthy and not self.splitter.is_done()):
            return
        self.nemesis.count += 1
        if rng.random() < 0.7:
            server.end(power_loss=rng.random() < 0.5)
        else:
            server.pause()
            self.scheduler.after(rng.randrange(SAFETY_US), server.resume)

    def adopt(self, server: ShardServer, state: MemoryBackend) -> None:
        """Start a machine in its child, with its copy."""
        copied = decode_metadata(state.data)
        key = decode_map(copied.shards).own
        if key not in self.born or (forked := self._at_fence[key]) is None:
            raise SafetyViolation("ownership", f"server {server.id} leaves, and no split is decided")
        reference, first = forked
        if copied.index != first.index:
            raise SafetyViolation(
                "ownership", f"server {server.id} does not begin at the fence {first.index}"
            )
        if copied.log_time_ms < first.log_time_ms:
            raise SafetyViolation("log time", f"server {server.id} begins before the log time of the fence")
        if key not in self.children:
            self.children[key] = self.make_group(reference, first)
        new = self.children[key].server(server.id)
        new.wall_offset_ms = server.wall_offset_ms
        start_from(new, state)

    def make_group(self, reference: Reference, first: StateMetadata) -> Group:
        """Return the group of a new shard. None of its servers runs yet."""
        configuration = decode_configuration(first.configuration)
        plan = structs.replace(self.plan, nodes=len(configuration.voters), raises=0.0, drifts=0.0)
        child = Group(self, self.new_id, self.seed + len(self.children), plan, self.scheduler, configuration)
        child.reference, child.database, child.clients = reference, 1, []
        if plan.spreads:
            child._keys = (key_near(reference.state.shards.map.itself.first_slot),)
        reference.drifted = self._has_voter_drifted
        child.connections.share(self.connections)
        child.log_checker.applied(0, first.index, first.term, b"", first.term)
        child.healthy = child.network.healthy = self.outside.healthy
        for node in child.servers:
            child.server(node).is_elsewhere = True
        (child.nemesis.stop if child.healthy else child.nemesis.begin)()
        return child

    def is_settled(self) -> bool:
        """Tell whether no split is in progress, and each shard has only its own keys."""
        maps = [reference.state.shards.map for reference in self.references()]
        servers = [
            child.server(node) for child in self.children.values() for node in child.configuration.voters
        ]
        has_left = len(self.children) == len(self.born) and not any(one.is_elsewhere for one in servers)
        return has_left and all(one.fence is None and one.is_swept and not one.sweeps for one in maps)

    def spread(self, parent: Group, name: bytes) -> Splitter:
        """Begin a further spread."""
        self.splitter = Splitter(self, parent, name, self._fork(self._rng), lambda: None)
        self.splitter.plan_fence()
        self.scheduler.after(0, self.splitter.look)
        return self.splitter

    # ----------------------------------------------------------------------- the run

    def run(self, with_faults: Callable[[], None] | None = None) -> None:
        """Run with faults, let the splits finish, and check that each shard serves without the others."""
        try:
            (with_faults or self._run_with_faults)()
            self.finish()
        finally:
            for server in [server for group in self.all_groups() for server in group.servers.values()]:
                server.abandon_command()

    def finish(self) -> None:
        """End the faults and the clients, and judge the run."""
        self.outside.healthy = True
        for group in self.groups():
            if not group.healthy:
                group.end_faults()
        for mover in self.movers:
            mover.stopped = True
        if not self.scheduler.run(self.scheduler.now_us + LIVENESS_US, self._is_done):
            waiting = [type(mover).__name__ for mover in self.movers if mover.waiting]
            maps = [reference.state.shards.map for reference in self.references()]
            raise LivenessViolation("\n".join([f"still waiting: {waiting}", *map(str, maps)]))
        for group in self.groups():
            others = [other for other in self.groups() if other is not group]
            for other in others:
                other.pause_all(True)
            group.await_service()
            for other in others:
                other.pause_all(False)
        self.judge()
        self._judge_database()

    def _run_with_faults(self) -> None:
        scheduler = self.scheduler
        self.healthy = self.network.healthy = self.outside.healthy = self._rng.random() < 0.85
        self.begin()
        self.splitter.look()
        if self.healthy:
            scheduler.run(CALM_US_MAX, self.splitter.has_newcomers)
        self.splitter.plan_fence()
        for mover in self.movers:
            mover.begin()
        if self.healthy and self._rng.random() < 0.6:
            scheduler.run(2 * CALM_US_MAX, lambda: bool(self._at_fence))
        self.healthy = self.network.healthy = self.outside.healthy = False
        for server in self.servers.values():
            server.disk.failing = self.plan.failing_disk
        self.nemesis.begin()
        self._aim()
        for begin in self._beginnings:
            begin()
        self._await_decision(self.splitter)
        for number in range(2, self.plan.spreads + 1):
            scheduler.run(scheduler.now_us + AFTERMATH_US, lambda: bool(self.children))
            self._await_decision(self.spread(self._rng.choice(self.groups()), b"cache%d" % number))
        scheduler.run(scheduler.now_us + AFTERMATH_US * self.plan.length)

    def _await_decision(self, splitter: Splitter) -> None:
        scheduler, parent = self.scheduler, splitter.parent
        if not scheduler.run(scheduler.now_us + SAFETY_US, splitter.is_done):
            if not parent.healthy:
                parent.end_faults()
            # Newcomers wait in vain for a majority's checksum if the voters disagree.
            if scheduler.run(scheduler.now_us + LIVENESS_US, splitter.is_done):
                return
            # A newcomer makes a copy at every fence, also an aborted one, so incessant fences can starve it.
            splitter.is_patient = True
            if parent.reference.drifted:
                splitter.is_stopped = True
            elif not scheduler.run(scheduler.now_us + LIVENESS_US, splitter.is_done):
                raise LivenessViolation(f"no split is decided: {parent.reference.state.shards.map}")

    def _is_done(self) -> bool:
        return not any(mover.waiting for mover in self.movers) and self.is_settled()

    def _judge_database(self) -> None:
        for mover in self.movers:
            mover.finish()
        for child in self.children.values():
            child.compare_digests()
        for reference in self.references():
            _check_keys(reference)
        now = self.scheduler.now_us / 1e6
        values = {key: self.outside.read(signed([b"GET", key], 1)) for key in self._keys}
        finals = [
            Operation(-1, Action.GET, key, b"", value, now, now)
            for key, value in values.items()
            if isinstance(value, bytes | None)
        ]
        finals += [one for child in self.children.values() for one in child.finals if one.key in self._keys]
        history = [operation for mover in self.movers for operation in mover.history]
        check_history(history, finals, self._rewrites, self.outside.order)


def key_near(slot: int) -> bytes:
    """Return a key in one of the 64 slots from this one on, which stay together up to 256 shards."""
    return next(key for key in map(b"near-%d".__mod__, count()) if 0 <= key_slot(key) - slot < 64)


def _check_keys(reference: Reference) -> None:
    """Check that a shard stores only keys that it owns."""
    shards = reference.state.shards
    stored = reference.databases.keys[1]
    owned = 0 if shards.foreign & 2 else stored
    if (slots := shards.slots[1]) is not None:
        keys = reference.read(signed([b"SLOTS.READ", b"own", b"KEYS", b"*"], 1))
        assert isinstance(keys, list)
        owned = sum(isinstance(key, bytes) and slots.has(key) for key in keys)
    if stored != owned or (shards.is_child and len(reference) != stored):
        raise SafetyViolation("ownership", f"{shards.map.own} has kept keys of another shard")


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
