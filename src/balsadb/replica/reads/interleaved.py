"""Long reads that are pipelined between writes (rules P6, R6).

Such a read gets a view of the state at its place in the entry, and the entry goes on. Until its job is done,
an error stands in for its reply, and its request is not answered.
"""

from __future__ import annotations

from collections.abc import Callable

from balsadb.kv.apply.read_view import ReadView
from balsadb.protocol.errors import TOO_MUCH
from balsadb.protocol.limits import READS_BYTES_MAX
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.reads.read_costs import name_of
from balsadb.replica.reads.read_job import ReadContext, ReadJob
from balsadb.replica.reads.scheduler import ReadScheduler
from balsadb.replica.requests.refusals import QUEUE_FULL, READ_INTERRUPTED
from balsadb.replica.requests.request import Command, Request


class InterleavedReads:
    """The jobs of such reads, and the requests that wait for them."""

    def __init__(
        self, context: ReadContext, queue: ReadScheduler, finish: Callable[[Request, list[Reply]], None]
    ) -> None:
        self.context = context
        self._queue = queue
        self._finish = finish
        self.begun: dict[int, tuple[ErrorReply, Command, ReadView]] = {}
        """The long reads of the running entry, by the `id` of the error that stands in for the reply."""
        self._jobs: dict[Request, int] = {}
        """The number of each request's jobs."""
        self._applied: set[Request] = set()
        """The requests that wait only for their jobs."""

    @property
    def count(self) -> int:
        """The number of unfinished reads, each of which holds a view."""
        return len(self.begun) + sum(self._jobs.values())

    def begin(self, argv: Command) -> Reply:
        """Keep the state for a read that was aborted in the running entry, and return its reply for now."""
        if len(self._queue.jobs) + len(self.begun) >= self.context.options.long_reads_max:
            self._queue.totals.refused += 1
            return QUEUE_FULL
        budget = self.context.machine.state.budget
        if self.count and budget.last_room() < 0:
            return budget.refusal()
        stand_in = ErrorReply(READ_INTERRUPTED.text, by_node=True)
        self.begun[id(stand_in)] = stand_in, argv, self.context.open_view()
        return stand_in

    def finish(self, request: Request, replies: list[Reply]) -> None:
        """Answer a request whose writes are all applied: now, or after its jobs."""
        self._claim(request, replies, 0 if request.progress is None else len(request.progress.replies))
        if request in self._jobs:
            request.interrupt().replies += replies
            self._applied.add(request)
        else:
            self._finish(request, replies)

    def end_entry(self, requests: list[Request]) -> None:
        """Queue the reads of the requests that go on in a later entry, and drop those that nobody awaits."""
        for request in requests:
            if request.replies is None and request.progress is not None:
                self._claim(request, request.progress.replies, 0)
        for _, _, view in self.begun.values():
            view.store.close()
        self.begun.clear()

    def _claim(self, request: Request, replies: list[Reply], first_place: int) -> None:
        if not self.begun:
            return
        for place, reply in enumerate(replies, first_place):
            begun = self.begun.pop(id(reply), None)
            if begun is not None:
                self._jobs[request] = self._jobs.get(request, 0) + 1
                self._queue.add(_InterleavedRead(self, request, begun[1], begun[2], place))

    def ended(self, request: Request) -> None:
        """Note that a job has put its reply into the request's `progress`."""
        self._jobs[request] -= 1
        if self._jobs[request]:
            return
        del self._jobs[request]
        if request in self._applied:
            self._applied.remove(request)
            request.extend(self.context.turn.deadline_ms)
            self._finish(request, [])


class _InterleavedRead(ReadJob):
    def __init__(
        self, owner: InterleavedReads, request: Request, argv: Command, view: ReadView, place: int
    ) -> None:
        super().__init__(owner.context, request, argv)
        self.view = view
        self.name = name_of(argv)
        self._owner = owner
        self._place = place

    def can_start(self) -> bool:
        return True

    def work(self) -> Reply:
        return TOO_MUCH if self.request.interrupt().reply_bytes > READS_BYTES_MAX else super().work()

    def deliver(self) -> None:
        self.report()
        self._end(self.reply)

    def give_up(self, refusal: ErrorReply | None) -> None:
        self._end(refusal or READ_INTERRUPTED)

    def _end(self, reply: Reply) -> None:
        self.reset()
        self.close_view()
        progress = self.request.interrupt()
        progress.replies[self._place] = reply
        progress.reply_bytes += self.reply_bytes
        self._owner.ended(self.request)
