"""Acknowledges messages without waiting for the cluster, in a worker that has an event loop.

An acknowledgement is sent at once, as by kombu, so a kill of the worker does not undo it. Only its reply is
read later, before the next delivery. The cluster commits it in one entry with the step that takes the next
message, so the worker waits once for both.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

import redis

UNANSWERED_MAX: Final = 128
"""With more commands than this in flight, the worker waits."""

_log: Final = logging.getLogger(__name__)


class Acks:
    """The acknowledgements in flight, on a connection of their own."""

    def __init__(self, make_connection: Callable[[], Any]) -> None:
        self._make_connection = make_connection
        self._connection: Any = None
        self._unanswered = 0

    def send(self, records: str, index: str, tag: str) -> None:
        """Remove a message's record. An index entry without a record restores nothing, so that goes last."""
        self.collect(UNANSWERED_MAX)
        connection = self._connection = self._connection or self._make_connection()
        connection.send_packed_command(
            connection.pack_commands([("HDEL", records, tag), ("ZREM", index, tag)])
        )
        self._unanswered += 2

    def collect(self, left_max: int = UNANSWERED_MAX) -> None:
        """Read the replies that have arrived, and wait until at most `left_max` are missing.

        This also resends the commands after a failover. As in Celery, a failure is only logged.
        """
        while self._unanswered:
            try:
                if self._unanswered <= left_max and not self._connection.can_read(timeout=0):
                    return
                self._unanswered -= 1
                self._connection.read_response()
            except redis.RedisError as error:
                _log.critical("A message may be delivered again, since its acknowledgement failed: %s", error)
                if not isinstance(error, redis.ResponseError):
                    self._unanswered = 0
                    self._connection.disconnect()

    def close(self) -> None:
        """Wait for all replies, and disconnect."""
        self.collect(0)
        if self._connection is not None:
            self._connection.disconnect()
