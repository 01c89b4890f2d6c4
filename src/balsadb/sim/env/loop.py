"""The event loop and the worker threads of one simulated process.

It implements, in simulated time, the part of asyncio's loop that the production driver and checkpoint writer
use. Everything has random latency: a loop iteration starts a moment after its input arrives, a thread waits
before it runs a job and before it reports the result, and timers fire late.
"""

from __future__ import annotations

import asyncio
import random
import sys
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from contextvars import Context
from functools import partial
from typing import Any, Final, NoReturn, cast

from balsadb.daemon.event_log import event_log
from balsadb.errors import InvariantError
from balsadb.server.runtime import failure
from balsadb.sim.env.disk import Interrupted
from balsadb.sim.env.scheduler import Scheduler, draw_below
from balsadb.sim.failures import ProcessEnd

ROUND_US_MAX: Final = 200
"""Maximum delay between an input and the loop iteration that handles it."""
PREEMPTED: Final = 0.1
"""Probability that the process is preempted between loop iterations although callbacks are ready."""
LATE_US_MAX: Final = 500
"""Maximum lateness of a timer."""
WORK_US_MAX = (300, 5_000, 20_000)
"""Upper bounds, one picked at random, for the delay before a thread runs a job or reports its result."""


class Handle:
    """A scheduled callback. Unlike asyncio's Handle, it has no context and catches no exceptions."""

    def __init__(self, callback: Callable[..., object], arguments: tuple[Any, ...]) -> None:
        self.callback = callback
        self.arguments = arguments
        self.is_cancelled = False

    def cancel(self) -> None:
        """Cancel the callback."""
        self.is_cancelled = True


class ProcessLoop:
    """The event loop of one process. `ended` is called when the process exits or dies in a file operation."""

    def __init__(
        self, scheduler: Scheduler, rng: random.Random, ended: Callable[[BaseException | None], None]
    ) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self._ended = ended
        self.before_waking: Callable[[], None] | None = None
        """Called before the process runs callbacks after a wait."""
        self._ready: deque[Handle] = deque()
        self._round_due = False
        self._computing_us = 0
        """Time that the current loop iteration has spent computing, which delays the next one."""
        self._paused = False
        self._closed = False
        self._jobs: dict[int, tuple[Callable[[], Any], Callable[[Any, Exception | None], None]]] = {}
        """The jobs that threads have not run yet, each with its completion callback."""
        self._jobs_begun = 0
        self._tasks: dict[asyncio.Task[Any], None] = {}

    @property
    def for_asyncio(self) -> asyncio.AbstractEventLoop:
        """This loop, cast to asyncio's type. A real subclass could not be compiled by mypyc."""
        return cast(asyncio.AbstractEventLoop, self)

    def enter(self, callback: Callable[..., object], *arguments: object) -> None:
        """Run a callback in the context of this process, with this loop as the running one."""
        outer, outer_loop = (failure.leave, event_log.muted), asyncio._get_running_loop()
        failure.leave, event_log.muted = _leave, True
        asyncio._set_running_loop(self.for_asyncio)
        try:
            callback(*arguments)
        except ProcessEnd as end:
            self._ended(end.__cause__ or InvariantError("a process has stopped itself without a fault"))
        except Interrupted:
            self._ended(None)
        finally:
            failure.leave, event_log.muted = outer
            asyncio._set_running_loop(outer_loop)

    def pause(self) -> None:
        """Freeze the process and its threads, like SIGSTOP. Timers still come due and sockets still fill."""
        self._paused = True

    def resume(self, buffered: Sequence[Callable[[], object]]) -> None:
        """Resume the paused process.

        `buffered` has the callbacks for the input that arrived during the pause. They run before or after the
        due timers, at random (rule B3).
        """
        self._paused = False
        timers, self._ready = self._ready, deque()
        if first := self._rng.random() < 0.5:
            self._ready += timers
        for callback in buffered:
            self.call_soon(callback)
        if not first:
            self._ready += timers
        self._wake()
        for number in self._jobs:
            self._scheduler.after(self._draw_work_us(), self._work, number)

    def compute(self, duration_us: int) -> None:
        """Simulate CPU work: add `duration_us` to the duration of the current loop iteration."""
        self._computing_us += duration_us

    def kill(self) -> list[Callable[[], Any]]:
        """Kill the process, and return the jobs that its threads had not completed."""
        self._closed = True
        jobs = [job for job, _ in self._jobs.values()]
        self.enter(self._end_tasks)
        # Also drop the jobs that `finally` blocks just queued: a killed process would not run those blocks.
        self._jobs = {}
        return jobs

    # ---------------------------------------------------------------- threads

    def begin(
        self, delay_us: int, job: Callable[[], Any], done: Callable[[Any, Exception | None], None]
    ) -> None:
        """Run a job on a simulated thread after `delay_us`. `done` receives its result or its exception."""
        self._jobs_begun += 1
        self._jobs[self._jobs_begun] = job, done
        self._scheduler.after(delay_us, self._work, self._jobs_begun)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        """Run a function on a simulated worker thread."""
        future = self.create_future()
        self.begin(self._draw_work_us(), partial(func, *args), partial(_settle, future))
        return future

    def _draw_work_us(self) -> int:
        return draw_below(self._rng, self._rng.choice(WORK_US_MAX))

    def _work(self, number: int) -> None:
        if not self._closed and not self._paused and number in self._jobs:
            self.enter(self._do, number)

    def _do(self, number: int) -> None:
        job, done = self._jobs.pop(number)
        result, error = _outcome(job)
        handle = Handle(done, (result, error))
        self._scheduler.after(self._rng.choice((0, self._draw_work_us())), self._fire, handle)

    # ---------------------------------------------------------------- tasks

    def create_task(self, coro: Coroutine[Any, Any, Any], **options: Any) -> asyncio.Task[Any]:
        """Run a coroutine."""
        task = asyncio.Task(coro, loop=self.for_asyncio, **options)
        task._log_destroy_pending = False  # type: ignore[attr-defined]  # at the end of a run
        self._tasks[task] = None
        task.add_done_callback(self._task_done)
        return task

    def _task_done(self, task: asyncio.Task[Any]) -> None:
        del self._tasks[task]
        if not task.cancelled() and (error := task.exception()) is not None:
            raise error  # fail the run; a real server would only log the exception

    def _end_tasks(self) -> None:
        """Close all coroutines, so that garbage collection does not run them in another simulated process."""
        for task in self._tasks:
            if not task.done():
                coroutine = task.get_coro()
                assert isinstance(coroutine, Coroutine)
                coroutine.close()
            elif not task.cancelled():
                task.exception()
        self._tasks.clear()

    def create_future(self) -> asyncio.Future[Any]:
        """Return a future of this loop."""
        return asyncio.Future(loop=self.for_asyncio)

    # ---------------------------------------------------------------- asyncio's loop

    def time(self) -> float:
        """Return the simulated time in seconds."""
        return self._scheduler.now_us / 1e6

    def get_debug(self) -> bool:
        """Return False: asyncio's debug mode is off."""
        return False

    def call_soon(
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        """Schedule a callback for the next loop iteration."""
        handle = Handle(callback, args)
        self._ready.append(handle)
        self._wake()
        return handle

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        """Schedule `callback` to run after `delay` simulated seconds, plus a small random delay."""
        handle = Handle(callback, args)
        self._scheduler.after(int(delay * 1e6) + draw_below(self._rng, LATE_US_MAX), self._fire, handle)
        return handle

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        """Schedule `callback` for the simulated time `when`, plus a small random delay."""
        return self.call_later(when - self.time(), callback, *args, context=context)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Fail the run with a callback's exception, which a real server would only log."""
        raise context["exception"]

    def _fire(self, handle: Handle) -> None:
        if not self._closed and not handle.is_cancelled:
            self._ready.append(handle)
            self._wake()

    def _wake(self) -> None:
        if not (self._round_due or self._paused or self._closed):
            self._round_due = True
            delay_us, self._computing_us = self._computing_us, 0
            self._scheduler.after(delay_us + draw_below(self._rng, ROUND_US_MAX), self._run)

    def _run(self) -> None:
        self.enter(self._run_rounds)

    def _run_rounds(self) -> None:
        if self.before_waking is not None and self._goes_on():
            self.before_waking()
        ready = self._ready
        while ready and self._goes_on():
            for _ in range(len(ready)):
                handle = ready.popleft()
                if not handle.is_cancelled:
                    handle.callback(*handle.arguments)
                if not self._goes_on():
                    break
            if self._computing_us or self._rng.random() < PREEMPTED:
                break
        self._round_due = False
        if ready:
            self._wake()

    def _goes_on(self) -> bool:
        """Tell whether the process is neither dead nor paused; a callback may have changed that."""
        return not (self._closed or self._paused)


def _outcome(job: Callable[[], Any]) -> tuple[Any, Exception | None]:
    try:
        return job(), None
    except Exception as error:
        return None, error


def _settle(future: asyncio.Future[Any], result: Any, error: Exception | None) -> None:
    if future.cancelled():
        return
    if error is None:
        future.set_result(result)
    else:
        future.set_exception(error)
        # Mark the exception as retrieved, so that asyncio does not warn if the process dies before awaiting
        # it.
        future.exception()


def _leave(status: int) -> NoReturn:
    raise ProcessEnd(status) from sys.exception()
