"""Runs reads on the state machine, between two entries and once their keys are in memory (rule R5).

A read that turns out to be long is handed to `LongReads` (rule R6), and one with much arithmetic to
`Computations` (rule R8).
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.changes import NOT_KEPT
from balsadb.kv.commands.raft import DIGEST_PENDING
from balsadb.kv.protocol.errors import TOO_MUCH
from balsadb.kv.protocol.event_classes import FOLLOWED, show_classes
from balsadb.kv.protocol.limits import READS_BYTES_MAX
from balsadb.kv.protocol.reply import Reply
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.store.work_meter import COMMAND_UNITS, UNIT_BYTES, Work
from balsadb.replica.applying.phase import MachineStatus
from balsadb.replica.applying.prefetch import Prefetcher
from balsadb.replica.applying.turn import Turn
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.reads.computations import MISSING, RESULTS_MAX, Computations
from balsadb.replica.reads.long_reads import LongReads
from balsadb.replica.recovery.repair import Repair
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.queues import Queues
from balsadb.replica.requests.refusals import NOT_CONFIRMED
from balsadb.replica.requests.request import Command, Request
from balsadb.replica.writes.own_entries import OwnEntries
from balsadb.util.compiled import mypyc_attr

_TURN_SHARE: Final = 4
"""A pipeline of reads yields to other clients after `long_read_units // _TURN_SHARE` units of work."""
_READS_BYTES_MAX: Final = READS_BYTES_MAX  # a local alias saves a lookup per use, even under mypyc
_DIGEST_PENDING: Final = DIGEST_PENDING
_NOT_KEPT: Final = NOT_KEPT
_COMMAND_UNITS: Final = COMMAND_UNITS
_UNIT_BYTES: Final = UNIT_BYTES


@mypyc_attr(native_class=False)
class _ReadIsLong(BaseException):
    """Aborts a read, to rerun it on a read view or after a computation. No handler catches it."""


class ReadRunner(RequestQueue):
    """The reads whose read index is applied, and those that need none."""

    def __init__(
        self,
        machine: StateMachine,
        status: MachineStatus,
        turn: Turn,
        options: ReplicaOptions,
        queues: Queues,
        prefetcher: Prefetcher,
        long_reads: LongReads,
        own_entries: OwnEntries,
        repair: Repair,
    ) -> None:
        self._machine = machine
        self._observed = machine.observed
        self._status = status
        self._turn = turn
        self._apply_bytes_max, self._long_read_units = options.apply_bytes_max, options.long_read_units
        self._requests = queues.requests
        self._prefetcher = prefetcher
        self._blocked = queues.blocked
        self.long_reads = long_reads
        self._own_entries = own_entries
        self._repair = repair
        self.due = queues.requests.due
        self._reading: Request | None = None
        """The read request that is running."""
        self._command: Command | None = None
        self._command_units = 0
        """The command of `_reading` that is running, and `WorkMeter.units` when it began."""
        self._computations = Computations(self._unpark)
        self._offloaded_units = options.offloaded_units
        self._wanted: tuple[Hashable, Work[Any]] | None = None
        """The computation for which the running command is being aborted."""
        machine.meter.on_interval, machine.meter.on_offload = self._on_interval, self._on_offload

    def _on_offload(self, key: Hashable, units: int, work: Work[Any]) -> Any:
        request, command = self._reading, self._command
        if request is not None and command is not None and not request.waits:
            results = self._computations.results(request, command)
            if key not in results and units >= self._offloaded_units and len(results) < RESULTS_MAX:
                self._command, self._wanted = None, (key, work)
                raise _ReadIsLong
            if results.get(key, MISSING) is not MISSING:
                return results[key]
        return work(self._machine.meter)

    def _unpark(self, request: Request) -> None:
        request.extend(self._turn.deadline_ms)
        self._requests.unpark(request)
        self._prefetcher.forget_reads()

    def _on_interval(self) -> None:
        command = self._command
        if command is not None and self._machine.meter.units - self._command_units > self._long_read_units:
            self._command = None
            if self._reading is not None and not self._reading.waits and self.long_reads.takes(command):
                raise _ReadIsLong
        self._turn.offer_yield()

    def answer(self) -> None:
        """Answer the runnable reads in order, stopping at one whose keys are not in memory (rule P6)."""
        if self._status.is_usable:
            self._turn.slices.run(self._answer_due)

    def _answer_due(self) -> None:
        due, store = self.due, self._machine.store
        stopwatch = self._observed.stopwatch = self._turn.stopwatch
        if stopwatch is not None:
            stopwatch.begin()
        while due:
            if self._turn.answered_bytes >= self._apply_bytes_max:
                self._turn.effects.again = True  # end the turn, so that output buffer limits are checked
                return
            if not store.table.complete and not self._prefetcher.serve_reads(due):
                return
            self._prefetcher.read_answered()
            request = due.popleft()
            if request.order.parked is not None:
                request.order.parked.append(request)
            elif request.replies is None:
                self._reading = request
                self._run(request)
                was_long, self._reading = self._turn.end_job(), None
                if request.scripts:
                    self._turn.note_scripts(True)
                is_costly = was_long or request.costly or request.progress is not None
                if due and (is_costly or self._turn.spent_bytes >= self._apply_bytes_max):
                    self._turn.effects.again = True  # yield to other clients between expensive reads
                    return

    def advance_long_reads(self) -> None:
        """Give a long read its time slice, and ask for another turn if there is more to do."""
        long_reads, count = self.long_reads, len(self.due)
        if not self._status.is_installing and not self._status.is_broken:
            long_reads.advance(self._turn.slices.is_over, self._turn.deadline_ms)
        if len(self.due) > count:
            self._prefetcher.forget_reads()
        self._turn.effects.again |= len(self.due) > count or long_reads.has_work

    def is_idle(self) -> bool:
        """Tell whether no read is ready, running or long."""
        return not (
            self.due or self.long_reads.jobs or self._computations.waiting or self._reading is not None
        )

    def has_work(self) -> bool:
        """Tell whether a read can run."""
        return len(self.due) > 0 or (len(self.long_reads.jobs) > 0 and self.long_reads.has_work)

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Return the reads that have timed out while the state was unfit for them."""
        if self._status.is_usable or self._status.is_busy:
            return []
        told = self._repair.refusal
        self.long_reads.give_back(False)
        waiting = [request for request in self.due if request.replies is None]
        late = [request for request in waiting if told is not None or request.deadline_ms <= late_ms]
        self.due.clear()
        self.due.extend([request for request in waiting if told is None and request.deadline_ms > late_ms])
        self._prefetcher.forget_reads()
        return [(request, told or NOT_CONFIRMED) for request in late]

    def end(self, ending: Ending) -> Answers:
        """If the ending is final, abort the long reads, and return all reads: long, suspended or ready."""
        if not ending.is_final:
            return []
        self.long_reads.give_back(True)
        self._computations.give_back()
        reads = [*self.due] if self._reading is None else [self._reading, *self.due]
        self.due.clear()
        self._prefetcher.forget_reads()
        return ending.refuse(reads)

    def _run(self, request: Request) -> None:
        machine = self._machine
        machine.tell_time(request.clock_ms)
        if request.progress is None or len(request.progress.replies) < request.answers:
            request.seen_index = machine.applied_index
        if request.transaction:
            reply = machine.read_transaction(request.commands)
            self._turn.answered_bytes += reply_bytes(reply, machine.meter.end_interval)
            if request.replies is None:
                self._requests.finish(request, [reply])
            return
        replies = self._read_all(request)
        if self._observed.reads:
            request.seen_keys = [*request.seen_keys, *[key for _, key in self._observed.reads]]
            self._observed.reads = []
        if replies is None or request.replies is not None:
            return  # the request continues later, or a stopping or removed node has already refused it
        if replies and replies[-1] is _NOT_KEPT and machine.features.change_feed and self._own_entries.idle:
            self._own_entries.write([b"CONFIG.EVENTS", show_classes(machine.state.classes | FOLLOWED)])
        if request.waits:
            self._blocked.answer(request, replies, self._turn.now_ms)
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
                self._postpone(request, command, replies, size)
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
        self._turn.answered_bytes += size - before
        return replies

    def _postpone(self, request: Request, command: Command, replies: list[Reply], size: int) -> None:
        """Hand an aborted read to a read view, or park it until its computation is done."""
        self._machine.abort_read()
        wanted, self._wanted = self._wanted, None
        if not self._interrupt(request, replies, size):
            return
        if wanted is None:
            self.long_reads.add_read(request, command)
        elif (first := self._computations.add(request, command, wanted[0], wanted[1])) is not None:
            self._turn.effects.computation = first

    def _interrupt(self, request: Request, replies: list[Reply], size: int) -> bool:
        """Save a partly run read request's replies; return False if it got an error while suspended."""
        if request.replies is not None:
            return False
        progress = request.interrupt()
        self._turn.answered_bytes += size - progress.reply_bytes
        progress.replies += replies
        progress.reply_bytes = size
        request.extend(self._turn.deadline_ms)
        return True

    def _take_turns(self, request: Request) -> None:
        """Queue the rest of a costly pipeline, and its connection's later reads, behind all other reads."""
        waiting = sorted([request, *self.due], key=lambda one: one.order is request.order)
        self.due.clear()
        self.due.extend(waiting)
        self._prefetcher.forget_reads()
