"""Applies committed entries to the state machine, and makes checkpoints and installs snapshots between them.

If the disk is slow, an entry waits until its keys are in memory (rule R5). One that outlasts its time slice
is suspended, and resumed in later turns. Until it has finished, nothing else runs on the state (rule B4).

If an entry raises, the state is rolled back to the newest checkpoint, and the entries since that checkpoint
are replayed without clients noticing (rule S9).
"""

from __future__ import annotations

from collections import deque
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.state.faults import ALL_COMMANDS, EntryFailed, Fault
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.store.checkpoint import Backend
from balsadb.kv.store.metadata import StateMetadata
from balsadb.protocol.reply import Publication
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import payload_of
from balsadb.raft.node import Node
from balsadb.raft.types import Entry, EntryKind, Index
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.applying.entries import apply_entry
from balsadb.replica.applying.phase import MachineStatus, Phase
from balsadb.replica.applying.prefetch import Prefetcher
from balsadb.replica.applying.responder import Responder
from balsadb.replica.applying.turn import Turn
from balsadb.replica.cluster.membership import Membership
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.recovery.checksums import Checksums
from balsadb.replica.recovery.gate import ApplyGate
from balsadb.replica.recovery.incidents import Incident, Repaired, Skipped
from balsadb.replica.recovery.suspects import Suspects

_COMMANDS: Final = EntryKind.COMMANDS
REPLAYED_MAX: Final = 64
"""After a rollback that replays more entries than this, a checkpoint is made, so that another rollback is
cheap."""


class Executor:
    """The only part of a replica that changes its state machine."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        status: MachineStatus,
        turn: Turn,
        options: ReplicaOptions,
        checkpoints: Checkpoints,
        prefetcher: Prefetcher,
        responder: Responder,
        membership: Membership,
        gate: ApplyGate,
        checksums: Checksums,
    ) -> None:
        self._node = node
        self._machine = machine
        self._status = status
        self._turn = turn
        self._options = options
        self._checkpoints = checkpoints
        self._prefetcher = prefetcher
        self._responder = responder
        self._membership = membership
        self._gate = gate
        self._checksums = checksums
        self._observed = machine.observed
        self.incidents: list[Incident] = []
        """Command failures and repairs since the end of the last turn, for the event log."""
        self.running: Index = 0
        """Index of the entry that is being applied; 0 for none."""
        self.suspects = Suspects(node)
        self.handed: deque[Entry] = deque()
        """Committed entries that Raft has handed out and that are not applied yet."""
        self._published = 0
        """Number of buffered Pub/Sub messages that precede the running entry."""

    def take_messages(self) -> list[Publication]:
        """Remove and return the Pub/Sub messages, except those of a suspended entry, which may yet fail."""
        messages = self._observed.messages
        count = self._published if self.running else len(messages)
        self._observed.messages, self._published = messages[count:], 0
        return messages[:count]

    # ---------------------------------------------------------------- entries

    def apply(self) -> None:
        """Apply the committed entries, until one must wait for `ApplyGate`, a checkpoint or a prefetch."""
        if self._status.is_broken or self.incidents:  # command failures and repairs go to the event log first
            self._turn.effects.again |= not self._status.is_broken
        elif not self._status.is_busy:
            self._turn.slices.run(self._apply_handed)

    def _apply_handed(self) -> None:
        handed, machine = self.handed, self._machine
        store = machine.store
        self._gate.follow()
        while handed and not self._status.is_installing and (not self._checkpoints.due or self.freeze()):
            if store.checkpoints and self._checkpoints.hold_too_much:
                break
            if self._turn.spent_bytes >= self._options.apply_bytes_max:
                # This turn's entries have reached `apply_bytes_max`, so yield to the event loop. The limit
                # counts bytes written, since even a small entry can write megabytes (rule S5).
                self._turn.effects.again = True
                break
            entry = handed[0]
            if not self._may_run(entry):
                break
            if not store.table.complete and not self._prefetcher.serve_entries(handed, self._is_risky):
                break
            self._published, self.running = len(self._observed.messages), entry.index
            try:
                self._apply_entry(entry)
            except EntryFailed as failure:
                self._fail(failure.fault)
                break
            handed.popleft()
            if self._status.is_busy:
                self._turn.effects.again = True  # the reads that have waited for this entry go next
                break
        self.running = 0
        self._turn.end_job()
        self._checksums.own.trim()
        if store.catching_up:
            self._status.follow_log()
            if not self._status.loading:
                store.catch_up(False)
        self._node.applied(machine.applied_index)

    def _may_run(self, entry: Entry) -> bool:
        index, gate = entry.index, self._gate
        if (
            index == self._options.skip_entry
            and gate.fault is None
            and ALL_COMMANDS not in gate.skips.get(index, ())
        ):
            gate.fail(Fault(index, ALL_COMMANDS, "", None))
        if index > gate.limit:
            return False
        suspect = None if self.suspects.are_past or gate.replaying else self.suspects.before(entry)
        if suspect is not None:
            self.incidents.append(suspect)
            self._turn.effects.again = True
        return suspect is None

    def _is_risky(self, index: Index) -> bool:
        return index == self._options.skip_entry or index in self._gate.announced or self.suspects.has(index)

    def _apply_entry(self, entry: Entry) -> None:
        machine, observed, gate, index = self._machine, self._observed, self._gate, entry.index
        skips = gate.skips.get(index, ()) if gate.skips else ()
        if gate.replaying:
            self._apply_again(entry, skips)
        else:
            if entry.kind is _COMMANDS:
                is_own = self._apply_commands(entry, skips)
                self._turn.spent_bytes += machine.spent
                if machine.spent > self._options.large_bytes:
                    self._turn.note_large()
                if machine.state.scripts.steps:
                    self._turn.note_scripts(is_own)
            else:
                apply_entry(machine, entry, skips)
                if entry.kind is EntryKind.MEMBERSHIP:
                    self._membership.take(decode_configuration(payload_of(entry)))
                self._responder.tell_changes()  # an entry of any kind may have expired keys
            if observed.messages:
                self._publish(index)
            if skips:
                self.incidents.append(Skipped(index, skips))
            self._responder.proposals.discard_dead(entry.term)
        self._checksums.own.values.append(machine.safeguards.checksum)

    def _publish(self, index: Index) -> None:
        """Record the Pub/Sub messages of the entry that was just applied."""
        messages = self._observed.messages
        for message in messages[self._published :]:
            message.index = index
            message.time_ms = self._machine.log_time_ms
            self._responder.messages.add(message)
        if index <= self._status.loaded_index:
            messages.clear()  # they were delivered before this process started

    def _apply_again(self, entry: Entry, skips: tuple[int, ...]) -> None:
        """Replay an entry after a rollback. Clients have already seen its effects."""
        machine, observed = self._machine, self._observed
        expired, evicted = observed.expired, observed.evicted
        observed.stopwatch = None
        self._prefetcher.take_batch(entry.index)  # only to free it
        apply_entry(machine, entry, skips)
        observed.expired, observed.evicted = expired, evicted
        self._turn.spent_bytes += machine.spent if entry.kind is _COMMANDS else 0
        self._forget_observed()
        if not self._gate.replaying and entry.index - self._checkpoints.durable_index > REPLAYED_MAX:
            self._checkpoints.wanted = True

    def _forget_observed(self) -> None:
        """Discard the latest entry's notifications, Pub/Sub messages and script log lines."""
        observed = self._observed
        observed.changes, observed.database_replaced, observed.reads = {}, False, []
        del observed.messages[self._published :]
        self._machine.state.digests.in_background = []
        self._turn.note_scripts(False)

    def _fail(self, fault: Fault) -> None:
        self._forget_observed()
        self._responder.long_reads.interleaved.end_entry([])
        self._status.enter(Phase.BROKEN)
        self._observed.reading = self._turn.effects.again = True
        self._gate.fail(fault)
        self.incidents.append(fault)

    def roll_back(self) -> None:
        """Roll back to the newest checkpoint after an entry raised, once pending checkpoints are written."""
        machine = self._machine
        if machine.store.checkpoints:
            return
        machine.roll_back()
        self._node.rewind(machine.applied_index)
        self._status.enter(Phase.IDLE)
        self._reset()
        self._gate.renew()
        self._turn.effects.rolled_back = True

    def _reset(self) -> None:
        """Reset the executor after the state machine has loaded a checkpoint or a snapshot."""
        self.handed.clear()
        self._prefetcher.reset()
        self._checksums.begin(self._machine.applied_index, self._machine.checksum)

    def _apply_commands(self, entry: Entry, skips: tuple[int, ...]) -> bool:
        """Apply a COMMANDS entry. If this process proposed it, answer its clients and return True."""
        payload, index, stopwatch = payload_of(entry), entry.index, self._turn.stopwatch
        own = self._responder.proposals.find(payload)
        # Take it in any case: an own payload was decoded too if an older one was in flight at the time.
        decoded = self._prefetcher.take_batch(index)
        slots, batch = ([], decoded) if own is None else (own.reads, own.batch)
        is_timed = stopwatch is not None and (own is not None or stopwatch.of_all_nodes)
        self._observed.stopwatch = stopwatch if is_timed else None
        foreign = stopwatch if is_timed and own is None else None
        level = self._machine.features.level
        follows_others = len(self._machine.origins) > 0
        if foreign is not None:
            foreign.set_own(False)
        try:
            outcome = self._machine.apply_commands(
                index, entry.term, entry.time_ms, payload, slots, batch, skips
            )
        finally:
            if foreign is not None:
                foreign.set_own(True)
        if follows_others and self._machine.features.level > level:
            self._checkpoints.retire(index)
        return self._responder.answer(index, outcome, own)

    # ---------------------------------------------------------- checkpoints and snapshots

    def freeze(self) -> bool:
        """Make a checkpoint of the applied state. Return False if that is not possible now."""
        checkpoint = self._checkpoints.freeze() if self._status.is_idle else None
        if checkpoint is not None:
            self._turn.effects.checkpoints += (checkpoint,)
        return checkpoint is not None

    @property
    def waits_for_checkpoints(self) -> bool:
        """Tell whether applying, and therefore clients, are stalled until a checkpoint is written."""
        if not (self.handed and self._machine.store.checkpoints):
            return False
        return self._checkpoints.due or self._checkpoints.hold_too_much

    def waits_for_disk(self, now_ms: int) -> bool:
        """Tell whether checkpoints or the loading of large values may delay requests. Call it each tick."""
        if self._prefetcher.takes_long(now_ms):
            return True
        if not self._machine.store.checkpoints:
            return False
        return self.waits_for_checkpoints or self._checkpoints.has_large

    def begin_install(self, index: Index) -> bool:
        """Prepare for a snapshot at `index`: suspend applying and checkpoints until `install`.

        Returns False if this node has already applied that far, leads other voters, or is using its state for
        a checkpoint, a suspended command or a rollback.
        """
        is_in_use = not self._status.is_idle or self._machine.store.checkpoints
        if is_in_use or not self._node.begin_restore(index):
            return False
        self._status.enter(Phase.INSTALLING)
        return True

    def install(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None) -> bool:
        """Switch to a snapshot that is already durable on this node's disk (rule C4).

        `sessions` are the snapshot's sessions, if already loaded (`kv.apply.stored.load_sessions`). Returns
        False, ignoring the snapshot, if this node has applied that far in the meantime.
        """
        state, node = metadata, self._node
        if self._status.is_installing:
            self._status.enter(Phase.IDLE)
        configuration = node.configuration
        if state.configuration:
            configuration = decode_configuration(state.configuration)
        if not node.restore(state.index, state.term, state.log_time_ms, configuration):
            return False
        self._responder.long_reads.queue.give_back(True)
        self._machine.restore(base, state, sessions)
        self._reset()
        if self._gate.diverged or self._gate.fault is not None:
            self.incidents.append(Repaired(state.index))
        self._gate.installed()
        self._status.follow_log()
        self._checkpoints.durable_index = state.index
        self._membership.take(configuration)
        self._responder.installed()
        return True
