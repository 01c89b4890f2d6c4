"""A long read of a request without writes. Its connection's later commands wait for it (rule R6)."""

from __future__ import annotations

from balsadb.kv.apply.read_view import ReadView, may_be_long
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.limits import READS_BYTES_MAX
from balsadb.protocol.reply import Blocked, ErrorReply, Reply, Streamed
from balsadb.replica.reads.read_costs import name_of_next
from balsadb.replica.reads.read_job import ReadContext, ReadJob
from balsadb.replica.reads.scheduler import ReadScheduler
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.request import Command, Request


class ParkedRead(ReadJob):
    """Any state from its arrival on is linearizable for it, so it holds no view while it waits to start."""

    def __init__(
        self,
        context: ReadContext,
        queue: ReadScheduler,
        requests: OpenRequests,
        request: Request,
        argv: Command | None,
    ) -> None:
        super().__init__(context, request, argv)
        self._queue = queue
        self._requests = requests
        self.name = name_of_next(request)
        request.order.parked = []

    def can_start(self) -> bool:
        """Tell whether the state may be read now."""
        return self.context.status.is_usable

    def open(self) -> WorkMeter:
        """Open a view of the newest state."""
        machine = self.context.machine
        machine.tell_time(self.request.clock_ms)
        self.request.look_at(machine.applied_index)
        self.view = self.context.open_view()
        return super().open()

    def reset(self) -> None:
        """Drop the work so far, and its view."""
        super().reset()
        self.close_view()

    def deliver(self) -> None:
        """Answer the request, or queue it for its next command."""
        self.report()
        request = self.request
        progress = request.interrupt()
        if isinstance(self.reply, Blocked):
            progress.needs_newest = True  # an element may have arrived since the view was opened
        else:
            progress.replies += self.replies()
            progress.reply_bytes += self.reply_bytes
        if len(progress.replies) == request.answers and request.replies is None:
            self._requests.finish(request, [])
        else:
            self._share_limit()
        self._unpark()

    def replies(self) -> list[Reply]:
        """Return the replies for the request, once the job is done."""
        return [self.reply]

    def _share_limit(self) -> None:
        """No limit on a client sees the replies of a request that goes on, so all such requests share one."""
        jobs = [self, *[job for job in self._queue.jobs if isinstance(job, ParkedRead)]]
        held = sum(job.request.interrupt().reply_bytes for job in jobs)
        progress = self.request.interrupt()
        if held > READS_BYTES_MAX and progress.reply_bytes > READS_BYTES_MAX // len(jobs):
            progress.reply_bytes = held

    def give_up(self, refusal: ErrorReply | None) -> None:
        """Refuse this and the request's later commands, or queue the request again."""
        if refusal is not None and self.request.replies is None:
            self._requests.refuse(self.request, refusal)
        self._unpark()

    def _unpark(self) -> None:
        self.reset()
        self.request.extend(self.context.turn.deadline_ms)
        self._requests.unpark(self.request)


class ParkedPipeline(ParkedRead):
    """The rest of a pipeline whose replies have grown large. As one job, it waits for memory (rule R9)."""

    def read(self, view: ReadView) -> Reply:
        """Run the commands up to one that needs the live state or keeps the view; return their replies."""
        progress = self.request.interrupt()
        meter = view.space.meter
        size = progress.reply_bytes
        replies: list[Reply] = []
        for argv in self.request.commands[len(progress.replies) :]:
            if size > READS_BYTES_MAX or not may_be_long(argv):
                break
            replies.append(view.read(argv, self.context.streamed_bytes))
            if isinstance(replies[-1], Streamed):
                break
            size += reply_bytes(replies[-1], meter.end_interval)
            meter.add_command(0)
        return replies

    def replies(self) -> list[Reply]:
        """Return the commands' replies, or an error for the first."""
        return self.reply if isinstance(self.reply, list) else [self.reply]
