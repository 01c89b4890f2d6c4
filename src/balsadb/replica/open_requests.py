"""Accounts for the memory of unanswered requests, and ensures that each is answered exactly once."""

from __future__ import annotations

from collections import deque

from balsadb.errors import InvariantError
from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.replica.request import ConnectionOrder, Request
from balsadb.replica.waiters import Waiters


class OpenRequests:
    """The unanswered requests of one replica."""

    def __init__(self, waiters: Waiters) -> None:
        self._waiters = waiters
        self.held_bytes = 0
        """Bytes of all requests without an answer."""
        self.finished: list[Request] = []
        """Answered client requests for the driver, in the order answered."""
        self.ready_backlogs: deque[ConnectionOrder] = deque()
        """Connections whose requests in flight are all answered, so their queued requests can start."""
        self.own_order = ConnectionOrder()
        """The pseudo-connection of the requests that the node makes itself."""

    def finish(self, request: Request, replies: list[Reply]) -> None:
        """Answer a request."""
        if request.replies is not None:
            raise InvariantError("a request was answered twice")
        request.replies = replies
        if request.waits:
            self._waiters.forget(request)
        order = request.order
        order.in_flight -= 1
        order.held_bytes -= request.size
        self.held_bytes -= request.size
        if order is not self.own_order:
            self.finished.append(request)
        if order.backlog and not order.in_flight:
            self.ready_backlogs.append(order)

    def refuse(self, request: Request, refusal: ErrorReply) -> None:
        """Answer all commands of a request with the same error."""
        self.finish(request, [refusal] * request.answers)
