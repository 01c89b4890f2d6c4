"""Runs recipes (locks, queues, barriers), which do no I/O themselves, on the asyncio `Clerk`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from balsadb.client.protocol.operations import Operation
from balsadb.client.recipes.steps import Steps


class AsyncSteps:
    """Mixin of `Clerk` that drives a recipe's generator with `await`."""

    _is_async = True

    _run: Callable[[Operation[Any]], Coroutine[Any, Any, Any]]

    async def _follow[T](self, steps: Steps[T]) -> T:
        """Run a recipe's generator to its end, and return its result."""
        go_on: Callable[[Any], Operation[Any] | float] = steps.send
        result: Any = None
        while True:
            try:
                step = go_on(result)
            except StopIteration as end:
                value: T = end.value
                return value
            try:
                result = await (self._run(step) if isinstance(step, Operation) else asyncio.sleep(step))
                go_on = steps.send
            except BaseException as error:
                go_on, result = steps.throw, error

    def _follow_aside(self, steps: Steps[object]) -> Callable[[], object]:
        """Run a recipe's generator in a background task, and return a function that cancels it."""
        return asyncio.get_running_loop().create_task(self._follow(steps)).cancel

    @staticmethod
    def _caller() -> object:
        """Return the current task; None outside of one, as in `asyncio.run(lock.acquire())`."""
        try:
            return asyncio.current_task()
        except RuntimeError:
            return None
