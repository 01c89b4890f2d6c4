"""One simulation run: a cluster with its workloads, faults and checkers.

A run has two phases. In the safety phase, the faults of the plan are injected and the checkers watch every
step. In the liveness phase, the faults stop, and the cluster must elect a leader, commit and reply within a
time limit. The final values are then read on every server and checked together with the clients' history.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from balsadb.protocol.limits import CURRENT
from balsadb.protocol.reply import Publication
from balsadb.raft.core import Core
from balsadb.raft.node import Role
from balsadb.raft.types import NO_NODE, Configuration, Index, Member, NodeId, Term
from balsadb.replica.messages import PeerMessage
from balsadb.replica.recovery.incidents import Incident
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.sim.checkers.bounds import check_bounds
from balsadb.sim.checkers.digests import EqualDigests
from balsadb.sim.checkers.leases import check_leases
from balsadb.sim.checkers.ledger import check_ledger
from balsadb.sim.checkers.linearizability import CheckResult, check
from balsadb.sim.checkers.log import LogChecker
from balsadb.sim.checkers.log_time import LogTime
from balsadb.sim.checkers.promises import check_restart
from balsadb.sim.checkers.reduction import shortest_prefix
from balsadb.sim.checkers.witness import AppliedOrder
from balsadb.sim.env.connections import Connections
from balsadb.sim.env.network import Network
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.failures import LivenessViolation, SafetyViolation
from balsadb.sim.faults import FaultPlan, draw
from balsadb.sim.history import Action, Operation
from balsadb.sim.members import MemberWatch
from balsadb.sim.nemesis import Nemesis
from balsadb.sim.repairs import Repairs
from balsadb.sim.scaling import draw_limits
from balsadb.sim.server import Server
from balsadb.sim.trace import Event, extend_hash, message_event
from balsadb.sim.watched import Reference, WatchedMachine
from balsadb.sim.workloads.any_command import AnyCommandClient
from balsadb.sim.workloads.background import keep_leases, pad
from balsadb.sim.workloads.bulk import BulkClient
from balsadb.sim.workloads.clerks import ClerkClient, DirectClient
from balsadb.sim.workloads.clients import Client
from balsadb.sim.workloads.feeds import Feeds
from balsadb.sim.workloads.gapless import GaplessClient
from balsadb.sim.workloads.long_reads import make_long_readers
from balsadb.sim.workloads.prober import Prober
from balsadb.sim.workloads.probes import make_probes
from balsadb.sim.workloads.proxy import ProxyProcess
from balsadb.sim.workloads.sessions import SessionClient
from balsadb.sim.workloads.types import TypesClient
from balsadb.sim.workloads.users import AclClient
from balsadb.sim.workloads.visitor import Visitor
from balsadb.util import crc32c

SAFETY_US = 6_000_000
"""Length of the safety phase."""
PROXY_SAFETY_US = 4_000_000
"""Replaces it if the proxy is the only workload."""
LIVENESS_US = 15_000_000
"""Time limit of the liveness phase: the cluster must answer all requests within it."""
PROBE_US = 5_000
"""Minimum interval between two liveness probes of a server."""
TYPES_CLIENTS = 3
CLERKS = ClerkClient, ClerkClient, DirectClient
DIGEST_EVERY = 16
"""State digests are compared once per this many log entries."""


class World:
    """The cluster, clients, nemesis and checkers of one run."""

    database = 0
    """The database of the liveness probes."""

    def __init__(
        self,
        seed: int,
        plan: FaultPlan | None = None,
        scheduler: Scheduler | None = None,
        configuration: Configuration | None = None,
    ) -> None:
        self.seed = seed
        rng = random.Random(seed)
        drawn = draw(rng)
        self.plan = plan or drawn
        self.scheduler = scheduler or Scheduler()
        self.network = Network(self.scheduler, self._fork(rng), self.plan, self._deliver)
        self.connections = Connections(self, random.Random(f"connections of {seed}"))
        self._events: list[Event | tuple[int, PeerMessage]] = []
        """The trace. Message arrivals are stored unformatted, because there are so many."""
        self._hash = 0
        voters = configuration.voters if configuration else tuple(range(1, self.plan.nodes + 1))
        self.configuration: Configuration = configuration or Configuration(
            voters=voters, members=tuple(Member(node, f"peer:{node}") for node in voters)
        )
        self.log_checker: LogChecker = LogChecker()
        self.order = AppliedOrder()
        self.reference = Reference(
            voters, draw_limits(random.Random(seed)) if self.plan.scaled_limits else CURRENT
        )
        self.members = MemberWatch(self.configuration)
        self._digests = EqualDigests()
        self._log_time = LogTime()
        self.servers: dict[NodeId, Server] = {}
        for node in voters:
            self.servers[node] = self._make_server(node, self._fork(rng), None)
        self._builder = random.Random(f"newcomers of {seed}")
        self.nemesis: Nemesis = Nemesis(self, self._fork(rng))
        self.healthy = False
        self._rewrites = rng.random() < 0.5
        self._keys = tuple(b"key-%d" % number for number in range(rng.randint(1, 4)))
        self.clients: list[
            Client | SessionClient | AclClient | ClerkClient | GaplessClient | ProxyProcess | Visitor
        ] = []
        self.feeds: Feeds | None = None
        if self.plan.bulk:
            self._rng = self._fork(rng)
            for number in range(1, rng.randint(1, 2) + 1):
                self.clients.append(BulkClient(self, number, self._fork(rng)))
            self._add_types_clients()
        elif self.plan.proxy_only:
            self._rng = self._fork(rng)
        else:
            self._add_clients(rng)
        if self.plan.any_command:
            rng = random.Random(f"any of {seed}")
            self.clients.append(AnyCommandClient(self, len(self.clients) + 1, rng))
        self.repairs = Repairs(self)
        if not self.plan.bulk:  # whose FLUSHALL would delete the keys that these check
            self._add_prober_and_proxy()
        self._long_readers = make_long_readers(self, seed, len(self.clients) + 1)
        self.clients += self._long_readers
        self._probes: dict[Request, NodeId] = {}
        self._probed: dict[NodeId, int] | None = None
        """When each server was last probed; None until the probes begin."""
        self.finals: list[Operation] = []
        self._answered: set[NodeId] = set()
        """The answered liveness probes: a server's id for its write and reads, the negated id for a read."""

    def _add_prober_and_proxy(self) -> None:
        plan = self.plan
        clients = self.clients
        seed = self.seed
        if plan.raises or plan.drifts:
            rng = random.Random(f"prober of {seed}")
            clients.append(Prober(self, len(clients) + 1, rng, plan.raises, plan.drifts))
        if plan.proxy:
            clients.append(ProxyProcess(self, random.Random(f"proxy of {seed}"), self._keys, self._rewrites))

    def _add_clients(self, rng: random.Random) -> None:
        clients, keys, seed = self.clients, self._keys, self.seed
        for number in range(1, rng.randint(2, 8) + 1):
            clients.append(Client(self, number, self._fork(rng), keys, self._rewrites))
        self._rng = self._fork(rng)
        for number in range(len(clients) + 1, len(clients) + rng.choice((0, 0, 1, 2, 4)) + 1):
            clients.append(SessionClient(self, number, self._fork(rng), keys, self._rewrites))
        if self.plan.users:
            clients.append(AclClient(self, len(clients) + 1, random.Random(f"guest of {seed}")))
        self._add_types_clients()
        for number, kind in enumerate(CLERKS * self.plan.clerks, len(clients) + 1):
            rng = random.Random(f"clerks of {seed} {number}")
            clients.append(kind(self, number, rng, keys, self._rewrites))
        if self.plan.feeds:
            self.feeds = feeds = Feeds(self, seed, len(clients) + 1)
            clients += feeds.clients
        # A verdict may skip a write whose client only got -UNKNOWN, which would look like a gap.
        if self.plan.gapless and not (self.plan.raises or self.plan.drifts):
            clients.append(GaplessClient(self, random.Random(f"gapless of {seed}"), self.order))

    def _add_types_clients(self) -> None:
        first = len(self.clients) + 1
        for number in range(first, first + TYPES_CLIENTS * self.plan.types):
            self.clients.append(TypesClient(self, number, random.Random(f"types of {self.seed} {number}")))

    @staticmethod
    def _fork(rng: random.Random) -> random.Random:
        """Derive a separate random generator, so that one component's draws don't affect the others'."""
        return random.Random(rng.getrandbits(64))

    def _make_server(self, node: NodeId, rng: random.Random, joins: Configuration | None) -> Server:
        return Server(self, node, rng, joins)

    def build(self, node: NodeId, joins: Configuration) -> Server:
        """Create a server that will join the cluster, whose current configuration is `joins`."""
        self.servers[node] = self._make_server(node, self._fork(self._builder), joins)
        return self.servers[node]

    def ask(self, server: Server, words: list[bytes]) -> None:
        """Ask a server for a change of members, leader or settings, and ignore the reply."""
        if server.replica is not None:
            kind = RequestKind.CHANGE if words[0] == b"RAFT" else RequestKind.WRITE
            self.members.asked += kind is RequestKind.CHANGE
            request = Request(ConnectionOrder(None), kind, [words], [], 1, sum(map(len, words)))
            server.replica.submit(request, server.monotonic_ms())
            server.wake()

    # ----------------------------------------------------------------------- run

    def begin(self) -> None:
        """Start the servers and the clients."""
        for server in self.servers.values():
            server.start()
        for client in self.clients:
            client.begin()
        if self.plan.padding_bytes:
            pad(self, self._rng)
        if self.plan.leases or self.plan.lease_clients:
            keep_leases(self, self._rng)

    def run(self) -> None:
        """Run the safety and liveness phases. Raises SafetyViolation, LivenessViolation or InvariantError."""
        self.begin()
        self.nemesis.begin()
        try:
            self.scheduler.run((PROXY_SAFETY_US if self.plan.proxy_only else SAFETY_US) * self.plan.length)
            self.settle()
            self.judge()
        finally:
            for server in self.servers.values():
                server.abandon_command()

    def settle(self) -> None:
        """Stop all faults and wait until every server answers a probe, or raise LivenessViolation."""
        self.end_faults()
        self.await_service()

    def end_faults(self) -> None:
        """Stop all faults and all clients."""
        self.healthy = self.network.healthy = True
        self.nemesis.stop()
        for server in self.servers.values():
            server.wall_offset_ms = 0
        # Reset the connections in only half of the runs. The cluster must also recover from lost messages
        # without a reset, because a full send queue drops messages silently (rule B1).
        if self._rng.random() < 0.5:
            for a in self.servers:
                for b in self.servers:
                    if a < b:
                        self.reset_connection(a, b)
        for client in self.clients:
            client.stopped = True
        if self.plan.raises or self.plan.drifts:
            self.repairs.operate()

    def await_service(self) -> None:
        """Wait until every server answers a probe, or raise LivenessViolation."""
        deadline = self.scheduler.now_us + LIVENESS_US
        self._probed = {}
        for node, server in self.servers.items():
            self._probe(server, node)
        if not self.scheduler.run(deadline, self._settled):
            raise LivenessViolation(_describe_standstill(self))

    def _probe(self, server: Server, node: NodeId) -> None:
        """Send a server a liveness probe (a write, reads of all keys) unless one is answered or pending."""
        # Don't probe while a client has a request in flight: it could change a key after the probe has read
        # the final values.
        if any(client.waiting for client in self.clients):
            return
        asked = self._probes.values()
        if server.replica is None or server.replica.outside or node in asked or -node in asked:
            return
        if self._probed is not None and not {node, -node} <= self._answered:
            self._probed[node] = self.scheduler.now_us
            write, read = make_probes(node, self._keys, self.database)
            self._probes[write] = node
            self._probes[read] = -node
            write.context = self.scheduler.now_us / 1e6
            server.replica.submit(write)
            server.replica.submit(read)
            server.wake()

    def _settled(self) -> bool:
        """Tell whether every server has answered its liveness probe and has applied the whole log."""
        configuration = self.newest_configuration()
        members = [self.servers[node] for node in configuration.everyone()]
        working = [server for server in members if server.broken is None]
        if configuration.changing and not any(server.broken for server in members):
            return False  # wait until the membership change has completed
        if not all({server.id, -server.id} <= self._answered for server in working):
            return False
        if any(server.replica is not None and server.replica.contact.cut_off for server in working):
            return False  # rule M5: a node that serves again must take back the clients with heartbeats
        indexes = {s.replica.machine.applied_index if s.replica else -1 for s in working}
        return indexes == {self.log_checker.newest} and not self.repairs.is_outvoted(configuration)

    def newest_configuration(self) -> Configuration:
        """Return the configuration of the server with the highest applied index."""
        up = [server.replica for server in self.servers.values() if server.replica is not None]
        furthest = max(up, key=lambda replica: replica.machine.applied_index, default=None)
        return furthest.configuration if furthest else self.configuration

    def judge(self) -> None:
        """Check the clients' history, together with the final values, and compare the servers' digests."""
        for client in self.clients:
            client.finish()
        history = [operation for client in self.clients for operation in client.history]
        check_history(history, self.finals, self._rewrites, self.order)
        self.compare_digests()

    def compare_digests(self) -> None:
        """Compare all servers' states with the reference."""
        for server in self.servers.values():
            self._compare_digest(server)

    # ------------------------------------------------------------------- events

    def note(
        self, what: str, *servers: NodeId, first: Index = 0, last: Index = 0, routine: bool = False
    ) -> None:
        """Add an event to the trace, with the servers and log entries that it concerns."""
        now = self.scheduler.now_us
        self._hash = extend_hash(self._hash, now, what)
        self._events.append(Event(now, what, servers, first, last, routine))

    @property
    def events(self) -> list[Event]:
        """The trace so far."""
        return [event if isinstance(event, Event) else message_event(*event) for event in self._events]

    @property
    def trace_hash(self) -> int:
        """A hash of all events, for checking that two runs were identical."""
        return self._hash

    def _deliver(self, message: PeerMessage) -> None:
        now = self.scheduler.now_us
        what = f"{now} {message.source}->{message.target} {type(message).__name__} {message.term}"
        self._hash = crc32c.value(what.encode(), self._hash)
        self._events.append((now, message))
        self.members.delivered(message)
        self.servers[message.target].receive(message)

    def reset_connection(self, a: NodeId, b: NodeId) -> None:
        """Break the connections between two servers and make new ones."""
        self.connections.reset(a, b)
        for here, there in ((a, b), (b, a)):
            self.servers[here].lost(there)
            self.scheduler.after(5_000, self.servers[here].connected, there)

    def started(self, server: Server) -> None:
        """Check a server that has just started against its durable state, and connect it to its peers."""
        assert server.replica is not None
        self.note(f"server {server.id} starts", server.id)
        check_restart(server.replica.node, server.durable)
        if self.feeds is not None:
            self.feeds.started(server)
        for other in self.servers.values():
            if other is not server:
                self.scheduler.after(5_000, other.connected, server.id)
                self.scheduler.after(5_000, server.connected, other.id)

    def ended(self, server: Server, *, was_up: bool) -> None:
        """Handle the end of a process: schedule its restart, and notify its clients and peers."""
        self.note(f"server {server.id} ends", server.id)
        if server.broken is not None:
            self.note(f"server {server.id} is broken: {server.broken}", server.id)
            if not server.damaged:
                what = f"server {server.id} refuses a sound disk: {server.broken}"
                raise SafetyViolation("recovery", what, servers=(server.id,))
        self.nemesis.ended(server)
        if not was_up:
            return
        self.network.forget(server.id)
        for client in self.clients:
            client.disconnected(server.id)
        for request in [r for r, node in self._probes.items() if abs(node) == server.id]:
            del self._probes[request]
        for other in self.servers.values():
            if other is not server:
                self.scheduler.after(1_000, other.lost, server.id)

    def turned(self, server: Server) -> None:
        """Run the checkers on a server after a turn."""
        assert server.replica is not None
        node = server.replica.node
        self.members.look(server.replica)
        if not (self.plan.clock_drift or self.plan.stops_clocks):
            self._log_time.look(server.replica, self.scheduler.now_ms, self._cores)
        if self.plan.small_caches:  # only runs with small caches can reach the memory limits
            check_bounds(node)
        if self.log_checker.stepped(node):
            self.note(f"server {node.id} leads term {node.term}", node.id)
        if (self.plan.leases or self.plan.lease_clients) and node.role is Role.LEADER:
            clocks = [(core, self.servers[core.id].monotonic_ms()) for core in self._cores()]
            check_leases(self.log_checker.newest_term, clocks)
        if self._probed is not None and self.scheduler.now_us >= self._probed.get(server.id, 0) + PROBE_US:
            self._probe(server, server.id)

    def _cores(self) -> list[Core]:
        return [server.replica.node.core for server in self.servers.values() if server.replica is not None]

    def applied(self, node: NodeId, index: Index, term: Term, payload: bytes) -> None:
        """Check an entry that a server is about to apply."""
        self.note(f"server {node} applies {index} of term {term}", node, first=index, last=index)
        replica = self.servers[node].replica
        assert replica is not None
        self.log_checker.applied(node, index, term, payload, replica.node.term)
        if index > self.reference.applied_index:
            for reader in self._long_readers:
                reader.note_state()
        if index % DIGEST_EVERY == 1:
            self._compare_digest(self.servers[node])

    def _compare_digest(self, server: Server) -> None:
        if server.replica is not None:
            machine = server.replica.machine
            assert isinstance(machine, WatchedMachine)
            if machine.has_drifted or server.replica.is_broken or server.replica.is_busy:
                return
            if server.joins is not None and not machine.configuration:
                # A joining server's state is not comparable until it has applied the log's first
                # configuration.
                return
            if self.reference.applied_index == machine.applied_index:
                self._digests.observed(NO_NODE, machine.applied_index, self.reference.digest())
            self._digests.observed(server.id, machine.applied_index, machine.digest())

    def published(self, server: Server, messages: Sequence[Publication]) -> None:
        """Deliver published messages to a server's subscribers."""
        self._acknowledged(server)
        if self.feeds is not None:
            self.feeds.listeners.published(server, messages)

    def missed(self, server: Server) -> None:
        """Tell a server's subscribers that the server has missed Pub/Sub messages."""
        if self.feeds is not None:
            self.feeds.listeners.missed(server)

    def logged(self, server: Server, incidents: Sequence[Incident]) -> None:
        """Check the incidents that a server logs: failed entries and diverged states."""
        self.repairs.seen(server, incidents)

    def _acknowledged(self, server: Server) -> None:
        """Check that everything a client can learn from this server's state is durable on a quorum."""
        assert server.replica is not None
        self.log_checker.acknowledged(server.replica.gate.reached)

    def finished(self, server: Server, request: Request) -> None:
        """Deliver a reply to its client, or record it if it answers a liveness probe."""
        client = request.order.owner
        refused = [getattr(reply, "text", None) for reply in request.replies or []]
        self.note(f"server {server.id} answers {refused}", server.id, routine=True)
        if request.kind is RequestKind.WRITE and not any(refused):
            self._acknowledged(server)
        if client is not None:
            client.answered(request)
            return
        node = self._probes.pop(request, None)
        if node is not None and not any(text for text in refused if text != b"OK"):
            self._answered.add(node)
            if node < 0:
                return
            assert request.replies is not None
            for key, reply in zip(self._keys, request.replies[1:], strict=True):
                if not isinstance(reply, bytes | None):
                    raise SafetyViolation("answers", f"get {key!r} was answered {reply!r}")
                now = self.scheduler.now_us / 1e6
                self.finals.append(Operation(-node, Action.GET, key, b"", reply, request.context, now))

    @property
    def leaders(self) -> list[NodeId]:
        """The servers that consider themselves the leader."""
        return [s.id for s in self.servers.values() if s.replica and s.replica.node.role is Role.LEADER]


def check_history(
    history: list[Operation], finals: list[Operation], rewrites: bool, order: AppliedOrder
) -> None:
    """Check that the operations and the final reads are linearizable, and each append is there once."""
    final: dict[bytes, bytes | None] = {}
    for operation in finals:
        assert not isinstance(operation.result, int)
        final[operation.key] = operation.result
    check_ledger(history + finals, final, rewrites)
    finding = check(history + finals, order=order.effects())
    if finding.outcome is not CheckResult.LINEARIZABLE:
        what = f"{finding.outcome.value}: key {finding.key!r}"
        wrong = tuple(shortest_prefix(finding.operations))
        raise SafetyViolation("linearizability", what, history=wrong)


def _describe_standstill(world: World) -> str:
    lines = [f"not everything was answered {LIVENESS_US // 1_000_000} s after the faults ended"]
    if waiting := [type(client).__name__ for client in world.clients if client.waiting]:
        lines.append(f"  still waiting: {', '.join(waiting)}")
    for server in world.servers.values():
        node = server.replica.node if server.replica else None
        lines.append(
            f"  server {server.id}: down"
            if node is None
            else f"  server {server.id}: {node.role.value} term {node.term} leader {node.leader} "
            f"last {node.last_index} commit {node.commit_index} applied {node.applied_index}"
        )
    return "\n".join(lines)
