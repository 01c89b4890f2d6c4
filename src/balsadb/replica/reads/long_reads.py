"""Turns the reads that leave the live state into jobs (rule R6).

a read on the live state -> ReadIsLong -> ParkedRead or InterleavedReads -> ReadScheduler -> ReadView
"""

from __future__ import annotations

from typing import Final

from balsadb.replica.reads.digests import Digests
from balsadb.replica.reads.interleaved import InterleavedReads
from balsadb.replica.reads.parked_read import ParkedPipeline, ParkedRead
from balsadb.replica.reads.read_job import ReadContext
from balsadb.replica.reads.scheduler import STARTED_MAX, ReadScheduler
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.refusals import QUEUE_FULL
from balsadb.replica.requests.request import Command, Request

_CROWDED_VIEWS: Final = 4
"""The view of a read between writes can't be given up, and may keep a checkpoint's records in memory."""


class LongReads:
    """The scheduler, and the three kinds of its jobs."""

    def __init__(self, context: ReadContext, requests: OpenRequests) -> None:
        self._context = context
        self._requests = requests
        self.share = context.turn.share
        self.queue = ReadScheduler(context, requests)
        self.jobs = self.queue.jobs
        self.digests = Digests(context, self.queue, requests)
        self.interleaved = InterleavedReads(context, self.queue, self.digests.finish)
        context.machine.execution.on_long = self.interleaved.begin

    @property
    def is_crowded(self) -> bool:
        """Tell whether reads that may be long should be kept apart from writes, so that they can wait."""
        count = len(self.jobs)
        return count >= STARTED_MAX or (count > 0 and self.interleaved.count >= _CROWDED_VIEWS)

    def add_read(self, request: Request, argv: Command | None) -> None:
        """Queue the next command of a read request, or with None all that are left."""
        context = self._context
        if len(self.jobs) >= context.options.long_reads_max and context.machine.state.budget.room() < 0:
            self.queue.totals.refused += 1
            self._requests.refuse(request, QUEUE_FULL)
            return
        kind = ParkedPipeline if argv is None and not request.transaction else ParkedRead
        self.queue.add(kind(context, self.queue, self._requests, request, argv))
