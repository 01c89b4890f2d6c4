"""The stages of a turn, and which of them have work (rule B5).

`Pipeline._pending` is the only definition of pending work. With Raft's `has_ready`, it decides whether an
input needs a turn, which stages a round of that turn visits, and whether another round follows.

A stage may have work that it can't do yet, such as writes while there is no leader. It is visited once in
each turn, and again whenever entries were applied or Raft has answered a request.

Code that gives the replica work from outside a turn must call `Driver.wake`.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.raft.node import Node
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.applying.executor import Executor
from balsadb.replica.applying.phase import MachineStatus
from balsadb.replica.applying.turn import Turn
from balsadb.replica.batching.applying import ApplyBatching
from balsadb.replica.batching.wait import Wait
from balsadb.replica.effects import Effects
from balsadb.replica.raft_output import RaftOutput
from balsadb.replica.reads.runner import ReadRunner
from balsadb.replica.recovery.gate import ApplyGate
from balsadb.replica.recovery.repair import Repair
from balsadb.replica.requests.intake import Intake
from balsadb.replica.requests.queues import Queues
from balsadb.replica.space.eviction import Evictor
from balsadb.replica.writes.own_entries import OwnEntries

ROUNDS_MAX: Final = 16
"""Rounds per turn, after which the replica yields to the event loop."""

# The kinds of work, as bits of a set, in the order in which a round does them.
_INTERRUPTED: Final = 1
"""A command is suspended, or has raised."""
_REVIEW: Final = 2
"""A verdict, a repair or a report may be due."""
_OWN_WRITES: Final = 4
"""The feature level is too low, or memory is limited. This follows from other work, so it causes no turn."""
_BACKLOGS: Final = 8
"""A request was answered, so later ones of its connection can be started or refused."""
_REQUESTS: Final = 16
_ENTRIES: Final = 32
_CHECKPOINT: Final = 64
_READS: Final = 128
_LONG_READS: Final = 256
"""These get their time slice after the last round."""
_NEVER_WAITS: Final = _REVIEW | _BACKLOGS
"""A visit finishes this work, so any that is pending afterwards is new."""
_BRIEFLY: Final = Wait.BRIEFLY
_LOOK: Final = Wait.LOOK


class Pipeline:
    """Moves requests to Raft, and committed entries and confirmed reads to the state machine."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        status: MachineStatus,
        turn: Turn,
        queues: Queues,
        gate: ApplyGate,
        repair: Repair,
        own_entries: OwnEntries,
        evictor: Evictor,
        intake: Intake,
        applying: ApplyBatching,
        executor: Executor,
        checkpoints: Checkpoints,
        runner: ReadRunner,
        output: RaftOutput,
    ) -> None:
        self._node = node
        self._machine = machine
        self._status = status
        self._turn = turn
        self._queues = queues
        self._requests = queues.requests
        self._gate = gate
        self._repair = repair
        self._own_entries = own_entries
        self._evictor = evictor
        self._intake = intake
        self._applying = applying
        self._executor = executor
        self._checkpoints = checkpoints
        self._runner = runner
        self._long_reads = runner.long_reads
        self._output = output

    # ------------------------------------------------------------- pending work

    def has_work(self) -> bool:
        """Tell whether a turn is needed."""
        return (
            self._node.has_ready(True, self._takes_committed())
            or self._pending() & ~_OWN_WRITES != 0
            or len(self._requests.finished) > 0
        )

    def _pending(self) -> int:
        """Return the set of the kinds of work that are pending."""
        machine = self._machine
        requests = self._requests
        status = self._status
        work = _INTERRUPTED if status.is_busy or status.is_broken else 0
        self._gate.follow()
        if self._repair.has_work and not status.is_busy:
            work |= _REVIEW
        if (
            machine.observed.uses is not None
            or machine.state.settings.memory.pools
            or not self._queues.levels.is_served
        ):
            work |= _OWN_WRITES
        if requests.ready_backlogs or requests.has_gaps:
            work |= _BACKLOGS
        if self._queues.have_work():
            work |= _REQUESTS
        if self._executor.handed:
            work |= _ENTRIES | _CHECKPOINT if self._checkpoints.due else _ENTRIES
        elif self._checkpoints.urgent:
            work |= _CHECKPOINT
        if requests.due or self._queues.reads.confirmed:
            work |= _READS
        if self._long_reads.queue.has_work:
            work |= _LONG_READS
        return work

    def _takes_committed(self) -> bool:
        """Tell whether Raft has committed entries, and may hand them out now."""
        core = self._node.core
        log = core.log
        if core.handed_index >= log.commit_index:
            return False
        if self._applying.room > 0 and not self._requests.count and log.commit_index < log.last_index:
            return False
        return not (self._executor.handed or self._status.is_installing or core.stateless)

    def _may_apply_later(self) -> bool:
        """Tell whether this node is a follower with no client that waits for an entry to be applied."""
        core = self._node.core
        return core.state.leader != core.id and not (self._requests.count or core.clients_wait)

    # ----------------------------------------------------------------- the turn

    def run(self, effects: Effects, disk_idle: bool) -> None:
        """Do the pending work. If some is left that waits for no input, `effects` asks for another turn."""
        machine = self._machine
        applied_index = machine.applied_index
        was_gathering = self._applying.room > 0
        acknowledges = disk_idle and self._applying.waits
        if self._status.is_busy:
            self._resume()
        self._run_rounds(self._pending(), effects, disk_idle)
        if self._long_reads.share.is_contended or self._long_reads.jobs or self._long_reads.queue.waiting:
            self._advance_long_reads(effects)
        if acknowledges:
            self._applying.waits = False
            effects.again = True
        elif machine.applied_index > applied_index:
            self._applying.applied(self._turn.spent_bytes, self._may_apply_later())
        if was_gathering and self._applying.room <= 0:
            effects.again |= self._takes_committed()

    def visit_all(self, disk_idle: bool) -> Effects:
        """Visit the stages, pending or not. The simulator checks that this finds nothing left to do.

        Eviction is left out, since it defers work to later turns on purpose.
        """
        effects = Effects(self._requests.finished)
        self._turn.begin(effects, self._turn.now_ms)
        self._gate.follow()
        self._run_rounds(~_OWN_WRITES, effects, disk_idle)
        return effects

    def _run_rounds(self, work: int, effects: Effects, disk_idle: bool) -> None:
        """Visit the stages that have work and take Raft's output, until all that is left has to wait."""
        node = self._node
        for _ in range(ROUNDS_MAX):
            has_moved = work != 0 and self._visit(work, effects, disk_idle)
            ready = node.ready(disk_idle, self._takes_committed())
            is_news = self._output.take(ready, effects)
            if ready.committed:
                self._executor.handed.extend(ready.committed)
                if effects.messages or effects.write is not None:
                    # Start the network and disk I/O first, since applying may take a millisecond.
                    self._applying.handed(effects.write is not None and self._may_apply_later())
                    break
                self._executor.apply()
            if is_news or ready.committed:
                self._answer_reads()
                has_moved = True
            elif not work:
                return
            elif work == _REQUESTS and not effects.finished:  # nothing has reached another stage
                self._await_batch(effects)
                return
            disk_idle = disk_idle and effects.write is None
            waiting = 0 if has_moved else (work | _OWN_WRITES) & ~_NEVER_WAITS
            work = self._pending()
            may_be_ready = len(ready.committed) > 0 or len(ready.snapshots) > 0
            if not (work & ~waiting or (may_be_ready and node.has_ready(disk_idle, self._takes_committed()))):
                if work & _REQUESTS:
                    self._await_batch(effects)
                return
        effects.again = True

    def _visit(self, work: int, effects: Effects, disk_idle: bool) -> bool:
        """Do each kind of `work` as far as possible. Tell whether an earlier stage may go on now."""
        if work & (_INTERRUPTED | _REVIEW):
            self._recover(effects)
        applied_index = self._machine.applied_index
        if work & _OWN_WRITES:
            self._queue_own_writes(effects)
        if work & (_OWN_WRITES | _BACKLOGS | _REQUESTS):
            self._intake.pass_on(disk_idle)
        if self._executor.handed:
            if not self._applying.waits:
                self._executor.apply()
        elif work & _CHECKPOINT and self._checkpoints.urgent:
            self._executor.freeze()
        if work & (_BACKLOGS | _ENTRIES | _READS):
            writes = self._queues.proposals.depths
            self._answer_reads()
            if self._queues.proposals.depths != writes:  # a read may queue an internal write
                return True
        return self._machine.applied_index > applied_index

    # --------------------------------------------------------------- the stages

    def _resume(self) -> None:
        """Continue the suspended entry or read. After an entry, run waiting reads so that none starves."""
        was_entry = self._executor.running > 0
        self._turn.slices.resume()
        if was_entry and not self._status.is_busy:
            self._answer_reads()

    def _recover(self, effects: Effects) -> None:
        """Handle failed entries and diverged states, here or on other nodes (rules S9, S10)."""
        repair = self._repair
        if self._status.is_broken:
            self._executor.roll_back()
        if self._status.is_busy:
            repair.report(effects)
        elif repair.has_work:
            repair.review(effects, self._turn.now_ms)
            self._executor.suspects.clear_up_to(repair.applied_elsewhere)

    def _queue_own_writes(self, effects: Effects) -> None:
        if not self._status.is_usable:
            return
        if self._queues.levels.is_served:
            self._evictor.turn(effects)
        else:
            self._own_entries.raise_level()  # without waiting for a tick, since clients wait for it

    def _await_batch(self, effects: Effects) -> None:
        """Ask for the turn that ends the wait of requests for others to join their batch."""
        writes = self._queues.proposals.wait
        reads = self._queues.reads.wait
        if writes or reads:
            effects.soon |= writes is _BRIEFLY or reads is _BRIEFLY
            effects.again |= writes is _LOOK or reads is _LOOK

    def _answer_reads(self) -> None:
        """Run the reads whose read index is applied."""
        due = self._requests.due
        reads = self._queues.reads
        if reads.confirmed:
            due.extend(reads.runnable(self._machine.applied_index))
        if due:
            self._runner.answer()

    def _advance_long_reads(self, effects: Effects) -> None:
        """Give the long reads a time slice, and make the checkpoint that one of them may wait for."""
        waiting = self._pending() & ~_NEVER_WAITS
        writes = self._queues.proposals.depths
        answered = len(effects.finished)
        self._runner.advance_heavy_reads(self._queues.have_in_flight(self._may_apply_later()))
        may_end_large = len(effects.finished) > answered and not self._queues.large.is_idle()
        if may_end_large or self._queues.proposals.depths != writes:  # a read may queue an internal write
            waiting &= ~_REQUESTS
        may_freeze = self._checkpoints.wanted and self._machine.applied_index <= self._node.durable_index
        if may_freeze and not self._executor.handed:
            self._executor.freeze()
        effects.again |= self._pending() & ~waiting != 0
