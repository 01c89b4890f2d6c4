"""Runs recipes, such as locks, for `BlockingClerk`. A recipe's generator yields operations and pauses."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any

from balsadb.client.protocol.operations import Operation
from balsadb.client.recipes.steps import Steps


class BlockingSteps:
    """Mixin of `BlockingClerk` that drives a recipe's generator synchronously."""

    _is_async = False

    _run: Callable[[Operation[Any]], Any]

    def _follow[T](self, steps: Steps[T], ended: threading.Event | None = None) -> T:
        """Run the operations and pauses that `steps` yields, until it returns or `ended` is set."""
        pause = time.sleep if ended is None else ended.wait
        go_on: Callable[[Any], Operation[Any] | float] = steps.send
        result: Any = None
        while True:
            try:
                step = go_on(result)
            except StopIteration as end:
                value: T = end.value
                return value
            try:
                result = self._run(step) if isinstance(step, Operation) else pause(step)
                go_on = steps.send
            except BaseException as error:
                go_on, result = steps.throw, error
            if ended is not None and ended.is_set():
                steps.close()
                return None  # type: ignore[return-value]

    def _follow_aside(self, steps: Steps[object]) -> Callable[[], object]:
        """Run a recipe's generator in a background thread, and return a function that stops the thread."""
        ended = threading.Event()
        threading.Thread(target=self._follow, args=(steps, ended), name="balsadb-recipe", daemon=True).start()
        return ended.set

    @staticmethod
    def _caller() -> object:
        return threading.current_thread()
