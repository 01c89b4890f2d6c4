"""Accounts for the memory of unanswered requests, and ensures that each is answered exactly once."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from balsadb.errors import InvariantError
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.blocking.waiters import FOREVER, Waiters
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.refusals import is_retryable
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind

_REFUSAL: Final = ErrorReply  # a local alias is faster than an imported name, even in compiled code


class OpenRequests:
    """The unanswered requests of one replica."""

    def __init__(self, waiters: Waiters, options: ReplicaOptions) -> None:
        self._options = options
        self._queued_bytes_max = options.queued_bytes_max
        self.large_bytes = options.large_bytes
        self._waiters = waiters
        self.count = 0
        """Number of requests without an answer. While there is none, a turn leaves all queues alone."""
        self.held_bytes = 0
        """Bytes of all requests without an answer, except for the large ones."""
        self.held_large_bytes = 0
        """Bytes of the unanswered requests above `large_bytes`, which must not crowd out the others."""
        self.finished: list[Request] = []
        """Answered client requests for the driver, in the order answered."""
        self.ready_backlogs: deque[ConnectionOrder] = deque()
        """Connections whose requests in flight are all answered, so their queued requests can start."""
        self.due: deque[Request] = deque()
        """Reads that are ready to run on the current state, in order, once their keys are in memory."""
        self.has_gaps = False
        """True if a connection with `gapless` order had a refusal, and its later requests may be queued."""
        self.own_order = ConnectionOrder()
        """The pseudo-connection of the requests that the node makes itself."""
        self.on_own_answered: Callable[[Request], None] | None = None
        self.last_answered: Request | None = None
        """The latest answered request of a client. `Pacer` takes it at each tick."""

    def hold(self, request: Request) -> bool:
        """Count a new request's bytes; tell whether it fits the memory limit or is the only one (rule B1)."""
        self.count += 1
        request.order.held_bytes += request.size
        if request.size > self.large_bytes:
            self.held_large_bytes += request.size
            return self.held_large_bytes <= max(request.size, self._options.large_bytes_max)
        self.held_bytes += request.size
        return self.held_bytes <= self._queued_bytes_max or self.held_bytes == request.size

    def own(self, command: Command, size: int = 0) -> Request:
        """Return a new write request of the node itself, which has no deadline."""
        request = Request(self.own_order, RequestKind.WRITE, [command], (), 1, size)
        request.deadline_ms = FOREVER
        self.own_order.in_flight += 1
        self.hold(request)
        return request

    def finish(self, request: Request, replies: list[Reply]) -> None:
        """Answer a request with any replies already in `request.progress`, followed by `replies`."""
        if request.replies is not None:
            raise InvariantError("a request was answered twice")
        request.replies = replies if request.progress is None else request.progress.replies + replies
        if request.waits:
            self._waiters.forget(request)
        order = request.order
        if order.gapless:
            for reply in request.replies:
                if type(reply) is _REFUSAL and is_retryable(reply):
                    self._stop_after(request)
                    break
        self.count -= 1
        order.in_flight -= 1
        order.held_bytes -= request.size
        if request.size > self.large_bytes:
            self.held_large_bytes -= request.size
        else:
            self.held_bytes -= request.size
        if order is not self.own_order:
            self.finished.append(request)
            self.last_answered = request
        elif self.on_own_answered is not None:
            self.on_own_answered(request)
        if order.backlog and not order.in_flight:
            self.ready_backlogs.append(order)

    def unpark(self, request: Request) -> None:
        """Requeue a read that waited for a job, unless it is answered, and its connection's later reads."""
        later, request.order.parked = request.order.parked or [], None
        self.due.extendleft(reversed([request, *later] if request.replies is None else later))

    def refuse(self, request: Request, refusal: ErrorReply) -> None:
        """Answer all remaining commands of a request with the same error."""
        if request.kind is RequestKind.CLOCK:
            self.finish(request, [None])
            return
        done = 0 if request.progress is None else len(request.progress.replies)
        if request.order.gapless and is_retryable(refusal):
            self._stop_after(request)
        self.finish(request, [refusal] * (request.answers - done))

    def _stop_after(self, request: Request) -> None:
        """Keep the later requests of a refused request's connection from running (rule P9)."""
        order = request.order
        if not order.is_refused(request):
            order.refuse_after(request.number)
            self.has_gaps |= order.in_flight > 1
