"""Lets any number of greenlets or threads acknowledge and reject the messages of one channel.

With gevent and eventlet, Celery does so in each task's own greenlet, and only logs an error. The task would
then run again after the visibility timeout. So the callers take turns instead of exhausting the channel's
connection pool, and wait through an outage if the consumer does.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from time import sleep
from typing import Any, Final

from balsadb.redis.errors import NotApplied, OutcomeUnknown
from balsadb.redis.failover import TIMEOUT
from balsadb.redis.kombu.timeouts import RETRY_SECONDS, Waiting, is_waiting, setting, waiting

POOL_SIZE: Final = 10
"""kombu's default of `max_connections`."""


class Settler:
    """Runs the calls that end a delivery. They may run twice, since each delivery has its own tag."""

    def __init__(self, channel: Any) -> None:
        self._channel = channel
        self._consumer: Waiting | None = None
        size = channel.max_connections or POOL_SIZE
        self._turns = threading.Semaphore(max(size - 1, 1))  # the consumer needs a connection too

    def note_consumer(self) -> None:
        """Note that the caller takes the channel's messages."""
        self._consumer = waiting.get()

    def run(self, call: Callable[[], None]) -> None:
        """Make a call when it is the caller's turn."""
        with setting(waiting, waiting.get() or self._consumer):
            while True:
                try:
                    self._attempt(call)
                    return
                except NotApplied, OutcomeUnknown:
                    if not (self._channel.may_wait and is_waiting()):
                        raise
                sleep(RETRY_SECONDS)

    def _attempt(self, call: Callable[[], None]) -> None:
        if not self._turns.acquire(timeout=self._channel.socket_timeout or TIMEOUT):
            raise NotApplied("the cluster does not answer")
        try:
            call()
        finally:
            self._turns.release()
