"""One simulated machine: a persistent disk, and a server process that may be running on it.

The process is production code (`replica`, `raft`, `kv`, the WAL, the driver and the checkpoint writer) on the
event loop of `env.loop`. This module starts, kills and pauses it, and reports its behaviour to the checkers.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol, cast

from msgspec import structs

from balsadb.errors import DataError, EntriesLost, LocalFault
from balsadb.kv.state.cluster_settings import READ_LEASES
from balsadb.kv.store.metadata import StateMetadata
from balsadb.protocol.reply import Publication
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import decode_entry
from balsadb.raft.invariants import Observation, check_step
from balsadb.raft.node import Node, Options
from balsadb.raft.options import LEASE_MS, Recovered
from balsadb.raft.types import Configuration, Entry, HardState, Index, NodeId
from balsadb.replica.limits import ReplicaOptions, staggered
from balsadb.replica.messages import PeerMessage
from balsadb.replica.recovery.incidents import Incident
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import Request
from balsadb.server.peers.snapshots import SnapshotReceiver, SnapshotSender, TransferChannel
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.server.runtime.disk import Log
from balsadb.server.runtime.driver import Driver
from balsadb.sim.bugs import Bugs
from balsadb.sim.checkers.log import LogChecker
from balsadb.sim.checkers.sleep import watch_waits
from balsadb.sim.checkers.wakeups import check_nothing_is_left
from balsadb.sim.checkers.witness import AppliedOrder
from balsadb.sim.env.cache_loans import draw_loan
from balsadb.sim.env.client_port import ClientPort
from balsadb.sim.env.clock import MachineClock
from balsadb.sim.env.connections import Connections, Host, SnapshotPort
from balsadb.sim.env.disk import Disk, Interrupted
from balsadb.sim.env.log_disk import SimulatedLogDisk
from balsadb.sim.env.loop import ProcessLoop
from balsadb.sim.env.network import Network
from balsadb.sim.env.scheduler import Scheduler
from balsadb.sim.env.slow_commands import SlowCommands
from balsadb.sim.env.slow_reads import SlowReads
from balsadb.sim.env.snapshots import Received, SimulatedIncoming, SimulatedOutgoing
from balsadb.sim.env.state import SimulatedState, SimulatedStore
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.faults import FaultPlan
from balsadb.sim.scaling import collected, scale_options
from balsadb.sim.watched import Reference, WatchedMachine
from balsadb.sim.workloads.long_reads import LongReadClient
from balsadb.storage.directory.datadir import DataDirectory
from balsadb.storage.directory.opening import open_log
from balsadb.storage.state.rocksdb import StateDirectory, StateStore
from balsadb.storage.state.transfer import Outgoing
from balsadb.storage.wal.log import Wal, WalOptions, WalWrite
from balsadb.util import crc32c

FILE_OPERATIONS_MAX = 12
"""A process that is killed during recovery or a write dies within this many file operations."""
FETCH_BYTES_MAX = 4_000
SLOW_SYNC_US_MAX = 2_000_000
PREEMPTED = 0.02
"""Probability that the process is preempted when it reads the clock to measure a duration."""
PREEMPTED_S_MAX = 0.002
START_MS = 1_600_000_000_000
"""Wall clock at the start of a run."""

OPTIONS = Options()
SMALL = Options(
    append_bytes_max=1,
    inflight_messages_max=4,
    inflight_bytes_max=2_000,
    uncommitted_bytes_max=20_000,
    cache_bytes_max=600,
    reads_max=3,
)
"""Raft options with tiny caches and in-flight limits, so that every limit is hit constantly."""


class Cluster(Protocol):
    """What a server needs from a `sim.world.World`, and the callbacks through which it reports."""

    seed: int
    plan: FaultPlan
    healthy: bool
    configuration: Configuration
    servers: dict[NodeId, Server]
    scheduler: Scheduler
    network: Network
    connections: Connections
    log_checker: LogChecker
    order: AppliedOrder
    reference: Reference

    def note(self, what: str, *servers: NodeId, first: Index = 0, last: Index = 0) -> None: ...

    def started(self, server: Server) -> None: ...

    def turned(self, server: Server) -> None: ...

    def applied(self, node: NodeId, index: Index, term: int, payload: bytes) -> None: ...

    def finished(self, server: Server, request: Request) -> None: ...

    def published(self, server: Server, messages: Sequence[Publication]) -> None: ...

    def missed(self, server: Server) -> None: ...

    def logged(self, server: Server, incidents: Sequence[Incident]) -> None: ...

    def ended(self, server: Server, *, was_up: bool) -> None: ...


def _draw_batching(plan: FaultPlan, rng: random.Random) -> ReplicaOptions:
    """Return options for the way that requests are batched and confirmed."""
    options = ReplicaOptions(payload_commands_max=3) if plan.small_caches else ReplicaOptions()
    if plan.leases:
        options = structs.replace(options, cluster_settings=((READ_LEASES, b"yes"),))
    enough = rng.choice((1, 1, 4, 64))
    options = structs.replace(options, collect_commands_min=enough if plan.collecting else 1)
    # In some runs, delay reads to batch them even if only a few reads are pending.
    if plan.collecting and enough == 4:
        options = structs.replace(options, collect_reads_min=1, answer_ms_max=40)
    return options


def _slow_down(world: Cluster, replica: Replica, loop: ProcessLoop, rng: random.Random) -> None:
    """Make commands and reads take long, as the plan says, until the world is healthy."""
    plan = world.plan
    if plan.long_reads:
        SlowReads(replica, rng, lambda: 0.0 if world.healthy else world.plan.long_reads)
    if plan.slow_commands or plan.long_reads:
        SlowCommands(
            replica, loop, rng, lambda: 0.0 if world.healthy else world.plan.slow_commands, plan.slice_ends
        )
    else:
        replica.machine.meter.on_interval = None


class _Clients:
    """Passes a server's output for its clients to the world; see `server.runtime.driver.Clients`."""

    def __init__(self, world: Cluster, server: Server, turned: Callable[[], None]) -> None:
        self._world = world
        self._server = server
        self._turned = turned

    def drop_subscribers(self) -> None:
        self._world.missed(self._server)

    def publish(self, messages: Sequence[Publication]) -> None:
        self._world.published(self._server, messages)

    def finished(self, requests: list[Request]) -> None:
        for request in requests:
            if request.progress is not None and not isinstance(request.order.owner, LongReadClient):
                request.replies = [collected(reply) for reply in request.replies or []]
            self._world.finished(self._server, request)

    def flush(self) -> None:
        self._turned()


class Server:
    """A machine of the simulated cluster."""

    def __init__(
        self, world: Cluster, node_id: NodeId, rng: random.Random, joins: Configuration | None = None
    ) -> None:
        """`joins` is the cluster's configuration when this server was added; None for an initial member."""
        self.id = node_id
        self.joins = joins
        self._admitted = joins is None
        """Whether the server may vote. A joining server votes once its store id is in the log (rule W5)."""
        self.replica: Replica | None = None
        """The running replica; None while the process is down."""
        self.paused = False
        self._clock = MachineClock(world.scheduler, world.plan, world.seed, node_id)
        self.wall_offset_ms = 0
        """The error of this machine's wall clock."""
        self.durable = HardState()
        """The latest hard state (term, vote, commit index) that this server has synced."""
        self.starts = 0
        self.broken: str | None = None
        """The corruption error that keeps this server from restarting; None if there is none."""
        self.damaged = False
        """Whether a bit was flipped on this server's disk. Without that, refusing to start is a bug."""
        self.bugs = Bugs(node_id, rng, world.plan.shards and world.plan.raises > 0)
        self.flags: dict[str, int] = {}
        """Replica options that the simulated operator passes at the next start."""
        self._world = world
        self._rng = rng
        self.disk = Disk(random.Random(rng.getrandbits(64)))
        self._segment_bytes = rng.choice((2_048, 8_192, 65_536))
        if world.plan.log_bytes_max:
            self._segment_bytes = world.plan.log_bytes_max // 4
        self.states_sent = 0
        """The number of snapshot transfers that this server has started."""
        self.installs = 0
        """The number of snapshots that this server has installed."""
        self.state = SimulatedState(
            self.disk,
            random.Random(rng.getrandbits(64)),
            partial(world.log_checker.covered, node_id),
            self._replaced,
        )
        self._store: SimulatedStore | None = None
        """The state store that the process was last seen using."""
        self._received = Received()
        self._tail_bytes = 0
        """Bytes of the log that are kept for slow followers."""
        self._wal: Wal | None = None
        self._loop = self._new_loop()
        self._log_disk: SimulatedLogDisk | None = None
        self._driver: Driver | None = None
        self._checkpoints: CheckpointWriter | None = None
        self._receiver: SnapshotReceiver | None = None
        self._preempted_s = 0.0
        """Total time for which the process was preempted. `Server.seconds` adds it to the clock."""
        self._buffered: list[PeerMessage] = []
        """Messages that arrived while the process was paused."""
        self._observation: Observation | None = None

    # ---------------------------------------------------------------- lifecycle

    @property
    def up(self) -> bool:
        """Tell whether a process runs and is not paused."""
        return self.replica is not None and not self.paused

    def start(self) -> None:
        """Start a process from the data on disk. Recovery may fail, or the process may be killed
        during it.
        """
        assert self.replica is None
        if self.broken is not None:
            return
        world, disk = self._world, self.disk
        self.starts += 1
        self.paused = False
        self._buffered.clear()
        disk.failing = 0.0 if world.healthy else world.plan.failing_disk
        if not world.healthy and self._rng.random() < world.plan.interrupted_starts:
            disk.interrupt_after(self._rng.randrange(FILE_OPERATIONS_MAX))
        try:
            directory, recovered = self._open()
        except DataError as error:
            self.broken = str(error)
            self.end(power_loss=False)
            return
        except LocalFault, Interrupted:
            self.end(power_loss=self._rng.random() < 0.5)
            return
        disk.interrupt_after(None)
        self._begin(directory.meta.boot, recovered)

    def _open(self) -> tuple[DataDirectory, Recovered]:
        world, rng = self._world, self._rng
        directory = DataDirectory.open(
            "data", self.disk, self.id, "the cluster", new_store_id=lambda: b"store of %7d" % self.id
        )
        options = WalOptions(
            segment_bytes=self._segment_bytes, tail_bytes_max=rng.choice((1, 1_000, 100_000))
        )
        state = self.state.metadata
        wal, recovered = open_log(
            self.disk, directory.wal_path, directory.meta.store_id, options, state, self.state.installed
        )
        self._wal = wal
        if state is not None:
            world.log_checker.covered(self.id, state.index)
        entries: list[Entry] = []
        while recovered.first_index + len(entries) <= recovered.last_index:
            entries += wal.read(recovered.first_index + len(entries), recovered.last_index, FETCH_BYTES_MAX)
        world.log_checker.recovered(self.id, [_identity(entry) for entry in entries])
        return directory, recovered

    def _begin(self, boot: int, recovered: Recovered) -> None:
        world = self._world
        initial = self._initial()
        known = self.joins or initial
        ever = {*known.everyone(), *known.removed}
        state = self.state.metadata
        if state is not None and state.configuration:
            initial = decode_configuration(state.configuration)
        node = Node(
            self.id,
            initial,
            recovered,
            structs.replace(
                SMALL if world.plan.small_caches else OPTIONS,
                election_ticks=world.plan.election_ticks,
                heartbeat_ticks=max(1, world.plan.election_ticks // 10),
                lease_ms=LEASE_MS,
            ),
            random.Random(self._rng.getrandbits(64)),
            self.wall_ms(),
            applied=0 if state is None else state.index,
            boot=boot,
        )
        cache_bytes = self._rng.choice((0, 1_000, 1_000_000))
        self._store = self.state.open()
        machine = WatchedMachine(
            tuple(sorted(ever)),
            self._store,
            state,
            cache_bytes,
            self._applied,
            world.order,
            world.reference,
            self.bugs,
        )
        machine.scale_limits(world.reference.limits)
        options = self._draw_options()
        if world.plan.scaled_limits:
            options = scale_options(options, self._rng, world.plan.bulk)
        self.replica = Replica(
            node,
            machine,
            boot,
            structs.replace(options, **self.flags),
            store_id=b"store-%d" % self.id,
            fresh_cluster_id=world.plan.cluster_id.encode(),
            log_bytes=self._unreleased_bytes(),
        )
        for other in world.servers:
            self.meet(other)
        node.eligible = self._admitted
        self._observation = Observation(node)
        world.started(self)
        self._run(self.replica)

    def _run(self, replica: Replica) -> None:
        """Wire up and start the driver, checkpoint writer and snapshot transfer, as a production
        node does.
        """
        assert self._wal is not None
        assert self._store is not None
        self._loop = self._new_loop()
        loop = self._loop.for_asyncio
        driver = self._driver = Driver(replica, self._wal, self, loop, self._make_log_disk)
        replica.store.disk = driver.state.pace
        driver.ticker.on_tick = draw_loan(replica.store, self._rng)
        _slow_down(self._world, replica, self._loop, self._rng)
        # SimulatedStore has all methods of StateStore that the checkpoint writer uses.
        store = cast(StateStore, self._store)
        checkpoints = self._checkpoints = CheckpointWriter(
            replica, self._wal, store, self._tail_bytes, loop, driver.wake, self.seconds
        )
        self._receiver = SnapshotReceiver(
            driver,
            checkpoints,
            cast(StateDirectory, self.state),
            partial(SimulatedIncoming, self.state, self._received),
        )
        sender = SnapshotSender(driver, checkpoints, self._world.servers, self._call, self._copy_state, loop)
        driver.peers = self
        driver.on_configuration = self._configuration_changed
        driver.attach(checkpoints)
        driver.on_snapshot = sender.send
        driver.clients = _Clients(self._world, self, self._look)
        driver.on_incidents = partial(self._world.logged, self)
        watch_waits(driver, self, self._loop, self._world.plan.clock_drift)
        driver.start()

    def _new_loop(self) -> ProcessLoop:
        return ProcessLoop(self._world.scheduler, self._rng, self._stopped)

    def _make_log_disk(
        self, wal: Log, loop: asyncio.AbstractEventLoop, done: Callable[[WalWrite], None]
    ) -> SimulatedLogDisk:
        # The lambda looks up `sync_us` at each write, because a test may replace that method.
        self._log_disk = SimulatedLogDisk(
            wal, self._loop, lambda write: self.sync_us(write), partial(self._synced, done)
        )
        return self._log_disk

    def _initial(self) -> Configuration:
        """Return the configuration that precedes the first one in the log, as far as this server knows.

        A joining server uses the configuration at the time it joined, without itself, as a production node
        does.
        """
        if self.joins is None:
            return self._world.configuration
        voters = tuple(node for node in self.joins.voters if node != self.id)
        return structs.replace(
            self.joins, voters=voters, outgoing=(), learners=(), promote=(), retire=(), standbys=()
        )

    def meet(self, other: NodeId) -> None:
        """Record a peer's feature level and identity, as its hello message would announce them."""
        if self.replica is not None:
            self.replica.levels[other] = self._world.plan.level
            self.replica.identities[other] = (b"store-%d" % other, f"client:{other}")

    def _draw_options(self) -> ReplicaOptions:
        plan, rng = self._world.plan, self._rng
        options = _draw_batching(plan, rng)
        self._tail_bytes = rng.choice((0, 500, 5_000))
        if plan.log_bytes_max:
            self._tail_bytes = plan.log_bytes_max // 2
            return staggered(structs.replace(options, release_bytes=plan.log_bytes_max // 2), self.id)
        if not plan.small_checkpoints:
            return options
        return structs.replace(
            options,
            checkpoint_keys_max=rng.choice((1, 3, 100)),
            checkpoint_bytes_max=rng.choice((100, 2_000)),
            checkpoints_max=rng.choice((1, 4)),
            release_bytes=rng.choice((500, 2_000, 20_000)),
        )

    def _unreleased_bytes(self) -> int:
        """Return the WAL's size minus the tail kept for slow followers; 0 if this run has no WAL limit."""
        assert self._wal is not None
        return max(0, self._wal.bytes - self._tail_bytes) if self._world.plan.log_bytes_max else 0

    def end(self, *, power_loss: bool) -> None:
        """Kill the process. With `power_loss`, unsynced writes may be lost as well."""
        self.paused = False
        self._clock.pause(False)
        self.abandon_command()
        was_up, self.replica = self.replica is not None, None
        self._world.connections.ended(self._loop, silently=power_loss)
        self._interrupt(self._loop.kill())
        self._wal = self._driver = self._checkpoints = self._log_disk = self._receiver = None
        self.disk.process_ended()
        self.state.process_ended()
        if power_loss:
            self._world.note(f"server {self.id} loses power", self.id)
            self.disk.power_loss()
            self.state.power_loss()
            self._received.power_loss(self._rng)
        self._world.ended(self, was_up=was_up)

    def abandon_command(self) -> None:
        """Unwind the suspended command, if there is one, because the process or the run has ended."""
        if self.replica is not None:
            self.replica.slices.abandon()

    def _interrupt(self, jobs: list[Callable[[], object]]) -> None:
        """Run the unfinished thread jobs of a killed process, and stop each at a random file operation."""
        self._rng.shuffle(jobs)
        for job in jobs:
            self.disk.interrupt_after(self._rng.randrange(FILE_OPERATIONS_MAX))
            with contextlib.suppress(LocalFault, Interrupted):
                job()
        if self._log_disk is not None and (in_flight := self._log_disk.in_flight) is not None:
            self._world.log_checker.in_doubt(self.id, in_flight.first_index)

    def _stopped(self, cause: BaseException | None) -> None:
        """Handle a process that has exited with a `LocalFault`, or was killed during a file operation."""
        if cause is not None and (isinstance(cause, EntriesLost) or not isinstance(cause, LocalFault)):
            # An exception other than `LocalFault` is a bug. So is `EntriesLost`, because the simulated disk
            # never loses synced entries.
            raise cause
        if isinstance(cause, DataError) and not self.damaged:
            self.broken = str(cause)
        self.end(power_loss=cause is None and self._rng.random() < 0.5)

    def pause(self) -> None:
        """Pause the process, like SIGSTOP."""
        self.paused = True
        self._clock.pause(True)
        self._loop.pause()

    def resume(self) -> None:
        """Resume a paused process, and deliver the messages that arrived meanwhile."""
        if not self.paused:
            return
        self.paused = False
        self._clock.pause(False)
        buffered, self._buffered = self._buffered, []
        self._loop.resume([partial(self._step, message) for message in buffered])

    # -------------------------------------------------------------------- input

    def wall_ms(self) -> int:
        """Return what this machine's wall clock shows."""
        return START_MS + self.monotonic_ms() + self.wall_offset_ms

    def monotonic_ms(self) -> int:
        """Return the time of this machine's monotonic clock."""
        return self._clock.now_ms()

    def seconds(self) -> float:
        """Return the clock for measuring durations. It sometimes jumps ahead to simulate preemption."""
        if self._rng.random() < PREEMPTED:
            self._preempted_s += self._rng.random() * PREEMPTED_S_MAX
        return self._world.scheduler.now_us / 1e6 + self._preempted_s + self.state.waits.seconds

    def receive(self, message: PeerMessage) -> None:
        """Take a message from the network."""
        if self.paused:
            self._buffered.append(message)
        elif self._driver is not None:
            self._loop.enter(self._step, message)

    def _step(self, message: PeerMessage) -> None:
        assert self._driver is not None
        check_nothing_is_left(self._driver)
        with self._world.log_checker.watching_commit(self._driver.replica.node):
            self._driver.receive([message])

    def wake(self) -> None:
        """Run a turn soon."""
        if self._driver is not None:
            self._driver.wake()

    def lost(self, peer: NodeId) -> None:
        """Note that the connection from `peer` closed."""
        if self.replica is not None:
            self.replica.peer_lost(peer)
            self.wake()

    def connected(self, peer: NodeId) -> None:
        """Note that `peer` can be reached again."""
        if self.replica is not None:
            self.meet(peer)
            self.replica.peer_up(peer)
            self.wake()

    # -------------------------------------------------------------------- output

    def send(self, target: NodeId, messages: list[PeerMessage]) -> None:
        """Give messages to the network."""
        for message in messages:
            self._world.network.send(message)

    def _configuration_changed(self) -> None:
        assert self.replica is not None
        member = self.replica.node.configuration.member(self.id)
        if not self._admitted and member is not None and member.store_id:
            self._admitted = self.replica.node.eligible = True

    def _look(self) -> None:
        """Run the checkers on the process after a turn."""
        if self.replica is None:
            return
        assert self._observation is not None
        assert self._checkpoints is not None
        if self._checkpoints.store is not cast(StateStore, self._store):
            self._installed(cast(SimulatedStore, self._checkpoints.store))
        self._observation = check_step(self._observation, self.replica.node)
        self._world.turned(self)

    def sync_us(self, write: WalWrite) -> int:
        """Return a random duration for a write and its sync, and possibly schedule a crash during it."""
        world, plan = self._world, self._world.plan
        slow = not world.healthy and self._rng.random() < plan.slow_sync
        sync_us = (
            self._rng.randrange(SLOW_SYNC_US_MAX)
            if slow
            else self._rng.randint(plan.sync_us_min, plan.sync_us_max)
        )
        risk = 0.0 if world.healthy else plan.crashes_in_writes
        if write.hard_state.term != self.durable.term:
            risk *= 100
        if risk and self._rng.random() < risk:
            self._after(self._rng.randrange(sync_us), self._crash_in_write)
        return sync_us

    def _crash_in_write(self) -> None:
        if not self._world.healthy:
            self.end(power_loss=self._rng.random() < 0.5)

    def _synced(self, done: Callable[[WalWrite], None], write: WalWrite) -> None:
        """Report a completed log write to the checkers and the trace, and then to the driver."""
        world, entries, state = self._world, _entries(write), write.hard_state
        world.log_checker.synced(self.id, entries)
        first, last, term = (entries[0][0], *entries[-1][:2]) if entries else (0, 0, 0)
        what = f"server {self.id} has synced"
        if entries:
            what += f" entries {first}..{last} up to term {term}"
        if state != self.durable:
            what += f" term {state.term} vote {state.vote} commit {state.commit}"
        self.durable = state
        world.note(what, self.id, first=first, last=last)
        assert self.replica is not None
        with world.log_checker.watching_commit(self.replica.node):
            done(write)

    # ---------------------------------------------------------------- snapshots

    def _copy_state(self, store: StateStore, index: Index) -> Outgoing:
        self.disk.step("create", "outgoing", grows=True)
        return SimulatedOutgoing(cast(SimulatedStore, store), self._rng)

    def _call(self, node: NodeId) -> contextlib.AbstractAsyncContextManager[TransferChannel]:
        self.states_sent += 1
        self._world.note(f"{self.id}->{node} state", self.id, node)
        return self._world.connections.call(self.id, node, self._world.servers[node].accept)

    def accept(self) -> tuple[Host, asyncio.Protocol] | None:
        """Accept a snapshot connection: return this server's loop and a protocol, or None if it is down."""
        return (
            None if self._receiver is None else (self._loop, SnapshotPort(self._receiver, self._acknowledges))
        )

    def accept_client(self) -> tuple[Host, asyncio.Protocol] | None:
        """Accept a Clerk's connection: return this server's loop and a protocol, or None if not serving."""
        if self.replica is None or self.replica.outside:
            return None
        return self._loop, ClientPort(self, self._loop)

    def _acknowledges(self, index: Index) -> None:
        """Check that this server has the snapshot that it acknowledges, since the sender relies on that."""
        assert self.replica is not None
        state = self.state.metadata
        if index > max(self.replica.machine.applied_index, state.index if state else 0):
            what = f"server {self.id} acknowledges the state of {index}, which it has not got"
            raise SafetyViolation("durability", what, servers=(self.id,))

    def _replaced(self, state: StateMetadata) -> None:
        """Tell the checkers that a received snapshot has durably replaced this server's state."""
        assert self._driver is not None
        self._world.log_checker.covered(self.id, state.index)
        if self._driver.replica.node.log.term_at(state.index) != state.term:
            self._world.log_checker.replaced(self.id, state.index)

    def _installed(self, store: SimulatedStore) -> None:
        """Record that the process has switched to an installed snapshot."""
        assert self.replica is not None
        self._store = store
        self._world.note(f"server {self.id} has installed a state", self.id)
        self.installs += 1
        self._observation = Observation(self.replica.node)

    def _after(self, delay_us: int, callback: Callable[..., None], *arguments: object) -> None:
        """Schedule a callback in this process. It is dropped if the process dies, and delayed by a pause."""
        self._loop.call_later(delay_us / 1e6, callback, *arguments)

    def _applied(self, index: int, term: int, payload: bytes) -> None:
        self._world.applied(self.id, index, term, payload)


def _entries(write: WalWrite) -> list[tuple[int, int, int]]:
    """Return index, term and checksum of the entries of a write."""
    found, at = [], 0
    for length in write.entry_lengths:
        found.append(_identity(decode_entry(write.buffers[1][at : at + length])))
        at += length
    return found


def _identity(entry: Entry) -> tuple[int, int, int]:
    return entry.index, entry.term, crc32c.value(entry.encoded)
