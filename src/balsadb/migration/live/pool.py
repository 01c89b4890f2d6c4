"""A thread pool whose user may be interrupted by Ctrl-C or SIGTERM at any moment.

With `ThreadPoolExecutor`, an interrupted `submit` or `result` can keep a lock that the threads need, so the
process never exits. This pool uses only `SimpleQueue`, whose operations are atomic.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from threading import Thread


class Pool[T]:
    """Runs tasks in a fixed number of threads."""

    def __init__(self, size: int) -> None:
        self._tasks: SimpleQueue[tuple[Callable[[], T], SimpleQueue[T | BaseException]] | None] = (
            SimpleQueue()
        )
        self._is_stopped = False
        self._threads = [Thread(target=self._run, daemon=True) for _ in range(size)]
        for thread in self._threads:
            thread.start()

    def submit(self, task: Callable[[], T]) -> Callable[[], T]:
        """Queue a task. Call the returned function once, to wait for the task's result or exception."""
        outcome: SimpleQueue[T | BaseException] = SimpleQueue()
        self._tasks.put((task, outcome))
        return partial(self._await, outcome)

    def stop(self) -> None:
        """Drop the tasks that have not begun."""
        self._is_stopped = True
        for _ in self._threads:
            self._tasks.put(None)

    def join(self, seconds: float | None = None) -> None:
        """After `stop`, wait up to `seconds` for each task that has begun."""
        for thread in self._threads:
            thread.join(seconds)

    def _await(self, outcome: SimpleQueue[T | BaseException]) -> T:
        result = outcome.get()
        if isinstance(result, BaseException):
            raise result
        return result

    def _run(self) -> None:
        while (queued := self._tasks.get()) is not None and not self._is_stopped:
            task, outcome = queued
            try:
                outcome.put(task())
            except BaseException as error:
                outcome.put(error)
