"""Lets a Celery worker and its tasks wait for the end of an outage (`kombu/timeouts.py`)."""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable
from contextvars import ContextVar
from functools import cache, partial, wraps
from time import sleep
from typing import Any, Final

import redis
from celery import Task, signals
from celery.app.defaults import DEFAULTS

from balsadb.redis.errors import NotApplied, OutcomeUnknown
from balsadb.redis.kombu.limits import is_out_of_room
from balsadb.redis.kombu.timeouts import RETRY_SECONDS, Budget, Waiting, budget, is_waiting, waiting

_CONTINUING: Final = Task.retry.__code__, Task.replace.__code__
_COUNTING: Final = "INCR", "INCRBY", "RPUSH"
"""The commands of the result backend that must not run twice."""

is_storing: Final = ContextVar("is_storing", default=False)
"""True while Celery stores a result. A task may also use the backend's client, for any command."""

_log: Final = logging.getLogger(__name__)


class Worker(Waiting):
    """The thread of a worker that consumes the queues, or its greenlet for remote control."""

    def __init__(self, state: Any) -> None:
        self._state = state

    def gives_up(self) -> bool:
        """Tell whether a shutdown was requested. Each flag may be an exit code, also 0."""
        flags = self._state.should_stop, self._state.should_terminate
        if all(flag is None or flag is False for flag in flags):
            return False
        if budget.get() is None:
            budget.set(Budget())  # all steps of the shutdown share one timeout
        return True

    def sends_successor(self) -> bool:
        """Return True: this thread sends the error callbacks and retries of tasks whose process has died."""
        return True


class Running(Waiting):
    """A task in a worker, from its start until its result is stored and its successors are sent."""

    def __init__(self, task: Any, outer: Waiting | None) -> None:
        self._task = task
        self.outer = outer

    def sends_successor(self) -> bool:
        """Tell Celery's sends from those of the task's own code. No signal marks the end of that code."""
        own = [getattr(run, "__code__", None) for run in (self._task.run, inspect.unwrap(self._task.run))]
        frame = inspect.currentframe()
        while frame is not None and frame.f_code not in _CONTINUING:
            if frame.f_code in own:
                return False
            frame = frame.f_back
        return True


@signals.worker_ready.connect  # type: ignore[untyped-decorator]
def _begin_worker(sender: Any, **_: Any) -> None:
    """Let a worker wait, unless its settings say that it should give up on its broker."""
    settings = sender.app.conf
    unlimited = None, DEFAULTS["broker_connection_max_retries"]
    if settings.broker_connection_retry and settings.broker_connection_max_retries in unlimited:
        waiting.set(Worker(sender.controller.state))


@signals.worker_init.connect  # type: ignore[untyped-decorator]
def _prepare_worker(sender: Any, **_: Any) -> None:
    # A spawned process of the pool imports only these modules, and kombu has no entry point for transports.
    settings = sender.app.conf
    settings.include = (*settings.include, "balsadb.redis.celery")
    _let_remote_control_wait()


@cache
def _let_remote_control_wait() -> None:
    """With gevent or eventlet, an error ends its greenlet, which only a reconnect of the worker replaces."""
    from celery.worker.pidbox import gPidbox  # programs that only send tasks don't load the worker

    loop = gPidbox.loop

    @wraps(loop)
    def patient_loop(box: Any, consumer: Any) -> None:
        _begin_worker(consumer)
        loop(box, consumer)

    gPidbox.loop = patient_loop


@signals.task_prerun.connect  # type: ignore[untyped-decorator]
def _begin_task(task: Any, **_: Any) -> None:
    if not task.request.is_eager:
        waiting.set(Running(task, waiting.get()))


@signals.task_postrun.connect  # type: ignore[untyped-decorator]
def _end_task(task: Any, **_: Any) -> None:
    if not task.request.is_eager and isinstance(caller := waiting.get(), Running):
        waiting.set(caller.outer)


def _persist(call: Callable[[], Any], names: list[str]) -> Any:
    """Run the commands of these names. A worker repeats them if the database is full or a session ends."""
    if not is_storing.get():
        return call()
    has_warned = False
    while True:
        try:
            return call()
        except redis.RedisError as error:
            is_harmless = isinstance(error, OutcomeUnknown) and not any(name in _COUNTING for name in names)
            if not (is_waiting() and (is_harmless or isinstance(error, NotApplied) or is_out_of_room(error))):
                raise
            if not has_warned:
                has_warned = True
                _log.warning("Waiting for the result backend: %s", error)
        sleep(RETRY_SECONDS)


class Pipeline(redis.client.Pipeline):
    """A transaction of the result backend."""

    def execute(self, raise_on_error: bool = True) -> Any:
        """Run the commands."""
        commands = list(self.command_stack)
        execute = super().execute

        def attempt() -> Any:
            self.command_stack = list(commands)
            return execute(raise_on_error)

        return _persist(attempt, [words[0] for words, _ in commands])


class Client(redis.Redis):
    """The client of the result backend."""

    def execute_command(self, *words: Any, **options: Any) -> Any:
        """Run a command."""
        return _persist(partial(super().execute_command, *words, **options), [words[0]])

    def pipeline(self, transaction: bool = True, shard_hint: Any = None) -> Pipeline:
        """Return a pipeline."""
        return Pipeline(self.connection_pool, self.response_callbacks, transaction, shard_hint)
