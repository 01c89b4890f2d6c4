"""The bounded queue of a node's long reads and digests: which runs next, and which are stopped (rule R6).

One job gets a slice in each turn. Every other slice goes to the oldest job, so that each ends. The others go
to the job that has had the fewest, so that a read of 20 ms does not wait for one of a minute.
"""

from __future__ import annotations

from typing import Final

from msgspec import structs

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.replica.applying.turn import Turn
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.reads.job import Computation, Job
from balsadb.replica.reads.job_counts import JobCounts
from balsadb.replica.reads.job_memory import JobMemory, Verdict
from balsadb.replica.reads.share import Share
from balsadb.replica.requests.refusals import CLIENT_LEFT, QUEUE_FULL
from balsadb.replica.requests.request import ConnectionOrder

STARTED_MAX: Final = 128
"""Only this many of the oldest jobs may start, since each holds a read view."""
HALF_CLOSED_MS: Final = 250
HALF_CLOSED_ALONE_MS: Final = 30_000
"""How long a client's reads go on after it has closed its sending side: beside another client's, and alone.
A client that has gone looks the same."""


def has_left(order: ConnectionOrder, now_ms: int) -> bool:
    """Tell whether a client's heavy reads must give way to those of others."""
    return order.is_closed or 0 < order.left_ms <= now_ms - HALF_CLOSED_MS


class JobQueue:
    """The jobs, in the order of their arrival."""

    def __init__(self, machine: StateMachine, turn: Turn, share: Share, options: ReplicaOptions) -> None:
        self.jobs: list[Job] = []
        self.has_work = False
        """True if the next turn may be able to run a job."""
        self._machine = machine
        self._turn = turn
        self._share = share
        self._jobs_max = options.long_reads_max
        self._memory = JobMemory(machine, options)
        self._counts = JobCounts()
        self._is_oldest_next = False
        self._computation: Computation | None = None
        """One runs at a time, so that searches take at most one more core."""

    def counts(self) -> JobCounts:
        """Return the figures for monitoring."""
        jobs = self.jobs
        allowed = [jobs[0], *self._memory.allowed_later(jobs)] if jobs else []
        running = sum(job.meter is not None for job in allowed)
        size = sum(job.size for job in jobs)
        return structs.replace(
            self._counts, running=running, waiting=len(jobs) - running, reserved_bytes=size
        )

    def orders(self) -> list[ConnectionOrder]:
        """Return the connections that wait for a job."""
        return list(dict.fromkeys([job.order for job in self.jobs if job.order is not None]))

    def refusal(self, coming: int = 0) -> ErrorReply | None:
        """Return the error for a new read if the queue is full with `coming` more jobs."""
        if len(self.jobs) + coming < self._jobs_max:
            return None
        self._counts.refused += 1
        return QUEUE_FULL

    def add(self, job: Job) -> None:
        """Queue a job."""
        self.jobs.append(job)
        self.has_work = True

    def give_up(self, job: Job, refusal: ErrorReply | None) -> None:
        """Remove an unfinished job; see `Job.give_up`."""
        self._remove(job)
        job.give_up(refusal)

    def _stop(self, job: Job, refusal: ErrorReply) -> None:
        if job.meter is None:
            self.give_up(job, refusal)
        else:
            job.refusal = refusal
            self.has_work = True

    def _unwind(self, job: Job) -> None:
        job.run_slice(self._turn.is_brief_over)
        if job.is_done:
            self.give_up(job, job.refusal)

    def _remove(self, job: Job) -> None:
        self.jobs.remove(job)
        self.has_work = len(self.jobs) > 0

    def advance(self) -> None:
        """Give one job a slice."""
        jobs = self.jobs[:STARTED_MAX]
        self._turn.begin_brief()
        for stopped in jobs:
            if stopped.refusal is not None:
                self._unwind(stopped)
                return
        verdict = self._memory.judge_oldest(jobs, self._turn.now_ms)
        if verdict is Verdict.FAIL:
            self._counts.out_of_memory += 1
            self._stop(jobs[0], self._memory.budget.refusal())
            return
        job = self._choose(jobs, verdict is Verdict.RUN and jobs[0].is_ready)
        self.has_work = job is not None
        if job is not None:
            self._run(jobs, job)
        self._offload(jobs)

    def _choose(self, jobs: list[Job], oldest_may_run: bool) -> Job | None:
        self._is_oldest_next = not self._is_oldest_next
        held_back = self._share.held_back(self._turn.slices.seconds())
        oldest = jobs[0] if oldest_may_run and jobs[0].name not in held_back else None
        if len(jobs) == 1 or (oldest is not None and self._is_oldest_next):
            return oldest
        chosen: Job | None = None
        for job in self._memory.allowed_later(jobs):
            is_better = chosen is None or job.slices_run < chosen.slices_run
            if is_better and job.is_ready and job.name not in held_back:
                chosen = job
        return chosen or oldest

    def _run(self, jobs: list[Job], job: Job) -> None:
        before = job.size
        began = self._turn.slices.seconds()
        job.run_slice(self._turn.is_brief_over)
        self._share.stepped(job.name, began, self._turn.slices.seconds())
        if job.is_done:
            self._counts.finished += 1
            self._remove(job)
            job.deliver()
        else:
            self._memory.grown(jobs, job, before)

    def _offload(self, jobs: list[Job]) -> None:
        if self._computation is not None and not self._computation.is_finished:
            return
        self._computation = None
        for job in jobs:
            if job.computation is not None and not job.computation.is_finished:
                self._computation = job.computation
                self._turn.effects.computation = job.computation
                return

    def tick(self, now_ms: int) -> None:
        """Stop the jobs whose clients have left, and keep the process within its memory."""
        if self.jobs:
            self._stop_abandoned(now_ms)
        cache = self._machine.state.search_cache
        if (self.jobs or cache.vectors or cache.stems or cache.segments) and self._memory.budget.room() < 0:
            self._memory.relieve(self.jobs, now_ms)

    def _stop_abandoned(self, now_ms: int) -> None:
        orders = self.orders()
        left = {order for order in orders if has_left(order, now_ms)}
        half_closed = [order for order in orders if not order.is_closed]
        if (
            half_closed
            and len(left) == len(orders)
            and now_ms - half_closed[-1].left_ms < HALF_CLOSED_ALONE_MS
        ):
            left.remove(half_closed[-1])
        for job in [job for job in self.jobs if job.order in left and job.refusal is None]:
            if job.meter not in self._machine.state.search_cache.builders.values():
                self._counts.abandoned += 1
                self._stop(job, CLIENT_LEFT)
