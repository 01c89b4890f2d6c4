"""One server without I/O: requests, messages and ticks in, effects out."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.state.observations import Stopwatch
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.store.checkpoint import Backend, Checkpoint
from balsadb.kv.store.metadata import StateMetadata
from balsadb.kv.store.records import Record
from balsadb.raft.node import Node, Role
from balsadb.raft.ready import Fetch
from balsadb.raft.types import NO_NODE, Configuration, Entry, Index, NodeId
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.applying.executor import Executor
from balsadb.replica.applying.phase import MachineStatus
from balsadb.replica.applying.prefetch import Prefetch, Prefetcher
from balsadb.replica.applying.responder import Responder
from balsadb.replica.applying.turn import Turn
from balsadb.replica.batching.applying import ApplyBatching
from balsadb.replica.blocking.waiting_clients import WaitingClients
from balsadb.replica.cluster.contact import Contact
from balsadb.replica.cluster.disk import DiskPace, leave_slow_disk
from balsadb.replica.cluster.membership import Membership
from balsadb.replica.effects import Effects
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.messages import ApplyReport, KeyUses, PeerMessage, SubscriberReport
from balsadb.replica.pipeline import Pipeline
from balsadb.replica.raft_output import RaftOutput
from balsadb.replica.reads.long_reads import LongReads
from balsadb.replica.reads.quick_reads import QuickReads
from balsadb.replica.reads.read_job import ReadContext
from balsadb.replica.reads.runner import ReadRunner
from balsadb.replica.recovery.checksums import Checksums
from balsadb.replica.recovery.gate import ApplyGate
from balsadb.replica.recovery.repair import Repair
from balsadb.replica.recovery.reports import Reports
from balsadb.replica.requests.deadlines import Deadlines
from balsadb.replica.requests.intake import Intake
from balsadb.replica.requests.interface import Ending
from balsadb.replica.requests.queues import Queues
from balsadb.replica.requests.refusals import (
    CUT_OFF,
    CUT_OFF_OPEN,
    UNKNOWN,
)
from balsadb.replica.requests.request import Request
from balsadb.replica.rest import Rest
from balsadb.replica.space.eviction import Evictor
from balsadb.replica.space.room import Room
from balsadb.replica.view import ReplicaView
from balsadb.replica.writes.catch_up import CatchUp
from balsadb.replica.writes.own_entries import OwnEntries
from balsadb.replica.writes.pacer import Pacer


class Replica:
    """One server: a Raft node, a state machine, and the requests that wait for either."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        boot: int,
        options: ReplicaOptions,
        *,
        store_id: bytes,
        client_address: str = "",
        fresh_cluster_id: bytes = b"",
        log_bytes: int = 0,
    ) -> None:
        """Build a replica from a Raft node and a state machine.

        `boot` counts the process starts on this data directory, and was incremented and synced beforehand
        (rule P2). `store_id` and `client_address` are this node's identity. `fresh_cluster_id` is 16 random
        bytes that become the cluster id if this node is the first leader (rule W5). `log_bytes` is the size
        of the existing log that a checkpoint would allow to be compacted.
        """
        self.node = node
        self.machine = machine
        """`node` and `machine` are for reports, the simulator and tests. A server decides by `view`."""
        self.view = ReplicaView(node, machine)
        self.store = machine.store
        """The records, whose checkpoints the driver writes."""
        self.boot = boot
        self.options = options
        self._deadlines = Deadlines(options.request_timeout_ms)
        self.wall_ms = 0
        """Wall clock of the current turn. Log time does not follow its jumps (rule S6)."""
        self.membership = membership = Membership(
            node.id, node.settled_configuration, store_id, client_address
        )
        self.queues = queues = Queues(node, machine, boot, options, membership)
        self.requests = requests = queues.requests
        self.contact = Contact(node)
        self._checkpoints = checkpoints = Checkpoints(node, machine, options, log_bytes)
        self.disk = DiskPace(options)
        self._applying = ApplyBatching()
        self.gate = gate = ApplyGate(node, machine, boot)
        checksums = Checksums(machine.applied_index, machine.checksum)
        reports = Reports(node, machine, boot, gate, checksums)
        self._status = status = MachineStatus(machine, gate, node.commit_index)
        self._turn = turn = Turn(machine, status, self._deadlines)
        self.slices = turn.slices
        self._own_entries = OwnEntries(
            node,
            machine,
            requests,
            queues.proposals,
            membership,
            queues.levels,
            Pacer(node, machine, requests, queues.proposals, reports, turn),
            fresh_cluster_id,
            options,
        )
        self._evictor = Evictor(node, machine, self._own_entries, queues.proposals, self._deadlines, options)
        self.repair = repair = Repair(node, machine, options, gate, checksums, checkpoints, reports)
        self._room = room = Room(node, machine, reports)
        self._catch_up = CatchUp(node, reports, queues.proposals.admission, options)
        self._prefetcher = prefetcher = Prefetcher(machine, queues.proposals, options)
        self.long_reads = long_reads = LongReads(
            ReadContext(machine, status, turn, checkpoints, options), requests
        )
        self._responder = responder = Responder(node.id, boot, machine, turn, queues, long_reads, gate)
        self.messages = responder.messages
        self._executor = Executor(
            node,
            machine,
            status,
            turn,
            options,
            checkpoints,
            prefetcher,
            responder,
            membership,
            gate,
            checksums,
        )
        runner = ReadRunner(
            machine, status, turn, options, queues, prefetcher, long_reads, self._own_entries, repair
        )
        queues.all.append(runner)
        self._intake = Intake(
            node, machine, status, options, self._deadlines, queues, membership, self.contact, repair, room
        )
        self.quick_reads = QuickReads(node, machine, turn, self._intake, queues.reads.confirmation)
        self.pipeline = Pipeline(
            node,
            machine,
            status,
            turn,
            queues,
            gate,
            repair,
            self._own_entries,
            self._evictor,
            self._intake,
            self._applying,
            self._executor,
            checkpoints,
            runner,
            RaftOutput(queues, self._deadlines, self.disk, checkpoints, room, self._applying, repair),
        )
        self._observed = machine.observed
        self._waiting_clients = WaitingClients(node, machine.observed, queues)
        self.rest = Rest(
            node,
            status,
            self._deadlines,
            queues,
            self._own_entries,
            self._evictor,
            checkpoints,
            self.contact,
            repair,
            self._waiting_clients,
        )
        node.note_ahead(machine.state.ahead_ms)

    # ------------------------------------------------------------------- state

    @property
    def now_ms(self) -> int:
        """Monotonic time of the current turn."""
        return self._deadlines.now_ms

    @property
    def configuration(self) -> Configuration:
        """The members as of the newest applied MEMBERSHIP entry."""
        return self.membership.configuration

    @property
    def identities(self) -> dict[NodeId, tuple[bytes, str]]:
        """Each node's (store id, client address). The driver adds those of peers, from their `Hello`."""
        return self.membership.identities

    @property
    def levels(self) -> dict[NodeId, int]:
        """The highest feature level that each node supports. The driver adds those of peers."""
        return self.queues.levels.by_node

    @property
    def removed(self) -> bool:
        """Tell whether this node knows that it was removed. It refuses all requests then (rule P5)."""
        return self.membership.removed

    @property
    def outside(self) -> bool:
        """Tell whether this node is not a member: it has not joined yet, or was removed."""
        return self.membership.outside is not None

    @property
    def loading(self) -> bool:
        """Tell whether the log is still being replayed up to the commit index found at startup."""
        return self._status.loading

    @property
    def is_broken(self) -> bool:
        """Tell whether an entry has raised partway through, so that the state awaits a rollback."""
        return self._status.is_broken

    @property
    def is_busy(self) -> bool:
        """Tell whether a long entry or read has begun and not finished. The state must be left alone then."""
        return self._status.is_busy

    @property
    def has_suspended(self) -> bool:
        """Tell whether any command is suspended, on the state or on a read view."""
        return self._status.is_busy or self.long_reads.queue.has_work

    @property
    def running(self) -> Index:
        """Index of the entry being applied, for an observer on another thread; 0 for none."""
        return self._executor.running

    @property
    def idle(self) -> bool:
        """Tell whether no request waits for an answer."""
        return self.removed or (not self._status.is_busy and self.queues.are_idle())

    @property
    def has_work(self) -> bool:
        """Tell whether a turn would do anything. Cheap, and True when in doubt."""
        return self.pipeline.has_work()

    @property
    def depths(self) -> dict[str, int]:
        """The queue depth of each stage of the write and read paths, computed on demand."""
        commands, payloads = self.queues.proposals.depths
        return {
            "proposal_commands": commands,
            "proposals_in_flight": payloads,
            "reads_unconfirmed": sum(1 for _ in self.queues.reads.everything()),
            "reads_due": len(self.requests.due),
            "entries_to_apply": len(self._executor.handed),
        }

    def stale_ms(self, now_ms: int) -> int | None:
        """Return an upper bound on the staleness of a READONLY read, or None if it is unknown.

        The applied state has every write acknowledged before `now_ms` minus the result, on this node's clock.
        """
        return self.queues.reads.stale_ms(max(self.now_ms, now_ms))

    # ---------------------------------------------------------------- requests

    def submit(self, request: Request, now_ms: int = 0) -> None:
        """Accept a request. It is returned, answered, in `Effects.finished` of a later `turn` call.

        `now_ms` is the arrival time, from which the deadline counts. The time of the last turn would not do:
        after a process pause, the deadline could already have passed.
        """
        if now_ms and now_ms > self._deadlines.now_ms:
            self._deadlines.now_ms = now_ms
        self._intake.submit(request)

    def stop(self) -> list[Request]:
        """Answer all pending requests because the node is stopping, and return the answered requests."""
        return self.queues.stop()

    def time_commands(self, stopwatch: Stopwatch | None) -> None:
        """Set the stopwatch that times the commands run on this node; None turns timing off."""
        self._turn.stopwatch = stopwatch

    def listen(self, wanted: bool) -> None:
        """Record whether this node has Pub/Sub subscribers."""
        self._waiting_clients.has_subscribers = wanted

    def track(self, wanted: bool) -> None:
        """Turn on or off the recording of all changed keys, which CLIENT TRACKING needs."""
        self._observed.want(wanted, self._observed.following)

    # ------------------------------------------------------- input from outside

    def step(self, message: PeerMessage) -> None:
        """Handle a peer's message. Raises ProtocolError, changing nothing, if it is malformed."""
        if not isinstance(message, (ApplyReport, KeyUses, SubscriberReport)):  # the server takes the last
            self.node.step(message, self.wall_ms, self._deadlines.now_ms)
        elif isinstance(message, ApplyReport):
            self.repair.due |= self.repair.reports.take(message)
        elif isinstance(message, KeyUses):
            self._evictor.take(message)

    def tell_time(self, now_ms: int, wall_ms: int) -> None:
        """Update the monotonic and wall clocks before messages are processed.

        A peer's clock is compared with ours on receipt. After a process pause, the stale time of the last
        turn would make the peer's clock look fast.
        """
        self.wall_ms = wall_ms
        if now_ms > self._deadlines.now_ms:
            self._deadlines.now_ms = now_ms

    def persisted(self, number: int) -> None:
        """Tell Raft that the log write with this `number` is on disk."""
        self.disk.finished(self._deadlines.now_ms)
        self.node.persisted(number)
        self.disk.compare(self.node)

    def fetched(self, fetch: Fetch, entries: tuple[Entry, ...]) -> None:
        """Pass Raft the log entries that it asked to have read from the WAL."""
        self.node.fetched(fetch, entries)

    def take_snapshot(self) -> None:
        """Request a checkpoint, and with it a log compaction."""
        self._checkpoints.wanted = True

    def note_disk(self, is_full: bool, room: int, step: int) -> None:
        """Take in a measurement of this node's disk.

        One request may add `room` bytes to it. Checkpoints and the writes in flight are limited to `step`.
        """
        reports = self.repair.reports
        reports.wanted |= is_full != reports.disk_full
        reports.disk_full, reports.disk_room = is_full, max(1, room)
        self._room.step = step
        self._checkpoints.limit(step, room)
        self.queues.proposals.limit_window(step)

    def checkpoint_written(self, checkpoint: Checkpoint, tail_first: Index) -> None:
        """Record that the oldest pending checkpoint is durable, and compact the log up to it.

        `tail_first` is the first entry of the part of the log that is kept for slow followers.
        """
        self._checkpoints.written(checkpoint, tail_first)
        self.long_reads.digests.checkpoint_written()

    def sending(self, follower: NodeId, index: Index, size: int) -> None:
        """Record the start of a transfer to `follower` of a snapshot at `index`, of `size` bytes."""
        self._checkpoints.sending(follower, index, size)

    def snapshot_ended(self, follower: NodeId, index: Index) -> None:
        """Record that `follower` has received the snapshot at `index`; 0 means that the transfer failed."""
        self._checkpoints.sent(follower, index)
        self.node.snapshot_ended(follower, index)

    def transfer(self, to: NodeId = NO_NODE) -> NodeId:
        """Transfer leadership to `to`, by default the most up-to-date voter.

        Returns the target's id, or `NO_NODE` if no transfer was started.
        """
        return self.node.transfer_leadership(to)

    def begin_install(self, index: Index) -> bool:
        """Prepare for a snapshot at `index`: suspend applying and checkpoints until `install`.

        Returns False if this node has already applied that far, leads other voters, or is using its state for
        a checkpoint, a suspended command or a rollback.
        """
        return self._executor.begin_install(index)

    def install(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None = None) -> bool:
        """Switch to a snapshot that is already durable on this node's disk (rule C4).

        `sessions` are the snapshot's sessions, if already loaded (`kv.apply.stored.load_sessions`). Returns
        False, ignoring the snapshot, if this node has applied that far in the meantime.
        """
        return self._executor.install(base, metadata, sessions)

    def set_eligible(self, is_eligible: bool) -> None:
        """Say whether this node may vote and campaign (rule W5)."""
        self.node.eligible = is_eligible

    def note_removed(self) -> None:
        """Record that a peer has said that this node was removed."""
        self.node.note_removed()

    def peer_up(self, peer: NodeId) -> None:
        """Note that `peer` is reachable again, and resend what it may have missed (rule P3)."""
        self.node.peer_up(peer)
        self.repair.reports.wanted = self.repair.due = True
        if peer == self.node.leader:
            self.queues.proposals.resend(self.now_ms)

    def peer_lost(self, peer: NodeId) -> None:
        """Note that the last connection from `peer` closed (rule M3)."""
        self.node.peer_lost(peer)
        self.repair.reports.lost(peer)
        self.repair.due = True

    def tick(self, now_ms: int, wall_ms: int) -> None:
        """Advance one tick: run Raft's timers, time out requests, and propose internal entries.

        `Rest` must know of everything that can give a tick work (rule B6).
        """
        node = self.node
        queues = self.queues
        status = self._status
        deadlines = self._deadlines
        self.wall_ms = wall_ms
        is_usable = status.is_usable
        is_excused = deadlines.tick(now_ms, status.is_busy, self._executor.waits_for_disk(now_ms))
        if is_usable and node.core.ahead_ms != self.machine.state.ahead_ms:
            node.note_ahead(self.machine.state.ahead_ms)
            # Checkpoint the new offset between log time and wall clock: a restarted leader needs it to resume
            # log time, before the log is replayed.
            self._checkpoints.wanted = True
        self._waiting_clients.tick(now_ms)
        node.tick(wall_ms, now_ms)
        self._checkpoints.tick()
        self._applying.tick()
        if node.removed and not self.removed:  # it gets no more entries (rule P5)
            self.messages.missed = True
            queues.end(Ending(self.membership.leave(), UNKNOWN, removed=node.id))
        self.contact.tick(self._intake.is_too_stale, is_excused)
        if self.contact.cut_off:
            queues.end(Ending(CUT_OFF, CUT_OFF_OPEN, lambda request: request.order.gapless))
        queues.tick(now_ms, deadlines.late_ms, node.leader != NO_NODE)
        queues.proposals.is_paused = self._room.tick()
        queues.proposals.admission.aim(node.leader != node.id, self.disk.latency_ms)
        self._catch_up.tick(now_ms)
        queues.reads.flush(now_ms)  # the staleness probe is due without any request
        self.repair.tick()
        if is_usable:
            self._tick_state(now_ms)
        if self.disk.slow(now_ms) and node.role is Role.LEADER:
            leave_slow_disk(node)

    def _tick_state(self, now_ms: int) -> None:
        """Do the periodic work that reads the state."""
        self._own_entries.tick()
        self._evictor.has_ticked = True
        if self.node.id in self.configuration.standbys:
            self.repair.reports.standbys.tick(self.stale_ms(now_ms))
        self._intake.follow_disks()
        self.node.use_leases(self.machine.state.settings.read_leases)
        if self.node.role is Role.LEADER:
            self._own_entries.say_full(self._room.is_exhausted())
        blocked = self.queues.blocked
        blocked.wake_passed()
        blocked.wake_timed(now_ms)
        blocked.keep_sessions(now_ms)

    # ----------------------------------------------------------------- the turn

    def turn(self, now_ms: int, wall_ms: int, disk_idle: bool) -> Effects:
        """Run one turn: propose, apply and answer what is possible now, and return the I/O to perform.

        `disk_idle` is False while a log write is in flight; new entries then accumulate for the next write.
        Raises InvariantError or LocalFault when the node must stop.
        """
        self._deadlines.now_ms = now_ms
        self.wall_ms = wall_ms
        self.node.tell_time(wall_ms, now_ms)
        effects = Effects(self.requests.finished)
        self._turn.begin(effects, now_ms)
        self.pipeline.run(effects, disk_idle)
        self._complete(effects)
        return effects

    def _complete(self, effects: Effects) -> None:
        """Add the output accumulated during the turn to `effects`."""
        executor = self._executor
        responder = self._responder
        observed = self._observed
        self.requests.finished = []
        if responder.touched or self.messages.missed:
            effects.touched = responder.touched
            effects.missed = self.messages.missed
            responder.touched = []
            self.messages.missed = False
        if self._prefetcher.wanted is not None:
            effects.prefetch = self._prefetcher.wanted
            self._prefetcher.wanted = None
        if executor.incidents or observed.failed_reads:
            effects.incidents += (*executor.incidents, *observed.failed_reads)
            executor.incidents = []
            observed.failed_reads = []
        if observed.messages:
            effects.published = executor.take_messages()
        if self.membership.take_change(self.node.core.configuration):
            effects.reconfigured = True

    def awaits(self, prefetch: Prefetch) -> bool:
        """Tell whether the results of `prefetch` are still needed."""
        return prefetch is self._prefetcher.in_flight

    def prefetched(self, prefetch: Prefetch, records: Sequence[Record | None]) -> None:
        """Cache the records that `prefetch` has read from disk."""
        # While a command is suspended the cache must not change, so the records are dropped and reread later.
        self._prefetcher.take(prefetch, () if self.is_busy else records)

    # ------------------------------------------------------------------------- checkpoints

    @property
    def snapshot_index(self) -> Index:
        """Index of the newest durable checkpoint, from which a restart recovers."""
        return self._checkpoints.durable_index

    @property
    def unapplied_bytes(self) -> int:
        """The size of the log's entries that were not applied at the last tick."""
        return self._room.unapplied_bytes

    @property
    def has_unsaved_records(self) -> bool:
        """Tell whether a key or a large request's part was written or deleted since the newest checkpoint."""
        buffer = self.machine.store.buffer
        return bool(
            buffer.changes or buffer.dropped_records or buffer.cleared or self.machine.state.parts.has_changes
        )

    @property
    def checkpoint_near(self) -> bool:
        """Tell whether changed keys, changed bytes or log bytes are halfway to triggering a checkpoint."""
        return self._checkpoints.near

    @property
    def waits_for_checkpoints(self) -> bool:
        """Tell whether applying, and therefore clients, are stalled until a checkpoint is written."""
        is_at_fence = self.gate.held > self._checkpoints.durable_index
        return is_at_fence or self._executor.waits_for_checkpoints
