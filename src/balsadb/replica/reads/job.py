"""One long read or digest: it runs in slices, in a greenlet of its own (rule R6)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from balsadb.kv.store.work_meter import Work, WorkMeter
from balsadb.protocol.errors import ViewClosed
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.applying.time_slices import TimeSlices
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.refusals import VIEW_CLOSED
from balsadb.replica.requests.request import ConnectionOrder
from balsadb.util.compiled import mypyc_attr

_INTERVAL: Final = 48
"""A job looks at the clock after this many units, since some take much longer than others."""


@mypyc_attr(native_class=False)
class _Stopped(BaseException):
    """Unwinds a job. No handler catches it."""


class Computation:
    """Arithmetic that a driver passes to a worker thread, while its job waits (rule R8)."""

    def __init__(self, work: Work[Any]) -> None:
        self._work = work
        self.result: Any = None
        self.has_failed = False
        self.is_finished = False
        """Set by the driver, on the event loop."""

    def run(self) -> None:
        """Compute the result, in any thread. After an exception the job repeats the work itself."""
        try:
            self.result = self._work(WorkMeter())
        except Exception:
            self.has_failed = True


class Job:
    """A subclass says what the work is, and who gets its result."""

    def __init__(self, order: ConnectionOrder | None, options: ReplicaOptions) -> None:
        self.order = order
        """The connection that waits for the job; None if the node itself wants it done."""
        self.name = b""
        """That of its command."""
        self.place = 0
        """In the scheduler's queue."""
        self.slices_run = 0
        self.size = 0
        """An estimate of the job's memory, with `wanted_bytes`."""
        self.wanted_bytes = 0
        """What the job has reserved in its last slice, and may not have allocated yet."""
        self.waits_until_ms = 0
        """When the job stops waiting for clients to read their replies; 0 if it has not had to."""
        self.is_deferred = False
        """True if the job was reset for its memory. It then starts again only as the oldest."""
        self.computation: Computation | None = None
        self.refusal: ErrorReply | None = None
        """Set to stop a job that has started. It frees its memory in its next slices."""
        self.is_done = False
        self._is_unwinding = False
        self.reply: Reply = None
        self.meter: WorkMeter | None = None
        """None unless the job has started."""
        self._options = options
        self._slices = TimeSlices()
        self._slice_end = 0

    def can_start(self) -> bool:
        """Tell whether `open` may be called now."""
        raise NotImplementedError

    def open(self) -> WorkMeter:
        """Prepare for `work`, and return the meter that will count it."""
        raise NotImplementedError

    def work(self) -> Reply:
        """Do all of the work, in the job's greenlet."""
        raise NotImplementedError

    def estimate(self) -> int:
        """Return the memory that the work so far may hold."""
        return 0

    def deliver(self) -> None:
        """Pass `reply` on, and release everything."""
        raise NotImplementedError

    def give_up(self, refusal: ErrorReply | None) -> None:
        """End without a result, and release everything. Without a `refusal`, a read may run again."""
        raise NotImplementedError

    @property
    def is_ready(self) -> bool:
        """Tell whether the job could use a slice now."""
        if self.meter is None:
            return self.can_start()
        return self.computation is None or self.computation.is_finished

    def run_slice(self, is_over: Callable[[], bool]) -> None:
        """Start or continue the work, until `long_read_units` are done or the turn's time is over."""
        is_new = self.meter is None
        meter = self.meter or self.open()
        reserved = meter.reserved
        self.slices_run += 1
        self._slice_end = meter.units + self._options.long_read_units
        self._slices.is_over = is_over
        if is_new:
            self.meter = meter
            meter.interval = min(meter.interval, _INTERVAL)
            meter.left = meter.interval
            meter.on_interval = self._offer_yield
            meter.on_offload = self._offload
            self._slices.run(self._run)
        else:
            self._slices.resume()
        self.wanted_bytes = meter.reserved - reserved
        self.size = self.estimate()

    def reset(self) -> None:
        """Drop the work so far, and free its memory."""
        if self.meter is not None:
            self.meter.on_interval = None
            self.meter.on_offload = None
        self._slices.abandon()
        self.meter = None
        self.computation = None
        self.size = 0
        self.wanted_bytes = 0

    def _run(self) -> None:
        try:
            self.reply = self.work()
        except ViewClosed:
            self.reply = VIEW_CLOSED
        except _Stopped:
            pass
        self.is_done = True

    def _offer_yield(self) -> None:
        assert self.meter is not None
        if self._slices.must_yield(self.meter.units >= self._slice_end):
            self._suspend()

    def _suspend(self) -> None:
        self._slices.suspend()
        if self.refusal is not None and not self._is_unwinding:
            self._is_unwinding = True
            raise _Stopped

    def _offload(self, units: int, work: Work[Any]) -> Any:
        assert self.meter is not None
        if units < self._options.offloaded_units:
            return work(self.meter)
        computation = Computation(work)
        self.computation = computation
        self._suspend()
        self.computation = None
        return work(self.meter) if computation.has_failed else computation.result
