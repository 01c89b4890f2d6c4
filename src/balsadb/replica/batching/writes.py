"""Decides when the queued writes of this node are proposed as a batch."""

from __future__ import annotations

from typing import Final

from balsadb.replica.batching.clients import ClientBatching
from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.request import Request

LONE_REQUESTS: Final = 2
"""With at most this many requests queued or in flight, writes don't wait for the batch in flight. Otherwise
two clients would alternate, each idle during the other's batch, which would halve their throughput."""


class WriteBatching:
    """Decides whether queued writes wait for more writes, to share one batch with them."""

    def __init__(self, options: ReplicaOptions) -> None:
        self._options = options
        self.clients = ClientBatching(options)
        self._left_ms = 0
        """When the newest batch was proposed."""

    def wait(self, requests: int, commands: int, in_flight: int, disk_idle: bool, now_ms: int) -> Wait:
        """Return how long the queued `requests`, which hold `commands` commands, should wait.

        `in_flight` is the number of requests in flight.
        """
        if not in_flight:
            return self.clients.wait(commands, now_ms)
        # While a batch is in flight, let the next one grow: larger batches lower the latency of all clients.
        options = self._options
        busy = not disk_idle or now_ms - self._left_ms < options.collect_ms_max
        if busy and commands < options.collect_commands_min and in_flight + requests > LONE_REQUESTS:
            return Wait.PROGRESS
        return Wait.NOT

    def left(self, now_ms: int) -> None:
        """Record that a batch was proposed."""
        self._left_ms = now_ms

    def answered(
        self, batch: int, newest: int, requests: list[Request], commands: int, waiting: int, now_ms: int
    ) -> None:
        """Record that a batch of writes was answered; `ClientBatching.answered` explains the arguments."""
        took_ms = now_ms - self._left_ms
        self.clients.answered(batch, newest, requests, commands, waiting, took_ms, now_ms)
