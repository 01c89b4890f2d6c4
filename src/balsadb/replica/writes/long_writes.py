"""Limits each node to one slow script write in flight.

Every node runs every script, and does nothing else meanwhile. With one slow script per node at a time, other
writes and heartbeats get through between them: a hundred scripts that hit their step limit delay other writes
no longer than a single one does. A script counts as slow if it was slow before, or has not yet run on this
node.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator

from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.refusals import not_proposed
from balsadb.replica.requests.request import Request, RequestKind


class LongWrites(RequestQueue):
    """The queue of writes that run slow scripts."""

    def __init__(self, takes_long: Callable[[Request], bool]) -> None:
        self._takes_long = takes_long
        self.waiting: deque[Request] = deque()
        """Requests that wait for the slow write in flight to finish."""
        self._running: Request | None = None
        """The slow write that was last passed on to be proposed."""

    @property
    def ready(self) -> bool:
        """Tell whether no slow write is in flight."""
        return self._running is None or self._running.replies is not None

    def add(self, request: Request) -> None:
        """Queue a write. Its connection's later requests wait until it is answered."""
        request.order.kind = RequestKind.LONG_WRITE
        self.waiting.append(request)

    def go(self) -> Iterator[Request]:
        """Yield the queued writes to propose now: one with a slow script, and any that proved quick."""
        while self.waiting:
            request = self.waiting[0]
            takes_long = self._takes_long(request)
            if takes_long and not self.ready:
                return
            self.waiting.popleft()
            if takes_long:
                self._running = request
            yield request

    def is_idle(self) -> bool:
        """Tell whether no write is queued."""
        return not self.waiting

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Remove and return the requests whose deadline has passed."""
        late: Answers = []
        while self.waiting and self.waiting[0].deadline_ms <= late_ms:
            late.append((self.waiting.popleft(), not_proposed(has_leader)))
        return late

    def end(self, ending: Ending) -> Answers:
        """Remove and return the affected requests."""
        ended = ending.refuse(list(self.waiting))
        self.waiting = deque([request for request in self.waiting if not ending.affects(request)])
        return ended
