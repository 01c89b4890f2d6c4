"""Sends large write requests through the log in parts, one request at a time (rule P8).

A part is an ordinary small write, so flow control, resending and other clients' writes work as usual around
it. The request itself is proposed only when all its parts are applied, as a reference to them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from balsadb.kv.state.parts import PART, split
from balsadb.protocol.reply import OK, ErrorReply
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.refusals import NOT_APPLIED, not_proposed
from balsadb.replica.requests.request import Command, Request, RequestKind
from balsadb.replica.writes.proposals import Proposals

PARTS_IN_FLIGHT_MAX: Final = 4
"""Limit on a large request's parts in flight, so that this node's other writes queue behind only a few."""


class LargeWrites(RequestQueue):
    """The large requests of this node's clients, in the order of their arrival."""

    def __init__(self, requests: OpenRequests, proposals: Proposals, options: ReplicaOptions) -> None:
        self._requests = requests
        self._proposals = proposals
        self._options = options
        self.waiting: deque[Request] = deque()
        """The unfinished large requests. Only the first has parts in the log."""
        self._unsent: Iterator[bytes] | None = None
        """The first request's parts that are not proposed yet; None before it has begun."""
        self._count = 0
        """Number of the first request's parts that were proposed."""
        self._in_flight: deque[Request] = deque()
        self._is_proposed = False
        """True once the first request itself is proposed, after which `Proposals` answers it."""

    def is_large(self, request: Request) -> bool:
        """Tell whether a request must be logged in parts. A blocking command never is: it may be retried."""
        options = self._options
        exceeds = request.size > options.large_bytes or len(request.commands) > options.large_commands
        return exceeds and not request.waits

    def add(self, request: Request) -> None:
        """Queue a large request. Its connection's later requests wait until it is answered."""
        request.order.kind = RequestKind.LONG_WRITE
        self.waiting.append(request)

    def advance(self, deadline_ms: int, find_no_room: Callable[[Request, int], ErrorReply | None]) -> None:
        """Propose the next parts of the oldest large request or, once all are applied, the request itself.

        Each applied part extends the deadlines of all large requests to `deadline_ms`. `find_no_room` gets a
        request and its bytes proposed so far, and returns an error if other writes have taken the room.
        """
        while self.waiting:
            request = self.waiting[0]
            self._retire_parts(deadline_ms)
            if request.replies is None and not self._is_proposed:
                refusal = find_no_room(request, min(request.size, self._count * self._options.part_bytes))
                if refusal is not None:
                    self._requests.refuse(request, refusal)
            if request.replies is None:
                if not self._is_proposed:
                    self._send_parts(request)
                return
            if self._count:
                self._propose([PART])  # a bare RAFT.PART discards any parts that the request left behind
            self.waiting.popleft()
            self._unsent, self._count, self._is_proposed = None, 0, False

    def _retire_parts(self, deadline_ms: int) -> None:
        in_flight, first = self._in_flight, self.waiting[0]
        while in_flight and (replies := in_flight[0].replies) is not None:
            in_flight.popleft()
            if replies[0] is not OK and self._count and first.replies is None:
                self._requests.refuse(first, NOT_APPLIED)
            for request in self.waiting:
                request.extend(deadline_ms)

    def _send_parts(self, request: Request) -> None:
        in_flight = self._in_flight
        if self._unsent is None:
            if in_flight:
                # The previous request's parts are still in flight. Wait for them, so that the parts of
                # timed-out requests don't pile up while there is no leader.
                return
            self._unsent = split(request.commands, self._options.part_bytes)
        while len(in_flight) < PARTS_IN_FLIGHT_MAX and (part := next(self._unsent, None)) is not None:
            self._propose([PART, b"%d" % self._count, part])
            self._count += 1
        if not in_flight:
            request.interrupt().parts, self._is_proposed = self._count, True
            self._proposals.add(request)

    def _propose(self, argv: Command) -> None:
        self._in_flight.append(self._requests.own(argv, len(argv[-1])))
        self._proposals.add(self._in_flight[-1])

    def is_idle(self) -> bool:
        """Tell whether no large request is unfinished."""
        return not self.waiting

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Remove and return the requests that are not proposed yet and whose deadline has passed."""
        late = self._remove(lambda request: request.deadline_ms <= late_ms) if self.waiting else []
        return [(request, not_proposed(has_leader)) for request in late]

    def end(self, ending: Ending) -> Answers:
        """Remove and return the affected requests that are not proposed yet."""
        return ending.refuse(self._remove(ending.affects))

    def _remove(self, chosen: Callable[[Request], bool]) -> list[Request]:
        """Remove and return the chosen requests among those that are not proposed yet."""
        unproposed = list(self.waiting)[self._is_proposed :]
        removed = [request for request in unproposed if request.replies is None and chosen(request)]
        for request in removed:
            # Leave the oldest request for `advance` to remove, which also discards its logged parts.
            if request is not self.waiting[0]:
                self.waiting.remove(request)
        return removed
