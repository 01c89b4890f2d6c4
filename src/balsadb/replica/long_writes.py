"""Limits each node to one slow script write in flight.

Every node runs every script, and does nothing else meanwhile. With one slow script per node at a time, other
writes and heartbeats get through between them: a hundred scripts that hit their step limit delay other writes
no longer than a single one does. A script counts as slow if it was slow before, or has not yet run on this
node.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator

from balsadb.replica.request import Request


class LongWrites:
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

    def overdue(self, now_ms: int) -> Iterator[Request]:
        """Remove and yield the requests whose deadline has passed."""
        while self.waiting and self.waiting[0].deadline_ms <= now_ms:
            yield self.waiting.popleft()

    def remove(self, chosen: Callable[[Request], bool]) -> list[Request]:
        """Remove and return the chosen requests."""
        removed = [request for request in self.waiting if chosen(request)]
        if removed:
            self.waiting = deque([request for request in self.waiting if not chosen(request)])
        return removed

    def everything(self) -> list[Request]:
        """Remove and return all queued requests."""
        waiting, self.waiting = self.waiting, deque()
        return list(waiting)
