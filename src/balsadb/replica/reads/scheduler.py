"""The queue of a node's heavy reads: which runs next, and which are stopped (rule R6).

While a node has heavy readers, every read that is not cheap waits here, and so does every job. They get one
slice of each turn, unless `Share` makes them rest. Every other slice goes to the oldest job, so that each
ends. The others go to the read with the lowest place. A place is virtual time plus the work that the read has
done, or that its connection's last read did. So short reads overtake long ones, and none waits for ever.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Callable
from functools import partial
from operator import attrgetter, itemgetter
from typing import Final

from msgspec import structs

from balsadb.protocol.reply import ErrorReply
from balsadb.replica.reads.job import Computation, Job
from balsadb.replica.reads.job_counts import JobCounts
from balsadb.replica.reads.job_memory import JobMemory, Verdict
from balsadb.replica.reads.read_costs import LIGHT_UNITS, ReadCosts, name_of_next
from balsadb.replica.reads.read_job import ReadContext
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.refusals import CLIENT_LEFT
from balsadb.replica.requests.request import ConnectionOrder, Request

STARTED_MAX: Final = 128
"""Only this many of the oldest jobs may start, since each holds a read view."""
HALF_CLOSED_MS: Final = 250
HALF_CLOSED_ALONE_MS: Final = 30_000
"""How long a client's reads go on after it has closed its sending side: beside another client's, and alone.
A client that has gone looks the same."""


def _has_left(order: ConnectionOrder, now_ms: int) -> bool:
    """Tell whether a client's heavy reads must give way to those of others."""
    return order.is_closed or 0 < order.left_ms <= now_ms - HALF_CLOSED_MS


class ReadScheduler:
    """A read that waits here holds nothing but its request. Its connection's later reads are parked."""

    def __init__(self, context: ReadContext, requests: OpenRequests) -> None:
        self.waiting: list[tuple[int, bytes, Request]] = []
        """The reads that have not begun, each with its place and its command, in the order of places."""
        self.jobs: list[Job] = []
        """Those that have left the live state, in the order in which they did."""
        self.has_work = False
        """True if the next turn may be able to run a job."""
        self.totals = JobCounts()
        self._machine = context.machine
        self._status = context.status
        self._turn = context.turn
        self._slice_units = context.options.long_read_units
        self._requests = requests
        self._share = context.turn.share
        self.costs = ReadCosts(context.options.long_read_units)
        self._memory = JobMemory(context.machine, context.options)
        self._now = 0
        """Virtual time, in units of work: the highest place that has had its turn."""
        self._is_oldest_next = False
        self._computation: Computation | None = None
        """One runs at a time, so that searches take at most one more core."""

    def counts(self) -> JobCounts:
        """Return the figures for monitoring."""
        jobs = self.jobs
        allowed = [jobs[0], *self._memory.allowed_later(jobs[:STARTED_MAX])] if jobs else []
        running = sum(job.meter is not None for job in allowed)
        size = sum(job.size for job in jobs)
        return structs.replace(self.totals, running=running, waiting=len(jobs) - running, reserved_bytes=size)

    def orders(self) -> list[ConnectionOrder]:
        """Return the connections that wait."""
        waiting = [request.order for _, _, request in self.waiting]
        return list(dict.fromkeys([job.order for job in self.jobs if job.order is not None])) + waiting

    def add_waiting(self, request: Request) -> None:
        """Let a request wait for its turn on the live state."""
        request.order.parked = []
        place = self._now + min(request.order.read_units, self._slice_units)
        insort(self.waiting, (place, name_of_next(request), request), key=itemgetter(0))

    def add(self, job: Job) -> None:
        """Queue a job."""
        job.place = self._now + self._slice_units
        self.jobs.append(job)
        self.has_work = True
        self._share.contend()

    def give_back(self, with_digests: bool) -> None:
        """Abort all reads, and requeue those that can run again. `with_digests` aborts digests too."""
        for job in [job for job in self.jobs if with_digests or job.order is not None]:
            self.give_up(job, None)
        while self.waiting:
            self._requests.unpark(self.waiting.pop()[2])

    def give_up(self, job: Job, refusal: ErrorReply | None) -> None:
        """Remove an unfinished job; see `Job.give_up`."""
        self._remove(job)
        job.give_up(refusal)

    def _remove(self, job: Job) -> None:
        self.jobs.remove(job)
        self.has_work = len(self.jobs) > 0

    def advance(self, run_live: Callable[[], bool]) -> bool:
        """Give out this turn's slice, and tell whether the next turn has work.

        `run_live` runs the first due read, and tells whether it was suspended.
        """
        status = self._status
        jobs = [] if status.is_installing or status.is_broken else self.jobs[:STARTED_MAX]
        self._turn.begin_share()
        self._is_oldest_next = not self._is_oldest_next
        job = self._next_job(jobs) if jobs else None
        self.has_work = job is not None
        if self._next_waiting(job) is not None:
            self._turn.slices.run(partial(self._run_waiting, job, run_live))
        elif job is not None:
            self._run_job(jobs, job)
        self._offload(jobs)
        return self.has_work or self._next_waiting(None) is not None

    def _next_job(self, jobs: list[Job]) -> Job | None:
        """Return the job with the lowest place. One that is stopped, or the oldest in its turn, is first."""
        for job in jobs:
            if job.refusal is not None:
                job.place = -1
                return job
        oldest = jobs[0]
        verdict = self._memory.judge_oldest(jobs, self._turn.now_ms)
        if verdict is Verdict.FAIL:
            self.totals.out_of_memory += 1
            oldest.refusal = self._memory.budget.refusal()
            return oldest
        if self._is_oldest_next:
            oldest.place = -1
        allowed = [oldest] if verdict is Verdict.RUN else []
        if len(jobs) > 1:
            allowed += self._memory.allowed_later(jobs)
        held_back = self._share.held_back(self._turn.slices.seconds())
        ready = [job for job in allowed if job.is_ready and job.name not in held_back]
        return min(ready, key=attrgetter("place")) if ready else None

    def _next_waiting(self, job: Job | None) -> int | None:
        """Return the index of the first waiting read that may run, unless `job` is ahead of it."""
        if self.waiting and self._status.is_usable:
            held_back = self._share.held_back(self._turn.slices.seconds())
            for at, (place, name, _) in enumerate(self.waiting):
                if name not in held_back:
                    return at if job is None or place <= job.place else None
        return None

    def _run_waiting(self, job: Job | None, run_live: Callable[[], bool]) -> None:
        """Run the reads that are ahead of a job, until the slice is over."""
        turn = self._turn
        meter = self._machine.meter
        while (at := self._next_waiting(job)) is not None:
            place, name, request = self.waiting.pop(at)
            self._now = max(self._now, place)
            order = request.order
            gives_way = request.costly and len(self.waiting) > 0  # after a half-close, only a scan does
            if request.replies is None and (order.is_closed or (gives_way and _has_left(order, turn.now_ms))):
                self._requests.refuse(request, CLIENT_LEFT)
            request.extend(turn.deadline_ms)
            self._requests.unpark(request)
            if request.replies is not None:
                continue
            began = turn.slices.seconds()
            before = meter.units - meter.left
            meter.end_interval_after(LIGHT_UNITS)
            is_over = run_live()
            self._share.stepped(name, began, turn.slices.seconds())
            if request.progress is None:
                order.read_units = meter.units - meter.left - before
            if is_over or turn.is_share_over():
                if order.read_units > LIGHT_UNITS or request.costly:
                    self._share.contend()
                return

    def _run_job(self, jobs: list[Job], job: Job) -> None:
        self._now = max(self._now, job.place)
        before = job.size
        began = self._turn.slices.seconds()
        job.run_slice(self._turn.is_share_over)
        self._share.stepped(job.name, began, self._turn.slices.seconds())
        job.place = self._now + job.slices_run * self._slice_units
        if job.refusal is not None:
            if job.is_done:
                self.give_up(job, job.refusal)
        elif job.is_done:
            self.totals.finished += 1
            self.costs.finished(job.name, 0 if job.meter is None else job.meter.units)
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
            self._share.contend()
            self._stop_abandoned(now_ms)
        cache = self._machine.state.search_cache
        if (self.jobs or cache.vectors or cache.stems or cache.segments) and self._memory.budget.room() < 0:
            self._memory.relieve(self.jobs, now_ms)

    def _stop_abandoned(self, now_ms: int) -> None:
        orders = list(dict.fromkeys([job.order for job in self.jobs if job.order is not None]))
        left = {order for order in orders if _has_left(order, now_ms)}
        half_closed = [order for order in orders if not order.is_closed]
        if (
            half_closed
            and len(left) == len(orders)
            and now_ms - half_closed[-1].left_ms < HALF_CLOSED_ALONE_MS
        ):
            left.remove(half_closed[-1])
        for job in [job for job in self.jobs if job.order in left and job.refusal is None]:
            if job.meter not in self._machine.state.search_cache.builders.values():
                self.totals.abandoned += 1
                self.has_work = True
                job.refusal = CLIENT_LEFT
                if job.meter is None:
                    self.give_up(job, CLIENT_LEFT)
