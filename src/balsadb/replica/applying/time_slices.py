"""Runs commands in time slices, so that a node keeps serving Raft during a long one (rule B4).

A job runs in a greenlet: a stack of its own in the same thread. So it can be suspended at any depth, in
compiled code too, and only at the points where it calls `suspend`.

A script raises Python's recursion limit, which also guards the decoders against deeply nested input. So the
increase is undone while the job is suspended. The job can't do that itself: its stack may be too deep.
All threads share that limit and the garbage collector, so only one job of a process runs at a time.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from greenlet import getcurrent, greenlet

from balsadb.lua.memory.garbage import COLLECTOR
from balsadb.util.interpreter_lock import INTERPRETER


def _serve(job: Callable[[], None]) -> None:
    """Run one job after the other. Reusing the greenlet is much cheaper than creating one for each job."""
    while True:
        job()
        del job  # holding the finished job would keep its `Replica` from being garbage collected
        job = getcurrent().parent.switch()


def _never() -> bool:
    return False


class TimeSlices:
    """Runs one job at a time, and suspends it when its time slice is over."""

    def __init__(self) -> None:
        self.is_over: Callable[[], bool] = _never
        """Tells whether the current time slice is used up. Set by the driver, which has the clock."""
        self.seconds: Callable[[], float] = float
        """That clock. By default it stands at 0."""
        self._worker: greenlet | None = None
        self._frames = 0
        """By how much the suspended job had raised the recursion limit."""

    def run(self, job: Callable[[], None]) -> None:
        """Run a job until it ends or is suspended. An exception of the job is raised here or by `resume`."""
        worker = self._worker
        if worker is None or worker.dead or worker.parent is not getcurrent():
            worker = self._worker = greenlet(_serve)
        with INTERPRETER:
            limit = sys.getrecursionlimit()
            if worker.switch(job):
                self._lower_limit(limit)

    def resume(self) -> None:
        """Continue the suspended job until it ends or is suspended again."""
        assert self._worker is not None
        with INTERPRETER:
            limit = self._raise_limit()
            if self._worker.switch():
                self._lower_limit(limit)

    def _lower_limit(self, limit: int) -> None:
        self._frames = sys.getrecursionlimit() - limit
        sys.setrecursionlimit(limit)

    def _raise_limit(self) -> int:
        """Give the suspended job its recursion limit back, and return the former one."""
        limit = sys.getrecursionlimit()
        sys.setrecursionlimit(limit + self._frames)
        self._frames = 0
        return limit

    def must_yield(self, ends_early: bool = False) -> bool:
        """Tell whether the caller runs in a job whose time slice is over; `ends_early` ends the slice now."""
        return self._worker is getcurrent() and (ends_early or self.is_over())

    def suspend(self) -> None:
        """Suspend the calling job, and return when it is resumed."""
        heap = COLLECTOR.leave()
        try:
            getcurrent().parent.switch(True)
        finally:
            if heap is not None:
                COLLECTOR.enter(heap)

    def abandon(self) -> None:
        """Abort a suspended job by unwinding its greenlet, which the garbage collector can't free."""
        worker, self._worker = self._worker, None
        if worker is not None and worker is not getcurrent():
            with INTERPRETER:
                self._raise_limit()
                worker.throw()
