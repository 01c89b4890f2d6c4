"""Runs committed entries and reads on the state machine, and makes checkpoints between them.

A read runs between two entries, never within one. Entries and reads wait until the keys that they need are in
memory (rule R5).

If an entry raises, the state is rolled back to the newest checkpoint, and the entries since that checkpoint
are replayed without clients noticing (rule S9).

An entry or a read that outlasts its time slice is suspended, and resumed in later turns. Until it has
finished, nothing else runs on the state (rule B4). A read that turns out to be long is handed to `LongReads`
(rule R6).
"""

from __future__ import annotations

from collections import deque
from typing import Final

from balsadb.errors import DataError
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.changes import NOT_KEPT
from balsadb.kv.commands.raft import DIGEST_PENDING
from balsadb.kv.protocol.errors import NO_ROOM_IN_SESSIONS, TOO_MUCH
from balsadb.kv.protocol.event_classes import FOLLOWED, show_classes
from balsadb.kv.protocol.features import TYPES
from balsadb.kv.protocol.limits import READS_BYTES_MAX
from balsadb.kv.protocol.reply import Publication, Reply
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.state.faults import ALL_COMMANDS, EntryFailed, Fault
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.state.side_effects import Stopwatch
from balsadb.kv.store.checkpoint import Backend
from balsadb.kv.store.metadata import StateMetadata
from balsadb.kv.store.work_meter import COMMAND_UNITS, UNIT_BYTES
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import payload_of
from balsadb.raft.node import Node
from balsadb.raft.types import Entry, EntryKind, Index
from balsadb.replica.blocking import BlockedCommands
from balsadb.replica.checkpoints import Checkpoints
from balsadb.replica.checksums import Checksums
from balsadb.replica.effects import Effects
from balsadb.replica.entries import apply_entry
from balsadb.replica.gate import ApplyGate
from balsadb.replica.identity import OLD_META, later_start
from balsadb.replica.incidents import Incident, Repaired, Skipped
from balsadb.replica.levels import FeatureLevels
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.long_reads import LongReads
from balsadb.replica.membership import Membership
from balsadb.replica.open_requests import OpenRequests
from balsadb.replica.own_entries import OwnEntries
from balsadb.replica.prefetch import Prefetcher
from balsadb.replica.proposals import Payload, Proposals
from balsadb.replica.refusals import BEHIND_REFUSAL, UNKNOWN
from balsadb.replica.request import Command, Request
from balsadb.replica.suspects import Suspects
from balsadb.replica.time_slices import TimeSlices
from balsadb.replica.touched import Touched, note_reads, touched_by
from balsadb.replica.waiters import Waiters
from balsadb.util.compiled import mypyc_attr

_COMMANDS: Final = EntryKind.COMMANDS
REPLAYED_MAX: Final = 64
"""After a rollback that replays more entries than this, a checkpoint is made, so that another rollback is
cheap."""
_STEP_BYTES: Final = 16
"""In a turn's apply cost, one Lua step counts as this many written bytes, which take about as long."""
_TURN_SHARE: Final = 4
"""A pipeline of reads yields to other clients after `long_read_units // _TURN_SHARE` units of work."""
_READS_BYTES_MAX: Final = READS_BYTES_MAX  # a local alias saves a lookup per use, even under mypyc
_DIGEST_PENDING: Final = DIGEST_PENDING
_NOT_KEPT: Final = NOT_KEPT
_COMMAND_UNITS: Final = COMMAND_UNITS
_UNIT_BYTES: Final = UNIT_BYTES


@mypyc_attr(native_class=False)
class _ReadIsLong(BaseException):
    """Aborts a long read, to rerun it on a read view. Not an `Exception`, so no handler catches it."""


class Executor:
    """The only part of a replica that changes its state machine."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        boot: int,
        options: ReplicaOptions,
        checkpoints: Checkpoints,
        waiters: Waiters,
        requests: OpenRequests,
        proposals: Proposals,
        membership: Membership,
        levels: FeatureLevels,
        own_entries: OwnEntries,
        gate: ApplyGate,
        checksums: Checksums,
    ) -> None:
        self._node = node
        self._machine = machine
        self._boot = boot
        self._apply_bytes_max = options.apply_bytes_max
        self._checkpoints = checkpoints
        self._requests = requests
        self._proposals = proposals
        self._membership = membership
        self._levels = levels
        self._own_entries = own_entries
        self._gate = gate
        self._checksums = checksums
        self._skip_entry = options.skip_entry
        self._observed = machine.observed
        self.incidents: list[Incident] = []
        """Command failures and repairs since the end of the last turn, for the event log."""
        self.broken = False
        """True from an entry's exception until the rollback, while that entry is partially applied."""
        self.running: Index = 0
        """Index of the entry that is being applied; 0 for none."""
        self.suspects = Suspects(node)
        self.handed: deque[Entry] = deque()
        """Committed entries that Raft has handed out and that are not applied yet."""
        self.due: deque[Request] = deque()
        """Reads that are ready to run on the current state, in order, once their keys are in memory."""
        self.blocked = BlockedCommands(machine, waiters, requests, proposals, self.due)
        self.long_reads = LongReads(machine, checkpoints, requests, self.due, options)
        self._long_read_units = options.long_read_units
        self.prefetcher = Prefetcher(machine, proposals, options)
        self.spent_bytes = 0
        """Apply cost of this turn: the bytes that entries wrote, plus script steps converted to bytes."""
        self.answered_bytes = 0
        """Bytes of the replies to the reads of this turn."""
        self.touched: list[Touched] = []
        """The keys changed in this turn, for CLIENT TRACKING; recorded only while a client tracks keys."""
        self.missed = False
        """True if subscribers must be told that they have missed Pub/Sub messages."""
        self.installing = False
        """True while a snapshot is being installed."""
        self._loaded_index = node.commit_index
        """The commit index at startup. Clients get -LOADING until the log is replayed that far."""
        self.loading = machine.applied_index < self._loaded_index
        """True while the log is being replayed up to the commit index found at startup."""
        machine.store.catch_up(self.loading)
        self.stopwatch: Stopwatch | None = None
        """Times this node's commands; None if timing is off."""
        self.slices = TimeSlices()
        self.is_busy = False
        """True from the first suspension of an entry or a read until it has finished."""
        self._effects = Effects([])
        self._now_ms = 0
        """The current turn's `Effects` and time. A suspended command resumes in a later turn, so it must not
        keep copies of them."""
        self._deadline_ms = 0
        """The new deadline of a request that makes progress in the current turn."""
        self._reading: Request | None = None
        """The read request that is running."""
        self._command: Command | None = None
        self._command_units = 0
        """The command of `_reading` that is running, and `WorkMeter.units` when it began."""
        self._published = 0
        """Number of buffered Pub/Sub messages that precede the running entry."""
        machine.meter.on_interval = self._offer_yield

    def begin_turn(self, effects: Effects, now_ms: int, deadline_ms: int) -> None:
        """Begin a turn, whose output goes to `effects`."""
        self._effects, self._now_ms, self._deadline_ms = effects, now_ms, deadline_ms
        self.spent_bytes = self.answered_bytes = 0

    def _offer_yield(self) -> None:
        command = self._command
        if command is not None and self._machine.meter.units - self._command_units > self._long_read_units:
            self._command = None
            if self._reading is not None and not self._reading.waits and self.long_reads.takes(command):
                raise _ReadIsLong
        # Don't suspend during a snapshot install, which could replace the state under the suspended read.
        if not self.installing and self.slices.must_yield():
            self.is_busy = self._effects.again = True
            self.slices.suspend()

    def take_messages(self) -> list[Publication]:
        """Remove and return the Pub/Sub messages, except those of a suspended entry, which may yet fail."""
        messages = self._observed.messages
        count = self._published if self.running else len(messages)
        self._observed.messages, self._published = messages[count:], 0
        return messages[:count]

    # ---------------------------------------------------------------- entries

    @property
    def is_usable(self) -> bool:
        """Tell whether the state may serve clients: it is not being rolled back and has not diverged."""
        return not (self.broken or self._gate.replaying or self._gate.diverged)

    def apply(self) -> None:
        """Apply the committed entries, until one must wait for `ApplyGate`, a checkpoint or a prefetch."""
        if self.broken or self.incidents:  # command failures and repairs go to the event log first
            self._effects.again |= not self.broken
        elif not self.is_busy:
            self.slices.run(self._apply_handed)

    def _apply_handed(self) -> None:
        handed, machine = self.handed, self._machine
        store = machine.store
        self._gate.follow()
        while handed and not self.installing and (not self._checkpoints.due or self.freeze()):
            if self.spent_bytes >= self._apply_bytes_max:
                # This turn's entries have reached `apply_bytes_max`, so yield to the event loop. The limit
                # counts bytes written, since even a small entry can write megabytes (rule S5).
                self._effects.again = True
                break
            entry = handed[0]
            if not self._may_run(entry):
                break
            if not store.table.complete and not self.prefetcher.serve_entries(handed, self._is_risky):
                break
            self._published, self.running = len(self._observed.messages), entry.index
            try:
                self._apply_entry(entry)
            except EntryFailed as failure:
                self._fail(failure.fault)
                break
            handed.popleft()
            if self.is_busy:
                self._effects.again = True  # the reads that have waited for this entry go next
                break
        self.running, self.is_busy = 0, False
        self._checksums.own.trim()
        if store.catching_up:
            self.loading = machine.applied_index < self._loaded_index
            if not self.loading:
                store.catch_up(False)
        self._node.applied(machine.applied_index)

    def _may_run(self, entry: Entry) -> bool:
        index, gate = entry.index, self._gate
        if index == self._skip_entry and gate.fault is None and ALL_COMMANDS not in gate.skips.get(index, ()):
            gate.fail(Fault(index, ALL_COMMANDS, "", None))
        if index > gate.limit:
            return False
        suspect = None if gate.replaying else self.suspects.before(entry)
        if suspect is not None:
            self.incidents.append(suspect)
            self._effects.again = True
        return suspect is None

    def _is_risky(self, index: Index) -> bool:
        return index == self._skip_entry or index in self._gate.announced or self.suspects.has(index)

    def _apply_entry(self, entry: Entry) -> None:
        machine, observed, gate, index = self._machine, self._observed, self._gate, entry.index
        skips = gate.skips.get(index, ()) if gate.skips else ()
        if gate.replaying:
            self._apply_again(entry, skips)
        else:
            if entry.kind is _COMMANDS:
                is_own = self._apply_commands(entry, skips)
                self.spent_bytes += machine.spent
                self._note_scripts(is_own)
            else:
                apply_entry(machine, entry, skips)
                if entry.kind is EntryKind.MEMBERSHIP:
                    self._membership.take(decode_configuration(payload_of(entry)))
            self._tell_changes()  # an entry of any kind may have expired keys
            if index <= self._loaded_index:
                # The entry was committed before this process started, so don't deliver its Pub/Sub messages.
                observed.messages.clear()
            elif observed.messages:
                for message in observed.messages[self._published :]:
                    message.time_ms = machine.log_time_ms
            if skips:
                self.incidents.append(Skipped(index, skips))
            self._proposals.discard_dead(entry.term)
        self._checksums.own.values.append(machine.checksum)

    def _apply_again(self, entry: Entry, skips: tuple[int, ...]) -> None:
        """Replay an entry after a rollback. Clients have already seen its effects."""
        machine, observed = self._machine, self._observed
        expired, evicted = observed.expired, observed.evicted
        observed.stopwatch = None
        self.prefetcher.take_batch(entry.index)  # only to free it
        apply_entry(machine, entry, skips)
        observed.expired, observed.evicted = expired, evicted
        self.spent_bytes += machine.spent if entry.kind is _COMMANDS else 0
        self._forget_observed()
        if not self._gate.replaying and entry.index - self._checkpoints.durable_index > REPLAYED_MAX:
            self._checkpoints.wanted = True

    def _forget_observed(self) -> None:
        """Discard the latest entry's notifications, Pub/Sub messages and script log lines."""
        observed = self._observed
        observed.changes, observed.database_replaced, observed.reads = {}, False, []
        del observed.messages[self._published :]
        self._machine.digests.in_background = []
        self.spent_bytes += _STEP_BYTES * self._machine.take_steps()
        self._machine.take_lines()

    def _fail(self, fault: Fault) -> None:
        self._forget_observed()
        self._observed.reading = self.broken = self._effects.again = True
        self._gate.fail(fault)
        self.incidents.append(fault)

    def roll_back(self) -> None:
        """Roll back to the newest checkpoint after an entry raised, once pending checkpoints are written."""
        machine = self._machine
        if machine.store.checkpoints or self.installing:
            return
        machine.roll_back()
        self._node.rewind(machine.applied_index)
        self._reset()
        self._gate.renew()
        self._effects.rolled_back = True

    def _reset(self) -> None:
        """Reset the executor after the state machine has loaded a checkpoint or a snapshot."""
        self.broken = False
        self.handed.clear()
        self.prefetcher.reset()
        self._checksums.begin(self._machine.applied_index, self._machine.checksum)

    def _note_scripts(self, is_own: bool) -> None:
        """Charge the Lua steps of recent scripts to `spent_bytes`, and keep their log lines if `is_own`."""
        steps = self._machine.take_steps()
        if steps:
            self.spent_bytes += _STEP_BYTES * steps
            lines = self._machine.take_lines()
            if lines and is_own:
                self._effects.logged = [*self._effects.logged, *lines]

    def _apply_commands(self, entry: Entry, skips: tuple[int, ...]) -> bool:
        """Apply a COMMANDS entry. If this process proposed it, answer its clients and return True."""
        payload, index, stopwatch = payload_of(entry), entry.index, self.stopwatch
        own = self._proposals.find(payload)
        # Take it in any case: an own payload was decoded too if an older one was in flight at the time.
        decoded = self.prefetcher.take_batch(index)
        slots, batch = ([], decoded) if own is None else (own.reads, own.batch)
        is_timed = stopwatch is not None and (own is not None or stopwatch.of_all_nodes)
        self._observed.stopwatch = stopwatch if is_timed else None
        foreign = stopwatch if is_timed and own is None else None
        if foreign is not None:
            foreign.set_own(False)
        try:
            outcome = self._machine.apply_commands(
                index, entry.term, entry.time_ms, payload, slots, batch, skips
            )
        finally:
            if foreign is not None:
                foreign.set_own(True)
        self._levels.follow_log()
        self._tell_changes(own)
        if self._machine.digests.in_background:
            self.long_reads.add_digest()
        if self._observed.reads:
            if own is not None:
                note_reads(self._observed.reads, own)
            self._observed.reads = []
        if not outcome.ran or outcome.node != self._node.id or outcome.boot < self._boot:
            return False
        if own is None:
            # The payload has this node's id and the current or a later boot, but was not proposed here.
            raise DataError("META", None, later_start(outcome.boot, self._boot), OLD_META)
        # This process is the entry's origin, so it answers the clients, with the replies it just computed.
        sequence, now_ms = outcome.sequence, self._now_ms
        for request, replies in (
            self._proposals.ran_partly(sequence, outcome.replies, outcome.stop, now_ms, self._deadline_ms)
            if outcome.stop
            else self._proposals.ran(sequence, outcome.replies, now_ms)
        ):
            request.order.written = index
            # For CLIENT TRACKING: later commands of this same entry may change keys that the request read.
            request.seen_index = index - 1
            if request.waits:
                self.blocked.answer(request, replies, now_ms)
            elif self.long_reads.jobs:
                self.long_reads.finish(request, replies)
            else:
                self._requests.finish(request, replies)
        if outcome.stop:
            self._refuse_halted(own)
        return True

    def _refuse_halted(self, payload: Payload) -> None:
        """Refuse the rest of a request that found no room in its session, rather than spend an entry on each
        of its commands."""
        for request in payload.requests:
            if request.replies is None and request.progress is not None:
                replies = request.progress.replies
                if any(reply is one for reply in replies for one in NO_ROOM_IN_SESSIONS):
                    self._requests.refuse(request, BEHIND_REFUSAL)

    def _tell_changes(self, payload: Payload | None = None) -> None:
        """Notify blocked clients and tracking clients of the keys that the latest entry changed."""
        observed, blocked = self._observed, self.blocked
        changes, database_replaced = observed.changes, observed.database_replaced
        if observed.following and (changes or database_replaced):
            blocked.wake_following(self._machine.keep_changes())
        if observed.tracking:
            index = self._machine.applied_index
            if database_replaced:
                self.touched.append(Touched(None, index, None))
            self.touched += touched_by(changes, index, payload)
        if database_replaced:
            observed.changes, observed.database_replaced = {}, False
            blocked.wake_all()
        elif changes:
            observed.changes = {}
            blocked.wake(changes)

    # ------------------------------------------------------------------ reads

    def answer_reads(self) -> None:
        """Answer the runnable reads in order, stopping at one whose keys are not in memory (rule P6)."""
        if self.is_usable and not self.is_busy:
            self.slices.run(self._answer_due)

    def _answer_due(self) -> None:
        due, store = self.due, self._machine.store
        stopwatch = self._observed.stopwatch = self.stopwatch
        if stopwatch is not None:
            stopwatch.begin()
        while due:
            if self.answered_bytes >= self._apply_bytes_max:
                self._effects.again = True  # end the turn, so that output buffer limits are checked
                return
            if not store.table.complete and not self.prefetcher.serve_reads(due):
                return
            self.prefetcher.read_answered()
            request = due.popleft()
            if request.order.parked is not None:
                request.order.parked.append(request)
            elif request.replies is None:
                self._reading = request
                self._run(request)
                was_long, self.is_busy, self._reading = self.is_busy, False, None
                if request.scripts:
                    self._note_scripts(True)
                is_costly = was_long or request.costly or request.progress is not None
                if due and (is_costly or self.spent_bytes >= self._apply_bytes_max):
                    self._effects.again = True  # yield to other clients between expensive reads
                    return

    def advance_long_reads(self) -> None:
        """Give a long read its time slice, and ask for another turn if there is more to do."""
        long_reads, count = self.long_reads, len(self.due)
        if not self.installing and not self.broken:
            long_reads.advance(self.slices.is_over, self._deadline_ms)
        if len(self.due) > count:
            self.prefetcher.forget_reads()
        may_freeze = self._checkpoints.wanted and self._machine.applied_index <= self._node.durable_index
        self._effects.again |= len(self.due) > count or long_reads.has_work
        if may_freeze and not self.handed:
            self.freeze()

    def unanswered_reads(self) -> list[Request]:
        """Abort the long reads, and return all unanswered reads: long, suspended or ready to run."""
        self.long_reads.give_back(True)
        reads = [*self.due] if self._reading is None else [self._reading, *self.due]
        return [request for request in reads if request.replies is None]

    def overdue_reads(self, now_ms: int) -> list[Request]:
        """Remove and return the runnable reads whose deadline is at or before `now_ms`.

        Used while the state can't serve reads. Pass `FOREVER` to remove all of them.
        """
        self.long_reads.give_back(False)
        waiting = [request for request in self.due if request.replies is None]
        self.due.clear()
        self.due.extend([request for request in waiting if request.deadline_ms > now_ms])
        self.prefetcher.forget_reads()
        return [request for request in waiting if request.deadline_ms <= now_ms]

    def _run(self, request: Request) -> None:
        machine = self._machine
        machine.tell_time(request.clock_ms)
        if request.progress is None or len(request.progress.replies) < request.answers:
            request.seen_index = machine.applied_index
        if request.transaction:
            reply = machine.read_transaction(request.commands)
            self.answered_bytes += reply_bytes(reply, machine.meter.end_interval)
            if request.replies is None:
                self._requests.finish(request, [reply])
            return
        replies = self._read_all(request)
        if self._observed.reads:
            request.seen_keys = [*request.seen_keys, *[key for _, key in self._observed.reads]]
            self._observed.reads = []
        if replies is None or request.replies is not None:
            return  # the request continues later, or a stopping or removed node has already refused it
        if replies and replies[-1] is _NOT_KEPT and machine.level >= TYPES and self._own_entries.idle:
            self._own_entries.write([b"CONFIG.EVENTS", show_classes(machine.events | FOLLOWED)])
        if request.waits:
            self.blocked.answer(request, replies, self._now_ms)
        else:
            self._requests.finish(request, replies)

    def _read_all(self, request: Request) -> list[Reply] | None:
        """Run a request's remaining reads; return their replies, or None if the request continues later.

        Once the replies exceed `READS_BYTES_MAX`, the remaining commands get an error reply.
        """
        machine, stopwatch, progress = self._machine, self._observed.stopwatch, request.progress
        commands = request.commands if progress is None else request.commands[len(progress.replies) :]
        replies: list[Reply] = []
        size = before = 0 if progress is None else progress.reply_bytes
        meter = machine.meter
        units_max = meter.units + self._long_read_units // _TURN_SHARE
        for command in commands:
            if meter.units > units_max and replies:
                self._interrupt(request, replies, size)
                self._take_turns(request)
                return None
            self._command, self._command_units = command, meter.units
            try:
                reply = machine.read(command) if size <= _READS_BYTES_MAX else TOO_MUCH
            except _ReadIsLong:
                machine.abort_read()
                if self._interrupt(request, replies, size):
                    self.long_reads.add_read(request, command)
                return None
            self._command = None
            if type(reply) is bytes:
                added = len(reply)
            elif reply is _DIGEST_PENDING:
                if self._interrupt(request, replies, size):
                    self.long_reads.await_digest(request)
                return None
            else:
                added = 0 if reply is None else reply_bytes(reply, meter.end_interval)
            size += added
            replies.append(reply)
            meter.commands += 1  # `WorkMeter.add_command`, inlined for GET
            meter.left -= _COMMAND_UNITS + added // _UNIT_BYTES
            if meter.left < 0:
                meter.end_interval()
            if stopwatch is not None:
                last, stopwatch.last = stopwatch.last, stopwatch.clock()
                if command[0] != stopwatch.name:
                    stopwatch.switch(command, last)
                if stopwatch.last - last >= stopwatch.limit_ns:
                    stopwatch.note(command, stopwatch.last - last)
        self.answered_bytes += size - before
        return replies

    def _interrupt(self, request: Request, replies: list[Reply], size: int) -> bool:
        """Save a partly run read request's replies; return False if it got an error while suspended."""
        if request.replies is not None:
            return False
        progress = request.interrupt()
        self.answered_bytes += size - progress.reply_bytes
        progress.replies += replies
        progress.reply_bytes = size
        request.extend(self._deadline_ms)
        return True

    def _take_turns(self, request: Request) -> None:
        """Queue the rest of a costly pipeline, and its connection's later reads, behind all other reads."""
        waiting = sorted([request, *self.due], key=lambda one: one.order is request.order)
        self.due.clear()
        self.due.extend(waiting)
        self.prefetcher.forget_reads()

    # ---------------------------------------------------------- checkpoints and snapshots

    def freeze(self) -> bool:
        """Make a checkpoint of the applied state. Return False if that is not possible now."""
        checkpoint = None if self.installing or self.broken or self.is_busy else self._checkpoints.freeze()
        if checkpoint is not None:
            self._effects.checkpoints.append(checkpoint)
        return checkpoint is not None

    @property
    def waits_for_checkpoints(self) -> bool:
        """Tell whether applying, and therefore clients, are stalled until a checkpoint is written."""
        return bool(self.handed and self._machine.store.checkpoints) and self._checkpoints.due

    def begin_install(self, index: Index) -> bool:
        """Prepare for a snapshot at `index`: suspend applying and checkpoints until `install`.

        Returns False if this node has already applied that far, is the leader, or is using its state for a
        checkpoint or a suspended command.
        """
        is_in_use = self.installing or self.is_busy or self._machine.store.checkpoints
        if is_in_use or not self._node.begin_restore(index):
            return False
        self.installing = True
        return True

    def install(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None) -> bool:
        """Switch to a snapshot that is already durable on this node's disk (rule C4).

        `sessions` are the snapshot's sessions, if already loaded (`kv.apply.machine.load_sessions`). Returns
        False, ignoring the snapshot, if this node has applied that far in the meantime.
        """
        state, node, proposals = metadata, self._node, self._proposals
        self.installing = False
        configuration = node.configuration
        if state.configuration:
            configuration = decode_configuration(state.configuration)
        if not node.restore(state.index, state.term, state.log_time_ms, configuration):
            return False
        self.long_reads.give_back(True)
        self._machine.restore(base, state, sessions)
        self._reset()
        if self._gate.diverged or self._gate.fault is not None:
            self.incidents.append(Repaired(state.index))
        self._gate.installed()
        self.loading = state.index < self._loaded_index
        self._levels.follow_log()
        self.blocked.wake_all()
        if self._observed.tracking:
            self.touched.append(Touched(None, state.index, None))
        self.missed = True  # subscribers miss any Pub/Sub messages of the entries that the snapshot covers
        self._checkpoints.durable_index = state.index
        self._membership.take(configuration)
        # Rule P4: this node's payloads that the snapshot covers have run, but their replies are unknown here.
        origin = self._machine.origins.get(node.id)
        if origin is not None and origin.boot >= self._boot:
            if origin.boot > self._boot or not proposals.could_reach(origin.last):
                raise DataError("META", None, later_start(origin.boot, self._boot), OLD_META)
            for request in proposals.passed(origin.last):
                self._requests.refuse(request, UNKNOWN)
        proposals.discard_dead(state.term)
        return True
