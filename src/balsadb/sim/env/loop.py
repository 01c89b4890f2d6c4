"""The event loop and the worker threads of one simulated process.

The drive loop and the writer of checkpoints of a real server run on it: it has the part of asyncio's loop
that they use, in simulated time. A round of callbacks comes a moment after its input, a thread takes a while
before it does its work and before the loop hears of it, and timers are late.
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

from balsadb.errors import InvariantError
from balsadb.server.runtime import failure
from balsadb.server.telemetry.event_log import event_log
from balsadb.sim.env.disk import Interrupted
from balsadb.sim.env.scheduler import Scheduler, draw_below
from balsadb.sim.failures import ProcessEnd

ROUND_US_MAX: Final = 200
"""Time from an input to the round that takes it."""
PREEMPTED: Final = 0.1
"""Probability that the next round waits as well, though it has something to do."""
LATE_US_MAX: Final = 500
"""How late a timer is at most."""
WORK_US_MAX = (300, 5_000, 20_000)
"""Time until a thread does its work, and until the loop hears of it."""


class Handle:
    """A callback that waits for its round. Unlike that of asyncio it has no context, and catches nothing."""

    def __init__(self, callback: Callable[..., object], arguments: tuple[Any, ...]) -> None:
        self.callback = callback
        self.arguments = arguments
        self.is_cancelled = False

    def cancel(self) -> None:
        """Let it be passed by."""
        self.is_cancelled = True


class ProcessLoop:
    """What a process does, and when. `ended` is told when it stops itself, or is killed at its work."""

    def __init__(
        self, scheduler: Scheduler, rng: random.Random, ended: Callable[[BaseException | None], None]
    ) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self._ended = ended
        self._ready: deque[Handle] = deque()
        self._round_due = False
        self._paused = False
        self._closed = False
        self._jobs: dict[int, tuple[Callable[[], Any], Callable[[Any, Exception | None], None]]] = {}
        """The work that threads have not done yet, and the callbacks for its end."""
        self._jobs_begun = 0
        self._tasks: dict[asyncio.Task[Any], None] = {}

    @property
    def for_asyncio(self) -> asyncio.AbstractEventLoop:
        """This loop, by the type that its users ask for. A subclass of that could not be compiled."""
        return cast(asyncio.AbstractEventLoop, self)

    def enter(self, callback: Callable[..., object], *arguments: object) -> None:
        """Run something as this process."""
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
        """Stand still, threads included, while timers fire and sockets fill."""
        self._paused = True

    def resume(self, buffered: Sequence[Callable[[], object]]) -> None:
        """Go on. What arrived meanwhile may be read before the timers are looked at, or after (rule B3)."""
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

    def kill(self) -> list[Callable[[], Any]]:
        """End; return what threads had not done, or only in part."""
        self._closed = True
        jobs = [job for job, _ in self._jobs.values()]
        self.enter(self._end_tasks)
        self._jobs = {}  # also what the tasks order in `finally`, which a killed process does not run
        return jobs

    # ---------------------------------------------------------------- threads

    def begin(
        self, delay_us: int, job: Callable[[], Any], done: Callable[[Any, Exception | None], None]
    ) -> None:
        """Have something done by a thread after a while; `done` gets its result, or what it raised."""
        self._jobs_begun += 1
        self._jobs[self._jobs_begun] = job, done
        self._scheduler.after(delay_us, self._work, self._jobs_begun)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        """Have a worker thread call a function."""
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
            raise error  # a server would only log it

    def _end_tasks(self) -> None:
        """Leave no coroutine to Python, which would end it at some time, in the middle of another process."""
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
        """Return seconds."""
        return self._scheduler.now_us / 1e6

    def get_debug(self) -> bool:
        """Return whether asyncio watches what is done."""
        return False

    def call_soon(
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        """Call back in the next round."""
        handle = Handle(callback, args)
        self._ready.append(handle)
        self._wake()
        return handle

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        """Call back after `delay` seconds, or a little later."""
        handle = Handle(callback, args)
        self._scheduler.after(int(delay * 1e6) + draw_below(self._rng, LATE_US_MAX), self._fire, handle)
        return handle

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        """Call back at a time, or a little later."""
        return self.call_later(when - self.time(), callback, *args, context=context)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Let what a callback raised end the run: a server would only log it."""
        raise context["exception"]

    def _fire(self, handle: Handle) -> None:
        if not self._closed and not handle.is_cancelled:
            self._ready.append(handle)
            self._wake()

    def _wake(self) -> None:
        if not (self._round_due or self._paused or self._closed):
            self._round_due = True
            self._scheduler.after(draw_below(self._rng, ROUND_US_MAX), self._run)

    def _run(self) -> None:
        self.enter(self._run_rounds)

    def _run_rounds(self) -> None:
        ready = self._ready
        while ready and self._goes_on():
            for _ in range(len(ready)):
                handle = ready.popleft()
                if not handle.is_cancelled:
                    handle.callback(*handle.arguments)
                if not self._goes_on():
                    break
            if self._rng.random() < PREEMPTED:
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
        future.exception()  # so that asyncio does not complain where the process has ended meanwhile


def _leave(status: int) -> NoReturn:
    raise ProcessEnd(status) from sys.exception()
