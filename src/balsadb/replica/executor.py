"""Runs on the state machine what has its turn: committed entries, reads, and the checkpoints between them.

A read runs between two entries, and both wait until the keys that they need are in memory (rule R5).
"""

from __future__ import annotations

from collections import deque
from typing import Final

from balsadb.errors import DataError
from balsadb.kv.bookkeeping import Bookkeeping
from balsadb.kv.checkpoint import Base
from balsadb.kv.commands.changes import NOT_KEPT
from balsadb.kv.event_classes import FOLLOWED, show_classes
from balsadb.kv.features import TYPES
from balsadb.kv.limits import READS_BYTES_MAX
from balsadb.kv.machine import StateMachine
from balsadb.kv.refusals import TOO_MUCH
from balsadb.kv.reply import Reply
from balsadb.kv.reply_size import reply_bytes
from balsadb.kv.sessions import Sessions
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import payload_of
from balsadb.raft.node import Node
from balsadb.raft.types import Entry, EntryKind, Index
from balsadb.replica.blocking import BlockedCommands
from balsadb.replica.checkpoints import Checkpoints
from balsadb.replica.effects import Effects
from balsadb.replica.identity import OLD_META, later_start
from balsadb.replica.levels import FeatureLevels
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.membership import Membership
from balsadb.replica.open_requests import OpenRequests
from balsadb.replica.own_entries import OwnEntries
from balsadb.replica.prefetch import Prefetcher
from balsadb.replica.proposals import Payload, Proposals
from balsadb.replica.refusals import UNKNOWN
from balsadb.replica.request import Command, Request
from balsadb.replica.touched import Touched, note_reads, touched_by
from balsadb.replica.waiters import Waiters

_COMMANDS: Final = EntryKind.COMMANDS
_STEP_BYTES: Final = 16
"""A step of a script takes as long as to write so much."""
_READS_BYTES_MAX: Final = READS_BYTES_MAX  # an imported name is looked up each time, compiled or not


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
        self._observed = machine.observed
        self.handed: deque[Entry] = deque()
        """Committed entries that are not applied yet, because a checkpoint has to come first."""
        self.due: deque[Request] = deque()
        """Reads that may be answered from the state as it is, in order, once their keys are in memory."""
        self.blocked = BlockedCommands(machine, waiters, requests, proposals, self.due)
        self.prefetcher = Prefetcher(machine, proposals, options)
        self.spent_bytes = 0
        """Bytes that the entries applied in this turn have written."""
        self.answered_bytes = 0
        """Bytes of the replies to the reads of this turn."""
        self.touched: list[Touched] = []
        """What this turn has done to keys, while clients track some."""
        self.missed = False
        """True when subscribers have to learn that messages pass them by."""
        self.installing = False
        """True while a state of another node takes the place of this one."""
        self._loaded_index = node.commit_index
        """Commit index found at start: until it is applied again, clients are told -LOADING."""
        self.loading = machine.applied_index < self._loaded_index
        """True while what was known to be committed at start is replayed."""
        machine.store.catch_up(self.loading)

    # ---------------------------------------------------------------- entries

    def apply(self, effects: Effects, now_ms: int) -> None:
        """Apply what was handed out, as far as checkpoints and keys that must be read first allow."""
        handed, machine = self.handed, self._machine
        store = machine.store
        while handed and not self.installing and (not self._checkpoints.due or self.freeze(effects)):
            if self.spent_bytes >= self._apply_bytes_max:
                # A few bytes of log can write megabytes (rule S5): others get their turn.
                effects.again = True
                break
            entry = handed[0]
            if not store.complete and not self.prefetcher.serve_entries(handed):
                break
            handed.popleft()
            if entry.kind is _COMMANDS:
                is_own = self._apply_commands(entry, now_ms)
                self.spent_bytes += machine.spent
                self._note_scripts(effects, is_own)
            elif entry.kind is EntryKind.MEMBERSHIP:
                self._apply_membership(entry)
            else:
                machine.apply_empty(entry.index, entry.term, entry.time_ms)
            self._tell_changes()  # keys may have expired, whatever the entry is
            if entry.index <= self._loaded_index:
                self._observed.messages.clear()  # published before this start, and so before any client came
            self._proposals.bury(entry.term)
        if store.catching_up:
            self.loading = machine.applied_index < self._loaded_index
            if not self.loading:
                store.catch_up(False)
        self._node.applied(machine.applied_index)

    def _note_scripts(self, effects: Effects, is_own: bool) -> None:
        """Count the steps of the scripts that have just run. Only the node of their client logs for them."""
        steps = self._machine.take_steps()
        if steps:
            self.spent_bytes += _STEP_BYTES * steps
            lines = self._machine.take_lines()
            if lines and is_own:
                effects.logged = [*effects.logged, *lines]

    def _apply_commands(self, entry: Entry, now_ms: int) -> bool:
        """Apply an entry, and answer its clients; tell whether these are clients of this node."""
        payload, index, stopwatch = payload_of(entry), entry.index, self._observed.stopwatch
        own = self._proposals.find(payload)
        slots, batch = ([], None) if own is None else (own.reads, own.batch)
        if own is None and stopwatch is not None and not stopwatch.of_all_nodes:
            self._observed.stopwatch = None
        outcome = self._machine.apply_commands(index, entry.term, entry.time_ms, payload, slots, batch)
        self._observed.stopwatch = stopwatch
        self._levels.follow_log()
        self._tell_changes(own)
        if self._observed.reads:
            if own is not None:
                note_reads(self._observed.reads, own)
            self._observed.reads = []
        if not outcome.ran or outcome.node != self._node.id or outcome.boot < self._boot:
            return False
        if own is None:  # this process has not made it, whatever number it has
            raise DataError("META", None, later_start(outcome.boot, self._boot), OLD_META)
        # Only the origin answers, and only from its own apply; nothing is keyed by index.
        for request, replies in self._proposals.ran(outcome.sequence, outcome.replies, now_ms):
            request.order.written = index
            request.seen_index = index - 1  # others may have changed a key behind its reads
            if request.waits:
                self.blocked.answer(request, replies, now_ms)
            else:
                self._requests.finish(request, replies)
        return True

    def _apply_membership(self, entry: Entry) -> None:
        payload = payload_of(entry)
        configuration = decode_configuration(payload)
        self._machine.apply_membership(
            entry.index,
            entry.term,
            entry.time_ms,
            configuration.everyone(),
            configuration.removed,
            payload,
        )
        self._membership.take(configuration)

    def _tell_changes(self, payload: Payload | None = None) -> None:
        """Tell clients that wait for keys or track them what the newest entry has changed."""
        observed, blocked = self._observed, self.blocked
        changes, uprooted = observed.changes, observed.uprooted
        if observed.following and (changes or uprooted):
            blocked.wake_following(self._machine.keep_changes())
        if observed.tracking:
            index = self._machine.applied_index
            if uprooted:
                self.touched.append(Touched(None, index, None))
            self.touched += touched_by(changes, index, payload)
        if uprooted:
            observed.changes, observed.uprooted = {}, False
            blocked.wake_all()
        elif changes:
            observed.changes = {}
            blocked.wake(changes)

    # ------------------------------------------------------------------ reads

    def answer_reads(self, effects: Effects, now_ms: int) -> None:
        """Answer the reads that are due, in their order, as far as their keys are in memory (rule P6)."""
        due, store = self.due, self._machine.store
        if (stopwatch := self._observed.stopwatch) is not None:
            stopwatch.begin()
        while due:
            if self.answered_bytes >= self._apply_bytes_max:
                effects.again = True  # replies count against their clients' bounds when the turn has ended
                return
            if not store.complete and not self.prefetcher.serve_reads(due):
                return
            self.prefetcher.read_answered()
            request = due.popleft()
            if request.replies is None:
                self._run(request, now_ms)
                if request.scripts:
                    self._note_scripts(effects, True)
                if due and (request.costly or self.spent_bytes >= self._apply_bytes_max):
                    effects.again = True  # others get their turn between two of these
                    return

    def _run(self, request: Request, now_ms: int) -> None:
        machine = self._machine
        machine.tell_time(request.clock_ms)
        request.seen_index = machine.applied_index
        if request.transaction:
            reply = machine.read_transaction(request.commands)
            self.answered_bytes += reply_bytes(reply)
            self._requests.finish(request, [reply])
            return
        replies = self._read_all(request.commands)
        if self._observed.reads:
            request.seen_keys = [key for _, key in self._observed.reads]
            self._observed.reads = []
        if replies[-1] is NOT_KEPT and machine.level >= TYPES and self._own_entries.idle:
            self._own_entries.write([b"CONFIG.EVENTS", show_classes(machine.events | FOLLOWED)])
        if request.waits:
            self.blocked.answer(request, replies, now_ms)
        else:
            self._requests.finish(request, replies)

    def _read_all(self, commands: list[Command]) -> list[Reply]:
        """Answer reads, as long as what they answer together can be held in memory."""
        machine, stopwatch = self._machine, self._observed.stopwatch
        replies: list[Reply] = []
        size = 0
        for command in commands:
            reply = machine.read(command) if size <= _READS_BYTES_MAX else TOO_MUCH
            if type(reply) is bytes:
                size += len(reply)
            elif reply is not None:
                size += reply_bytes(reply)
            replies.append(reply)
            if stopwatch is not None:
                before, stopwatch.last = stopwatch.last, stopwatch.clock()
                if stopwatch.last - before >= stopwatch.limit_ns:
                    stopwatch.note(command, stopwatch.last - before)
        self.answered_bytes += size
        return replies

    # ------------------------------------------------------- checkpoints and other states

    def freeze(self, effects: Effects) -> bool:
        """Make a checkpoint of what is applied; False when it can't be made now."""
        checkpoint = None if self.installing else self._checkpoints.freeze()
        if checkpoint is not None:
            effects.checkpoints.append(checkpoint)
        return checkpoint is not None

    @property
    def waits_for_checkpoints(self) -> bool:
        """Tell whether committed entries wait until a checkpoint is written, and clients with them."""
        return bool(self.handed and self._machine.store.checkpoints) and self._checkpoints.due

    def begin_install(self, index: Index) -> bool:
        """Prepare for the state as of `index`: nothing is applied and no checkpoint is made until `install`.

        False: not now, because this node has applied as much, leads, or still writes checkpoints.
        """
        if self.installing or self._machine.store.checkpoints or not self._node.begin_restore(index):
            return False
        self.installing = True
        return True

    def install(self, base: Base, bookkeeping: Bookkeeping, sessions: Sessions | None) -> bool:
        """Go on from a state of another node, which is durably in place here (rule C4).

        `sessions` are those of the base, when they were read already (`kv.machine.load_sessions`).

        False: ignored, because this node has applied as much meanwhile.
        """
        state, node, proposals = bookkeeping, self._node, self._proposals
        self.installing = False
        configuration = node.configuration
        if state.configuration:
            configuration = decode_configuration(state.configuration)
        if not node.restore(state.index, state.term, state.log_time_ms, configuration):
            return False
        self.handed.clear()
        self.prefetcher.begin_anew()
        self._machine.restore(base, state, sessions)
        self.loading = state.index < self._loaded_index
        self._levels.follow_log()
        self.blocked.wake_all()
        if self._observed.tracking:
            self.touched.append(Touched(None, state.index, None))
        self.missed = True  # what the entries have published which this node passes over
        self._checkpoints.durable_index = state.index
        self._membership.take(configuration)
        # rule P4: payloads that ran elsewhere meanwhile have no replies here.
        origin = self._machine.origins.get(node.id)
        if origin is not None and origin.boot >= self._boot:
            if origin.boot > self._boot or origin.last > proposals.sequence:
                raise DataError("META", None, later_start(origin.boot, self._boot), OLD_META)
            for request in proposals.passed(origin.last):
                self._requests.refuse(request, UNKNOWN)
        proposals.bury(state.term)
        return True
