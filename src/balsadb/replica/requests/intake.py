"""Decides where a new request goes: to one of the queues, or back to its client with an error."""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.table import NEWEST_COMMAND, is_too_new
from balsadb.protocol.errors import DISKS_FULL, CommandFailed
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.node import Node
from balsadb.replica.applying.phase import MachineStatus
from balsadb.replica.cluster.contact import Contact
from balsadb.replica.cluster.membership import Membership
from balsadb.replica.limits import ENTRY_REQUEST_BYTES_MAX, ReplicaOptions
from balsadb.replica.recovery.repair import Repair
from balsadb.replica.requests.deadlines import Deadlines
from balsadb.replica.requests.interface import Ending
from balsadb.replica.requests.queues import Queues
from balsadb.replica.requests.refusals import (
    BEHIND_REFUSAL,
    BLOCKING_TOO_LARGE,
    BUSY,
    CUT_OFF,
    LOADING,
    NOT_APPLIED,
    TOO_BUSY,
    TOO_OLD,
    UNFINISHED,
    UNKNOWN,
)
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.replica.space.room import CHECKED_BYTES, Room

# Aliases of enum members: an enum attribute lookup costs more than the rest of dispatching a request.
_READ: Final = RequestKind.READ
_CLOCK: Final = RequestKind.CLOCK
_WRITE: Final = RequestKind.WRITE
_CHANGE: Final = RequestKind.CHANGE
_WAIT: Final = RequestKind.WAIT
_STALE_READ: Final = RequestKind.STALE_READ
_NEWEST_COMMAND: Final = NEWEST_COMMAND


class Intake:
    """The way of a request from its connection's backlog into a queue."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        status: MachineStatus,
        options: ReplicaOptions,
        deadlines: Deadlines,
        queues: Queues,
        membership: Membership,
        contact: Contact,
        repair: Repair,
        room: Room,
    ) -> None:
        self._node = node
        self._machine = machine
        self._status = status
        self._options = options
        self._deadlines = deadlines
        self._requests = queues.requests
        self._queues = queues
        self._shards = queues.shards
        self._levels = queues.levels
        self._membership = membership
        self._contact = contact
        self._repair = repair
        self._room = room
        self._large_bytes = options.large_bytes
        self._large_commands = options.large_commands
        self._disks_full = False
        """Whether the state said at the last tick that the disks are full."""

    @property
    def is_too_stale(self) -> bool:
        """Tell whether the state is too old even for a READONLY read (rule R4)."""
        stale_ms = self._queues.reads.stale_ms(self._deadlines.now_ms)
        return stale_ms is None or stale_ms > self._options.stale_read_ms

    def submit(self, request: Request) -> None:
        """Accept a request that has just arrived."""
        order, requests, deadlines = request.order, self._requests, self._deadlines
        request.deadline_ms = deadlines.now_ms - deadlines.excused_ms + deadlines.timeout_ms
        request.number = order.submitted = order.submitted + 1
        if not requests.hold(request):  # rule B1: a request refused before it is queued never runs
            order.in_flight += 1
            requests.refuse(request, BUSY)
        elif not order.backlog and (not order.in_flight or order.kind is request.kind):
            self._dispatch(request)
        else:
            order.backlog.append(request)

    def lets_read(self, order: ConnectionOrder, database: int, now_ms: int) -> bool:
        """Tell whether a new read would neither be refused by `_dispatch`, nor wait for anything but Raft."""
        if order.in_flight or order.backlog or order.refused_from or not self._status.is_usable:
            return False
        if self._membership.outside is not None or self._repair.refusal is not None:
            return False
        if self._status.loading or self._contact.cut_off or not self._levels.is_served:
            return False
        return not (self._shards.diverts and self._shards.stops(database, now_ms))

    def pass_on(self, disk_idle: bool) -> None:
        """Pass the queued requests to Raft, and answer those whose wait is over."""
        now_ms, requests, queues = self._deadlines.now_ms, self._requests, self._queues
        if requests.has_gaps:
            queues.close_gaps()
        if self._levels.early and self._levels.is_served:
            self._release_early()
        if requests.ready_backlogs:
            self._move_backlogs()
        if queues.changes.pending:
            for request, reply in queues.changes.poll(
                self._deadlines.late_ms, self._membership.configuration
            ):
                requests.finish(request, [reply])
        if queues.waits.waiting:
            for request, reply in queues.waits.poll(now_ms):
                requests.finish(request, [reply])
        if requests.count and queues.reads.has_work():  # reads that have timed out are left to the tick
            queues.reads.flush(now_ms)
        if queues.long.waiting and queues.long.ready:
            for request in queues.long.go():
                queues.proposals.add(request)
        if queues.large.waiting and not self._membership.removed:
            queues.large.advance(self._deadlines.next_ms, self.find_no_room)
        while (late := queues.proposals.flush(now_ms, disk_idle)) is not None:
            self._refuse_late(late)

    def _refuse_late(self, late: list[Request]) -> None:
        """Refuse writes that can't be answered in time (rule B7), and those that must not pass them."""
        for request in late:
            self._requests.refuse(request, TOO_BUSY)
        if self._requests.has_gaps:
            self._queues.close_gaps()

    def _release_early(self) -> None:
        """Dispatch the requests that waited for a served feature level."""
        early, self._levels.early = self._levels.early, []
        for request in early:
            request.order.in_flight -= 1
            self._dispatch(request)

    def _move_backlogs(self) -> None:
        """Dispatch the requests that waited for earlier ones of another kind on their connection.

        This loops instead of recursing, since a connection may have many such requests.
        """
        ready_backlogs = self._requests.ready_backlogs
        while ready_backlogs:
            order = ready_backlogs.popleft()
            backlog = order.backlog
            while backlog and (not order.in_flight or order.kind is backlog[0].kind):
                self._dispatch(backlog.popleft())

    def _dispatch(self, request: Request) -> None:
        order, kind, deadlines = request.order, request.kind, self._deadlines
        order.kind = kind
        order.in_flight += 1
        refusal = self._membership.outside
        if refusal is not None:
            pass
        elif self._repair.refusal is not None:
            refusal = self._repair.refusal
        elif self._status.loading and kind is not _CLOCK:
            refusal = LOADING
        elif order.gapless and self._contact.cut_off and (kind is not _STALE_READ or request.waits):
            refusal = CUT_OFF  # rule M5
        elif order.refused_from and order.is_refused(request):
            refusal = BEHIND_REFUSAL  # rule P9
        elif request.deadline_ms <= deadlines.now_ms - deadlines.excused_ms:
            refusal = NOT_APPLIED  # the request timed out in its connection's backlog
        elif (self._levels.early or not self._levels.is_served) and kind is not _CLOCK:
            self._levels.early.append(request)  # rule S4
        elif self._shards.diverts and self._shards.takes(request, deadlines.now_ms):
            pass
        elif kind is _WRITE:
            refusal = self._queue_write(request)
        elif kind is _READ or kind is _CLOCK:
            self._queues.reads.add(request)
        else:
            refusal = self._queue_other(request)
        if refusal is not None:
            self._requests.refuse(request, refusal)

    def _queue_write(self, request: Request) -> ErrorReply | None:
        """Put a write into the queue of its class, or return the error for it."""
        queues = self._queues
        if request.size > CHECKED_BYTES or self._disks_full:
            refusal = self.find_no_room(request, 0)
            if refusal is not None:
                return refusal
        level = self._machine.features.level
        if level < _NEWEST_COMMAND and any(is_too_new(argv[0], level) for argv in request.commands):
            return UNFINISHED
        if request.size > self._large_bytes or len(request.commands) > self._large_commands:
            return self._queue_large(request)
        if request.scripts and self._machine.takes_long(request.commands):
            queues.long.add(request)
        else:
            queues.proposals.add(request)
        return None

    def _queue_large(self, request: Request) -> ErrorReply | None:
        """Queue a write that is larger than one log entry should be."""
        if not request.waits:
            self._queues.large.add(request)
        elif request.size > ENTRY_REQUEST_BYTES_MAX:
            return BLOCKING_TOO_LARGE
        else:
            self._queues.proposals.add(request)
        return None

    def find_no_room(self, request: Request, logged: int) -> ErrorReply | None:
        """Return the error for a write that the disks can't take, of which `logged` bytes are in the log."""
        return self._room.refusal(request, logged, self.is_too_stale)

    def follow_disks(self) -> None:
        """When the disks become full, refuse the writes that are already queued, before they fill the log."""
        was_full, self._disks_full = self._disks_full, self._machine.state.settings.disks_full
        if self._disks_full and not was_full:
            for request, _ in self._queues.proposals.end(Ending(DISKS_FULL, UNKNOWN, self._is_refusable)):
                self._requests.refuse(request, DISKS_FULL)

    def _is_refusable(self, request: Request) -> bool:
        is_new = request.progress is None and not (request.sent or request.waits)
        return is_new and self.find_no_room(request, 0) is DISKS_FULL

    def _queue_other(self, request: Request) -> ErrorReply | None:
        if request.kind is _CHANGE:
            is_finish = request.commands[0][1].upper() == b"FINISH"
            return self._levels.finish(request) if is_finish else self._queues.changes.add(request)
        if request.kind is _WAIT:
            self._queue_wait(request)
        elif self.is_too_stale:
            return TOO_OLD
        else:
            self._queues.reads.watched, request.clock_ms = True, self._node.time_ms
            self._requests.due.append(request)
        return None

    def _queue_wait(self, request: Request) -> None:
        waits = self._queues.waits
        try:
            reply = waits.add(request, self._deadlines.now_ms)
        except CommandFailed as refused:
            reply = refused.refusal
        if reply is None and request.leaving:
            reply = waits.forget(request)
        if reply is not None:
            self._requests.finish(request, [reply])
