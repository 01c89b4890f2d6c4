"""Acknowledges messages without waiting for the cluster, in a worker that has an event loop.

An acknowledgement is sent at once, as by kombu, so a kill of the worker does not undo it. Only its reply is
read later, before the next delivery. The cluster commits it in one entry with the step that takes the next
message, so the worker waits once for both.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from typing import Any, Final

import redis

from balsadb.redis.errors import OutcomeUnknown
from balsadb.redis.kombu.timeouts import is_waiting

UNANSWERED_MAX: Final = 128
"""With more commands than this in flight, the worker waits."""

_log: Final = logging.getLogger(__name__)


class Acks:
    """The acknowledgements in flight, on a connection of their own."""

    def __init__(self, make_connection: Callable[[], Any]) -> None:
        self._make_connection = make_connection
        self._connection: Any = None
        self._unanswered: deque[tuple[str, str, str]] = deque()

    def send(self, records: str, index: str, tag: str) -> None:
        """Remove a message's record. An index entry without a record restores nothing, so that goes last."""
        self.collect(UNANSWERED_MAX)
        self._send([("HDEL", records, tag), ("ZREM", index, tag)])

    def _send(self, commands: list[tuple[str, str, str]]) -> None:
        connection = self._connection = self._connection or self._make_connection()
        connection.send_packed_command(connection.pack_commands(commands))
        self._unanswered += commands

    def collect(self, left_max: int = UNANSWERED_MAX) -> None:
        """Read the replies that have arrived, and wait until at most `left_max` are missing.

        This also resends the commands after a failover. As in Celery, a failure is only logged.
        """
        while self._unanswered:
            try:
                if len(self._unanswered) <= left_max and not self._connection.can_read(timeout=0):
                    return
                self._connection.read_response()
                self._unanswered.popleft()
            except redis.RedisError as error:
                self._recover(error)

    def _recover(self, error: redis.RedisError) -> None:
        if isinstance(error, redis.ResponseError):
            self._unanswered.popleft()
        else:
            commands = list(self._unanswered)
            self._unanswered.clear()
            self._connection.disconnect()
            if isinstance(error, OutcomeUnknown) and self._connection.may_wait and is_waiting():
                self._send(commands)  # their session has ended, and they may run twice
                return
        _log.critical("A message may be delivered again, since its acknowledgement failed: %s", error)

    def close(self) -> None:
        """Wait for all replies, and disconnect."""
        self.collect(0)
        if self._connection is not None:
            self._connection.disconnect()
