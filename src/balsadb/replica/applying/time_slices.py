"""Runs commands in time slices, so that a node keeps serving Raft during a long one (rule B4).

A job runs in a greenlet: a stack of its own in the same thread. So it can be suspended at any depth, in
compiled code too, and only at the points where it calls `suspend`.
"""

from __future__ import annotations

from collections.abc import Callable

from greenlet import getcurrent, greenlet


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
        self._worker: greenlet | None = None

    def run(self, job: Callable[[], None]) -> None:
        """Run a job until it ends or is suspended. An exception of the job is raised here or by `resume`."""
        worker = self._worker
        if worker is None or worker.dead or worker.parent is not getcurrent():
            worker = self._worker = greenlet(_serve)
        worker.switch(job)

    def resume(self) -> None:
        """Continue the suspended job until it ends or is suspended again."""
        assert self._worker is not None
        self._worker.switch()

    def must_yield(self, ends_early: bool = False) -> bool:
        """Tell whether the caller runs in a job whose time slice is over; `ends_early` ends the slice now."""
        return self._worker is getcurrent() and (ends_early or self.is_over())

    def suspend(self) -> None:
        """Suspend the calling job, and return when it is resumed."""
        getcurrent().parent.switch()

    def abandon(self) -> None:
        """Abort a suspended job by unwinding its greenlet, which the garbage collector can't free."""
        worker, self._worker = self._worker, None
        if worker is not None and worker is not getcurrent():
            worker.throw()
