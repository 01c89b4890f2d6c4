"""Computes RAFT DIGEST of a large state as a job, from the checkpoint at the digest's index (rule S8)."""

from __future__ import annotations

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.raft import DIGEST_ABORTED
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.limits import DIGESTS_KEPT
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.raft.types import Index
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.reads.job import Job
from balsadb.replica.reads.read_job import ReadContext
from balsadb.replica.reads.scheduler import ReadScheduler
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.request import Request


class _Digest(Job):
    def __init__(
        self, owner: Digests, options: ReplicaOptions, index: Index, unfilled: list[list[Reply]]
    ) -> None:
        super().__init__(None, options)
        self.index = index
        self.unfilled = unfilled
        """The RAFT DIGEST replies, `[index, digest]`, whose digest this job has yet to fill in."""
        self.held: list[Request] = []
        """The requests that have those replies in their `progress`."""
        self.state: StateMachine | None = None
        self._owner = owner

    def can_start(self) -> bool:
        return self.state is not None

    def open(self) -> WorkMeter:
        assert self.state is not None
        return self.state.meter

    def work(self) -> Reply:
        assert self.state is not None
        return self.state.digest(self.state.meter)

    def deliver(self) -> None:
        self.reset()
        self.state = None
        self._owner.ended(self)

    def give_up(self, refusal: ErrorReply | None) -> None:
        self.deliver()


class Digests:
    """The unfinished digests, and the requests that wait for them."""

    def __init__(self, context: ReadContext, queue: ReadScheduler, requests: OpenRequests) -> None:
        self._context = context
        self._queue = queue
        self._requests = requests
        self._jobs: list[_Digest] = []
        self._asking: list[Request] = []
        """Requests for a digest that is still being computed."""

    def add(self) -> None:
        """Begin the digest that the last applied entry has asked for."""
        machine = self._context.machine
        digests = machine.state.digests
        job = _Digest(self, self._context.options, machine.applied_index, digests.in_background)
        digests.in_background = []
        digests.local[job.index] = b""
        self._jobs.append(job)
        self._queue.add(job)
        self._context.checkpoints.wanted = True  # it is taken before the next entry is applied
        if len(digests.local) > DIGESTS_KEPT:
            oldest = next(iter(digests.local))
            for other in [one for one in self._jobs if one.index == oldest]:
                self._queue.give_up(other, None)
            digests.local.pop(oldest, None)

    def checkpoint_written(self) -> None:
        """Open the newest checkpoint for the digest that waits for it."""
        for job in self._jobs:
            if job.state is None and job.index <= self._context.checkpoints.durable_index:
                job.state = self._context.machine.open_checkpoint()

    def wait(self, request: Request) -> None:
        """Park a request that asks for an unfinished digest; its command runs again when a digest is done."""
        request.order.parked = []
        self._asking.append(request)

    def finish(self, request: Request, replies: list[Reply]) -> None:
        """Answer a write request now, or, if it includes a RAFT DIGEST that is still running, after that."""
        every = replies if request.progress is None else request.progress.replies + replies
        for job in self._jobs:
            if any(reply is unfilled for unfilled in job.unfilled for reply in every):
                request.interrupt().replies = every
                job.held.append(request)
                return
        self._requests.finish(request, replies)

    def ended(self, job: _Digest) -> None:
        """Pass on the digest of a job, or an error if it has none."""
        self._jobs.remove(job)
        local = self._context.machine.state.digests.local
        if isinstance(job.reply, bytes):
            local[job.index] = job.reply
        else:
            local.pop(job.index, None)
            job.reply = DIGEST_ABORTED
        for unfilled in job.unfilled:
            unfilled[1] = job.reply
        for request in [*job.held, *self._asking]:
            request.extend(self._context.turn.deadline_ms)
        failed = job.unfilled if job.reply is DIGEST_ABORTED else []
        for request in job.held:
            progress = request.interrupt()
            progress.replies = [DIGEST_ABORTED if reply in failed else reply for reply in progress.replies]
            self.finish(request, [])
        for request in self._asking:
            self._requests.unpark(request)
        self._asking.clear()
