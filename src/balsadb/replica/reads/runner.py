"""Runs reads on the state machine, between two entries. If the disk is slow, their keys come first (rule R5).

A read that turns out to be long is handed to `LongReads` (rule R6).
"""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.read_view import ReadIsLong, may_be_long
from balsadb.kv.commands.keys.changes import NOT_KEPT
from balsadb.kv.commands.node.raft import DIGEST_PENDING
from balsadb.kv.protocol.event_classes import FOLLOWED, show_classes
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.store.work_meter import COMMAND_UNITS, UNIT_BYTES, Work
from balsadb.protocol.errors import TOO_MUCH
from balsadb.protocol.limits import READS_BYTES_MAX
from balsadb.protocol.reply import Reply
from balsadb.replica.applying.phase import MachineStatus
from balsadb.replica.applying.prefetch import Prefetcher
from balsadb.replica.applying.turn import Turn
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.reads.long_reads import LongReads
from balsadb.replica.reads.read_costs import LIGHT_UNITS, is_cheap, name_of
from balsadb.replica.recovery.repair import Repair
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.queues import Queues
from balsadb.replica.requests.refusals import NOT_CONFIRMED
from balsadb.replica.requests.request import Command, ConnectionOrder, Request
from balsadb.replica.writes.own_entries import OwnEntries

_READS_BYTES_MAX: Final = READS_BYTES_MAX  # a local alias saves a lookup per use, even under mypyc
_DIGEST_PENDING: Final = DIGEST_PENDING
_TRANSACTION: Final[Command] = [b"EXEC"]
_NOT_KEPT: Final = NOT_KEPT
_COMMAND_UNITS: Final = COMMAND_UNITS
_UNIT_BYTES: Final = UNIT_BYTES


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
        """The command of `_reading` that is running, and the meter's `units - left` when it began."""
        self._timed = (-1, 0.0)
        """That figure for the read that was last seen at the end of an interval, and when it first was."""
        self._units_max = 0
        """When the meter has counted this many, a pipeline lets other clients' reads run."""
        self._scheduler = long_reads.queue
        self._share = long_reads.share
        self._is_scheduled = False
        """True if the running read has waited for the scheduler."""
        self._small_bytes = options.small_read_bytes
        self._offloaded_units = options.offloaded_units
        machine.meter.on_interval, machine.meter.on_offload = self._on_interval, self._on_offload

    def _on_offload(self, units: int, work: Work[Any]) -> Any:
        if units >= self._offloaded_units and self._command is not None:
            self._abort(self._command)
        return work(self._machine.meter)

    def _on_interval(self) -> None:
        execution = self._machine.execution
        if self._command is not None:
            self._judge(self._command, self._command_units)
        elif execution.reading is not None:
            self._judge(execution.reading, execution.read_began)
        if self._is_scheduled and self._turn.is_share_over():
            self._units_max = -1
        self._turn.offer_yield()

    def _judge(self, command: Command, began: int) -> None:
        """Abort the running read if it must leave the live state. It is timed from its first interval on."""
        meter = self._machine.meter
        units = meter.units - meter.left - began
        if units <= min(LIGHT_UNITS, self._long_read_units):
            return
        now = self._turn.slices.seconds()
        if self._timed[0] != began:
            self._timed = (began, now)
        if self._reading is not None:
            self._reading.order.read_units = units
        if self._scheduler.costs.must_leave(name_of(command), units, now - self._timed[1]):
            self._abort(command)

    def _abort(self, command: Command) -> None:
        """Raise ReadIsLong if the running read can move to a read view."""
        self._command = None
        self._machine.execution.reading = None
        progress = None if self._reading is None else self._reading.progress
        if progress is not None and progress.needs_newest:
            progress.needs_newest = False
        elif command is _TRANSACTION or may_be_long(command):
            raise ReadIsLong

    def answer(self) -> None:
        """Answer the runnable reads in order, stopping at one whose keys are not in memory (rule P6)."""
        if self._status.is_usable:
            self._turn.slices.run(self._answer_due)

    def _answer_due(self) -> None:
        due, store = self.due, self._machine.store
        stopwatch = self._observed.stopwatch = self._turn.stopwatch
        if stopwatch is not None:
            stopwatch.begin()
        if self._share.is_contended:
            self._set_aside()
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
                was_long = self._run(request)
                is_costly = was_long or request.costly or request.progress is not None
                if due and (is_costly or self._turn.spent_bytes >= self._apply_bytes_max):
                    self._turn.effects.again = True  # yield to other clients between expensive reads
                    if any(other.order is not request.order for other in due):
                        self._share.contend()
                    return

    def _set_aside(self) -> None:
        """Leave only the cheap reads in `due`. The others get no prefetch, for which all would wait."""
        count = len(self.due)
        staying: set[ConnectionOrder] = set()
        for _ in range(count):
            request = self.due.popleft()
            if request.order.parked is not None:
                request.order.parked.append(request)
            elif request.order in staying or is_cheap(request):
                staying.add(request.order)
                self.due.append(request)
            else:
                self._scheduler.add_waiting(request)
        if staying:
            self._share.serve()
        if len(self.due) < count:
            self._prefetcher.forget_reads()

    def _run_scheduled(self) -> bool:
        """Run the read whose turn it is; tell whether the turn must end."""
        stopwatch = self._observed.stopwatch = self._turn.stopwatch
        if stopwatch is not None:
            stopwatch.begin()
        self._is_scheduled = True
        was_suspended = self._run(self.due.popleft())
        self._is_scheduled = False
        return was_suspended or self._turn.answered_bytes >= self._apply_bytes_max

    def advance_heavy_reads(self, serves_others: bool) -> None:
        """Give the scheduler its part of the turn, and ask for another turn if there is more to do."""
        began = self._turn.slices.seconds()
        effects = self._turn.effects
        if effects.write is not None:
            self._share.serve()
        has_output = len(effects.messages) > 0 or len(effects.finished) > 0 or effects.write is not None
        if self._share.must_rest(began, serves_others, has_output):
            effects.again |= self._share.lets_output_pass
            effects.soon = True
            return
        count = len(self.due)
        has_work = self._scheduler.advance(self._run_scheduled)
        self._share.ran(began, self._turn.slices.seconds())
        if len(self.due) > count:
            self._prefetcher.forget_reads()
        effects.again |= has_work or len(self.due) > count

    def is_idle(self) -> bool:
        """Tell whether no read is ready, running or long."""
        return not (self.due or self._scheduler.waiting or self.long_reads.jobs or self._reading is not None)

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Stop abandoned reads, and return those that have timed out while the state was unfit for them."""
        count = len(self.due)
        self._scheduler.tick(now_ms)
        if len(self.due) > count:
            self._prefetcher.forget_reads()
        if self._status.is_usable or self._status.is_busy:
            return []
        told = self._repair.refusal
        self._scheduler.give_back(False)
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
        self._scheduler.give_back(True)
        reads = [*self.due] if self._reading is None else [self._reading, *self.due]
        self.due.clear()
        self._prefetcher.forget_reads()
        return ending.refuse(reads)

    def _run(self, request: Request) -> bool:
        """Run a request as far as it gets; tell whether it was suspended."""
        self._reading = request
        machine = self._machine
        machine.tell_time(request.clock_ms)
        if request.progress is None:  # `look_at`, inlined for GET
            request.seen_index = machine.applied_index
        else:
            request.look_at(machine.applied_index)
        replies = self._read_transaction(request) if request.transaction else self._read_all(request)
        if self._observed.reads:
            request.seen_keys = [*request.seen_keys, *[key for _, key in self._observed.reads]]
            self._observed.reads = []
        self._reading = None
        if request.scripts:
            self._turn.note_scripts(True)
        if replies is None or request.replies is not None:
            return self._turn.end_job()  # it continues later, or a stopping or removed node has refused it
        if replies and replies[-1] is _NOT_KEPT and self._own_entries.idle:
            self._own_entries.write([b"CONFIG.EVENTS", show_classes(machine.state.classes | FOLLOWED)])
        if request.waits:
            self._blocked.answer(request, replies, self._turn.now_ms)
        else:
            self._requests.finish(request, replies)
        return self._turn.end_job()

    def _read_transaction(self, request: Request) -> list[Reply] | None:
        machine = self._machine
        observed = self._observed
        hits = observed.hits
        misses = observed.misses
        published = len(observed.messages)
        self._command = _TRANSACTION
        self._command_units = machine.meter.units - machine.meter.left
        try:
            reply = machine.read_transaction(request.commands)
        except ReadIsLong:
            observed.hits = hits
            observed.misses = misses
            del observed.messages[published:]
            self._postpone(request, None, [], 0)
            return None
        self._command = None
        self._turn.answered_bytes += reply_bytes(reply, machine.meter.end_interval)
        return [reply]

    def _read_all(self, request: Request) -> list[Reply] | None:
        """Run a request's remaining reads; return their replies, or None if the request continues later.

        Once the replies exceed `READS_BYTES_MAX`, the remaining commands get an error reply.
        """
        machine, stopwatch, progress = self._machine, self._observed.stopwatch, request.progress
        commands = request.commands if progress is None else request.commands[len(progress.replies) :]
        replies: list[Reply] = []
        size = before = 0 if progress is None else progress.reply_bytes
        meter = machine.meter
        self._units_max = meter.units + self._long_read_units
        for command in commands:
            if size > self._small_bytes and size <= _READS_BYTES_MAX and may_be_long(command):
                self._postpone(request, None, replies, size)
                return None
            if meter.units > self._units_max and replies:
                self._interrupt(request, replies, size)
                self.due.appendleft(request)
                self._prefetcher.forget_reads()
                return None
            self._command = command
            self._command_units = meter.units - meter.left
            try:
                reply = machine.read(command) if size <= _READS_BYTES_MAX else TOO_MUCH
            except ReadIsLong:
                self._postpone(request, command, replies, size)
                return None
            self._command = None
            if type(reply) is bytes:
                added = len(reply)
            elif reply is _DIGEST_PENDING:
                if self._interrupt(request, replies, size):
                    self.long_reads.digests.wait(request)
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

    def _postpone(self, request: Request, command: Command | None, replies: list[Reply], size: int) -> None:
        """Queue an aborted command as a long read, or with None the rest of the request."""
        self._machine.abort_read()
        if self._interrupt(request, replies, size):
            self.long_reads.add_read(request, command)

    def _interrupt(self, request: Request, replies: list[Reply], size: int) -> bool:
        """Save a partly run read request's replies; return False if it got an error while suspended."""
        if request.replies is not None:
            return False
        request.order.read_units = self._long_read_units
        progress = request.interrupt()
        self._turn.answered_bytes += size - progress.reply_bytes
        progress.replies += replies
        progress.reply_bytes = size
        request.extend(self._turn.deadline_ms)
        return True
