"""One server without I/O: requests, messages and ticks in, effects out."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.protocol.features import ROBUST
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.state.side_effects import Stopwatch
from balsadb.kv.store.checkpoint import Backend, Checkpoint
from balsadb.kv.store.metadata import StateMetadata
from balsadb.kv.store.records import Record
from balsadb.raft.messages import ApplyReport, KeyUses, Message
from balsadb.raft.node import Node, Role
from balsadb.raft.ready import Fetch, Ready
from balsadb.raft.types import NO_NODE, Configuration, Entry, Index, NodeId
from balsadb.replica.batching.applying import ApplyBatching
from balsadb.replica.batching.wait import Wait
from balsadb.replica.changes import Changes
from balsadb.replica.checkpoints import Checkpoints
from balsadb.replica.checksums import Checksums
from balsadb.replica.contact import Contact
from balsadb.replica.disk import DiskPace
from balsadb.replica.effects import Effects
from balsadb.replica.eviction import Evictor
from balsadb.replica.executor import Executor
from balsadb.replica.gate import ApplyGate
from balsadb.replica.large_writes import LargeWrites
from balsadb.replica.levels import NEEDED_MAX, FeatureLevels
from balsadb.replica.limits import ENTRY_REQUEST_BYTES_MAX, ReplicaOptions
from balsadb.replica.long_writes import LongWrites
from balsadb.replica.membership import Membership
from balsadb.replica.open_requests import OpenRequests
from balsadb.replica.own_entries import OwnEntries
from balsadb.replica.prefetch import Prefetch
from balsadb.replica.proposals import Proposals
from balsadb.replica.reads import Reads
from balsadb.replica.refusals import (
    BEHIND_OPEN,
    BEHIND_REFUSAL,
    BLOCKING_TOO_LARGE,
    BUSY,
    CUT_OFF,
    CUT_OFF_OPEN,
    LOADING,
    NO_LEADER,
    NOT_APPLIED,
    NOT_CONFIRMED,
    TOO_OLD,
    UNKNOWN,
)
from balsadb.replica.repair import Repair
from balsadb.replica.reports import Reports
from balsadb.replica.request import Request, RequestKind
from balsadb.replica.room import CHECKED_BYTES, Room
from balsadb.replica.wait_command import WaitCommands
from balsadb.replica.waiters import FOREVER, Waiters

# Aliases of enum members: an enum attribute lookup costs more than the rest of dispatching a request.
_READ: Final = RequestKind.READ
_CLOCK: Final = RequestKind.CLOCK
_WRITE: Final = RequestKind.WRITE
_CHANGE: Final = RequestKind.CHANGE
_LONG_WRITE: Final = RequestKind.LONG_WRITE
_WAIT: Final = RequestKind.WAIT
_STALE_READ: Final = RequestKind.STALE_READ
_CHECKED_BYTES: Final = CHECKED_BYTES

WAITING_MS: Final = 1_000
"""For this long after its last subscribed, tracking or blocked client is gone, a node still asks the leader
to announce each commit at once (rule P7), because most clients soon block again."""
STALL_MS_MAX: Final = 60_000
"""For this long, a wait for checkpoints does not count towards the deadlines of requests. The checkpoint of a
large command takes seconds; after a minute the disk is more likely stuck, and clients should go elsewhere."""
READY_ROUNDS_MAX: Final = 16
"""Rounds of Raft `Ready` processing per turn, after which the replica yields to the event loop."""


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
        self.boot = boot
        self.options = options
        self._timeout_ms = options.request_timeout_ms
        self.now_ms = 0
        """Monotonic time of the current turn."""
        self._busy_ms = 0
        """Total time spent with a suspended command or waiting for checkpoints. It does not count towards the
        deadlines of requests."""
        self._stalled_ms = 0
        """How long the next entry has been waiting for checkpoints."""
        self._ticked_ms = 0
        self.wall_ms = 0
        """Wall clock of the current turn. Log time does not follow its jumps (rule S6)."""
        self.membership = Membership(node.id, node.settled_configuration, store_id, client_address)
        self._waiters = Waiters()
        self.requests = OpenRequests(self._waiters, options)
        self._proposals = Proposals(node, boot, options)
        self._long = LongWrites(lambda request: machine.takes_long(request.commands))
        self._large = LargeWrites(self.requests, self._proposals, options)
        self._large_bytes, self._large_commands = options.large_bytes, options.large_commands
        self._reads = Reads(node, options)
        self._changes = Changes(node, options.resend_ms)
        self.durability = WaitCommands(node)
        self.contact = Contact(node)
        self._checkpoints = Checkpoints(node, machine, options, log_bytes)
        self._disk = DiskPace(options)
        self._applying = ApplyBatching()
        self._levels = FeatureLevels(node.id, machine, self._proposals, self._large, self.membership)
        self._own_entries = OwnEntries(
            node,
            machine,
            self.requests,
            self._proposals,
            self.membership,
            self._levels,
            fresh_cluster_id,
            options.cluster_settings,
        )
        self._evictor = Evictor(node, machine, self._own_entries, options.eviction_bytes_max)
        self._evicted = 0
        self.gate = ApplyGate(node, machine, boot)
        checksums = Checksums(machine.applied_index, machine.checksum)
        reports = Reports(node, machine, boot, self.gate, checksums, self._levels.by_node)
        self.repair = Repair(node, machine, options, self.gate, checksums, self._checkpoints, reports)
        self._room = Room(node, machine, reports)
        self._executor = Executor(
            node,
            machine,
            boot,
            options,
            self._checkpoints,
            self._waiters,
            self.requests,
            self._proposals,
            self.membership,
            self._levels,
            self._own_entries,
            self.gate,
            checksums,
        )
        self.slices = self._executor.slices
        self._observed = machine.observed
        self._observed.awaited = self._waiters.by_name
        self._listened = False
        """True while this node has Pub/Sub subscribers."""
        self._waited_ms = -WAITING_MS
        """When this node last had subscribers, tracking clients or blocked clients."""
        self._disks_full = False
        """Whether the state said at the last tick that the disks are full."""
        node.note_ahead(machine.ahead_ms)

    # ------------------------------------------------------------------- state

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
        return self._levels.by_node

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
        return self._executor.loading

    @property
    def is_broken(self) -> bool:
        """Tell whether an entry has raised partway through, so that the state awaits a rollback."""
        return self._executor.broken

    @property
    def is_busy(self) -> bool:
        """Tell whether a long entry or read has begun and not finished. The state must be left alone then."""
        return self._executor.is_busy

    @property
    def has_suspended(self) -> bool:
        """Tell whether any command is suspended, on the state or on a read view."""
        return self._executor.is_busy or self._executor.long_reads.has_work

    @property
    def running(self) -> Index:
        """Index of the entry being applied, for an observer on another thread; 0 for none."""
        return self._executor.running

    @property
    def idle(self) -> bool:
        """Tell whether no request waits for an answer."""
        idle = self._proposals.idle and self._reads.idle and self._changes.idle
        queued = (
            self._executor.due or self._executor.long_reads.jobs or self._long.waiting or self._large.waiting
        )
        return self.removed or (idle and not queued and not self.is_busy)

    @property
    def has_work(self) -> bool:
        """Tell whether a turn with an idle disk would do anything. Cheap, and True when in doubt."""
        node, executor = self.node, self._executor
        return bool(
            self.requests.finished
            or executor.is_busy
            or executor.handed
            or executor.due
            or (executor.long_reads.jobs and executor.long_reads.has_work)
            or self.repair.has_work
            or self.requests.ready_backlogs
            or self.requests.has_gaps
            or self._checkpoints.urgent
            or self._proposals.waiting
            or (self._long.waiting and self._long.ready)
            or self._reads.waiting
            or not self._changes.idle
            or node.has_ready(True, not (executor.installing or node.stateless))
        )

    @property
    def depths(self) -> dict[str, int]:
        """The queue depth of each stage of the write and read paths, computed on demand."""
        commands, payloads = self._proposals.depths
        return {
            "proposal_commands": commands,
            "proposals_in_flight": payloads,
            "reads_unconfirmed": sum(1 for _ in self._reads.everything()),
            "reads_due": len(self._executor.due),
            "entries_to_apply": len(self._executor.handed),
        }

    def stale_ms(self, now_ms: int) -> int | None:
        """Return an upper bound on the staleness of a READONLY read, or None if it is unknown.

        The applied state has every write acknowledged before `now_ms` minus the result, on this node's clock.
        """
        return self._reads.stale_ms(max(self.now_ms, now_ms))

    @property
    def _too_old(self) -> bool:
        stale_ms = self.stale_ms(self.now_ms)
        return stale_ms is None or stale_ms > self.options.stale_read_ms

    # ---------------------------------------------------------------- requests

    def submit(self, request: Request, now_ms: int = 0) -> None:
        """Accept a request. It is returned, answered, in `Effects.finished` of a later `turn` call.

        `now_ms` is the arrival time, from which the deadline counts. The time of the last turn would not do:
        after a process pause, the deadline could already have passed.
        """
        order, requests = request.order, self.requests
        self.now_ms = max(self.now_ms, now_ms)
        request.deadline_ms = self.now_ms - self._busy_ms + self._timeout_ms
        request.number = order.submitted = order.submitted + 1
        if not requests.hold(request):  # rule B1: a request refused before it is queued never runs
            order.in_flight += 1
            requests.refuse(request, BUSY)
        elif order.admits(request.kind):
            self._dispatch(request)
        else:
            order.backlog.append(request)

    def _dispatch(self, request: Request) -> None:
        order, requests = request.order, self.requests
        order.kind = request.kind
        order.in_flight += 1
        if self.membership.outside is not None:
            requests.refuse(request, self.membership.outside)
        elif self.repair.refusal is not None:
            requests.refuse(request, self.repair.refusal)
        elif self._executor.loading and request.kind is not _CLOCK:
            requests.refuse(request, LOADING)
        elif order.gapless and self.contact.cut_off and (request.kind is not _STALE_READ or request.waits):
            requests.refuse(request, CUT_OFF)  # rule M5
        elif order.refused_from and order.is_refused(request):
            requests.refuse(request, BEHIND_REFUSAL)  # rule P9
        elif request.deadline_ms <= self.now_ms - self._busy_ms:
            requests.refuse(request, NOT_APPLIED)  # the request timed out in its connection's backlog
        elif request.kind is _WRITE:
            if (request.size > _CHECKED_BYTES or self._disks_full) and self._lacks_room(request):
                pass
            elif self.machine.level < NEEDED_MAX and self._levels.is_early(request):
                refusal = self._levels.hold(request)
                if refusal is not None:
                    requests.refuse(request, refusal)
            elif request.size > self._large_bytes or len(request.commands) > self._large_commands:
                self._dispatch_large(request)
            elif request.scripts and self.machine.takes_long(request.commands):
                order.kind = _LONG_WRITE
                self._long.waiting.append(request)
            else:
                self._proposals.add(request)
        elif request.kind is _READ or request.kind is _CLOCK:
            self._reads.add(request)
        elif request.kind is _CHANGE:
            refusal = self._changes.add(request)
            if refusal is not None:
                requests.refuse(request, refusal)
        elif request.kind is _WAIT:
            self._dispatch_wait(request)
        elif self._too_old:
            requests.refuse(request, TOO_OLD)  # rule R4: the state is too stale for a READONLY read
        else:
            self._reads.watched, request.clock_ms = True, self.node.time_ms
            self._executor.due.append(request)

    def _lacks_room(self, request: Request, logged: int = 0) -> bool:
        """Refuse a write for which the disks have no room, and tell whether it was refused."""
        refusal = self._room.refusal(request, logged, self._too_old)
        if refusal is not None:
            self.requests.refuse(request, refusal)
        return refusal is not None

    def _dispatch_large(self, request: Request) -> None:
        if self.machine.level >= ROBUST and self._large.is_large(request):
            self._large.add(request)
        elif request.size > ENTRY_REQUEST_BYTES_MAX:
            self.requests.refuse(request, BLOCKING_TOO_LARGE)
        else:
            self._proposals.add(request)

    def _dispatch_wait(self, request: Request) -> None:
        try:
            reply = self.durability.add(request, self.now_ms)
        except CommandFailed as refused:
            reply = refused.refusal
        if reply is None and request.leaving:
            reply = self.durability.forget(request)
        if reply is not None:
            self.requests.finish(request, [reply])

    def time_commands(self, stopwatch: Stopwatch | None) -> None:
        """Set the stopwatch that times the commands run on this node; None turns timing off."""
        self._executor.stopwatch = stopwatch

    def listen(self, wanted: bool) -> None:
        """Record whether this node has Pub/Sub subscribers."""
        self._listened = wanted

    def track(self, wanted: bool) -> None:
        """Turn on or off the recording of all changed keys, which CLIENT TRACKING needs."""
        self._observed.want(wanted, self._observed.following)

    def unblock(self, request: Request, refusal: ErrorReply | None = None) -> bool:
        """Unblock a command. Return False if it is not blocked, or is already being retried."""
        blocked = self._waiters.forget(request)
        reply = self.durability.forget(request) if blocked is None else blocked.otherwise
        if blocked is None and reply is None:
            return False
        self.requests.finish(request, [reply if refusal is None else refusal])
        return True

    def is_blocked(self, request: Request) -> bool:
        """Tell whether a blocking command has found nothing and waits."""
        return self._waiters.find(request) is not None or self.durability.has(request)

    @property
    def waited_keys(self) -> tuple[int, int]:
        """How many keys have blocked commands, and how many of these keys would unblock one if deleted."""
        return self._waiters.keys

    @property
    def waiting(self) -> int:
        """The number of blocked commands, including WAIT and WAITAOF."""
        return len(self._waiters) + len(self.durability)

    def _move_backlogs(self) -> None:
        """Dispatch the requests that waited for earlier ones of another kind on their connection.

        This loops instead of recursing, since a connection may have many such requests.
        """
        ready_backlogs = self.requests.ready_backlogs
        while ready_backlogs:
            order = ready_backlogs.popleft()
            backlog = order.backlog
            while backlog and (not order.in_flight or order.kind is backlog[0].kind):
                self._dispatch(backlog.popleft())

    # ------------------------------------------------------- input from outside

    def step(self, message: Message) -> None:
        """Handle a peer's message. Raises ProtocolError, changing nothing, if it is malformed."""
        if type(message) is ApplyReport:
            self.repair.due |= self.repair.reports.take(message)
        elif type(message) is KeyUses:
            self._evictor.take(message)
        else:
            self.node.step(message, self.wall_ms, self.now_ms)

    def tell_time(self, now_ms: int, wall_ms: int) -> None:
        """Update the monotonic and wall clocks before messages are processed.

        A peer's clock is compared with ours on receipt. After a process pause, the stale time of the last
        turn would make the peer's clock look fast.
        """
        self.now_ms, self.wall_ms = max(self.now_ms, now_ms), wall_ms

    def persisted(self, number: int) -> None:
        """Tell Raft that the log write with this `number` is on disk."""
        self._disk.finished(self.now_ms)
        self.node.persisted(number)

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
        self._checkpoints.limit(step)
        self._proposals.limit_window(step)

    def checkpoint_written(self, checkpoint: Checkpoint, tail_first: Index) -> None:
        """Record that the oldest pending checkpoint is durable, and compact the log up to it.

        `tail_first` is the first entry of the part of the log that is kept for slow followers.
        """
        self._checkpoints.written(checkpoint, tail_first)
        self._executor.long_reads.open_views()

    def sending(self, follower: NodeId, index: Index, size: int) -> None:
        """Record the start of a transfer to `follower` of a snapshot at `index`, of `size` bytes."""
        self._checkpoints.sending(follower, index, size)

    def snapshot_ended(self, follower: NodeId, index: Index) -> None:
        """Record that `follower` has received the snapshot at `index`; 0 means that the transfer failed."""
        self._checkpoints.sent(follower)
        self.node.snapshot_ended(follower, index)

    def transfer(self, to: NodeId = NO_NODE) -> NodeId:
        """Transfer leadership to `to`, by default the most up-to-date voter.

        Returns the target's id, or `NO_NODE` if no transfer was started.
        """
        return self.node.transfer_leadership(to)

    def begin_install(self, index: Index) -> bool:
        """Prepare for a snapshot at `index`: suspend applying and checkpoints until `install`.

        Returns False if this node has already applied that far, is the leader, or is using its state for a
        checkpoint or a suspended command.
        """
        return self._executor.begin_install(index)

    def install(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None = None) -> bool:
        """Switch to a snapshot that is already durable on this node's disk (rule C4).

        `sessions` are the snapshot's sessions, if already loaded (`kv.apply.machine.load_sessions`). Returns
        False, ignoring the snapshot, if this node has applied that far in the meantime.
        """
        return self._executor.install(base, metadata, sessions)

    def peer_up(self, peer: NodeId) -> None:
        """Note that `peer` is reachable again, and resend what it may have missed (rule P3)."""
        self.node.peer_up(peer)
        self.repair.reports.wanted = self.repair.due = True
        if peer == self.node.leader:
            self._proposals.resend(self.now_ms)

    def peer_lost(self, peer: NodeId) -> None:
        """Note that the last connection from `peer` closed (rule M3)."""
        self.node.peer_lost(peer)
        self.repair.reports.lost(peer)
        self.repair.due = True

    def tick(self, now_ms: int, wall_ms: int) -> None:
        """Advance one tick: run Raft's timers, time out requests, and propose internal entries."""
        self.now_ms, self.wall_ms = now_ms, wall_ms
        node, requests = self.node, self.requests
        is_busy = self._executor.is_busy
        is_usable = self._executor.is_usable and not is_busy
        passed_ms = now_ms - self._ticked_ms
        self._stalled_ms = self._stalled_ms + passed_ms if self._executor.waits_for_checkpoints else 0
        is_held_up = is_busy or 0 < self._stalled_ms <= STALL_MS_MAX
        if is_held_up:
            self._busy_ms += passed_ms
        self._ticked_ms, late_ms = now_ms, now_ms - self._busy_ms
        if is_usable and node.core.ahead_ms != self.machine.ahead_ms:
            node.note_ahead(self.machine.ahead_ms)
            # Checkpoint the new offset between log time and wall clock: a restarted leader needs it to resume
            # log time, before the log is replayed.
            self._checkpoints.wanted = True
        if self._listened or self._observed.tracking or len(self._waiters):
            self._waited_ms = now_ms
        node.note_waiting(now_ms - self._waited_ms < WAITING_MS)
        node.tick(wall_ms, now_ms)
        self._checkpoints.tick()
        self._applying.waits = False
        if node.removed and not self.removed:
            self._refuse_all()
        self.contact.tick(self._too_old, is_held_up)
        if self.contact.cut_off:
            self._refuse_some(lambda request: request.order.gapless, CUT_OFF, CUT_OFF_OPEN)
        in_flight, waiting = self._proposals.tick(now_ms, late_ms)
        for request in in_flight:
            requests.refuse(request, UNKNOWN)
        for request in waiting:
            requests.refuse(request, NOT_APPLIED if request.sent or node.leader else NO_LEADER)
        for request in list(self._reads.tick(now_ms, late_ms)):
            requests.refuse(request, NOT_CONFIRMED if node.leader else NO_LEADER)
        for request in [*self._long.overdue(late_ms), *self._large.overdue(late_ms)]:
            requests.refuse(request, NOT_APPLIED if node.leader else NO_LEADER)
        self._levels.follow_log()
        for request, refusal in self._levels.overdue(late_ms):
            requests.refuse(request, refusal)
        self._executor.blocked.end_waits(now_ms, late_ms + self._timeout_ms)
        self._proposals.is_paused = self._room.tick()
        self.repair.tick()
        if is_usable:
            self._own_entries.tick()
            self._evictor.has_ticked = True
            self._disks_full = self.machine.settings.disks_full
            if node.role is Role.LEADER:
                self._own_entries.say_full(self._room.is_exhausted())
            self._executor.blocked.wake_passed()
            self._executor.blocked.wake_timed(now_ms)
            self._executor.blocked.keep_sessions(now_ms)
        elif not is_busy:
            told = self.repair.refusal
            for request in self._executor.overdue_reads(late_ms if told is None else FOREVER):
                requests.refuse(request, told or NOT_CONFIRMED)
        if self._disk.slow(now_ms) and node.role is Role.LEADER:
            self._leave_slow_disk()

    def _refuse_some(
        self, chosen: Callable[[Request], bool], refusal: ErrorReply, unknown: ErrorReply
    ) -> None:
        """Refuse the chosen requests that wait for other nodes; those that may yet run get `unknown`."""
        blocked = self._executor.blocked
        in_flight, waiting = self._proposals.everything()
        waiting += [*self._long.remove(chosen), *self._large.remove(chosen), *self._levels.remove(chosen)]
        waiting += [*self._reads.everything(), *self._waiters.everything(), *self.durability.remove(chosen)]
        for requests, reply in (in_flight, unknown), (waiting, refusal):
            for request in requests:
                if chosen(request):
                    blocked.refuse(request, reply)

    def _close_gaps(self) -> None:
        """Refuse the requests behind a refused one, before any of them is proposed (again) (rule P9)."""
        self._refuse_some(lambda request: request.order.is_refused(request), BEHIND_REFUSAL, BEHIND_OPEN)
        self.requests.has_gaps = False

    def _refuse_all(self) -> None:
        """Answer all pending requests, because this node was removed and gets no more entries (rule P5)."""
        requests, executor = self.requests, self._executor
        refusal = self.membership.leave()
        executor.missed = True
        for request, reply in [*self._changes.everything(self.node.id), *self.durability.everything()]:
            requests.finish(request, [reply])
        in_flight, waiting = self._proposals.everything()
        for request in in_flight:
            requests.refuse(request, UNKNOWN)
        due = executor.unanswered_reads()
        waiting += [*self._long.everything(), *self._large.overdue(FOREVER), *self._levels.everything()]
        for request in [*waiting, *self._reads.everything(), *due, *self._waiters.everything()]:
            requests.refuse(request, refusal)
        executor.due.clear()
        executor.prefetcher.forget_reads()

    def _leave_slow_disk(self) -> None:
        """Transfer leadership to a follower whose durable log is ahead of this node's, if any."""
        ahead = {
            peer: match for peer, match in self.node.matches().items() if match > self.node.durable_index
        }
        if ahead:
            self.node.transfer_leadership(max(ahead, key=lambda peer: (ahead[peer], -peer)))

    def stop(self) -> list[Request]:
        """Answer all pending requests because the node is stopping, and return the answered requests."""
        requests = self.requests
        for request, reply in [*self._changes.everything(), *self.durability.everything()]:
            requests.finish(request, [reply])
        in_flight, waiting = self._proposals.everything()
        for request in in_flight:
            requests.refuse(request, UNKNOWN)
        due = self._executor.unanswered_reads()
        waiting += [*self._long.everything(), *self._large.overdue(FOREVER), *self._levels.everything()]
        for request in [*waiting, *self._reads.everything(), *due]:
            requests.refuse(request, NOT_APPLIED)
        while requests.ready_backlogs:
            order = requests.ready_backlogs.popleft()
            while order.backlog:
                order.in_flight += 1
                requests.refuse(order.backlog.popleft(), NOT_APPLIED)
        finished, requests.finished = requests.finished, []
        return finished

    # ----------------------------------------------------------------- the turn

    def turn(self, now_ms: int, wall_ms: int, disk_idle: bool) -> Effects:
        """Run one turn: propose, apply and answer what is possible now, and return the I/O to perform.

        `disk_idle` is False while a log write is in flight; new entries then accumulate for the next write.
        Raises InvariantError or LocalFault when the node must stop.
        """
        self.now_ms, self.wall_ms = now_ms, wall_ms
        node, reads, machine = self.node, self._reads, self.machine
        requests, executor = self.requests, self._executor
        node.tell_time(wall_ms, now_ms)
        effects = Effects(requests.finished)
        executor.begin_turn(effects, now_ms, now_ms - self._busy_ms + self._timeout_ms)
        acknowledges, applied_index = disk_idle and self._applying.waits, machine.applied_index
        if executor.is_busy:
            self._resume()
        for _ in range(READY_ROUNDS_MAX):
            self._recover(effects)
            if machine.applied_index == 1 and not executor.is_busy:
                self._own_entries.begin_cluster()
            self._evict(effects)
            self._pass_requests(disk_idle)
            before = machine.applied_index
            if executor.handed:
                if not self._applying.waits:
                    executor.apply()
            elif self._checkpoints.urgent:
                executor.freeze()
            if machine.applied_index > before:  # reads whose read index is now applied can run
                executor.due.extend(reads.runnable(machine.applied_index))
            if executor.due:
                executor.answer_reads()
            self._evict(effects)
            take_committed = not (executor.handed or executor.installing or node.stateless)
            if not node.has_ready(disk_idle, take_committed):
                # A payload may just have been applied. Loop again to propose the commands that queued behind
                # it, since no other event may trigger a turn for them.
                may_leave = (
                    self._proposals.waiting or self._large.waiting
                ) and machine.applied_index > before
                if not (
                    requests.ready_backlogs
                    or requests.has_gaps
                    or may_leave
                    or (self.repair.has_work and not executor.is_busy)
                ):
                    break
                continue
            ready = node.ready(disk_idle, take_committed)
            disk_idle = disk_idle and ready.write is None
            self._take(ready, effects)
            if ready.committed:
                executor.handed.extend(ready.committed)
                if effects.messages or effects.write is not None:
                    # Start the network and disk I/O first, since applying may take a millisecond.
                    effects.again = True
                    self._applying.handed(effects.write is not None and self._may_apply_later)
                    executor.due.extend(reads.runnable(machine.applied_index))
                    break
                executor.apply()
            executor.due.extend(reads.runnable(machine.applied_index))
            if executor.due:
                executor.answer_reads()
        else:
            effects.again = True
        if executor.long_reads.jobs:
            executor.advance_long_reads()
        if acknowledges:
            self._applying.waits, effects.again = False, True
        elif machine.applied_index > applied_index:
            self._applying.applied(executor.spent_bytes)
        self._complete(effects)
        return effects

    def _resume(self) -> None:
        """Continue the suspended entry or read. After an entry, run waiting reads so that none starves."""
        executor, was_entry = self._executor, self._executor.running > 0
        self.slices.resume()
        if was_entry and not executor.is_busy:
            executor.due.extend(self._reads.runnable(self.machine.applied_index))
            executor.answer_reads()

    @property
    def _may_apply_later(self) -> bool:
        """Tell whether this node is a follower with no client that waits for an entry to be applied."""
        return self.node.role is not Role.LEADER and self.idle and self.now_ms - self._waited_ms >= WAITING_MS

    def _recover(self, effects: Effects) -> None:
        """Handle failed entries and diverged states, here or on other nodes (rules S9, S10)."""
        executor, repair = self._executor, self.repair
        if executor.broken:
            executor.roll_back()
        self.gate.follow()
        if executor.is_busy:
            repair.report(effects)
        elif repair.has_work:
            repair.review(effects, self.now_ms)
            executor.suspects.clear_up_to(repair.applied_elsewhere)

    def _evict(self, effects: Effects) -> None:
        """Pass on which keys were used, hold back writes that outrun eviction and, as leader, evict."""
        machine, held = self.machine, self._proposals.held
        is_needed = self._observed.uses is not None or len(machine.settings.memory.pools) > 0
        if not is_needed or self._executor.is_busy or not self._executor.is_usable:
            return
        if released := held.follow(machine.settings.memory, machine.databases):
            self._proposals.release(released)
        if self._observed.evicted != self._evicted:
            self._evicted = self._observed.evicted
            for request in held.requests:  # they time out only if eviction stalls
                request.extend(self.now_ms - self._busy_ms + self._timeout_ms)
        report = self._evictor.turn(self.now_ms, len(effects.finished) > 0 or self._proposals.waiting)
        if report is not None:
            effects.messages.append(report)

    def _pass_requests(self, disk_idle: bool) -> None:
        """Pass the queued requests to Raft, and answer those whose wait is over."""
        now_ms, requests, proposals = self.now_ms, self.requests, self._proposals
        if requests.has_gaps:
            self._close_gaps()
        self._move_backlogs()
        if not self._changes.idle:
            for request, reply in self._changes.poll(now_ms - self._busy_ms, self.configuration):
                requests.finish(request, [reply])
        if len(self.durability):
            for request, reply in self.durability.poll(now_ms):
                requests.finish(request, [reply])
        self._reads.flush(now_ms)
        if self._long.waiting and self._long.ready:
            for request in self._long.go():
                proposals.add(request)
        if self._large.waiting and not self.removed:
            self._large.advance(now_ms - self._busy_ms + self._timeout_ms, self._lacks_room)
        proposals.flush(now_ms, disk_idle)

    def _take(self, ready: Ready, effects: Effects) -> None:
        """Process Raft's output (a `Ready`), except for its committed entries."""
        if ready.write is not None:
            effects.write = ready.write
            self._disk.began(self.now_ms)
            self._room.logged(ready.write, self._checkpoints.logged(ready.write))
        effects.messages += ready.messages
        effects.fetches += ready.fetches
        for follower, least in ready.snapshots:
            self.repair.send_snapshot(follower, least, effects)
        for response in ready.answers:
            outcome = self._changes.answered(response, self.now_ms - self._busy_ms)
            if outcome is not None:
                self.requests.finish(outcome[0], [outcome[1]])
        if ready.dropped_reads:
            self._reads.drop(ready.dropped_reads)
        if ready.reads:
            for request, ahead_ms in self._reads.confirm(ready.reads):
                self.requests.finish(request, [ahead_ms])

    def _complete(self, effects: Effects) -> None:
        """Add the output accumulated during the turn to `effects`, and say when the next turn must run."""
        executor, prefetcher = self._executor, self._executor.prefetcher
        self.requests.finished = []
        effects.touched, executor.touched = executor.touched, []
        effects.prefetch, prefetcher.wanted = prefetcher.wanted, None
        effects.missed, executor.missed = executor.missed, False
        if executor.incidents or self._observed.failed_reads:
            effects.incidents += [*executor.incidents, *self._observed.failed_reads]
            executor.incidents, self._observed.failed_reads = [], []
        if self._observed.messages:
            effects.published = executor.take_messages()
        waits = self._proposals.wait, self._reads.wait
        effects.soon = Wait.BRIEFLY in waits
        effects.again |= Wait.LOOK in waits

    def awaits(self, prefetch: Prefetch) -> bool:
        """Tell whether the results of `prefetch` are still needed."""
        return prefetch is self._executor.prefetcher.in_flight

    def prefetched(self, prefetch: Prefetch, records: Sequence[Record | None]) -> None:
        """Cache the records that `prefetch` has read from disk."""
        # While a command is suspended the cache must not change, so the records are dropped and reread later.
        self._executor.prefetcher.take(prefetch, () if self.is_busy else records)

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
        return bool(buffer.changes or buffer.dropped_records or buffer.cleared or self.machine.parts_changed)

    @property
    def checkpoint_near(self) -> bool:
        """Tell whether changed keys, changed bytes or log bytes are halfway to triggering a checkpoint."""
        return self._checkpoints.near

    @property
    def waits_for_checkpoints(self) -> bool:
        """Tell whether applying, and therefore clients, are stalled until a checkpoint is written."""
        return self._executor.waits_for_checkpoints
