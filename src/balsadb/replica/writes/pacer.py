"""Decides when the leader proposes the next step of background work (`kv.apply.background`).

While any node has clients, each tick pays for one step's work, which is about a quarter of the tick. A step
that took more, because one key did, is paid off before the next. Without clients, steps follow each other
without a pause. Expiry, or else the pruning of its index, also gets the work that writers cause, so that they
can't outrun it.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.background import EXPIRING, JOBS, PRUNING, REWINDING, STEP, STEP_SIZE_MAX, Job, Progress
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.pruning import may_be_stale, may_prune, quiet_ms
from balsadb.kv.state.faults import EXPIRY_PAUSE_MS
from balsadb.protocol.errors import skipped, undone
from balsadb.protocol.limits import STEP_WORK
from balsadb.raft.node import Node, Role
from balsadb.replica.applying.turn import Turn
from balsadb.replica.recovery.reports import Reports
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.request import Request
from balsadb.replica.share import rest_until
from balsadb.replica.writes.proposals import Proposals

IDLE_STEP_SIZE: Final = 3
IDLE_STEPS: Final = 2
"""The steps in flight in an idle cluster: one is replicated while the other is applied."""


def _is_waiting_for_index(request: Request) -> bool:
    """Tell whether a request is an FT.INFO. To poll for the end of a build must not slow the build."""
    commands = request.commands
    return len(commands) == 1 and len(commands[0]) > 1 and commands[0][-2][:8].upper() == b"FT.INFO"


class Pacer:
    """Tells the other nodes whether this one is busy and, as leader, proposes the steps."""

    def __init__(
        self,
        node: Node,
        machine: StateMachine,
        requests: OpenRequests,
        proposals: Proposals,
        reports: Reports,
        turn: Turn,
    ) -> None:
        self._node = node
        self._machine = machine
        self._requests = requests
        self._proposals = proposals
        self._reports = reports
        self._slices = turn.slices
        self._share = turn.share
        self.in_flight: dict[Request, Job] = {}
        """The steps that were proposed and have not run."""
        self._for_writers: Request | None = None
        """The one of them that makes up for recent writes. It does not count towards the share."""
        self._jobs = list(JOBS)
        """In the order of their next turns."""
        self._paused_ms: dict[bytes, int] = {}
        """The log time until which each job rests whose step has failed (rule S9)."""
        self._proposed_at = 0.0
        self._pause_until = 0.0
        """On an overloaded machine a step takes longer than its work suggests, so a rest follows it too."""
        self._has_due = False
        self._unpaid_work = 0
        self._pruned_index = 0
        """Up to this index, only steps have followed the beginning of the last pass over the expiry index."""
        requests.on_own_answered = self._end_step

    def tick(self) -> None:
        """Propose a step if it is time. Ticks during a suspended command are left out, and pay nothing."""
        self.count(1)
        self._go_on(self._unpaid_work < STEP_WORK)

    def count(self, ticks: int) -> None:
        """Let ticks pass."""
        self._share.count(ticks)
        self._unpaid_work = max(0, self._unpaid_work - ticks * STEP_WORK)

    @property
    def has_jobs(self) -> bool:
        """Tell whether a job had work at the last tick, even one that rests after a failure."""
        return self._has_due or any(until_ms > self._node.stamp_ms for until_ms in self._paused_ms.values())

    @property
    def pruning_ms(self) -> int | None:
        """The log time at which the expiry index is pruned if no entry comes before; None for never."""
        machine = self._machine
        if machine.applied_index <= self._pruned_index or not may_be_stale(machine.databases, machine.store):
            return None
        can_run = may_prune(machine.state, machine.store)
        return machine.log_time_ms + quiet_ms(machine.databases) if can_run else None

    def _end_step(self, request: Request) -> None:
        if request not in self.in_flight:
            return
        job = self.in_flight.pop(request)
        is_for_writers = request is self._for_writers
        if is_for_writers:
            self._for_writers = None
        machine = self._machine
        work = request.replies[0] if request.replies else None
        if type(work) is not int:
            if work in (undone(machine.applied_index), skipped(machine.applied_index)):
                self._paused_ms[job.name] = self._node.stamp_ms + EXPIRY_PAUSE_MS
            return
        applied = machine.applied_index
        self._pruned_index = applied if job is REWINDING else min(self._pruned_index + 1, applied)
        if not is_for_writers:
            self._pause_until = rest_until(self._proposed_at, self._slices.seconds())
            self._unpaid_work += work
        if work:
            self._go_on(False)

    def _go_on(self, is_paid: bool) -> None:
        machine = self._machine
        due = self._find_due()
        self._has_due = len(due) > 0
        self._note_clients(self._has_due)
        leads = self._node.role is Role.LEADER and machine.applied_term == self._node.term
        behind = EXPIRING if EXPIRING in due else PRUNING
        if not (leads and behind in due):
            machine.state.step_costs.written = 0
        if not (leads and due):
            return
        if self._for_writers is None:
            self._keep_up_with_writers(behind)
        steps = len(self.in_flight) - int(self._for_writers is not None)
        if self._reports.are_all_idle:
            self._unpaid_work = 0
            if steps < IDLE_STEPS:
                self._propose(due[0], IDLE_STEP_SIZE)
        elif is_paid and not steps and self._slices.seconds() >= self._pause_until:
            self._propose(due[0], 1)

    def _keep_up_with_writers(self, job: Job) -> None:
        costs = self._machine.state.step_costs
        if size := min(costs.written // STEP_WORK, STEP_SIZE_MAX):
            costs.written -= size * STEP_WORK
            self._for_writers = self._write(job, size)

    def _find_due(self) -> list[Job]:
        machine = self._machine
        deadline_ms = machine.store.deadlines.next_ms
        paused_ms = machine.safeguards.expiry_paused_ms
        has_expired = deadline_ms is not None and max(deadline_ms, paused_ms) <= machine.log_time_ms
        pruning_ms = self.pruning_ms
        is_quiet = pruning_ms is not None and pruning_ms <= self._node.stamp_ms
        progress = Progress(machine.databases, machine.state, machine.store, has_expired, is_quiet)
        return [
            job
            for job in self._jobs
            if job.is_due(progress) and self._paused_ms.get(job.name, 0) <= self._node.stamp_ms
        ]

    def _note_clients(self, is_urgent: bool) -> None:
        answered = self._requests.last_answered
        self._requests.last_answered = None
        share = self._share
        if answered is not None and not (share.is_contended or _is_waiting_for_index(answered)):
            share.serve()  # beside heavy readers, `ReadRunner` tells the other clients from them
        is_idle = not (share.is_busy or share.is_contended)
        self._reports.wanted |= is_urgent and is_idle != self._reports.is_idle
        self._reports.is_idle = is_idle

    def _write(self, job: Job, size: int) -> Request:
        request = self._requests.own([STEP, job.name, b"%d" % size])
        self.in_flight[request] = job
        self._proposals.add(request)
        return request

    def _propose(self, job: Job, size: int) -> None:
        """Give a job its turn."""
        self._write(job, size)
        self._proposed_at = self._slices.seconds()
        self._jobs.remove(job)
        self._jobs.append(job)
