"""Decides which reads are long, and turns them into jobs (rule R6).

a read on the live state -> ReadIsLong -> ParkedRead or InterleavedReads -> JobQueue -> ReadView
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.replica.reads.digests import Digests
from balsadb.replica.reads.fair_reads import FairReads
from balsadb.replica.reads.interleaved import InterleavedReads
from balsadb.replica.reads.job_counts import JobCounts
from balsadb.replica.reads.job_queue import JobQueue
from balsadb.replica.reads.parked_read import ParkedPipeline, ParkedRead
from balsadb.replica.reads.read_job import ReadContext
from balsadb.replica.reads.share import Share
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.request import Command, ConnectionOrder, Request

BRIEF_SHARE: Final = 16
"""A read with one part in this many of `long_read_units` is long already if its time slice is over."""
_CROWDED_JOBS: Final = 128
_CROWDED_VIEWS: Final = 4
"""The view of a read between writes can't be given up, and may keep a checkpoint's records in memory."""


class LongReads:
    """The queue of jobs, and the three ways into it."""

    def __init__(self, context: ReadContext, requests: OpenRequests) -> None:
        self._context = context
        self._requests = requests
        self._units = context.options.long_read_units
        self.share = Share()
        self.fair = FairReads()
        self.queue = JobQueue(context.machine, context.turn, self.share, context.options)
        self.jobs = self.queue.jobs
        self.digests = Digests(context, self.queue, requests)
        self.interleaved = InterleavedReads(context, self.queue, self.digests.finish)
        context.machine.execution.on_long = self.interleaved.begin

    @property
    def is_crowded(self) -> bool:
        """Tell whether reads that may be long should be kept apart from writes, so that they can wait."""
        count = len(self.jobs)
        return count >= _CROWDED_JOBS or (count > 0 and self.interleaved.count >= _CROWDED_VIEWS)

    def is_long(self, units: int, is_over: Callable[[], bool]) -> bool:
        """Tell whether a read that has done or announced this much work must leave the live state."""
        if units <= self._units // BRIEF_SHARE:
            return False
        return units > self._units or is_over()

    def add_read(self, request: Request, argv: Command | None) -> None:
        """Queue the next command of a read request, or with None all that are left."""
        refusal = self.queue.refusal()
        if refusal is None:
            kind = ParkedPipeline if argv is None and not request.transaction else ParkedRead
            self.queue.add(kind(self._context, self.queue, self._requests, request, argv))
        else:
            self._requests.refuse(request, refusal)

    def give_back(self, with_digests: bool) -> None:
        """Abort all reads, and requeue those that can run again. `with_digests` aborts digests too."""
        for job in [job for job in self.jobs if with_digests or job.order is not None]:
            self.queue.give_up(job, None)

    def orders(self) -> list[ConnectionOrder]:
        """Return the connections that wait for a long read, or for their turn to attempt one."""
        return self.queue.orders() + self.fair.orders()

    def counts(self) -> JobCounts:
        """Return the figures for monitoring."""
        return self.queue.counts()
