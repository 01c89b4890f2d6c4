"""Runs the arithmetic of a read in a worker thread, so that it holds up no other client (rule R8).

The read is aborted and parked. Once the result is there, the read runs again on the newest state, and gets
the result instead of computing it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from typing import Any, Final

from balsadb.kv.store.work_meter import Work, WorkMeter
from balsadb.replica.requests.request import Command, Request

RESULTS_MAX: Final = 32
"""A command that needs more results computes the others on the event loop."""
MISSING: Final = object()


class Computation:
    """What a driver passes to a worker thread."""

    def __init__(self, owner: Computations, request: Request, key: Hashable, work: Work[Any]) -> None:
        self._owner = owner
        self.request, self.key = request, key
        self._work = work
        self.result: Any = MISSING

    def run(self) -> None:
        """Compute the result, in any thread. After an exception the read repeats the work itself."""
        try:
            self.result = self._work(WorkMeter())
        except Exception:
            self.result = MISSING

    def finish(self) -> Computation | None:
        """Requeue the read, on the event loop. Return the computation to run next."""
        return self._owner.finish(self)


class Computations:
    """The parked reads. One computation runs at a time, so that searches take at most one more core."""

    def __init__(self, unpark: Callable[[Request], None]) -> None:
        self._unpark = unpark
        self.waiting: deque[Computation] = deque()
        """The first is running."""

    def results(self, request: Request, command: Command) -> dict[Hashable, Any]:
        """Return what has been computed for a request's command so far."""
        progress = request.progress
        return progress.results if progress is not None and progress.computed_for is command else {}

    def add(self, request: Request, command: Command, key: Hashable, work: Work[Any]) -> Computation | None:
        """Park an interrupted request. Return its computation if that is to begin now."""
        progress = request.interrupt()
        progress.computed_for, progress.results = command, self.results(request, command)
        request.order.parked = []
        self.waiting.append(Computation(self, request, key, work))
        return self.waiting[0] if len(self.waiting) == 1 else None

    def finish(self, computation: Computation) -> Computation | None:
        """See `Computation.finish`."""
        if not self.waiting or self.waiting[0] is not computation:
            return None
        self.waiting.popleft()
        computation.request.interrupt().results[computation.key] = computation.result
        self._unpark(computation.request)
        return self.waiting[0] if self.waiting else None

    def give_back(self) -> None:
        """Requeue all reads without their results."""
        while self.waiting:
            self._unpark(self.waiting.pop().request)
