"""Runs long reads, and RAFT DIGEST of a large state, as background jobs on read views (rule R6).

A read view is the state on disk as of one checkpoint. So a job first waits until a checkpoint covers what was
applied when the job began. Then it gets one short slice in each turn.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.data_types import DATA_TYPES
from balsadb.kv.commands.raft import DIGEST_ABORTED
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.errors import ViewClosed
from balsadb.kv.protocol.features import UNSHARED
from balsadb.kv.protocol.limits import DIGESTS_KEPT, READS_BYTES_MAX
from balsadb.kv.protocol.reply import Reply
from balsadb.kv.protocol.reply_size import reply_bytes
from balsadb.kv.protocol.wrappers import unwrap_run_as, unwrap_slots
from balsadb.raft.types import Index
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.applying.time_slices import TimeSlices
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.refusals import VIEW_CLOSED
from balsadb.replica.requests.request import Command, Request

RUNNING_MAX: Final = 4
"""Limit on the long reads and digests that run at once, since each may build a large reply in memory."""
SLICE_UNITS: Final = 256
"""Units of work that a long read or digest does per turn, about a millisecond. Kept small because a client's
write takes several turns on the leader and on a follower, and each turn may include one such slice."""
_DATA_GROUPS: Final = frozenset(
    [*b"bitmap generic geo hyperloglog search string".split(), *(one.group for one in DATA_TYPES.values())]
)
"""The Redis command groups (as in COMMAND DOCS) whose reads need only records, and so can use a read view."""


class _Job:
    """One long read, or one computation of the state's digest for RAFT DIGEST."""

    def __init__(self, index: Index, request: Request | None, argv: Command) -> None:
        self.index = index
        """Log index of the read view that the job needs: exact for a digest, a minimum for a read."""
        self.request = request
        """The request whose next command is `argv`; None for a digest."""
        self.argv = argv
        self.view: StateMachine | None = None
        self.slices: TimeSlices | None = None
        """None until the job has started."""
        self._slice_end = SLICE_UNITS
        """The count of the view's work meter at which the current slice ends."""
        self.began_ns = 0
        self.is_done = False
        self.reply: Reply = None
        self.reply_bytes = 0
        self.unfilled: list[list[Reply]] = []
        """The RAFT DIGEST replies, `[index, digest]`, whose digest this job has yet to fill in."""
        self.held: list[tuple[Request, list[Reply]]] = []
        """The requests that can't be answered until this job has filled in their RAFT DIGEST reply."""

    @property
    def earlier_bytes(self) -> int:
        """The size of the replies to the request's earlier commands."""
        progress = None if self.request is None else self.request.progress
        return 0 if progress is None else progress.reply_bytes

    def start(self, is_over: Callable[[], bool]) -> None:
        """Start the job on its read view, and run it for one time slice."""
        assert self.view is not None
        self.slices = TimeSlices()
        self.slices.is_over, self.view.meter.on_interval = is_over, self._offer_yield
        self.view.meter.left = 0
        self.slices.run(self._work)

    def _offer_yield(self) -> None:
        view, slices = self.view, self.slices
        if view is not None and slices is not None and slices.must_yield(view.meter.units >= self._slice_end):
            self._slice_end = view.meter.units + SLICE_UNITS
            slices.suspend()

    def _work(self) -> None:
        view = self.view
        assert view is not None
        try:
            if self.request is None:
                self.reply = view.digest(view.meter)
            else:
                view.tell_time(self.request.clock_ms)
                self.reply = view.read_long(self.argv)
                self.reply_bytes = reply_bytes(self.reply, view.meter.end_interval)
        except ViewClosed:
            self.reply = VIEW_CLOSED
        self.is_done = True

    def end(self) -> None:
        """Free the job's greenlet and release its read view, which a streamed reply may still keep open."""
        if self.view is not None:
            self.view.meter.on_interval = None
        if self.slices is not None:
            self.slices.abandon()
        self.view = self.slices = None


class LongReads:
    """The jobs that run on read views, and the requests that wait for them."""

    def __init__(
        self,
        machine: StateMachine,
        checkpoints: Checkpoints,
        requests: OpenRequests,
        options: ReplicaOptions,
    ) -> None:
        self._machine = machine
        self._checkpoints = checkpoints
        self._requests = requests
        self._views_max = options.views_max
        self.jobs: list[_Job] = []
        self._turn = 0
        self._asking: list[Request] = []
        """Requests for a digest that is still being computed."""

    @property
    def has_work(self) -> bool:
        """Tell whether a job can run now."""
        return any(job.view is not None for job in self.jobs)

    def takes(self, argv: Command) -> bool:
        """Tell whether a read can run on a read view now; never true of SCAN commands or the change feed."""
        inner = unwrap_run_as(argv)
        command = lookup(inner[0])
        if command is None or command.group not in _DATA_GROUPS:
            return False
        if command.level == UNSHARED or unwrap_slots(inner)[0].upper().endswith(b"SCAN"):
            return False
        unopened = sum([job.view is None for job in self.jobs])
        return unopened + self._machine.store.base.open_views < self._views_max

    def add_read(self, request: Request, argv: Command) -> None:
        """Run a request's next command as a background job. The connection's later reads wait for the job."""
        request.order.parked = []
        self.jobs.append(_Job(self._machine.applied_index, request, argv))
        stopwatch = self._machine.observed.stopwatch
        self.jobs[-1].began_ns = 0 if stopwatch is None else stopwatch.last

    def await_digest(self, request: Request) -> None:
        """Park a request that asks for an unfinished digest; its command runs again when a digest is done."""
        request.order.parked = []
        self._asking.append(request)

    def add_digest(self) -> None:
        """Begin the digest that the last applied entry has asked for (rule S8)."""
        digests, job = self._machine.state.digests, _Job(self._machine.applied_index, None, [])
        job.unfilled, digests.in_background = digests.in_background, []
        digests.local[job.index] = b""
        self.jobs.append(job)
        # Request a checkpoint. It is taken before the next entry is applied, so the job's read view is at
        # exactly the digest's index.
        self._checkpoints.wanted = True
        if len(digests.local) > DIGESTS_KEPT:
            oldest = next(iter(digests.local))
            for other in [one for one in self.jobs if one.request is None and one.index == oldest]:
                self._end(other)
            digests.local.pop(oldest, None)

    def finish(self, request: Request, replies: list[Reply]) -> None:
        """Answer a write request now, or, if it includes a RAFT DIGEST that is still running, after that."""
        every = replies if request.progress is None else request.progress.replies + replies
        for job in self.jobs:
            if any(reply is unfilled for unfilled in job.unfilled for reply in every):
                job.held.append((request, replies))
                return
        self._requests.finish(request, replies)

    def open_views(self) -> None:
        """Open read views for the jobs whose checkpoint is durable. No checkpoint may be in progress."""
        for job in self.jobs:
            if job.view is None and job.index <= self._checkpoints.durable_index:
                job.view = self._machine.open_view(job.request is None)

    def advance(self, is_over: Callable[[], bool], deadline_ms: int) -> None:
        """Request a checkpoint if a job still needs one for its read view, and give one job a time slice."""
        # Request a checkpoint only while none is pending: applying stalls when too many wait for the disk.
        if not self._machine.store.checkpoints:
            self.open_views()
            self._checkpoints.wanted |= any(job.view is None for job in self.jobs)
        running = [job for job in self.jobs if job.view is not None][:RUNNING_MAX]
        if not running:
            return
        self._turn += 1
        job = running[self._turn % len(running)]
        if job.slices is None:
            job.start(is_over)
        else:
            job.slices.resume()
        if job.is_done:
            for request in [job.request, *self._asking, *[request for request, _ in job.held]]:
                if request is not None:
                    request.extend(deadline_ms)
            self._end(job)

    def _end(self, job: _Job) -> None:
        """Deliver a job's result. If the job was aborted, a read is queued again and a digest fails."""
        observed = self._machine.observed
        if job.view is not None:
            observed.failed_reads += job.view.observed.failed_reads
            if job.request is not None:
                job.request.seen_index = job.view.applied_index
        self.jobs.remove(job)
        job.end()
        if job.request is None:
            self._end_digest(job)
            return
        if job.is_done:
            progress = job.request.interrupt()
            progress.replies.append(job.reply)
            progress.reply_bytes += job.reply_bytes
            # No limit on a client sees the replies of a request that goes on, so all such requests share one.
            held = progress.reply_bytes + sum([other.earlier_bytes for other in self.jobs])
            if held > READS_BYTES_MAX:
                progress.reply_bytes = held
            stopwatch = observed.stopwatch
            if stopwatch is not None and job.began_ns:
                took_ns = stopwatch.clock() - job.began_ns
                if took_ns >= stopwatch.limit_ns:
                    stopwatch.note(job.argv, took_ns)
        self._requests.unpark(job.request)

    def _end_digest(self, job: _Job) -> None:
        local = self._machine.state.digests.local
        if isinstance(job.reply, bytes):
            local[job.index] = job.reply
        else:
            local.pop(job.index, None)
            job.reply = DIGEST_ABORTED
        for unfilled in job.unfilled:
            unfilled[1] = job.reply
        for request, replies in job.held:
            failed = job.unfilled if job.reply is DIGEST_ABORTED else []
            self.finish(request, [DIGEST_ABORTED if reply in failed else reply for reply in replies])
        asking, self._asking = self._asking, []
        for request in asking:
            self._requests.unpark(request)

    def give_back(self, with_digests: bool) -> None:
        """Abort all background reads and requeue their requests. `with_digests` aborts digest jobs too."""
        for job in [job for job in self.jobs if with_digests or job.request is not None]:
            self._end(job)
